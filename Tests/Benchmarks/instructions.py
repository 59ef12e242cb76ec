"""Counts the instructions of a node under callgrind, for deploy/bench."""

import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from Benchmarks.loads import Figures, Load
from Benchmarks.metrics_cost import count_parts
from Benchmarks.store import Store
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import CACHE, note, require, run

# Under callgrind, a node serves only some hundred operations per second.
COUNTED_KEYS = 500
COUNTED_OPERATIONS = 2000
COUNTED_SCRAPES = 20
# The node seals its log shortly after the last write. That is not idle work.
SEAL_SECONDS = 1
IDLE_SECONDS = 3
# The interval of deploy/monitoring/prometheus.yml.
SCRAPE_SECONDS = 15
# The puts per second of each load of --metrics without callgrind, as round numbers.
PUT_RATES = {"put:1": 1000, "put:64": 10_000}


def scrape(node: Cluster) -> None:
    require(node.http().metric("kv_event_loop_responsive"), "a scrape lacks the event loop")


def count_instructions(side: Store, load: Load, rate: int = 1000, metrics: bool = False) -> Figures:
    """Count the user-space instructions per operation in all threads of a single node.

    One client runs a fixed number of operations, so that batching does not depend on timing. The
    node's timers cost instructions in proportion to the elapsed time and to the number of
    partitions. A single partition keeps that cost small. An idle interval measures the remainder,
    which is then subtracted.

    With `metrics`, the result also has the instructions per operation of each part of the metrics,
    and those of one scrape. Nothing is subtracted from these figures. A node always records its
    metrics, so there are no two configurations to compare.
    """
    single = Store(side.name, side.programs, size=1, partitions=1, is_secure=side.is_secure)
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(None, "callgrind-", CACHE))
        dumps, pipes = f"{folder}/callgrind", f"--vgdb-prefix={folder}/vgdb"
        valgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={dumps}", pipes]
        node = stack.enter_context(single.started(load.reads, has_http=metrics, wrapper=valgrind))
        single.fill(load.mode, COUNTED_KEYS)
        times: list[float] = []

        def dump() -> tuple[int, float]:
            """Return the instructions and the seconds since the previous dump."""
            run("vgdb", pipes, f"--pid={node.processes[0].pid}", "--max-invoke-ms=0", "dump")
            times.append(time.monotonic())
            total = Path(f"{dumps}.{len(times)}").read_text().rpartition("totals:")[2]
            return int(total), times[-1] - times[-2:][0]

        def operate(count: int) -> Figures:
            # With --rate, kvbench starts exactly the calls that are due, however late they are.
            fixed = load.using(rate=rate, keys=COUNTED_KEYS, timeout="1m")
            flags = fixed.flags("--", f"{count * 1000 // rate}ms", warmup=0)
            result = single.bench(load.mode, "--no-load", *flags)
            time.sleep(SEAL_SECONDS)
            return result

        operate(COUNTED_KEYS)
        dump()
        result = operate(COUNTED_OPERATIONS)
        busy, busy_seconds = dump()
        time.sleep(IDLE_SECONDS)
        idle, idle_seconds = dump()
        operations = result["ops"]
        instructions = (busy - idle * busy_seconds / idle_seconds) / operations
        counts = {"instructions": instructions, "failed": result["failed"]}
        if metrics:
            for title, count in count_parts(Path(f"{dumps}.2")).items():
                counts[title] = count / operations
            # The first scrape also resolves symbols and instantiates types.
            scrape(node)
            dump()
            for _ in range(COUNTED_SCRAPES):
                scrape(node)
            counts["scrape"] = dump()[0] / COUNTED_SCRAPES
        return counts


def print_metrics_cost(side: Store) -> None:
    rows: dict[str, list[str]] = defaultdict(list)
    for load, rate in PUT_RATES.items():
        note(f"counting {load}")
        parts = count_instructions(side, Load.parse(load), rate, metrics=True)
        require(not parts.pop("failed"), "some puts failed, so the figures are not valid")
        whole = parts.pop("instructions")
        parts[f"A scrape every {SCRAPE_SECONDS} s"] = parts.pop("scrape") / SCRAPE_SECONDS / rate
        total = sum(parts.values())
        for title, count in {**parts, "Sum": total, "The whole node": whole}.items():
            rows[title].append(f"{count:,.0f}")
        rows["Share of the metrics"].append(f"{total / whole:.2%}")
    lines = ([title, *cells] for title, cells in rows.items())
    print(table(["Instructions per put", *PUT_RATES], lines))
