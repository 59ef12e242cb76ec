"""The most expensive allowed input of every HTTP route, Redis command and native method.

The node has the keyspaces `default`, `redis` (pinned) and `ap`, with the IDs 1 to 3. Each has
values of 1 MiB under `LARGE_KEYS`. So does the history keyspace `past`, with the ID 4.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from hashlib import sha1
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


def result(line: str, size: int) -> bytes:
    return http(line, {f"f{n:03}": 0 for n in range(size // 80)}, size)


def report(action: str, limit: int, build: Callable[[str, int], bytes]) -> Case:
    """The node parses the body before it refuses the token."""
    line = f"POST tasks/{'00' * 200}/{action}"
    return Case(HTTP, f"{action}Task", limit, partial(build, line), False, is_invalid=True)


def reason(line: str, size: int) -> bytes:
    return http(line, {"reason": "\u20ac" * (size // 8)}, size)


def large_keys(count: int) -> list[str]:
    return (LARGE_KEYS * 17)[:count]


def members(count: int) -> list[str]:
    return [f"m{number}" for number in range(count)]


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
    named("getSet", "GET sets/sets/k?member=*", KEY - 2),
    Case(HTTP, "changeSet", 1024, lambda n: http("POST sets/sets/k", {"add": members(n)})),
    named("deleteSet", "DELETE sets/sets/*", KEY - 1),
    Case(HTTP, "scan", 1024, lambda n: http(f"GET kv/default?prefix=big&limit={n}")),
    Case(HTTP, "scan ap", 1024, lambda n: http(f"GET kv/ap?prefix=big&limit={n}")),
    Case(HTTP, "batchGet", 1024, lambda n: http("POST batch-get/default", {"keys": large_keys(n)})),
    Case(HTTP, "transaction", 2 * MIB, transaction),
    Case(HTTP, "transaction reads", 3, gets),
    Case(HTTP, "startSaga", 256 << 10, saga),
    Case(HTTP, "listSagas", 1024, lambda n: http(f"GET sagas?limit={n}")),
    named("getSaga", "GET sagas/*", 128, needs_grant=False),
    *(named(f"{a}Saga", f"POST sagas/*/{a}", 128) for a in ("abort", "retry", "skip", "resolve")),
    Case(HTTP, "signalSaga", 64 << 10, partial(result, "POST sagas/s/signals/default/s")),
    named("claimTask", "POST queues/default/*/claim", 64),
    report("renew", 0, lambda line, n: http(line, size=n)),
    report("complete", 64 << 10, result),
    report("fail", 64 << 10, reason),
    report("retry", 64 << 10, reason),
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
    """The word KEY, OWN or VALUE grows to its limit. OWN is a key that only this command uses."""
    name, *rest = line.split()

    def build(size: int) -> bytes:
        grown = {"KEY": b"k" * size, "VALUE": b"k" * size, "OWN": name.ljust(size, "-")}
        setup = encode("script", "load", SCRIPT) if DIGEST in rest else b""
        return setup + encode(name, *(grown.get(word, word) for word in rest))

    return Case(REDIS, name, MIB if "VALUE" in rest else KEY, build)


def on_pending(line: str) -> Case:
    """OWN grows as the name of a stream with pending entries, of its group and of a consumer."""
    name = line.split()[0]
    steps = ["del OWN", "xgroup create OWN OWN 0 mkstream"]
    steps += [f"xadd OWN {number} f v" for number in range(1, 5)]
    steps += ["xreadgroup group OWN OWN streams OWN >", line]

    def build(size: int) -> bytes:
        own = name.ljust(size, "-")
        return b"".join(encode(*step.replace("OWN", own).split()) for step in steps)

    return Case(REDIS, name, KEY, build)


def with_keys(name: str, limit: int, value: bytes = b"") -> Case:
    def build(count: int) -> bytes:
        words = [word for n in range(count) for word in (b"%04000d" % n, value) if word]
        setup = encode("del", *words[::2]) if name == "msetnx" else b""
        return setup + encode(name, *([count] if name == "msetex" else []), *words)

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
SCRIPT = "return(redis.call('strlen',KEYS[1]))"
DIGEST = sha1(SCRIPT.encode()).hexdigest()
# These commands get their largest key or element. Tests/Benchmarks measures large collections.
COLLECTION_COMMANDS = f"""
    pfadd p VALUE; pfcount OWN p; pfmerge OWN p;
    bitcount KEY; bitfield OWN set u4 8388600 1; bitfield_ro KEY get u4 0; bitop not OWN big0;
    bitpos KEY 1; getbit KEY 0; setbit OWN 8388607 1; hdel OWN f; hexists OWN f; hget OWN f;
    hgetall OWN; hgetdel OWN fields 1 f; hincrby OWN f 1; hincrbyfloat OWN f 1; hkeys OWN; hlen OWN;
    hmget OWN f; hmset h f VALUE; hrandfield OWN; hscan OWN 0; hset h VALUE v; hsetnx h g VALUE;
    hstrlen OWN f; hvals OWN; blmove OWN OWN left left 0.001; blmpop 0.001 1 OWN left;
    blpop OWN 0.001; brpop OWN 0.001; brpoplpush OWN OWN 0.001; lindex OWN 0;
    linsert OWN before p e; llen OWN; lmove OWN OWN left left; lmpop 1 OWN left; lpop OWN;
    lpos l VALUE; lpush l VALUE; lpushx OWN e; lrange OWN 0 -1; lrem OWN 0 e; lset OWN 0 e;
    ltrim OWN 0 1; rpop OWN; rpoplpush OWN OWN; rpush OWN e; rpushx OWN e; sadd s VALUE; scard OWN;
    sdiff OWN; sdiffstore OWN OWN; sinter OWN; sintercard 1 OWN; sinterstore OWN OWN;
    sismember s VALUE; smembers OWN; smismember OWN m; smove OWN OWN m; spop OWN; srandmember OWN;
    srem s VALUE; sscan OWN 0; sunion OWN; sunionstore OWN OWN; xadd OWN * f v; xdel OWN 1;
    xlen OWN; xrange OWN - +; xread streams OWN 0; xrevrange OWN + -; xtrim OWN maxlen 1;
    bzmpop 0.001 1 OWN min; bzpopmax OWN 0.001; bzpopmin OWN 0.001; zadd z 1 VALUE; zcard OWN;
    zcount OWN 0 1; zdiff 1 OWN; zdiffstore OWN 1 OWN; zincrby z 1 VALUE; zinter 1 OWN;
    zintercard 1 OWN; zinterstore OWN 1 OWN; zlexcount OWN - +; zmpop 1 OWN min; zmscore OWN m;
    zpopmax OWN; zpopmin OWN; zrandmember OWN; zrange OWN 0 1; zrangebylex OWN - +;
    zrangebyscore OWN 0 1; zrangestore OWN OWN 0 1; zrank z VALUE; zrem z VALUE;
    zremrangebylex OWN - +; zremrangebyrank OWN 0 1; zremrangebyscore OWN 0 1; zrevrange OWN 0 1;
    zrevrangebylex OWN + -; zrevrangebyscore OWN 1 0; zrevrank OWN m; zscan OWN 0; zscore OWN m;
    zunion 1 OWN; zunionstore OWN 1 OWN; eval {SCRIPT} 1 KEY;
    eval_ro {SCRIPT} 1 KEY; evalsha {DIGEST} 1 KEY; evalsha_ro {DIGEST} 1 KEY; publish c VALUE;
    subscribe OWN; psubscribe OWN; xinfo stream OWN
"""
GROUP_COMMANDS = """
    xack OWN OWN 1 2, xautoclaim OWN OWN c 0 0, xclaim OWN OWN c 0 1 2, xsetid OWN 9,
    xgroup delconsumer OWN OWN OWN, xpending OWN OWN - + 9 OWN,
    xreadgroup group OWN OWN streams OWN 0
"""
WITHOUT_LARGE_INPUT = """
    dbsize, flushall, flushdb, randomkey, auth, client setinfo, command info, config get, discard,
    hello, multi, pubsub numpat, reset, role, select, sentinel master, time, unwatch, wait,
    waitaof
"""
COMMANDS = [
    *map(command, KEY_COMMANDS.split(",") + COLLECTION_COMMANDS.split(";")),
    *map(on_pending, GROUP_COMMANDS.split(",")),
    Case(REDIS, "append", MIB, lambda n: encode("del", "w") + encode("append", "w", b"k" * n)),
    Case(REDIS, "setrange", MIB - 1, lambda n: encode("setrange", "w", n, "x")),
    *(with_keys(name, 1031) for name in ("mget", "exists", "touch", "del", "unlink")),
    Case(REDIS, "mget values", 79, lambda n: encode("mget", *["big0"] * n)),
    with_keys("watch", 1024),
    *(with_keys(name, 39, b"v" * 100_000) for name in ("mset", "msetex", "msetnx")),
    Case(REDIS, "script", MIB, lambda n: encode("script", "load", b"-" * n)),
    Case(REDIS, "exec", 159, exec_of),
    *(with_text(line, needs_grant=True) for line in ("keys", "scan 0 COUNT 1024 MATCH")),
    *(with_text(line, needs_grant=False) for line in ("echo", "ping")),
    *(with_arguments(name, is_invalid=False) for name in ("info", "quit")),
    *(with_arguments(name, is_invalid=False) for name in ("unsubscribe", "punsubscribe")),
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


def redis_transaction(count: int) -> bytes:
    """One read, after a check of `count` watched keys."""
    watched = listed([short(b"%04000d" % n) + bytes(8) for n in range(count)])
    head = NO_SESSION + pack(">?IB?", False, 2, 1, False)
    return method(0x108, head, watched, listed([sized(b"strlen"), sized(b"big0")]), group=1)


def poll(size: int) -> bytes:
    """It asks for the most tasks, and does not wait."""
    return method(0x20C, pack(">BI", 1, 1), short(b"q" * size), pack(">HI", 256, 0))


def padded(name: str, number: int) -> Case:
    """An administrative request that fills a frame."""

    def build(size: int) -> bytes:
        return method(number).ljust(size, b"\1")

    return Case(NATIVE, name, FRAME_PAYLOAD, build, needs_grant=False, is_invalid=True)


ADMINISTRATION = "map status health repair upgrade verify compact backup restore access usage"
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
    Case(NATIVE, "redis", 1024, redis_transaction),
    Case(NATIVE, "tasks", 128, poll),
    *(padded(name, number) for number, name in enumerate(ADMINISTRATION.split(), 0x201)),
]

CASES = ROUTES + COMMANDS + METHODS
