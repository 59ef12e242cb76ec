"""Measures hinted handoff on three real nodes, and checks that its time is linear.

Node 3 misses N writes, and then 10 N in a new cluster. Both sizes also run with --hint-keep 0, so
that only anti-entropy repairs the node. Exits with 1 if ten times as many hints take more than 12
times as long, if their delivery takes longer than the repair without hints, or if a step fails.
"""

import time
from pathlib import Path
from typing import Any, NamedTuple

from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import note, require

MAXIMUM_GROWTH = 12
LIMIT_SECONDS = 1800
POLL_SECONDS = 0.05


class Times(NamedTuple):
    """Seconds from the restart until no hint remains, and until the replicas have converged."""

    delivered: float
    converged: float


def reports(cluster: Cluster) -> list[Any]:
    """Return the ap status of the nodes that respond."""
    cluster.check()
    return [node["ap"] for node in cluster.kvctl.json("status")[0]["nodes"] if "ap" in node]


def count_hints(nodes: list[Any]) -> int:
    return sum(hint["records"] for node in nodes for hint in node["hints"])


def miss_writes(cluster: Cluster, keys: int, has_hints: bool) -> None:
    cluster.stop_node(3)
    file = cluster.folder / "import.jsonl"
    file.write_text("".join(f'{{"key":"key-{n}","value":"{n:0100}"}}\n' for n in range(keys)))
    cluster.kvctl.run("import", file, "--keyspace", "ap", "--parallel", 1000, seconds=LIMIT_SECONDS)

    def check_hints() -> None:
        nodes = reports(cluster)
        hints = count_hints(nodes)
        require(len(nodes) == 2 and (hints >= keys if has_hints else hints == 0), f"{hints} hints")

    cluster.wait_until(check_hints)


def measure(programs: Path, port: int | None, keys: int, has_hints: bool) -> Times:
    note(f"{keys:,} keys {'with' if has_hints else 'without'} hints")
    flags = ["--hint-keep", "1GiB" if has_hints else "0"]
    with Cluster(programs, port, flags=flags) as cluster:
        cluster.start_all()
        cluster.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        miss_writes(cluster, keys, has_hints)
        began = time.monotonic()
        cluster.start_node(3)
        delivered = 0.0
        while True:
            nodes = reports(cluster)
            seconds = time.monotonic() - began
            require(seconds < LIMIT_SECONDS, f"the replicas did not converge in {LIMIT_SECONDS} s")
            if len(nodes) == 3 and count_hints(nodes) == 0:
                delivered = delivered or seconds
                if all(node["stable_lag_ms"] == 0 for node in nodes):
                    break
            time.sleep(POLL_SECONDS)
        log = cluster.log.read_text(errors="replace")
        require("dropped hints" not in log, "hints were dropped, not delivered; use fewer keys")
    return Times(delivered, seconds)


def report(programs: Path, port: int | None, keys: int) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    rows, problems, deliveries = [], [], []
    for size in (keys, 10 * keys):
        hinted, plain = (measure(programs, port, size, has_hints) for has_hints in (True, False))
        rows.append([f"{size:,}", *(f"{seconds:.1f} s" for seconds in (*hinted, plain.converged))])
        deliveries.append(hinted.delivered)
        if hinted.delivered > plain.converged:
            problems.append(f"delivering {size:,} hints is slower than repair without hints")
    heading = ["Missed keys", "Hints delivered", "Converged", "Converged with `--hint-keep 0`"]
    print(table(heading, rows, labels=0))
    growth = deliveries[1] / deliveries[0]
    print(f"\nTen times as many hints take {growth:.1f} times as long.")
    if growth > MAXIMUM_GROWTH:
        problems.append(f"the delivery time grows more than {MAXIMUM_GROWTH} times")
    return problems
