"""Counts the round trips between zones that each operation waits for.

Six nodes are in three zones that are 80 ms apart. The client runs on node 1's host, and the leaders
are gathered in its zone. A figure is the median latency divided by 80 ms. Exits with 1 if a stale
read, a serializable etcd read or an ap call at level one takes 0.5 round trips or more, or a cp put
1.5 or more. It needs root for network namespaces.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import combinations
from pathlib import Path
from statistics import median
from typing import Any

from Benchmarks.tables import table
from System.etcd_clients import prefix
from System.processes import note, require
from System.resp import ErrorReply
from System.uneven_cluster import UnevenCluster
from System.wide_area import FAST

MILLISECONDS = 80
ZONES = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c", 6: "c"}
KEYS, CALLS = 200, 7
CLIENTS = ("Native", "HTTP", "Redis", "etcd")
# The Redis port has only a keyspace's default level, so each level gets the keyspace of a database.
DATABASES = {"one": 1, "quorum": 2, "all": 3}
PUT, GET, SCAN = "cp put", "Linearizable get", "Scan"
LEASE, SESSION, STALE = "Lease get", "Session get", "Stale or serializable get"
TRANSACTION, CROSS = "Transaction in one partition", "Transaction across partitions"
LIMITS = {PUT: 1.5, STALE: 0.5, "ap put at one": 0.5, "ap get at one": 0.5}

# Makes the call with the given number, and raises an error if it fails.
Call = Callable[[int], object]


def key(number: int) -> str:
    """Return a key that kvbench has stored."""
    return f"key-{number:012}"


def ap_flags(level: str) -> list[object]:
    return ["--mode", "ap", "--keyspace", f"redis-{DATABASES[level]}"]


def native_loads() -> dict[str, list[object]]:
    loads: dict[str, list[object]] = {
        PUT: ["--op", "put"],
        GET: ["--op", "get"],
        SESSION: ["--op", "get", "--consistency", "session"],
        STALE: ["--op", "get", "--consistency", "stale"],
        SCAN: ["--op", "scan"],
        TRANSACTION: ["--op", "txn", "--keyspace", "pinned"],
        CROSS: ["--op", "cross"],
    }
    for level in DATABASES:
        for op in ("put", "get"):
            loads[f"ap {op} at {level}"] = ["--op", op, *ap_flags(level), "--level", level]
    return loads


def http_calls(cluster: UnevenCluster) -> dict[str, Call]:
    def send(line: str, body: Any = None, session: str = "") -> str:
        reply = cluster.http().send(line, body, {"KV-Session": session} if session else None)
        require(reply.status < 300, f"{line}: status {reply.status}: {reply.text}")
        return str(reply.headers["KV-Session"])

    def put(keyspace: str) -> Call:
        return lambda n: send(f"PUT /v1/kv/{keyspace}/{key(n)}", b"v")

    def get(keyspace: str, query: str = "", session: str = "") -> Call:
        return lambda n: send(f"GET /v1/kv/{keyspace}/{key(n)}{query}", None, session)

    def partition(number: int) -> int:
        return int(cluster.kvctl.json("where", key(number))[0]["partition"])

    def transaction(keyspace: str) -> Call:
        puts = [{"put": {"key": key(n), "value": "v"}} for n in (0, other)]
        return lambda _: send(f"POST /v1/txn/{keyspace}", {"then": puts})

    other = next(n for n in range(1, KEYS) if partition(n) != partition(0))
    # With these writes, the port also finds the leaders and opens its client sessions.
    session = "new"
    for number in range(CALLS):
        session = send(f"PUT /v1/kv/default/{key(number)}", b"v", session)
    calls = {
        PUT: put("default"),
        GET: get("default"),
        SESSION: get("default", "?consistency=session", session),
        STALE: get("default", "?consistency=stale"),
        SCAN: lambda _: send("GET /v1/kv/default?limit=100"),
        TRANSACTION: transaction("pinned"),
        CROSS: transaction("default"),
    }
    for level, database in DATABASES.items():
        calls[f"ap put at {level}"] = put(f"redis-{database}")
        calls[f"ap get at {level}"] = get(f"redis-{database}")
    return calls


def redis_calls(cluster: UnevenCluster) -> dict[str, Call]:
    def call(database: int, *commands: str) -> Call:
        client = cluster.enter_context(cluster.redis())
        client.call("SELECT", database)

        def send(number: int) -> None:
            replies = client.pipeline(*(command.format(key(number)) for command in commands))
            require(not any(isinstance(r, ErrorReply) for r in replies), f"{commands}: {replies}")

        return send

    calls = {PUT: call(0, "SET {} v"), GET: call(0, "GET {}"), SCAN: call(0, "SCAN 0 COUNT 100")}
    calls[TRANSACTION] = call(0, "MULTI", "SET {} v", "SET other v", "EXEC")
    for level, database in DATABASES.items():
        calls[f"ap put at {level}"] = call(database, "SET {} v")
        calls[f"ap get at {level}"] = call(database, "GET {}")
    return calls


def etcd_calls(cluster: UnevenCluster) -> dict[str, Call]:
    call = cluster.gateway().call
    puts = [{"request_put": {"key": name, "value": b"v"}} for name in (b"key", b"other")]
    return {
        PUT: lambda _: call("kv/put", key=b"key", value=b"v"),
        GET: lambda _: call("kv/range", key=b"key"),
        STALE: lambda _: call("kv/range", key=b"key", serializable=True),
        SCAN: lambda _: call("kv/range", **prefix(b"k")),
        TRANSACTION: lambda _: call("kv/txn", success=puts),
    }


def median_milliseconds(call: Call) -> float:
    latencies = []
    for number in range(CALLS):
        began = time.monotonic()
        call(number)
        latencies.append(1000 * (time.monotonic() - began))
    return median(latencies)


@contextmanager
def zoned_cluster(programs: Path, reads: str) -> Iterator[UnevenCluster]:
    options = {"size": len(ZONES), "has_redis": True, "has_etcd": True}
    with UnevenCluster(programs, **options) as cluster, cluster.at(1):
        zones = ",".join(f"{node}={zone}" for node, zone in ZONES.items())
        kvctl = cluster.start_all("--zones", zones, "--linearizable-reads", reads).kvctl
        for name, kind in (("pinned", "--pinned"), ("redis", "--pinned"), ("etcd", "--history")):
            kvctl.run("keyspace", "create", name, kind)
        fill = ("--op", "fill", "--keys", KEYS)
        cluster.kvbench(*fill)
        for level, database in DATABASES.items():
            kvctl.run("keyspace", "create", f"redis-{database}", "--mode", "ap", "--level", level)
            cluster.kvbench(*fill, *ap_flags(level), "--level", "all")
        distant = [(a, b, MILLISECONDS) for a, b in combinations(ZONES, 2) if ZONES[a] != ZONES[b]]
        cluster.set_network(FAST, distant)
        kvctl.run("leader", "gather", "--zone", ZONES[1])
        cluster.wait_balanced()
        yield cluster


def measure(cluster: UnevenCluster, operations: list[str]) -> dict[str, dict[str, float]]:
    """Return the round trips of each operation for each client that offers it."""
    ports = {
        "HTTP": http_calls(cluster),
        "Redis": redis_calls(cluster),
        "etcd": etcd_calls(cluster),
    }
    # In the warm-up, the client opens its sessions and measures its round trips.
    flags = ("--clients", 1, "--conns", 1, "--keys", KEYS, "--warmup", 1, "--seconds", 0.7)
    figures = {}
    for name in operations:
        native = cluster.kvbench(*native_loads()[name], *flags, "--no-load")
        times = {"Native": native["p50_us"] / 1000}
        for port, calls in ports.items():
            if name in calls:
                times[port] = median_milliseconds(calls[name])
        figures[name] = {client: latency / MILLISECONDS for client, latency in times.items()}
        note(f"{name}: " + ", ".join(f"{client} {ms:.1f} ms" for client, ms in times.items()))
    return figures


def report(programs: Path, port: int | None) -> list[str]:
    """Print the table, and return the limits that were exceeded. It needs no free ports."""
    with zoned_cluster(programs, "read-index") as cluster:
        figures = measure(cluster, list(native_loads()))
    with zoned_cluster(programs, "lease") as cluster:
        figures[LEASE] = measure(cluster, [GET])[GET]
    order = dict.fromkeys([PUT, GET, LEASE, *figures])
    rows = [
        [name, *(f"{figures[name][c]:.2f}" if c in figures[name] else "" for c in CLIENTS)]
        for name in order
    ]
    print(table(["Operation", *CLIENTS], rows))
    return [
        f"{name}, {client}: {trips:.2f} round trips, expected less than {limit}"
        for name, limit in LIMITS.items()
        for client, trips in figures[name].items()
        if trips >= limit
    ]
