"""Measures transactions across partitions and atomic reads.

It counts their round trips between nodes that are 80 ms apart, and compares their CPU time with
another build. Then 64 writers move money between 10 accounts, without and with 8 atomic scanners.
The CPU time is that of kvbench's calls, and the other clients use the HTTP port. Exits with 1 if a
limit is exceeded, a total is wrong or a client makes no progress. It needs root for namespaces.
"""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import combinations
from pathlib import Path
from statistics import median
from typing import Any

from Benchmarks.round_trips import MILLISECONDS, median_milliseconds
from Benchmarks.tables import median_and_range, table
from System.builds import build_commit
from System.cluster import Cluster
from System.http_client import HTTPClient, Reply
from System.processes import note, require
from System.uneven_cluster import UnevenCluster
from System.wide_area import FAST

PARTITIONS, KEYS, WRITERS, SCANNERS, SECONDS = 32, 10_000, 64, 8, 3
ACCOUNTS = [f"account/{number}" for number in range(10)]
SCAN = "GET /v1/kv/default?prefix=account/&atomic=true"
GET_COST, WRITE_COST = "CPU µs per atomic get of two keys", "CPU µs per transaction on two keys"
ALONE, MIXED, SCANS = "Transfers/s", "Transfers/s beside the scanners", "Scans/s"
# The range that each ratio to the other build must stay in.
RATIOS = {GET_COST: (0, 1.25), WRITE_COST: (0, 1.25), ALONE: (0.9, float("inf"))}

# Makes one call through the given client.
Load = Callable[[HTTPClient], Reply]


def transaction(api: HTTPClient, deltas: dict[str, int]) -> Reply:
    adds = [{"add": {"key": key, "delta": delta}} for key, delta in deltas.items()]
    return api.send("POST /v1/txn/default", {"then": adds})


def transfer(api: HTTPClient) -> Reply:
    return transaction(api, dict(zip(random.sample(ACCOUNTS, 2), (-1, 1), strict=True)))


def audit(api: HTTPClient) -> Reply:
    reply = api.send(SCAN)
    records: list[Any] = reply.json["records"] if reply.status == 200 else []
    require(sum(int(record["value"]) for record in records) == 0, f"wrong total: {records}")
    return reply


def successes(cluster: Cluster, loads: list[Load], seconds: float) -> list[int]:
    """Run each load in a closed loop, and return its number of successful calls."""
    end = time.monotonic() + seconds

    def repeat(load: Load, node: int) -> int:
        api, count = cluster.http(node), 0
        while time.monotonic() < end:
            count += load(api).status == 200
        return count

    with ThreadPoolExecutor(len(loads)) as pool:
        return list(pool.map(repeat, loads, (1 + number % 3 for number in range(len(loads)))))


def cpu_microseconds(cluster: Cluster, tools: Path, op: str) -> float:
    flags = ("--op", op, "--clients", 64, "--keys", KEYS, "--seconds", SECONDS)
    # The first writes of a cluster cost more.
    cluster.kvbench(*flags, "--warmup", 0, "--no-load", programs=tools)
    before = sum(map(cluster.cpu_seconds, cluster.ids))
    result = cluster.kvbench(*flags, "--warmup", 0, "--no-load", programs=tools)
    return float(sum(map(cluster.cpu_seconds, cluster.ids)) - before) / int(result["ops"]) * 1e6


def measure(programs: Path, tools: Path, port: int | None) -> tuple[dict[str, float], int]:
    """Return the figures of one round, and the number of clients that made no progress."""
    with Cluster(programs, port, partitions=PARTITIONS, has_http=True) as cluster:
        cluster.start_all("--http-api").wait_balanced()
        cluster.kvbench("--op", "fill", "--keys", KEYS, programs=tools)
        figures = {GET_COST: cpu_microseconds(cluster, tools, "atomic")}
        figures[WRITE_COST] = cpu_microseconds(cluster, tools, "cross")
        began = time.monotonic()
        loads: list[Load] = [transfer] * WRITERS
        figures[ALONE] = sum(successes(cluster, loads, SECONDS)) / (time.monotonic() - began)
        began = time.monotonic()
        counts = successes(cluster, loads + [audit] * SCANNERS, SECONDS)
        figures[MIXED] = sum(counts[:WRITERS]) / (time.monotonic() - began)
        figures[SCANS] = sum(counts[WRITERS:]) / (time.monotonic() - began)
    return figures, counts.count(0)


def count_round_trips(programs: Path) -> list[str]:
    with UnevenCluster(programs, partitions=PARTITIONS) as cluster, cluster.at(1):
        kvctl = cluster.start_all().kvctl
        cluster.wait_balanced()
        names = [f"key-{number}" for number in range(20)]
        homes = {kvctl.json("where", key)[0]["partition"]: key for key in names}
        keys = dict.fromkeys(list(homes.values())[:8], 1)
        cluster.set_network(FAST, [(a, b, MILLISECONDS) for a, b in combinations(cluster.ids, 2)])

        def call(load: Load, _: int) -> None:
            require(load(cluster.http()).status == 200, "a call has failed")

        operations: list[tuple[str, Load, int]] = [
            ("Transaction on eight partitions", partial(transaction, deltas=keys), 7),
            (f"Atomic scan of {PARTITIONS} partitions", audit, 6),
        ]
        rows = [
            (name, median_milliseconds(partial(call, load)) / MILLISECONDS, limit)
            for name, load, limit in operations
        ]
    print(table(["Operation", "Round trips"], [[name, f"{trips:.2f}"] for name, trips, _ in rows]))
    return [f"{name}: {trips:.2f} round trips" for name, trips, most in rows if round(trips) > most]


def report(programs: Path, port: int | None, rounds: int, against: str) -> list[str]:
    other = Path(against).absolute() if Path(against).is_dir() else build_commit(against)
    problems = count_round_trips(programs)
    ours, theirs = [], []
    for number in range(rounds):
        note(f"Round {number + 1} of {rounds}")
        figures, starved = measure(programs, programs, port)
        problems += [f"{starved} clients made no progress"] if starved else []
        ours.append(figures)
        theirs.append(measure(other, programs, port)[0])
    rows = []
    for name in ours[0]:
        own, others = ([figures[name] for figures in build] for build in (ours, theirs))
        ratio = median(own) / median(others) if median(others) else float("inf")
        rows.append([name, *median_and_range(own, 0), *median_and_range(others, 0), f"{ratio:.2f}"])
        lowest, highest = RATIOS.get(name, (0, float("inf")))
        problems += [] if lowest <= ratio <= highest else [f"{name}: the ratio is {ratio:.2f}"]
    print(table(["Figure", "Median", "Range", "Other build", "Range", "Ratio"], rows))
    return problems
