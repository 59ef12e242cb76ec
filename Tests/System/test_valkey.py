"""Three nodes and Valkey 9 give the same replies to the same random commands.

Several connections take turns, in RESP2 and RESP3, with pipelines, MULTI and WATCH. Replies must be
equal byte for byte, errors included. The exceptions are the order of keys and the result of
RANDOMKEY, and times may differ by 5 s. The commands avoid the differences that
docs/reference/redis-compatibility.md lists.
"""

import random
import time
from collections import Counter, deque
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest

from System.cluster import REDIS, Cluster
from System.processes import (
    HOST,
    Failure,
    note,
    run,
)
from System.resp import RawReply, RESPClient
from System.tools import skip_outside_ci, valkey_server

pytestmark = pytest.mark.valkey

Request = list[bytes]

CONNECTIONS = 4
TOLERANCE_SECONDS = 5
TIME_UNITS = {b"ttl": 1, b"expiretime": 1, b"pttl": 1000, b"pexpiretime": 1000}
# A prime number of hours, below the limit of 100 years.
EXPIRY_HOURS = 800_011

KEYS = [*b"a b c ab abc user:1 user:2 {t}x [a] a*".split(), b"\xff\x00\r\n", b"k" * 4096]
INTEGERS = [0, 1, -1, 2, 7, -40, 1000, 2**31, 2**63 - 1, 2**63 - 2, -(2**63), 1 - 2**63]
NOT_INTEGERS = [b"", b" 1", b"1 ", b"+1", b"-0", b"01", b"1.0", b"x", b"%d" % 2**63]
FLOATS = b"""0.1 -0.1 10.5 5.0e3 .5 1. +2 -0.0 1e-17 5e-18 1e30 0x1.8p1 0X.8 1e4932 -1e4932 1e4933
    1e-4940 1e-4960 0e99999 3.814697265625e-6 18446744073709551617 inf -Infinity nan 1e 0x . -"""
TEXTS = [b"", b"v", b"w", b"hello world", b"\x00\xff\r\n", b"long" * 200]
OPTIONS = b"nx xx gt lt get keepttl persist replace junk".split()

# In a template, an upper-case word is a method of `Generator` that returns arguments. A word that
# ends in `?` is optional, and one that ends in `+` is repeated.
TEMPLATES = """
    get KEY | get KEY | mget KEY+ | strlen KEY | type KEY | exists KEY+ | touch KEY+
    getrange KEY INDEX INDEX | substr KEY INDEX INDEX | setrange KEY OFFSET VALUE | append KEY VALUE
    set KEY VALUE | set KEY INTEGER | set KEY VALUE SET_OPTION+ | set KEY VALUE SET_OPTION+
    set KEY VALUE EXPIRY | setnx KEY VALUE | getset KEY VALUE | setex KEY SECONDS VALUE
    psetex KEY MILLISECONDS VALUE | mset PAIR+ | msetnx PAIR+ | msetex PAIRS SET_OPTION? EXPIRY?
    incr KEY | decr KEY | incrby KEY INTEGER | decrby KEY INTEGER | incrbyfloat KEY NUMBER
    getex KEY EXPIRY? OPTION? | getex KEY persist | getdel KEY | del KEY+ | unlink KEY+
    delifeq KEY VALUE | ttl KEY | pttl KEY | expiretime KEY | pexpiretime KEY | persist KEY
    expire KEY SECONDS CONDITION? CONDITION? | pexpire KEY MILLISECONDS CONDITION?
    expireat KEY AT_SECONDS CONDITION? | pexpireat KEY AT_MILLISECONDS CONDITION?
    rename KEY KEY | renamenx KEY KEY | copy KEY KEY replace? | copy KEY KEY COPY_OPTION?
    ping VALUE? | echo VALUE
"""
DATABASE_TEMPLATES = """
    keys PATTERN | keys PATTERN | dbsize | randomkey | scan 0 SCAN_OPTION? SCAN_OPTION?
    scan 0 match PATTERN | scan junk | select DATABASE | exec | discard | unwatch | watch
    nosuchcommand OPTION? OPTION?
"""


@cache
def templates(text: str) -> list[str]:
    return [part.strip() for line in text.strip().splitlines() for part in line.split("|")]


def words(*values: object) -> Request:
    return [value if isinstance(value, bytes) else str(value).encode() for value in values]


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.hours = 1

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, choices: Sequence[object]) -> Request:
        return words(self.random.choice(choices))

    def expand(self, *choices: str) -> Request:
        result = []
        for word in self.random.choice(choices).split():
            counts = {"?": (0, 1), "+": (1, 3)}.get(word[-1], (1, 1))
            name = word.rstrip("?+")
            for _ in range(self.random.randint(*counts)):
                if name.isupper():
                    result += getattr(self, name.lower())()
                else:
                    result += self.pick([name, name.upper(), name.title()])
        return result

    def key(self) -> Request:
        return self.pick(KEYS)

    def integer(self) -> Request:
        return self.pick(NOT_INTEGERS if self.chance(0.1) else INTEGERS)

    def number(self) -> Request:
        if self.chance(0.4):
            return self.pick(FLOATS.split()) if self.chance(0.8) else self.integer()
        digits = self.random.randint(-(10**25), 10**25) // 10 ** self.random.randint(0, 24)
        return words(f"{digits}e{self.random.randint(-30, 5)}")

    def value(self) -> Request:
        return self.pick(TEXTS) if self.chance(0.6) else self.expand("INTEGER", "NUMBER")

    def pair(self) -> Request:
        return self.key() + self.value()

    def pairs(self) -> Request:
        pairs = self.expand("PAIR+")
        return (self.pick([0, -1, 99, "x"]) if self.chance(0.1) else words(len(pairs) // 2)) + pairs

    def index(self) -> Request:
        return self.integer() if self.chance(0.2) else self.pick(range(-14, 14))

    def offset(self) -> Request:
        return self.pick([*range(-1, 14), 2000, "x"])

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
            "count OFFSET", "match PATTERN", "type string", "type hash", "type junk", "novalues"
        )

    def database(self) -> Request:
        return self.pick([0, 0, 0, 0, 0, 1, 15, 16, -1, "x"])

    def pattern(self) -> Request:
        parts = ["*", "*", "*", "?", "a", "b", "user:", "[a-c]", "[^a]", *"[]^-\\"]
        return words("".join(self.random.choices(parts, k=self.random.randint(1, 4))))

    def command(self) -> Request:
        request = self.expand(*templates(TEMPLATES))
        if self.chance(0.03):
            return request[:-1] if len(request) > 1 and self.chance(0.6) else [*request, b"junk"]
        return request

    def transaction(self) -> list[Request]:
        watch = [self.expand("watch KEY+") for _ in range(self.random.choice([0, 1, 1, 2]))]
        before = [self.command() for _ in range(self.random.randint(0, 2))]
        before += [words("unwatch")] if self.chance(0.05) else []
        queued = [self.command() for _ in range(self.random.randint(0, 6))]
        if self.chance(0.05):
            queued.append(self.expand("multi", "watch KEY", "unwatch", "nosuchcommand"))
        end = words("discard" if self.chance(0.1) else "exec")
        return [*watch, *before, words("multi"), *queued, end]

    def plan(self) -> list[Request]:
        """Return the next requests of a connection. They leave no transaction or watch open."""
        if self.chance(0.002):
            return [self.expand("flushdb", "flushdb async", "flushall sync", "flushdb junk")]
        if self.chance(0.03):
            return [self.expand(*templates(DATABASE_TEMPLATES))]
        if self.chance(0.15):
            return self.transaction()
        return [self.command() for _ in range(self.random.choice([1, 1, 1, 2, 8]))]


def finish_scan(server: RESPClient, request: Request, reply: RawReply) -> RawReply:
    """Follow the cursor to the end, and return all keys in the form of a reply to KEYS."""
    keys = []
    while reply[0] == b"*":
        (_, cursor), (_, page) = reply[1]
        keys += page
        if cursor == b"0":
            return b"*", list(set(keys))
        (reply,) = server.exchange([["scan", cursor, *request[2:]]])
    return reply


class Session:
    """A connection to each server, with the state that both should have."""

    def __init__(self, ours: RESPClient, valkey: RESPClient) -> None:
        self.ours, self.valkey = ours, valkey
        self.plan: deque[Request] = deque()
        self.queued: list[Request] = []
        self.watched: set[bytes] = set()
        self.database = b"0"

    def exchange(self, requests: list[Request]) -> list[RawReply]:
        replies = self.valkey.exchange(requests)
        for request, ours, theirs in zip(requests, self.ours.exchange(requests), replies):
            name = request[0].lower()
            if name == b"scan":
                ours = finish_scan(self.ours, request, ours)
                theirs = finish_scan(self.valkey, request, theirs)
            if not self.agree(name, ours, theirs):
                raise Failure(f"{show(request)}\nkvstore: {show(ours)}\nValkey:  {show(theirs)}")
            if theirs == (b"", b"+QUEUED"):
                self.queued.append(request)
            elif name in (b"exec", b"discard"):
                self.queued, self.watched = [], set()
            elif name == b"watch":
                self.watched.update(request[1:])
            elif name == b"select" and theirs == (b"", b"+OK"):
                self.database = request[1]
        return replies

    def agree(self, name: bytes, ours: RawReply, theirs: RawReply) -> bool:
        if ours == theirs or ours[0] != theirs[0]:
            return ours == theirs
        if name == b"exec" and ours[0] == b"*" and len(ours[1]) == len(theirs[1]):
            return all(map(self.agree, (r[0].lower() for r in self.queued), ours[1], theirs[1]))
        if name in (b"keys", b"scan") and ours[0] == b"*":
            return sorted(ours[1]) == sorted(theirs[1])
        if name == b"randomkey" and ours[0] == b"$":
            return self.valkey.call("exists", ours[1]) == 1
        if name in TIME_UNITS and ours[1][:1] == theirs[1][:1] == b":":
            a, b = int(ours[1][1:]), int(theirs[1][1:])
            return min(a, b) >= 0 and abs(a - b) <= TOLERANCE_SECONDS * TIME_UNITS[name]
        return False


def show(value: object) -> str:
    text = repr(value).replace("k" * 4096, "k…").replace("long" * 200, "long…")
    return text if len(text) <= 1000 else text[:1000] + "…"


class Comparison:
    def __init__(self, sessions: list[Session], seed: int) -> None:
        self.control, *self.sessions = sessions
        self.generator = Generator(seed)
        self.counts: Counter[str] = Counter()
        self.history: deque[tuple[int, Request]] = deque(maxlen=40)

    def step(self) -> None:
        number = self.generator.random.randrange(len(self.sessions))
        session = self.sessions[number]
        session.plan = session.plan or deque(self.generator.plan())
        count = min(len(session.plan), self.generator.random.choice([1, 1, 3, 12]))
        requests = [session.plan.popleft() for _ in range(count)]
        self.history.extend((number, request) for request in requests)
        involved = session.queued + requests
        for request, (kind, payload) in zip(requests, session.exchange(requests)):
            self.counts["commands"] += 1
            self.counts["errors"] += not kind and payload.startswith(b"-")
            if request[0] == b"exec":
                self.counts["transactions run"] += kind == b"*"
                self.counts["aborted by WATCH"] += payload in (b"*-1", b"_")
        self.touch_transient_keys(session.database, involved)

    def touch_transient_keys(self, database: bytes, requests: list[Request]) -> None:
        """Modify the watched keys that one log entry may have both created and deleted.

        Only Valkey aborts a transaction for that, after which the servers' data would differ.
        """
        arguments = {argument for request in requests for argument in request[1:]}
        if len(requests) == 1 and not {b"exat", b"pxat"} & {a.lower() for a in arguments}:
            return
        watched = {key for s in self.sessions if s.database == database for key in s.watched}
        for key in sorted(arguments & watched):
            _, exists = self.control.exchange([words("select", database), words("exists", key)])
            if exists == (b"", b":0"):
                self.control.exchange([words("set", key, "transient")])
                self.control.exchange([words("del", key)])

    def check_expiry(self) -> None:
        """The random commands use only times that do not elapse during the run."""
        self.control.exchange([words("set", "brief", 1, "px", 100), words("set", "renewed", 1)])
        self.control.exchange([words("pexpire", "renewed", 100)])
        time.sleep(1)
        for name in ("get", "ttl", "exists", "incr", "ttl", "del"):
            self.control.exchange([words(name, "brief"), words(name, "renewed")])

    def run(self, commands: int) -> None:
        self.check_expiry()
        while self.counts["commands"] < commands:
            try:
                self.step()
            except Failure as failure:
                for number, request in self.history:
                    note(f"connection {number}: {show(request)}")
                raise Failure(f"after {self.counts['commands']} commands: {failure}") from None


def connect(cluster: Cluster, valkey: Path) -> list[Session]:
    """Start the servers, and return the control session and the others."""
    valkey_port = cluster.port(0, REDIS)
    flags = ["--bind", HOST, "--port", valkey_port, "--save", "", "--dir", cluster.folder]
    # The log proves that the port is this server's, which matters because the run flushes it.
    cluster.start(valkey, *flags, ready="Ready to accept")
    cluster.start_all()
    sessions = []
    for number in range(CONNECTIONS + 1):
        pair = [
            cluster.enter_context(cluster.redis(1 + number % len(cluster.ids))),
            cluster.enter_context(RESPClient(valkey_port)),
        ]
        for connection in pair if number % 2 else []:
            assert connection.exchange([["hello", 3]])[0][0] == b"%"
        sessions.append(Session(*pair))
    return sessions


def test_same_replies(programs, port, is_short, seed):
    valkey = valkey_server()
    if not valkey:
        skip_outside_ci("put valkey-server 9.1 or micromamba on the PATH")
    version = run(valkey, "--version").partition(" v=")[2].partition(" ")[0]
    assert version.startswith("9."), f"{valkey} has version '{version}'; install Valkey 9.1"
    with Cluster(programs, port, has_redis=True) as cluster:
        comparison = Comparison(connect(cluster, valkey), seed)
        comparison.run(3000 if is_short else 100_000)
        cluster.check()
    print(f"no differences from Valkey {version} with seed {seed}: {dict(comparison.counts)}")
