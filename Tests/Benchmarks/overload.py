#!/usr/bin/env python3
"""Measures the goodput of three real nodes at three times their peak throughput.

For cp puts, cp gets and ap puts, the script finds the peak with closed-loop clients. It then offers
three times that rate in an open loop, with a timeout of 1 s. It repeats both in several rounds and
reports the medians. Exits with 1 if the goodput is below 85 % of the peak, if a node starts an
election, or if the load generator cannot offer the load.
"""

import argparse
import json
import re
import time
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

from common import Cluster, attempt, executable, log_after_failure, require, run_script

LOADS = (("cp", "put"), ("cp", "get"), ("ap", "put"))
ROUNDS = 5
PEAK_CLIENTS = (64, 512, 2048)
TRIAL_SECONDS = 3
SECONDS = 10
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


class MonitoredCluster(Cluster):
    """Nodes with the default number of partitions, and with metrics at PORT + 10 + ID."""

    def command(self, node: int, programs: Path) -> list[object]:
        own = ["--id", node, "--listen", self.address(node), "--data-dir", self.folder / f"n{node}"]
        return [programs / "kvnode", *own, "--peers", self.peers, "--http", self.address(10 + node)]

    def elections(self) -> int:
        """Return the number of elections, including leadership transfers. Each raises a term."""
        total = 0
        for node in self.ids:
            connection = HTTPConnection(self.address(10 + node), timeout=10)
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
            connection.close()
            counts = re.findall(r"^kv_raft_elections_total\S* (\d+)", text, re.MULTILINE)
            require(counts, f"node {node} does not report its elections")
            total += int(counts[0])
        return total

    def bench(self, programs: Path, mode: str, op: str, *flags: object) -> dict[str, float]:
        load = ["-k", mode, "--mode", mode, "--op", op, "--keys", 10_000, "--endpoints", self.peers]
        _, output, errors = attempt(programs / "kvbench", *load, *flags, seconds=60)
        self.check()
        # A run without any success exits with an error, but has a result.
        require(output, f"kvbench failed:\n{errors}")
        result: dict[str, float] = json.loads(output)
        return result


def find_best_flags(cluster: MonitoredCluster, programs: Path, mode: str, op: str) -> Flags:
    """Return the closed-loop clients and threads that reach the highest throughput."""
    shapes = [(clients, 1) for clients in PEAK_CLIENTS] + [(PEAK_CLIENTS[-1], THREADS)]
    trial = ("--seconds", TRIAL_SECONDS, "--warmup", "500ms")
    candidates: list[Flags] = [("--clients", n, "--threads", threads) for n, threads in shapes]
    return max(candidates, key=lambda f: cluster.bench(programs, mode, op, *f, *trial)["ops_per_s"])


def overload(cluster: MonitoredCluster, programs: Path, mode: str, op: str, best: Flags) -> Result:
    # The peak is measured again, because the best of several short trials overestimates it.
    duration = ("--seconds", SECONDS, "--warmup", 2)
    peak = cluster.bench(programs, mode, op, *best, *duration)["ops_per_s"]
    require(peak > 0, f"no {mode} {op} succeeded")
    load = ("--rate", round(FACTOR * peak), "--clients", OVERLOAD_CLIENTS, "--threads", THREADS)
    run = cluster.bench(programs, mode, op, *load, "--timeout", TIMEOUT_SECONDS, *duration)
    # These counts include the calls that finish after the end of the run.
    seconds = SECONDS + min(TIMEOUT_SECONDS, run["p99_us"] / 1e6)
    # Latency counts from the time at which a call was due, so a success may have been too late.
    shares = [share for name, share in QUANTILES.items() if run[name] <= TIMEOUT_SECONDS * 1e6]
    goodput = run["goodput_per_s"] * max(shares, default=0)
    return Result(peak, (run["ops"] + run["failed"]) / seconds, goodput, run["p99_us"] / 1000)


def measure(cluster: MonitoredCluster, programs: Path, mode: str, op: str) -> list[str]:
    """Print the row of one load, and return its problems."""
    best = find_best_flags(cluster, programs, mode, op)
    before = cluster.elections()
    results = [overload(cluster, programs, mode, op, best) for _ in range(ROUNDS)]
    elections = cluster.elections() - before
    offered = median(result.offered / result.peak for result in results)
    shares = [result.goodput / result.peak for result in results]
    print(
        f"| {mode} {op} | {median(result.peak for result in results):,.0f} | {offered:.1f} ×"
        f" | {median(shares):.0%} | {min(shares):.0%} to {max(shares):.0%}"
        f" | {median(result.p99_milliseconds for result in results):.0f} ms | {elections} |",
        flush=True,
    )
    checks = {
        f"goodput is below {MINIMUM_GOODPUT:.0%}": median(shares) >= MINIMUM_GOODPUT,
        "the load generator offered too little": offered >= MINIMUM_OFFERED,
        "nodes started elections": elections == 0,
    }
    return [f"{mode} {op}: {problem}" for problem, holds in checks.items() if not holds]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "bin", metavar="BIN", type=Path, help="directory of kvnode, kvctl and kvbench"
    )
    parser.add_argument(
        "--port", type=int, default=17720, help="use PORT + 1 to PORT + 13 (default: 17720)"
    )
    options = parser.parse_args()
    programs = executable(options.bin / "kvnode").parent
    for program in ("kvctl", "kvbench"):
        executable(programs / program)

    with MonitoredCluster(options.port) as cluster, log_after_failure(cluster):
        for node in cluster.ids:
            cluster.start_node(node, programs)
        cluster.wait_ready(programs)
        for mode in ("cp", "ap"):
            cluster.ask(programs, "keyspace", "create", mode, "--mode", mode)
        # Let the leaderships reach their preferred nodes.
        time.sleep(1)
        print("| Load | Peak/s | Offered | Goodput | Its range | p99 of successes | Elections |")
        print("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
        problems = [text for load in LOADS for text in measure(cluster, programs, *load)]
        # The nodes' log shows whether a stalled disk has caused the elections.
        require(not problems, "; ".join(problems))


if __name__ == "__main__":
    run_script("measure-overload", main)
