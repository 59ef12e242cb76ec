"""Counts the instructions of a node under callgrind, for deploy/bench."""

import json
import time
from collections import defaultdict
from pathlib import Path

from bench_systems import Load, Store, figures
from common import (
    Nodes,
    note,
    require,
    run,
)
from front_end_loads import (
    Figures,
)
from metrics_cost import count_parts

# Under callgrind, a node serves only some hundred operations per second.
COUNTED_KEYS = 500
COUNTED_OPERATIONS = 2000
COUNTED_SCRAPES = 20
# The interval of deploy/monitoring/prometheus.yml.
SCRAPE_SECONDS = 15
# The puts per second of each load of --metrics without callgrind, as round numbers.
PUT_RATES = {"put:1": 1000, "put:64": 10_000}


def count_instructions(side: Store, load: Load, rate: int = 1000, metrics: bool = False) -> Figures:
    """Count the user-space instructions per operation in all threads of a single node.

    One client runs a fixed number of operations, so that batching does not depend on timing. The
    node's timers cost instructions in proportion to the elapsed time and to the number of
    partitions. A single partition keeps that cost small. An idle interval measures the remainder,
    which is then subtracted.

    With `metrics`, the result also has the instructions per operation of each part of the metrics,
    and those of one scrape. Nothing is subtracted from these figures.
    """
    with Nodes() as nodes:
        dumps = nodes.folder / "callgrind"
        pipes = f"--vgdb-prefix={nodes.folder}/vgdb"
        valgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={dumps}", pipes]
        side.start(nodes, load.reads, valgrind, scraped=metrics)
        side.fill(load.mode, COUNTED_KEYS)
        times: list[float] = []

        def dump() -> tuple[int, float]:
            """Return the instructions and the seconds since the previous dump."""
            run("vgdb", pipes, f"--pid={nodes.processes[0].pid}", "--max-invoke-ms=0", "dump")
            times.append(time.monotonic())
            total = Path(f"{dumps}.{len(times)}").read_text().rpartition("totals:")[2]
            return int(total), times[-1] - times[-2:][0]

        def operate(count: int) -> str:
            # With --rate, kvbench starts exactly the calls that are due, however late they are.
            flags = load.flags("--", f"{count * 1000 // rate}ms", warmup=0)
            fixed = ["--rate", rate, "--keys", COUNTED_KEYS, "--timeout", "1m", "--no-load"]
            result = side.bench(load.mode, *flags, *fixed)
            # The node seals its log shortly after the last write. That is not idle work.
            time.sleep(1)
            return result

        operate(COUNTED_KEYS)
        dump()
        result = operate(COUNTED_OPERATIONS)
        busy, busy_seconds = dump()
        time.sleep(3)
        idle, idle_seconds = dump()
        operations = json.loads(result)["ops"]
        instructions = (busy - idle * busy_seconds / idle_seconds) / operations
        counts = {"instructions": instructions, "failed": figures(result)["failed"]}
        if metrics:
            for title, count in count_parts(Path(f"{dumps}.2")).items():
                counts[title] = count / operations
            # The first scrape also resolves symbols and instantiates types.
            side.scrape()
            dump()
            for _ in range(COUNTED_SCRAPES):
                side.scrape()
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
    print("| Instructions per put |", " | ".join(PUT_RATES), "|")
    print("| --- |" + " ---: |" * len(PUT_RATES))
    for title, cells in rows.items():
        print("|", " | ".join([title, *cells]), "|")
