"""The commands on hashes, sets and sorted sets for test_valkey.py."""

import math
import struct

from System.resp import RawReply, RESPClient
from System.valkey_templates import TYPED_KEYS, Family, Request, words

# The long members need rows of their own, and two of them differ only at the end.
MEMBERS = [
    *b"a b c ab abc 1 2 -7 user:1".split(),
    *(b"", b"a\x00", b"\xff\x00\r\n", b"m" * 70, b"long" * 200, b"long" * 200 + b"er", b"k" * 4096),
]
SCORES = """inf -inf +inf -0 1e308 -1e308 5e-324 1e23 4611686018427387904 5e18 0.0001234 1e-7
    1735689600.123456 1e400 1e-400"""
# The command that returns the population of each random command.
POPULATIONS = {
    b"hrandfield": "hgetall {}",
    b"srandmember": "smembers {}",
    b"zrandmember": "zrange {} 0 -1 withscores",
}


def flattened(reply: RawReply) -> list[bytes]:
    """The strings and numbers in a reply. Valkey keeps the sign of -0 only in large sorted sets."""
    kind, payload = reply
    if isinstance(payload, list):
        return [item for element in payload for item in flattened(element)]
    text = payload if kind else payload.removeprefix(b",")
    return [b"0" if text == b"-0" else text]


def shape(reply: RawReply) -> object:
    kind, payload = reply
    return (kind, [*map(shape, payload)]) if isinstance(payload, list) else kind or payload[:1]


def pairs(items: list[bytes]) -> list[tuple[bytes, bytes]]:
    return list(zip(items[::2], items[1::2], strict=True))


def is_sample(valkey: RESPClient, request: Request, reply: RawReply) -> bool:
    name = request[0].lower()
    query = [request[1] if word == "{}" else word for word in POPULATIONS[name].split()]
    population, picks = flattened(valkey.exchange([query])[0]), flattened(reply)
    if len(request) == 4:
        is_valid = set(pairs(picks)) <= set(pairs(population))
        picks = picks[::2]
    else:
        is_valid = set(picks) <= set(population[:: 1 if name == b"srandmember" else 2])
    return is_valid and (len(set(picks)) == len(picks) or request[2].startswith(b"-"))


class Members(Family):
    """The arguments that the three types share."""

    def member(self) -> Request:
        return self.pick(MEMBERS) if self.chance(0.7) else words(self.random.randrange(600))

    def many(self) -> Request:
        """Some of these runs fill several pages."""
        start, count = self.random.randrange(400), self.random.choice([2, 5, 5, 20, 200])
        return words(*range(start, start + count))

    def count(self) -> Request:
        return self.pick([0, 1, 1, 2, 3, 30, 1000, -1, -5, -(2**63), 2**63 - 1, "x"])

    def cursor(self) -> Request:
        return self.pick(["junk", -1, ""] if self.chance(0.05) else [0])

    def scan_option(self) -> Request:
        return self.expand(
            "count OFFSET", "count 100", "match PATTERN", "novalues", "noscores", "type set"
        )

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        name = request[0].lower()
        if name[:1] != self.KIND[:1].encode() or not ours[0] or shape(ours) != shape(theirs):
            return False
        if name in POPULATIONS:
            return is_sample(valkey, request, ours)
        if name == b"hgetall":
            return sorted(pairs(ours[1])) == sorted(pairs(theirs[1]))
        if name in (b"hkeys", b"hvals", b"smembers", b"sinter", b"sunion", b"sdiff"):
            return sorted(ours[1]) == sorted(theirs[1])
        return False


class Hashes(Members):
    KIND = "hash"
    TEMPLATES = """
        hset KEY FIELD+ | hset KEY FIELD+ | hset KEY FIELDS | hmset KEY FIELD+ | hsetnx KEY FIELD
        hget KEY MEMBER | hmget KEY MEMBER+ | hexists KEY MEMBER | hstrlen KEY MEMBER | hlen KEY
        hdel KEY MEMBER+ | hdel KEY MANY | hgetall KEY | hkeys KEY | hvals KEY
        hincrby KEY MEMBER INTEGER | hincrbyfloat KEY MEMBER NUMBER
        hgetdel KEY fields 2 MEMBER MEMBER | hgetdel KEY fields INDEX MEMBER+
    """
    SOLITARY = """
        hscan KEY CURSOR SCAN_OPTION? SCAN_OPTION? | hrandfield KEY COUNT?
        hrandfield KEY COUNT withvalues junk?
    """

    def field(self) -> Request:
        return self.member() + self.value()

    def fields(self) -> Request:
        value = self.pick(["v", 7, "value" * 8])
        return [word for member in self.many() for word in (member, *value)]


class Sets(Members):
    KIND = "set"
    TEMPLATES = """
        sadd KEY MEMBER+ | sadd KEY MEMBER+ | sadd KEY MANY | sadd KEY MANY | srem KEY MEMBER+
        srem KEY MANY | scard KEY | sismember KEY MEMBER | smismember KEY MEMBER+ | smembers KEY
        smove KEY KEY MEMBER | sinter KEY+ | sunion KEY+ | sdiff KEY+ | sinterstore KEY KEY+
        sunionstore KEY KEY+ | sdiffstore KEY KEY+ | sintercard COUNTED_KEYS LIMIT?
    """
    SOLITARY = """
        sscan KEY CURSOR SCAN_OPTION? SCAN_OPTION? | srandmember KEY COUNT? | spop KEY COUNT?
        spop KEY COUNT junk? | srandmember KEY COUNT junk?
    """

    def limit(self) -> Request:
        return self.expand("limit COUNT")

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        if request[0].lower() != b"spop" or not ours[0] or shape(ours) != shape(theirs):
            return super().agree(valkey, request, ours, theirs)
        # Valkey's set is changed to the one that kvstore should now have.
        taken, restored = flattened(ours), flattened(theirs)
        repair = [[b"sadd", request[1], *restored], [b"srem", request[1], *taken]]
        return valkey.exchange(repair) == [(b"", b":%d" % len(taken))] * 2


class SortedSets(Members):
    KIND = "zset"
    WEIGHT = 4
    # Ranges of members are defined only if the members are in order. The key `lex` has equal
    # scores, and those of the key `ranked` rise with the members.
    TEMPLATES = """
        zadd KEY SCORED+ | zadd KEY SCORED+ | zadd KEY MANY_SCORED | zadd KEY MANY_SCORED
        zadd KEY ADD_OPTION+ SCORED | zadd KEY ADD_OPTION SCORED+ | zincrby KEY SCORED
        zrem KEY MEMBER+ | zrem KEY MANY | zcard KEY | zscore KEY MEMBER | zmscore KEY MEMBER+
        zrank KEY MEMBER withscore? | zrevrank KEY MEMBER withscore? | zcount KEY BOUND BOUND
        zrange KEY INDEX INDEX rev? withscores? | zrange KEY 0 -1 withscores
        zrevrange KEY INDEX INDEX RANGE_OPTION? | zrange KEY INDEX INDEX RANGE_OPTION+
        zrange KEY BOUND BOUND byscore RANGE_OPTION+ | zrangebyscore KEY BOUND BOUND RANGE_OPTION?
        zrevrangebyscore KEY BOUND BOUND LIMIT? withscores? | zrangestore KEY KEY INDEX INDEX rev?
        zrangestore KEY KEY BOUND BOUND byscore RANGE_OPTION? | zremrangebyrank KEY INDEX INDEX
        zremrangebyscore KEY BOUND BOUND | zpopmin KEY COUNT? | zpopmax KEY COUNT? | zmpop POP
        zunion OPERANDS withscores? | zinter OPERANDS withscores? | zdiff COUNTED_KEYS withscores?
        zunionstore KEY OPERANDS | zinterstore KEY OPERANDS | zdiffstore KEY OPERANDS
        zintercard OPERANDS | zintercard COUNTED_KEYS limit COUNT | BLOCKING_POP | LEX | LEX | LEX
    """
    SOLITARY = """
        zscan KEY CURSOR SCAN_OPTION? SCAN_OPTION? | zrandmember KEY COUNT?
        zrandmember KEY COUNT withscores junk?
    """

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        name = request[0].lower()
        if name == b"zscan" and ours[0] and b"noscores" not in map(bytes.lower, request):
            # For a large set, Valkey's ZSCAN prints 17 digits.
            a, b = ([(m, float(s)) for m, s in pairs(flattened(r))] for r in (ours, theirs))
            return a == b
        has_scores = name.startswith((b"z", b"bz"))
        if has_scores and shape(ours) == shape(theirs) and flattened(ours) == flattened(theirs):
            return True
        return super().agree(valkey, request, ours, theirs)

    def score(self) -> Request:
        if self.chance(0.6):
            return self.pick([-2, -1, 0, 0, 1, 1, 1.5, 2, 3, 50, 300])
        (number,) = struct.unpack("d", self.random.randbytes(8))
        if self.chance(0.3) and math.isfinite(number):
            return words(number)
        return self.pick(SCORES.split()) if self.chance(0.4) else self.number()

    def scored(self) -> Request:
        return self.score() + self.member()

    def many_scored(self) -> Request:
        divisor = self.random.choice([1, 7, 1000])
        return [word for member in self.many() for word in words(int(member) / divisor, member)]

    def add_option(self) -> Request:
        return self.expand("nx", "xx", "gt", "lt", "ch", "incr")

    def bound(self) -> Request:
        score = self.pick(["-inf", "+inf"]) if self.chance(0.3) else self.score()
        return [self.random.choice([b"", b"", b"("]) + score[0]]

    def limit(self) -> Request:
        # The result of a negative offset depends on Valkey's encoding of the set.
        offset = self.pick([0, 0, 1, 2, 5, 150, 2**63 - 1, "x"])
        return [b"limit", *offset, *self.expand("INDEX", "COUNT")]

    def range_option(self) -> Request:
        return self.expand("rev", "withscores", "withscores", "LIMIT", "LIMIT", "byscore")

    def pop(self) -> Request:
        keys = self.expand("COUNTED_KEYS min", "COUNTED_KEYS max")
        return keys + (self.expand("count COUNT") if self.chance(0.5) else [])

    def blocking_pop(self) -> Request:
        timeout = self.pick([-1, "x", 1e30] if self.chance(0.1) else [0.001])
        if self.chance(0.3):
            return [b"bzmpop", *timeout, *self.pop()]
        return self.expand("bzpopmin KEY+", "bzpopmax KEY+") + timeout

    def operands(self) -> Request:
        result = self.counted_keys()
        if self.chance(0.2):
            result[-1] = self.random.choice(TYPED_KEYS["set"])
        if self.chance(0.4):
            result += [b"weights", *(self.score()[0] for _ in result[1:])]
        if self.chance(0.4):
            result += [b"aggregate", *self.expand("sum", "min", "max", "min", "max", "junk")]
        return result

    def edge(self) -> Request:
        if self.chance(0.3):
            return self.pick(["-", "+", "-", "+", "", "a", "+a"])
        return [self.random.choice([b"[", b"("]) + self.member()[0]]

    def lex_key(self) -> Request:
        return self.pick(["lex", "ranked"])

    def lex(self) -> Request:
        if self.chance(0.3):
            members = self.expand("MEMBER+", "MANY")
            (key,) = self.lex_key()
            rising = [int.from_bytes(member[:2].ljust(2, b"\0")) for member in members]
            scores = rising if key == b"ranked" else [7] * len(members)
            return words("zadd", key, *(word for pair in zip(scores, members) for word in pair))
        return self.expand(
            "zrangebylex LEX_KEY EDGE EDGE RANGE_OPTION?",
            "zrevrangebylex LEX_KEY EDGE EDGE LIMIT?",
            "zrange LEX_KEY EDGE EDGE bylex rev? LIMIT?",
            "zrangestore KEY LEX_KEY EDGE EDGE bylex rev? LIMIT?",
            "zlexcount LEX_KEY EDGE EDGE",
            "zlexcount KEY - +",
            "zremrangebylex LEX_KEY EDGE EDGE",
        )
