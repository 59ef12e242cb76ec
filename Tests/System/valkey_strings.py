"""The commands on strings, bits, keys and databases for test_valkey.py."""

import time

from System.resp import RawReply, RESPClient
from System.valkey_templates import ALL_TYPED_KEYS, NOT_INTEGERS, TYPED_KEYS, Family, Request, words

TOLERANCE_SECONDS = 5
TIME_UNITS = {b"ttl": 1, b"expiretime": 1, b"pttl": 1000, b"pexpiretime": 1000}
# A prime number of hours, below the limit of 100 years.
EXPIRY_HOURS = 800_011
OPTIONS = b"nx xx gt lt get keepttl persist replace junk".split()


class Strings(Family):
    WEIGHT = 4
    TEMPLATES = """
        get KEY | get KEY | mget KEY+ | strlen KEY | type KEY | exists KEY+ | touch KEY+
        getrange KEY INDEX INDEX | substr KEY INDEX INDEX | setrange KEY OFFSET VALUE
        append KEY VALUE | set KEY VALUE | set KEY INTEGER | set KEY VALUE SET_OPTION+
        set KEY VALUE SET_OPTION+ | set KEY VALUE EXPIRY | setnx KEY VALUE | getset KEY VALUE
        setex KEY SECONDS VALUE | psetex KEY MILLISECONDS VALUE | mset PAIR+ | msetnx PAIR+
        msetex PAIRS SET_OPTION? EXPIRY? | incr KEY | decr KEY | incrby KEY INTEGER
        decrby KEY INTEGER | incrbyfloat KEY NUMBER | getex KEY EXPIRY? OPTION? | getex KEY persist
        getdel KEY | del KEY+ | unlink KEY+ | del TYPED_KEY | delifeq KEY VALUE | persist KEY
        ttl KEY | pttl KEY | ttl TYPED_KEY | expiretime KEY | pexpiretime KEY
        expire KEY SECONDS CONDITION? CONDITION? | pexpire KEY MILLISECONDS CONDITION?
        expireat KEY AT_SECONDS CONDITION? | pexpireat KEY AT_MILLISECONDS CONDITION?
        expire TYPED_KEY SECONDS | rename KEY KEY | renamenx KEY KEY | copy KEY KEY replace?
        copy TYPED_KEY KEY replace | copy KEY KEY COPY_OPTION? | ping VALUE? | echo VALUE
    """
    SOLITARY = """
        keys PATTERN | keys PATTERN | dbsize | randomkey | scan 0 SCAN_OPTION? SCAN_OPTION?
        scan 0 match PATTERN | scan junk | select DATABASE | exec | discard | unwatch | watch
        nosuchcommand OPTION? OPTION?
    """
    hours = 1

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        name = request[0].lower()
        if name == b"keys" and ours[0] == b"*":
            return sorted(ours[1]) == sorted(theirs[1])
        if name == b"randomkey" and ours[0] == b"$":
            return bool(valkey.call("exists", ours[1]) == 1)
        if name in TIME_UNITS and ours[1][:1] == theirs[1][:1] == b":":
            a, b = int(ours[1][1:]), int(theirs[1][1:])
            return min(a, b) >= 0 and abs(a - b) <= TOLERANCE_SECONDS * TIME_UNITS[name]
        return False

    def typed_key(self) -> Request:
        return self.pick(ALL_TYPED_KEYS)

    def pair(self) -> Request:
        return self.key() + self.value()

    def pairs(self) -> Request:
        pairs = self.expand("PAIR+")
        return (self.pick([0, -1, 99, "x"]) if self.chance(0.1) else words(len(pairs) // 2)) + pairs

    def instant(self, unit: int, origin: int) -> Request:
        """Times are hours apart, so the outcome of GT and LT does not depend on the clocks."""
        if self.chance(0.15):
            past_or_overflow = [1] if origin else [2**63 - 1]
            return self.pick([0, -1, -(2**63), *past_or_overflow, *NOT_INTEGERS[:3]])
        self.hours = self.hours * 48_271 % EXPIRY_HOURS
        return words((origin + 3600 * self.hours) * unit)

    def seconds(self) -> Request:
        return self.instant(1, 0)

    def milliseconds(self) -> Request:
        return self.instant(1000, 0)

    def at_seconds(self) -> Request:
        return self.instant(1, int(time.time()))

    def at_milliseconds(self) -> Request:
        return self.instant(1000, int(time.time()))

    def expiry(self) -> Request:
        return self.expand(
            "ex SECONDS", "px MILLISECONDS", "exat AT_SECONDS", "pxat AT_MILLISECONDS"
        )

    def option(self) -> Request:
        return self.pick(OPTIONS)

    def condition(self) -> Request:
        return self.expand("nx", "xx", "gt", "lt", "OPTION")

    def set_option(self) -> Request:
        return self.expand("nx", "xx", "get", "keepttl", "ifeq VALUE", "EXPIRY", "OPTION")

    def copy_option(self) -> Request:
        return self.expand("db", "db 16", "db -1", "db junk", "db 4294967296", "OPTION")

    def scan_option(self) -> Request:
        return self.expand(
            "count OFFSET", "match PATTERN", "type string", "type TYPE_NAME", "novalues"
        )

    def database(self) -> Request:
        return self.pick([0, 0, 0, 0, 0, 1, 15, 16, -1, "x"])

    def type_name(self) -> Request:
        return self.pick([*TYPED_KEYS, "junk"])


class Bits(Family):
    WEIGHT = 1
    # If all writes of a BITFIELD fail, Valkey extends the string without aborting a WATCH. The
    # first increment prevents that.
    TEMPLATES = """
        setbit KEY POSITION BIT | setbit KEY POSITION BIT | getbit KEY POSITION | getbit KEY INTEGER
        bitcount KEY BIT_RANGE? | bitcount KEY BIT_RANGE | bitpos KEY BIT BIT_RANGE?
        bitpos KEY BIT BIT_RANGE | bitop OPERATION KEY KEY+ | bitop not KEY KEY
        bitfield KEY FIELD+ | bitfield KEY overflow sat FIELD+ | bitfield_ro KEY FIELD?
        bitfield KEY incrby u2 0 1 overflow fail FIELD+ | bitfield KEY overflow junk? FIELD?
    """

    def position(self) -> Request:
        return self.pick([-1, 2**32, 20_000, "x"] if self.chance(0.1) else range(150))

    def bit(self) -> Request:
        return self.pick([2, -1, "x"] if self.chance(0.05) else [0, 1])

    def bit_range(self) -> Request:
        return self.expand("INDEX", "INDEX INDEX byte?", "INDEX INDEX bit", "INDEX POSITION bit")

    def operation(self) -> Request:
        return self.expand("and", "or", "xor", "not", "junk")

    def place(self) -> Request:
        width = self.random.choice([0, 1, 2, 5, 8, 8, 13, 32, 62, 63, 64, 65])
        offset = self.pick(["#0", "#3", "#", "#-1"]) if self.chance(0.2) else self.position()
        return words(f"{self.random.choice('iiiiuuuuI')}{width}") + offset

    def field(self) -> Request:
        # With OVERFLOW SAT, Valkey turns a number near -2^63 into a signed field's maximum.
        amount = self.pick([0, 1, -1, 7, -40, 200, 2**31, 2**63 - 1, -(2**62), "x"])
        return (
            self.expand("get PLACE")
            if self.chance(0.3)
            else self.expand("set PLACE", "incrby PLACE") + amount
        )
