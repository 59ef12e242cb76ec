"""The operations of the section `operations`. A new feature adds its rows here.

The rows run in their order, on the same clusters. Large values and deleted keys therefore have
their own prefixes.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from Benchmarks import sizes
from Benchmarks.loads import GET, PUT, Load, distinct_value
from Benchmarks.scripts import Caller, Field, Operation, Request, grpc, http, message, resp

CLIENTS, FEW_CLIENTS = 64, 16
# The ID of the first client's lease on the etcd port.
FIRST_LEASE = 4096
LARGE_VALUE_BYTES, LARGE_KEYS = 64 << 10, 200
SHORT_RANGE, LONG_RANGE, COUNTED_RANGE, BATCH = 10, 1000, 10_000, 100
# The Redis collections `hash`, `zset`, `list` and `set` have this many elements.
ELEMENTS = 1000
# No element takes fewer bytes in a reply.
ELEMENT_BYTES = 12
WATCHERS, ACCOUNTS = 1000, 10


@dataclass
class Row:
    title: str
    # A `Load` goes to kvbench or to a client library.
    ours: Load | Operation
    # The peer gets the same requests by default.
    theirs: Load | Operation | None = None
    clients: int = CLIENTS
    # The smallest size of a correct reply.
    least_bytes: int = 0
    # An operation of the etcd port lasts until this many watchers of `watched` have its event.
    watchers: int = 0


def key(number: int) -> str:
    return f"key-{number:012}"


def any_key(caller: Caller) -> str:
    return key(caller.random.randrange(sizes.KEYS))


def some_keys(caller: Caller, count: int) -> list[str]:
    return [key(number) for number in caller.random.sample(range(sizes.KEYS), count)]


def any_range(caller: Caller, count: int) -> tuple[str, str]:
    first = caller.random.randrange(sizes.KEYS - count)
    return key(first), key(first + count)


def large_key(caller: Caller) -> str:
    return f"large-{caller.random.randrange(LARGE_KEYS)}"


def value(size: int = sizes.VALUE_BYTES) -> str:
    return distinct_value(size)


def reading(title: str, count: int, ours: Operation, theirs: Operation | None = None) -> Row:
    clients = CLIENTS if count <= SHORT_RANGE else FEW_CLIENTS
    return Row(title, ours, theirs, clients, least_bytes=count * sizes.VALUE_BYTES)


def etcd_range(caller: Caller, count: int, *fields: Field) -> list[Request]:
    start, end = any_range(caller, count)
    return [grpc("KV/Range", (1, start), (2, end), *fields)]


def etcd_puts(keys: list[str]) -> Request:
    return grpc("KV/Txn", *((2, message((2, message((1, k), (2, value()))))) for k in keys))


def native() -> Iterator[Row]:
    scan, cross = Load("scan", CLIENTS, 8), Load("cross", CLIENTS, 8)
    yield Row("get", GET)
    yield Row("get with 1 client", Load("get", 1, 1))
    yield Row("ap get", Load("ap-get", CLIENTS, 8))
    yield Row("scan of 100", scan)
    yield Row("ap scan of 100", Load("ap-scan", CLIENTS, 8))
    yield Row("put", PUT)
    yield Row("put with 1 client", Load("put", 1, 1))
    yield Row("ap put", Load("ap-put", CLIENTS, 8))
    yield Row("transaction on two partitions", cross, lambda c: [etcd_puts(some_keys(c, 2))])
    yield Row("saga of two steps", Load("saga", CLIENTS, 8), lambda c: [etcd_puts(some_keys(c, 2))])


def http_api() -> Iterator[Row]:
    """The peer is etcd's JSON gateway."""

    def coded(**fields: str) -> dict[str, str]:
        return {name: b64encode(text.encode()).decode() for name, text in fields.items()}

    def gateway(method: str, body: object) -> list[Request]:
        return [http(f"POST /v3/kv/{method}", body)]

    def scans(count: int) -> Row:
        def ours(caller: Caller) -> list[Request]:
            start, end = any_range(caller, count)
            return [http(f"GET /v1/kv/default?from={start}&to={end}&limit={count}")]

        def theirs(caller: Caller) -> list[Request]:
            start, end = any_range(caller, count)
            return gateway("range", coded(key=start, range_end=end))

        return reading(f"scan of {count:,}", count, ours, theirs)

    def batch(caller: Caller, kind: str, **more: str) -> list[Request]:
        operations = [{kind: coded(key=k, **more)} for k in some_keys(caller, BATCH)]
        return gateway("txn", {"success": operations})

    def puts(caller: Caller) -> list[Request]:
        operations = [{"put": {"key": k, "value": value()}} for k in some_keys(caller, BATCH)]
        return [http("POST /v1/txn/default", {"then": operations})]

    def accounts(caller: Caller) -> list[str]:
        return [f"account-{number}" for number in caller.random.sample(range(ACCOUNTS), 2)]

    def transfer(caller: Caller) -> list[Request]:
        additions = [{"add": {"key": k, "delta": d}} for k, d in zip(accounts(caller), (-1, 1))]
        return [http("POST /v1/txn/default", {"then": additions})]

    def put_accounts(caller: Caller) -> list[Request]:
        operations = [{"requestPut": coded(key=k, value="1")} for k in accounts(caller)]
        return gateway("txn", {"success": operations})

    def put(title: str, name: Callable[[Caller], str], size: int, clients: int) -> Row:
        return Row(
            title,
            lambda c: [http(f"PUT /v1/kv/default/{name(c)}", value(size))],
            lambda c: gateway("put", coded(key=name(c), value=value(size))),
            clients,
        )

    yield reading(
        "get",
        1,
        lambda c: [http(f"GET /v1/kv/default/{any_key(c)}")],
        lambda c: gateway("range", coded(key=any_key(c))),
    )
    yield reading(
        f"batch get of {BATCH}",
        BATCH,
        lambda c: [http("POST /v1/batch-get/default", {"keys": some_keys(c, BATCH)})],
        lambda c: batch(c, "requestRange"),
    )
    yield from map(scans, (SHORT_RANGE, LONG_RANGE))
    yield put("put", any_key, sizes.VALUE_BYTES, CLIENTS)
    yield put("put of 64 KiB", large_key, LARGE_VALUE_BYTES, FEW_CLIENTS)
    title = f"transaction of {BATCH} puts"
    yield Row(title, puts, lambda c: batch(c, "requestPut", value=value()), FEW_CLIENTS)
    yield Row(f"transfer among {ACCOUNTS} accounts", transfer, put_accounts)


def etcd_port() -> Iterator[Row]:
    def put_and_delete(caller: Caller) -> list[Request]:
        folder = f"folder-{caller.number}"
        puts = etcd_puts([f"{folder}/{number}" for number in range(BATCH)])
        return [puts, grpc("KV/DeleteRange", (1, f"{folder}/"), (2, f"{folder}0"))]

    def lock(caller: Caller) -> list[Request]:
        lease = FIRST_LEASE + caller.number
        return [
            grpc("Lock/Lock", (1, "door"), (2, lease), package="v3lockpb"),
            grpc("Lock/Unlock", (1, f"door/{lease:x}"), package="v3lockpb"),
        ]

    def put_large(caller: Caller) -> list[Request]:
        return [grpc("KV/Put", (1, large_key(caller)), (2, value(LARGE_VALUE_BYTES)))]

    yield reading("get", 1, lambda c: [grpc("KV/Range", (1, any_key(c)))])
    for count in (SHORT_RANGE, LONG_RANGE):
        yield reading(f"range of {count:,}", count, partial(etcd_range, count=count))
    title = f"count of {COUNTED_RANGE:,}"
    yield Row(title, lambda c: etcd_range(c, COUNTED_RANGE, (9, 1)), clients=FEW_CLIENTS)
    yield Row("put", lambda c: [grpc("KV/Put", (1, any_key(c)), (2, value()))])
    title = f"transaction of {BATCH} puts"
    yield Row(title, lambda c: [etcd_puts(some_keys(c, BATCH))], clients=FEW_CLIENTS)
    yield Row(f"{BATCH} puts and a range delete", put_and_delete, clients=FEW_CLIENTS)
    watched = [grpc("KV/Put", (1, "watched"), (2, value()))]
    yield Row(f"put to {WATCHERS:,} watchers", lambda _: watched, clients=1, watchers=WATCHERS)
    yield Row("lock with 2 contenders", lock, clients=2)
    yield Row(f"lock with {CLIENTS} contenders", lock, clients=CLIENTS)
    yield Row("put of 64 KiB", put_large, clients=FEW_CLIENTS)


def redis_port() -> Iterator[Row]:
    def fixed(title: str, *words: object, elements: int = 0) -> Row:
        least = ELEMENT_BYTES * elements
        return Row(title, lambda _: [resp(list(words))], clients=FEW_CLIENTS, least_bytes=least)

    def writing(title: str, words: Callable[[Caller], list[object]], clients: int = CLIENTS) -> Row:
        return Row(title, lambda c: [resp(words(c), writes=True)], clients=clients)

    def pairs(caller: Caller) -> list[str]:
        return [word for name in some_keys(caller, BATCH) for word in (name, value())]

    def gets(caller: Caller) -> list[Request]:
        return [resp(*(["GET", name] for name in some_keys(caller, BATCH)))]

    script = f"local v for i = 1, {BATCH} do v = redis.call('GET', KEYS[1]) end return v"
    yield reading("`GET`", 1, lambda c: [resp(["GET", any_key(c)])])
    yield reading(f"pipeline of {BATCH} `GET`s", BATCH, gets)
    yield reading(f"`MGET` of {BATCH}", BATCH, lambda c: [resp(["MGET", *some_keys(c, BATCH)])])
    yield fixed(f"`SCAN` of {BATCH}", "SCAN", 0, "COUNT", BATCH, elements=BATCH)
    yield fixed(f"`HGETALL` of {ELEMENTS:,}", "HGETALL", "hash", elements=ELEMENTS)
    yield fixed(f"`LRANGE` of {BATCH}", "LRANGE", "list", 1, BATCH, elements=BATCH)
    yield fixed(f"`ZRANGE` of {BATCH}", "ZRANGE", "zset", 1, BATCH, "WITHSCORES", elements=BATCH)
    yield fixed(f"`SINTER` of {ELEMENTS:,}", "SINTER", "set", "other set", elements=ELEMENTS)
    yield fixed(f"`EVAL` of {BATCH} reads", "EVAL", script, 1, key(0), elements=1)
    yield Row("`PUBLISH` without subscribers", lambda _: [resp(["PUBLISH", "news", value()])])
    yield writing("`SET`", lambda c: ["SET", any_key(c), value()])
    yield writing("`INCR` of one key", lambda _: ["INCR", "counter"])
    yield writing("`ZINCRBY`", lambda c: ["ZINCRBY", "board", c.random.random(), any_key(c)])
    yield writing("`XADD`", lambda _: ["XADD", "log", "MAXLEN", "~", ELEMENTS, "*", "f", value()])
    yield writing(f"`MSET` of {BATCH}", lambda c: ["MSET", *pairs(c)], FEW_CLIENTS)
    large = LARGE_VALUE_BYTES
    yield writing("`SET` of 64 KiB", lambda c: ["SET", large_key(c), value(large)], FEW_CLIENTS)
