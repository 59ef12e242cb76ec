"""Measures the counters and sets of ap keyspaces.

kvbench runs each load for N seconds on three nodes, and the loads take turns in three rounds.
Increments are compared with puts of 8 bytes in an lww keyspace. One client adds random existing
members to a small and a large set, so that their sizes stay constant. Exits with 1 if a load misses
its goal or a call fails.
"""

import time
from pathlib import Path
from statistics import median

from Benchmarks.loads import Figures, figures
from Benchmarks.tables import median_and_range, ratios, table
from System.cluster import Cluster
from System.processes import STEP_SECONDS, require

ROUNDS = 3
MANY_KEYS = 100_000
SMALL_SET, LARGE_SET = 10, 100_000
INCREMENT_RATIO, ADDITION_RATIO = 0.7, 1.3
WARMUP_SECONDS = 1

# The operation, the level and the number of keys or members.
Load = tuple[str, str, int]


def measure(cluster: Cluster, load: Load, seconds: int, is_first: bool) -> Figures:
    op, level, keys = load
    flags = ["--mode", "ap", "--op", op, "--level", level, "--keys", keys, "--seconds", seconds]
    if op == "put":
        flags += ["--value-size", 8]
    elif op == "sadd":
        flags += ["--clients", 1] + ([] if is_first else ["--no-load"])
    flags += ["--warmup", WARMUP_SECONDS]
    return figures(cluster.kvbench(*flags, seconds=seconds + STEP_SECONDS))


def listing_seconds(cluster: Cluster, size: int) -> float:
    start = time.monotonic()
    members = cluster.kvctl.run("set", "ls", f"set-{size}", "-k", "bench-set").count("\n")
    elapsed = time.monotonic() - start
    require(members == size, f"the set has {members} members instead of {size}")
    return elapsed


def report(programs: Path, port: int | None, seconds: int) -> list[str]:
    """Print the tables, and return the goals that were missed."""
    shapes = [(level, keys) for level in ("one", "quorum") for keys in (MANY_KEYS, 1)]
    sizes = (SMALL_SET, LARGE_SET)
    loads = [(op, level, keys) for level, keys in shapes for op in ("put", "incr")]
    loads += [("sadd", "quorum", size) for size in sizes]
    runs: dict[Load, list[Figures]] = {load: [] for load in loads}
    with Cluster(programs, port, partitions=None) as cluster:
        cluster.start_all().wait_balanced()
        for load in loads * ROUNDS:
            runs[load].append(measure(cluster, load, seconds, is_first=not runs[load]))
        listings = [median(listing_seconds(cluster, n) for _ in range(ROUNDS)) for n in sizes]

    problems, rows = [], []
    for level, keys in shapes:
        puts, adds = ([run["ops_per_s"] for run in runs[op, level, keys]] for op in ("put", "incr"))
        shares = ratios(adds, puts)
        rates = [f"{median(puts):,.0f}", f"{median(adds):,.0f}"]
        rows.append([level, f"{keys:,}", *rates, *median_and_range(shares)])
        if median(shares) < INCREMENT_RATIO:
            problems.append(
                f"increments at {level} with --keys {keys} reach less than {INCREMENT_RATIO} of"
                " the rate of puts"
            )
    print(table(["Level", "Keys", "Puts/s", "Increments/s", "Ratio", "Range of the ratio"], rows))

    costs = [[run["p50_us"] / 1000 for run in runs["sadd", "quorum", size]] for size in sizes]
    rows = [
        [f"{size:,}", f"{median(own):.2f}", *median_and_range(ratios(own, costs[0])), f"{took:.2f}"]
        for size, own, took in zip(sizes, costs, listings)
    ]
    heading = ["Members", "Addition p50 ms", "Ratio", "Range of the ratio", "`kvctl set ls` s"]
    print("\n" + table(heading, rows))
    if median(ratios(costs[1], costs[0])) > ADDITION_RATIO:
        problems.append(f"an addition to the large set costs over {ADDITION_RATIO} times as much")
    if any(run["failed"] for results in runs.values() for run in results):
        problems.append("calls failed")
    return problems
