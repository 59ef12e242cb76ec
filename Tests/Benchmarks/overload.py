"""Measures the goodput of three real nodes at three times their peak throughput.

For cp puts, cp gets and ap puts, the script finds the peak with closed-loop clients. It then offers
three times that rate in an open loop, with a timeout of 1 s. It repeats both in several rounds and
reports the medians. Exits with 1 if the goodput is below 85 % of the peak, if a node starts an
election, or if the load generator cannot offer the load. A leader steps down if its disk stalls or
its state store is overloaded, so a slow disk can cause elections. The nodes' log then shows it.
"""

from dataclasses import dataclass
from pathlib import Path
from statistics import median

from Benchmarks.loads import Figures
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import note, require

LOADS = (("cp", "put"), ("cp", "get"), ("ap", "put"))
ROUNDS = 5
PEAK_CLIENTS = (64, 512, 2048)
KEYS = 10_000
TRIAL_SECONDS, TRIAL_WARMUP_SECONDS = 3, 0.5
SECONDS, WARMUP_SECONDS = 10, 2
# One thread cannot offer three times the peak rate of gets and still read the responses.
THREADS = 2
# The maximum of kvbench. If all clients are busy, the offered rate falls short.
OVERLOAD_CLIENTS = 100_000
TIMEOUT_SECONDS = 1
FACTOR = 3
MINIMUM_GOODPUT = 0.85
MINIMUM_OFFERED = 0.9 * FACTOR
QUANTILES = {"max_us": 1.0, "p999_us": 0.999, "p99_us": 0.99, "p90_us": 0.9, "p50_us": 0.5}

Flags = tuple[object, ...]


@dataclass
class Result:
    """The rates are in calls per second."""

    peak: float
    offered: float
    goodput: float
    p99_milliseconds: float


def count_elections(cluster: Cluster) -> int:
    """Return the number of elections, including leadership transfers. Each raises a term."""
    return sum(int(cluster.http(node).metric("kv_raft_elections_total")) for node in cluster.ids)


def bench(cluster: Cluster, mode: str, op: str, *flags: object) -> Figures:
    load = ["-k", mode, "--mode", mode, "--op", op, "--keys", KEYS]
    # A run without any success exits with an error, but has a result.
    result: Figures = cluster.kvbench(*load, *flags, seconds=60, may_fail=True)
    cluster.check()
    return result


def find_best_flags(cluster: Cluster, mode: str, op: str) -> Flags:
    """Return the closed-loop clients and threads that reach the highest throughput."""
    shapes = [(clients, 1) for clients in PEAK_CLIENTS] + [(PEAK_CLIENTS[-1], THREADS)]
    trial = ("--seconds", TRIAL_SECONDS, "--warmup", TRIAL_WARMUP_SECONDS)
    candidates: list[Flags] = [("--clients", n, "--threads", threads) for n, threads in shapes]
    return max(candidates, key=lambda f: bench(cluster, mode, op, *f, *trial)["ops_per_s"])


def overload(cluster: Cluster, mode: str, op: str, best: Flags) -> Result:
    # The peak is measured again, because the best of several short trials overestimates it.
    duration = ("--seconds", SECONDS, "--warmup", WARMUP_SECONDS)
    peak = bench(cluster, mode, op, *best, *duration)["ops_per_s"]
    require(peak > 0, f"no {mode} {op} succeeded")
    load = ("--rate", round(FACTOR * peak), "--clients", OVERLOAD_CLIENTS, "--threads", THREADS)
    run = bench(cluster, mode, op, *load, "--timeout", TIMEOUT_SECONDS, *duration)
    # These counts include the calls that finish after the end of the run.
    seconds = SECONDS + min(TIMEOUT_SECONDS, run["p99_us"] / 1e6)
    # Latency counts from the time at which a call was due, so a success may have been too late.
    shares = [share for name, share in QUANTILES.items() if run[name] <= TIMEOUT_SECONDS * 1e6]
    goodput = run["goodput_per_s"] * max(shares, default=0)
    return Result(peak, (run["ops"] + run["failed"]) / seconds, goodput, run["p99_us"] / 1000)


def measure(cluster: Cluster, mode: str, op: str) -> tuple[list[str], list[str]]:
    """Return the row of one load, and its problems."""
    note(f"{mode} {op}")
    best = find_best_flags(cluster, mode, op)
    before = count_elections(cluster)
    results = [overload(cluster, mode, op, best) for _ in range(ROUNDS)]
    elections = count_elections(cluster) - before
    offered = median(result.offered / result.peak for result in results)
    shares = [result.goodput / result.peak for result in results]
    row = [
        f"{mode} {op}",
        f"{median(result.peak for result in results):,.0f}",
        f"{offered:.1f} ×",
        f"{median(shares):.0%}",
        f"{min(shares):.0%} to {max(shares):.0%}",
        f"{median(result.p99_milliseconds for result in results):.0f} ms",
        str(elections),
    ]
    checks = {
        f"goodput is below {MINIMUM_GOODPUT:.0%}": median(shares) >= MINIMUM_GOODPUT,
        "the load generator offered too little": offered >= MINIMUM_OFFERED,
        "nodes started elections": elections == 0,
    }
    return row, [f"{mode} {op}: {problem}" for problem, holds in checks.items() if not holds]


def report(programs: Path, port: int | None) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    with Cluster(programs, port, partitions=None, has_http=True) as cluster:
        cluster.start_all()
        for mode in ("cp", "ap"):
            cluster.kvctl.run("keyspace", "create", mode, "--mode", mode)
        cluster.wait_balanced()
        results = [measure(cluster, *load) for load in LOADS]
        problems = [problem for _, found in results for problem in found]
        if problems:
            note(cluster.log_tail())
    heading = ["Load", "Peak/s", "Offered", "Goodput", "Range", "p99 of successes", "Elections"]
    print(table(heading, (row for row, _ in results)))
    return problems
