"""The most expensive allowed input of every HTTP route, Redis command and native method.

The node has the keyspaces `default`, `redis` (pinned) and `ap`, with the IDs 1 to 3. Each has
values of 1 MiB under `LARGE_KEYS`. So does the history keyspace `past`, with the ID 4.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from struct import pack

from System.cluster import HTTP, REDIS
from System.resp import encode
from System.wire import short, sized

NATIVE = 0
KEY, MIB = 4096, 1 << 20
# JSON needs six bytes for each of these.
LARGE_VALUE = b"\x01" * MIB
LARGE_KEYS = [f"big{number}" for number in range(64)]
FRAME_PAYLOAD = 4 * MIB - 12


@dataclass(frozen=True)
class Case:
    port: int
    # The operation, and after a space its variant.
    name: str
    # The largest argument of `build` that the node accepts.
    limit: int
    build: Callable[[int], bytes]
    needs_grant: bool = True
    # Whether even the largest allowed input is an error, because the operation takes nothing large.
    is_invalid: bool = False

    def __str__(self) -> str:
        protocol = {NATIVE: "native", HTTP: "http", REDIS: "redis"}[self.port]
        return f"{protocol}-{self.name}".replace(" ", "-")


# --- HTTP ---


def http(line: str, body: object = b"", size: int = 0) -> bytes:
    """The sender replaces TOKEN. Newlines pad the body to `size`, because parsers count lines."""
    data = (body if isinstance(body, bytes) else json.dumps(body).encode()).rjust(size, b"\n")
    head = f"{line.replace(' ', ' /v1/')} HTTP/1.1\r\nHost: localhost\r\n"
    head += "Authorization: Bearer TOKEN\r\nContent-Type: application/json\r\n"
    return f"{head}Content-Length: {len(data)}\r\n\r\n".encode() + data


def named(name: str, line: str, limit: int = KEY, needs_grant: bool = True) -> Case:
    """A route whose only large input is the name in place of the asterisk."""
    return Case(HTTP, name, limit, lambda n: http(line.replace("*", "%6B" * n)), needs_grant)


def transaction(size: int) -> bytes:
    puts = [{"put": {"key": f"t{n}", "value": "\n" * 7000}} for n in range(size // (16 << 10))]
    return http("POST txn/redis", {"then": puts}, size)


def saga(size: int) -> bytes:
    inputs = {f"i{n}": "x" * 50 for n in range(size // 128)}
    value = "".join(f"${{{name}}}" for name in inputs)
    step = {"name": "s", "put": {"keyspace": "ap", "key": "saga", "value": value}}
    pivot = {"name": "p", "pivot": True, "put": {"keyspace": "default", "key": "p", "value": ""}}
    definition = {"name": "n", "inputs": [*inputs], "steps": [pivot, step]}
    return http("POST sagas", {"definition": definition, "inputs": inputs}, size)


def large_keys(count: int) -> list[str]:
    return (LARGE_KEYS * 17)[:count]


def gets(count: int) -> bytes:
    return http("POST txn/redis", {"then": [{"get": {"key": key}} for key in large_keys(count)]})


ROUTES = [
    Case(HTTP, "put", MIB, lambda n: http("PUT kv/default/w", size=n)),
    Case(HTTP, "put ap", MIB, lambda n: http("PUT kv/ap/w", size=n)),
    Case(HTTP, "append", MIB, lambda n: http("POST append/default/w", size=n)),
    named("get", "GET kv/default/*"),
    named("delete", "DELETE kv/ap/*"),
    named("get ttl", "GET kv/default/*?with_ttl=true"),
    named("deletePrefix", "DELETE kv/ap?prefix=*"),
    named("add", "POST counters/default/*"),
    Case(HTTP, "scan", 1024, lambda n: http(f"GET kv/default?prefix=big&limit={n}")),
    Case(HTTP, "scan ap", 1024, lambda n: http(f"GET kv/ap?prefix=big&limit={n}")),
    Case(HTTP, "batchGet", 1024, lambda n: http("POST batch-get/default", {"keys": large_keys(n)})),
    Case(HTTP, "transaction", 2 * MIB, transaction),
    Case(HTTP, "transaction reads", 3, gets),
    Case(HTTP, "startSaga", 256 << 10, saga),
    Case(HTTP, "listSagas", 1024, lambda n: http(f"GET sagas?limit={n}")),
    named("getSaga", "GET sagas/*", 128, needs_grant=False),
    *(named(f"{a}Saga", f"POST sagas/*/{a}", 128) for a in ("abort", "retry", "skip", "resolve")),
    named("grantLease", "POST leases/default?key=*"),
    named("getLease", "GET leases/default/1@*"),
    named("renewLease", "PUT leases/default/1@*"),
    named("revokeLease", "DELETE leases/default/1@*"),
    named("acquireLock", "POST locks/default/*?wait=10ms", 1024),
    named("getLock", "GET locks/default/*", 1024),
    named("renewLock", "PUT locks/default/*?token=1", 1024),
    named("releaseLock", "DELETE locks/default/*?token=1", 1024),
    Case(HTTP, "campaign", 128 << 10, lambda n: http("POST elections/default/e?wait=10ms", size=n)),
    named("getLeader", "GET elections/default/*", 1024),
    named("renewLeadership", "PUT elections/default/*?token=1", 1024),
    named("resign", "DELETE elections/default/*?token=1", 1024),
    named("observeLeader", "GET leaders/default/*?duration=1ms", 1024),
    named("watch", "GET watch/default?initial=true&duration=1ms&key=*"),
    named("watch range", "GET watch/default?initial=true&duration=1ms&to=*"),
    named("watch revision", "GET watch/past?revision=1&previous=true&duration=1ms&to=*"),
    Case(HTTP, "scan revision", 1024, lambda n: http(f"GET kv/past?revision=3&limit={n}")),
    Case(HTTP, "getHistory", 1024, lambda n: http(f"GET history/past/big0?limit={n}")),
    Case(HTTP, "getRevision", 0, lambda n: http("GET revisions/past", size=n)),
    Case(
        HTTP, "compactHistory", 0, lambda n: http("POST revisions/past/compact?revision=1", size=n)
    ),
    Case(HTTP, "createKeyspace", 4096, lambda n: http("POST keyspaces", {"name": "ap"}, n)),
    Case(HTTP, "listKeyspaces", 0, lambda n: http("GET keyspaces", size=n), needs_grant=False),
    named("getKeyspace", "GET keyspaces/*", 64, needs_grant=False),
    named("dropKeyspace", "DELETE keyspaces/*", 64),
]

# --- Redis ---


def command(line: str) -> Case:
    """The word KEY or VALUE grows to its limit."""
    name, *rest = line.split()
    return Case(
        REDIS,
        name,
        MIB if "VALUE" in rest else KEY,
        lambda n: encode(name, *(b"k" * n if word in ("KEY", "VALUE") else word for word in rest)),
    )


def with_keys(name: str, limit: int, value: bytes = b"") -> Case:
    def build(count: int) -> bytes:
        words = [word for n in range(count) for word in (b"%04000d" % n, value) if word]
        return encode(name, *([count] if name == "msetex" else []), *words)

    return Case(REDIS, name, limit, build)


def with_arguments(line: str, is_invalid: bool = True) -> Case:
    """The largest number of arguments, which fill most of a request."""
    words = line.split()

    def build(count: int) -> bytes:
        head = encode(*words).partition(b"\r\n")[2]
        return b"*%d\r\n" % count + head + encode("x" * 90)[4:] * (count - len(words))

    return Case(REDIS, words[0], 65_536, build, needs_grant=False, is_invalid=is_invalid)


def with_text(line: str, needs_grant: bool) -> Case:
    """One argument fills the request. As a pattern, it is one long character class."""
    limit = 8 * MIB - len(line.replace(" ", ""))

    def build(size: int) -> bytes:
        return encode(*line.split(), (b"*[" + b"a-z" * (size // 3))[:size])

    return Case(REDIS, line.split()[0], limit, build, needs_grant)


def exec_of(count: int) -> bytes:
    writes = [encode("SETRANGE", f"e{n}", MIB - 1, "x") for n in range(count)]
    deletes = encode("DEL", *(f"e{n}" for n in range(count)))
    return encode("MULTI") + b"".join(writes) + deletes + encode("EXEC")


KEY_COMMANDS = """
    get KEY, getex KEY, getrange KEY 0 -1, substr KEY 0 -1, strlen KEY, type KEY, ttl KEY, pttl KEY,
    expiretime KEY, pexpiretime KEY, expire KEY 9999, pexpire KEY 9999999, expireat KEY 4000000000,
    pexpireat KEY 4000000000000, persist KEY, incr KEY, decr KEY, incrby KEY 1, decrby KEY 1,
    incrbyfloat KEY 1e4000, rename KEY KEY, renamenx KEY KEY, getdel KEY, copy big0 KEY REPLACE,
    delifeq KEY x, set w VALUE GET, setex w 9999 VALUE, psetex w 9999999 VALUE, setnx w VALUE,
    getset w VALUE
"""
WITHOUT_LARGE_INPUT = """
    dbsize, flushall, flushdb, randomkey, auth, client setinfo, command info, config get, discard,
    hello, multi, reset, select, time, unwatch, wait
"""
COMMANDS = [
    *map(command, KEY_COMMANDS.split(",")),
    Case(REDIS, "append", MIB, lambda n: encode("del", "w") + encode("append", "w", b"k" * n)),
    Case(REDIS, "setrange", MIB - 1, lambda n: encode("setrange", "w", n, "x")),
    *(with_keys(name, 1024) for name in ("mget", "exists", "touch")),
    Case(REDIS, "mget values", 8, lambda n: encode("mget", *["big0"] * n)),
    *(with_keys(name, 128) for name in ("del", "unlink", "watch")),
    *(with_keys(name, 128, b"v" * 8000) for name in ("mset", "msetex", "msetnx")),
    Case(REDIS, "exec", 8, exec_of),
    *(with_text(line, needs_grant=True) for line in ("keys", "scan 0 COUNT 1024 MATCH")),
    *(with_text(line, needs_grant=False) for line in ("echo", "ping")),
    *(with_arguments(name, is_invalid=False) for name in ("info", "quit")),
    *map(with_arguments, WITHOUT_LARGE_INPUT.split(",")),
]

# --- The native protocol ---

NO_SESSION = bytes(32)


def method(number: int, *body: bytes, group: int | None = None) -> bytes:
    metadata = b"\0" if group is None else b"\1\6" + short(pack(">I", group))
    return pack(">H", number) + metadata + b"".join(body)


def listed(items: list[bytes]) -> bytes:
    return pack(">I", len(items)) + b"".join(items)


def put(keyspace: int, size: int) -> bytes:
    key = pack(">I", keyspace) + short(b"w")
    return method(0x104, b"\1\1", NO_SESSION, key, b"\0", sized(b"v" * size))


def reads(count: int) -> bytes:
    operations = [b"\1" + short(key.encode()) for key in large_keys(count)]
    return pack(">I", 2) + listed([]) + listed(operations) + listed([])


def multi_get(keys: list[str]) -> bytes:
    return method(0x102, pack(">I", 2), listed([short(key.encode()) for key in keys]))


def scan(keyspace: int, size: int) -> bytes:
    bounds = short(b"a" * size) + b"\0" + short(b"")
    return method(0x103, pack(">I", keyspace), bounds, pack(">??I", False, False, 1024), group=1)


def watch(size: int) -> bytes:
    cursors = listed([pack(">HQ", partition, 1) for partition in range(32)])
    return method(0x106, pack(">I", 1), short(b"a" * size), b"\0", pack(">I", 0), cursors)


def history_reads(count: int) -> bytes:
    """Nested transactions of 63 reads each."""
    read = b"\0\0" + short(b"k") + bytes(52)
    branch = b"\3" + listed([]) + listed([read] * 63) + listed([])
    outer = b"\3" + listed([]) + listed([branch] * count) + listed([])
    return method(0x107, pack(">I", 4), b"\0", outer)


def padded(name: str, number: int) -> Case:
    """An administrative request that fills a frame."""

    def build(size: int) -> bytes:
        return method(number).ljust(size, b"\1")

    return Case(NATIVE, name, FRAME_PAYLOAD, build, needs_grant=False, is_invalid=True)


ADMINISTRATION = "map status health repair upgrade verify compact backup restore access"
METHODS = [
    Case(NATIVE, "get", KEY, lambda n: method(0x101, pack(">I", 1), short(b"k" * n))),
    Case(NATIVE, "multiGet", 1024, lambda n: multi_get([f"{k:04000}x" for k in range(n)])),
    Case(NATIVE, "multiGet values", 2, lambda n: multi_get(large_keys(n))),
    Case(NATIVE, "scan", KEY, lambda n: scan(1, n)),
    Case(NATIVE, "scan ap", KEY, lambda n: scan(3, n)),
    Case(NATIVE, "mutate", MIB, lambda n: put(1, n)),
    Case(NATIVE, "mutate ap", MIB, lambda n: put(3, n)),
    Case(NATIVE, "mutate reads", 3, lambda n: method(0x104, b"\1\x19", NO_SESSION, reads(n))),
    Case(NATIVE, "readTransaction", 3, lambda n: method(0x105, reads(n))),
    Case(NATIVE, "readHistory", 64, history_reads),
    Case(NATIVE, "watch", KEY, watch),
    *(padded(name, number) for number, name in enumerate(ADMINISTRATION.split(), 0x201)),
]

CASES = ROUTES + COMMANDS + METHODS
