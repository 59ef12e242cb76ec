#!/usr/bin/env python3
"""Measures hinted handoff on three real nodes, and checks that its time is linear.

Node 3 misses N writes, and then 10 N in a new cluster. Both sizes also run with --hint-keep 0, so
that only anti-entropy repairs the node. Exits with 1 if ten times as many hints take more than 12
times as long, if their delivery takes longer than the repair without hints, or if a step fails.
"""

import argparse
import time
from pathlib import Path
from typing import Any, NamedTuple

from common import Cluster, executable, note, require, run, run_script

MAXIMUM_GROWTH = 12
LIMIT_SECONDS = 1800
POLL_SECONDS = 0.05


class Times(NamedTuple):
    """Seconds from the restart until no hint remains, and until the replicas have converged."""

    delivered: float
    converged: float


def reports(cluster: Cluster, programs: Path) -> list[Any]:
    """Return the ap status of the nodes that respond."""
    cluster.check()
    return [node["ap"] for node in cluster.ask(programs, "status")[0]["nodes"] if "ap" in node]


def count_hints(nodes: list[Any]) -> int:
    return sum(hint["records"] for node in nodes for hint in node["hints"])


def miss_writes(cluster: Cluster, programs: Path, keys: int, has_hints: bool) -> None:
    cluster.stop_node(3)
    file = cluster.folder / "import.jsonl"
    file.write_text("".join(f'{{"key":"key-{n}","value":"{n:0100}"}}\n' for n in range(keys)))
    load = cluster.kvctl(programs, "import", file, "--keyspace", "ap", "--parallel", 1000)
    run(*load, seconds=LIMIT_SECONDS)

    def check_hints() -> None:
        nodes = reports(cluster, programs)
        hints = count_hints(nodes)
        require(len(nodes) == 2 and (hints >= keys if has_hints else hints == 0), f"{hints} hints")

    cluster.wait_until(check_hints)


def measure(programs: Path, port: int, keys: int, has_hints: bool) -> Times:
    note(f"{keys:,} keys {'with' if has_hints else 'without'} hints")
    flags = ["--hint-keep", "1GiB" if has_hints else "0"]
    with Cluster(port) as cluster:
        for node in cluster.ids:
            cluster.start_node(node, programs, *flags)
        cluster.wait_ready(programs)
        cluster.ask(programs, "keyspace", "create", "ap", "--mode", "ap")
        miss_writes(cluster, programs, keys, has_hints)
        began = time.monotonic()
        cluster.start_node(3, programs, *flags)
        delivered = None
        while True:
            nodes = reports(cluster, programs)
            seconds = time.monotonic() - began
            require(seconds < LIMIT_SECONDS, f"the replicas did not converge in {LIMIT_SECONDS} s")
            if len(nodes) == 3 and count_hints(nodes) == 0:
                delivered = delivered or seconds
                if all(node["stable_lag_ms"] == 0 for node in nodes):
                    break
            time.sleep(POLL_SECONDS)
        log = (cluster.folder / "log").read_text(errors="replace")
        require("dropped hints" not in log, "hints were dropped, not delivered; use fewer keys")
        return Times(delivered, seconds)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    parser.add_argument(
        "--keys", metavar="N", type=int, default=100_000, help="the smaller size (default: 100000)"
    )
    parser.add_argument(
        "--port", type=int, default=17600, help="node N listens on PORT + N (default: 17600)"
    )
    options = parser.parse_args()
    if options.keys < 1:
        parser.error("--keys must be at least 1")
    programs = executable(options.bin / "kvnode").parent
    executable(programs / "kvctl")

    rows = [
        (keys, *(measure(programs, options.port, keys, has_hints) for has_hints in (True, False)))
        for keys in (options.keys, 10 * options.keys)
    ]
    print("| Missed keys | Hints delivered | Converged | Converged with `--hint-keep 0` |")
    print("| ---: | ---: | ---: | ---: |")
    problems = []
    for keys, hinted, plain in rows:
        print(f"| {keys:,} |", *(f"{seconds:.1f} s |" for seconds in (*hinted, plain.converged)))
        if hinted.delivered > plain.converged:
            problems.append(f"delivering {keys:,} hints is slower than repair without hints")
    growth = rows[1][1].delivered / rows[0][1].delivered
    print(f"\nTen times as many hints take {growth:.1f} times as long.")
    if growth > MAXIMUM_GROWTH:
        problems.append(f"the delivery time grows more than {MAXIMUM_GROWTH} times")
    require(not problems, "; ".join(problems))


if __name__ == "__main__":
    run_script("measure-hints", main)
