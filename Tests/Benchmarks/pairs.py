"""Times loads on one side of a comparison, and prints the table of both sides."""

import re
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from statistics import median

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load
from Benchmarks.other_systems import Etcd
from Benchmarks.store import Store
from Benchmarks.tables import median_and_range, ratios, table
from System.processes import STEP_SECONDS, Nodes, started


def count_syncs(nodes: Nodes, measure: Callable[[], Figures]) -> Figures:
    """Add the rate of fdatasync calls of an average node to the figures of a measurement."""
    pids = ",".join(str(process.pid) for process in nodes.processes)
    perf = ["perf", "stat", "-x,", "-e", "syscalls:sys_enter_fdatasync", "-p", pids]
    # The count starts after the warm-up and lasts one second.
    command = ["sh", "-c", 'sleep 1; exec "$@" -- sleep 1', "sh", *perf]
    with started(command, subprocess.DEVNULL, subprocess.PIPE) as process:
        result = measure()
        count = re.match(rb"\d+", process.communicate(b"", STEP_SECONDS)[1])
    if count:
        result["syncs"] = int(count[0]) / len(nodes.processes)
    return result


def time_loads(
    side: Store | Etcd, loads: list[Load], seconds: float, syncs: bool
) -> Iterator[tuple[Load, Figures]]:
    for reads in dict.fromkeys(load.reads for load in loads):
        selected = [load for load in loads if load.reads == reads]
        with side.started(reads) as nodes:
            for mode in dict.fromkeys(load.mode for load in selected):
                side.fill(mode, sizes.KEYS)
            for load in selected:
                measure = partial(side.measure, load, seconds, sizes.WARMUP_SECONDS)
                result = count_syncs(nodes, measure) if syncs and "put" in load.op else measure()
                nodes.check()
                yield load, result


def print_table(names: list[str], results: dict[Load, tuple[list[Figures], list[Figures]]]) -> None:
    measures = [
        ("ops_per_s", "ops/s", 1, 0),
        ("p50_us", "p50 ms", 1000, 2),
        ("p99_us", "p99 ms", 1000, 2),
        ("syncs", "fdatasync/s per node", 1, 0),
        ("instructions", "instructions/op", 1, 0),
    ]
    rows = []
    for load, sides in results.items():
        for key, title, unit, decimals in measures:
            if not all(result.get(key) for side in sides for result in side):
                continue
            # These loads measure a delay. Their rate includes the time between two measurements.
            if key == "ops_per_s" and load.op in ("watch", "lock"):
                continue
            values = [[result[key] / unit for result in side] for side in sides]
            cells = [f"{load.op}:{load.clients}:{load.connections}", title]
            cells += [f"{median(side):,.{decimals}f}" for side in values]
            rows.append(cells + median_and_range(ratios(*values), decimals=3))
    print(table(["Load", "Measure", *names, "Ratio", "Range of the ratio"], rows, labels=2))
