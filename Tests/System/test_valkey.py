"""Three nodes and Valkey 9 give the same replies to the same random commands.

Several connections take turns, in RESP2 and RESP3, with pipelines, MULTI and WATCH. Replies must be
equal byte for byte, errors included. The exceptions are unspecified orders and random choices, and
times may differ by 5 s. The commands avoid the differences that
docs/reference/redis-compatibility.md lists. They come from the modules valkey_*.py.

At full size, 1,000,000 commands are compared with Valkey 9.1.
"""

import random
import time
from collections import Counter, deque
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
from System.valkey_binary import HyperLogLogs, Packing
from System.valkey_groups import Groups
from System.valkey_lists import Lists, Streams
from System.valkey_members import Hashes, Sets, SortedSets
from System.valkey_scripts import Scripts
from System.valkey_strings import Bits, Strings
from System.valkey_templates import Family, Request, templates, words

pytestmark = pytest.mark.valkey

CONNECTIONS = 4
FAMILIES: list[type[Family]] = [Strings, Bits, Hashes, Sets, SortedSets, Lists, Streams, Scripts]
FAMILIES += [HyperLogLogs, Packing, Groups]
CURSOR_POSITIONS = {b"scan": 1, b"hscan": 2, b"sscan": 2, b"zscan": 2}


class Generator(Family):
    """Combines the commands of all families into pipelines and transactions."""

    def __init__(self, seed: int) -> None:
        super().__init__(random.Random(seed))
        self.families = [family(self.random) for family in FAMILIES]
        self.weighted = [family for family in self.families for _ in range(family.WEIGHT)]

    def command(self) -> Request:
        return self.random.choice(self.weighted).command()

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        return any(family.agree(valkey, request, ours, theirs) for family in self.families)

    def key(self) -> Request:
        return self.random.choice(self.weighted).key()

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
        if self.chance(0.0005):
            return [self.expand("flushdb", "flushdb async", "flushall sync", "flushdb junk")]
        family = self.random.choice(self.weighted)
        if family.SOLITARY and self.chance(0.15):
            return [family.expand(*templates(family.SOLITARY))]
        if self.chance(0.15):
            return self.transaction()
        return [self.command() for _ in range(self.random.choice([1, 1, 1, 2, 8]))]


def finish_scan(server: RESPClient, request: Request, reply: RawReply) -> RawReply:
    """Follow the cursor to the end, and return the distinct results in order."""
    name = request[0].lower()
    position = CURSOR_POSITIONS[name]
    is_bare = {b"novalues", b"noscores"} & {word.lower() for word in request}
    width = 2 if name in (b"hscan", b"zscan") and not is_bare else 1
    found: set[tuple[RawReply, ...]] = set()
    while reply[0] == b"*":
        (_, cursor), (_, page) = reply[1]
        found.update(tuple(page[at : at + width]) for at in range(0, len(page), width))
        if cursor == b"0":
            return b"*", [item for group in sorted(found) for item in group]
        (reply,) = server.exchange([[*request[:position], cursor, *request[position + 1 :]]])
    return reply


class Session:
    """A connection to each server, with the state that both should have."""

    def __init__(self, ours: RESPClient, valkey: RESPClient, generator: Generator) -> None:
        self.ours, self.valkey, self.generator = ours, valkey, generator
        self.plan: deque[Request] = deque()
        self.queued: list[Request] = []
        self.watched: set[bytes] = set()
        self.database = b"0"

    def exchange(self, requests: list[Request]) -> list[RawReply]:
        replies = self.valkey.exchange(requests)
        for request, ours, theirs in zip(requests, self.ours.exchange(requests), replies):
            name = request[0].lower()
            if name in CURSOR_POSITIONS:
                ours = finish_scan(self.ours, request, ours)
                theirs = finish_scan(self.valkey, request, theirs)
            if not self.agree(request, ours, theirs):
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

    def agree(self, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        if ours == theirs or ours[0] != theirs[0]:
            return ours == theirs
        if request[0].lower() == b"exec" and ours[0] == b"*" and len(ours[1]) == len(theirs[1]):
            return all(map(self.agree, self.queued, ours[1], theirs[1]))
        return self.generator.agree(self.valkey, request, ours, theirs)


def show(value: object) -> str:
    text = repr(value).replace("k" * 4096, "k…").replace("long" * 200, "long…")
    return text if len(text) <= 1000 else text[:1000] + "…"


class Comparison:
    def __init__(self, sessions: list[Session]) -> None:
        self.control, *self.sessions = sessions
        self.generator = self.control.generator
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
        is_compound = len(requests) > 1 or requests[0][0].lower().startswith(b"eval")
        if not is_compound and not {b"exat", b"pxat"} & {a.lower() for a in arguments}:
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
        self.control.exchange([words("sadd", "members", *range(300))])
        self.control.exchange([words("pexpire", "members", 100)])
        time.sleep(1)
        self.control.exchange([words("sadd", "members", 1), words("scard", "members")])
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


def connect(cluster: Cluster, valkey: Path, generator: Generator) -> list[Session]:
    """Start the servers, and return the control session and the others."""
    valkey_port = cluster.port(0, REDIS)
    flags = ["--bind", HOST, "--port", valkey_port, "--save", "", "--dir", cluster.folder]
    # Valkey checks the timeouts of blocking commands at this frequency.
    flags += ["--hz", 500]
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
        sessions.append(Session(pair[0], pair[1], generator))
    return sessions


def test_same_replies(programs, port, is_short, seed):
    valkey = valkey_server()
    if not valkey:
        skip_outside_ci("put valkey-server 9.1 or micromamba on the PATH")
    version = run(valkey, "--version").partition(" v=")[2].partition(" ")[0]
    assert version.startswith("9."), f"{valkey} has version '{version}'; install Valkey 9.1"
    with Cluster(programs, port, has_redis=True) as cluster:
        comparison = Comparison(connect(cluster, valkey, Generator(seed)))
        comparison.run(3000 if is_short else 1_000_000)
        cluster.check()
    print(f"no differences from Valkey {version} with seed {seed}: {dict(comparison.counts)}")
