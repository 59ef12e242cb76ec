#!/usr/bin/env python3
"""Measures kvctl backup create and restore on real nodes, and checks linear time and flat memory.

Backs up and restores N megabytes, half in a cp and half in an ap keyspace, and then 10 N. Exits
with 1 if ten times as much data takes more than 13 times as long or more than 1.5 times the memory,
if a write during the cut takes more than 250 ms, if records are missing, or if a step fails.
"""

import argparse
import json
import os
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import executable, note, require, run, run_script
from costs import LIMIT_SECONDS, Cost, Node, measure_kvctl, require_linear

VALUE_BYTES = 10_000
MAXIMUM_PAUSE_MILLISECONDS = 250
KEYSPACES = ("cp", "ap")
IDLE_SECONDS = 2


def bench(node: Node, programs: Path, *flags: object) -> dict[str, float]:
    command = [programs / "kvbench", "--endpoints", node.address(1), "--warmup", 0, *flags]
    result: dict[str, float] = json.loads(run(*command, seconds=LIMIT_SECONDS))
    return result


def load(node: Node, programs: Path, keys: int) -> None:
    for mode in KEYSPACES:
        node.ask(programs, "keyspace", "create", mode, "--mode", mode)
        # kvbench stores every key before a read workload.
        shape = ["--keys", keys, "--value-size", VALUE_BYTES, "--timeout", "1m"]
        bench(node, programs, "--op", "get", "--mode", mode, "-k", mode, "--seconds", 0.1, *shape)


def await_compactions(node: Node) -> None:
    """Return when the node has neither written nor removed an SST file for `IDLE_SECONDS`."""

    def sizes() -> dict[Path, int]:
        return {path: path.stat().st_size for path in node.folder.rglob("*.sst")}

    def probe() -> None:
        before = sizes()
        time.sleep(IDLE_SECONDS)
        require(sizes() == before, "compactions are running")

    node.wait_until(probe)


def evict(paths: Iterable[Path]) -> None:
    """Remove files from the page cache, which may otherwise hold only the smaller data set."""
    for path in paths:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def slowest_write(node: Node, programs: Path) -> float:
    """Write for 3 s, and return the highest latency in milliseconds."""
    flags = ["--op", "put", "--clients", 4, "--rate", 200, "--seconds", 3]
    return bench(node, programs, *flags)["max_us"] / 1000


def measure(programs: Path, port: int, megabytes: int) -> tuple[dict[str, Cost], float, float]:
    """Return the costs, the slowest write before the backup, and the slowest one around the cut."""
    note(f"{megabytes:,} MB")
    keys = megabytes * 10**6 // VALUE_BYTES // len(KEYSPACES)
    with Node(port, size=1) as source, Node(port + 1, size=1) as target:
        backup = source.folder / "backup"
        source.start_node(1, programs)
        source.wait_ready(programs)
        load(source, programs, keys)
        await_compactions(source)
        evict(source.folder.rglob("*.sst"))
        # The first log syncs after the load can be slow without any backup.
        before = slowest_write(source, programs)
        with ThreadPoolExecutor() as pool:
            writes = pool.submit(slowest_write, source, programs)
            time.sleep(1)
            create = measure_kvctl(source, programs, "backup", "create", backup, "--rate", 0)
        source.stop_node(1)
        target.start_node(1, programs)
        target.wait_ready(programs)
        evict(backup.iterdir())
        restore = measure_kvctl(target, programs, "backup", "restore", backup)
        for name in KEYSPACES:
            count = target.kvctl(programs, "scan", "--count", "-k", name)
            found = int(run(*count, seconds=LIMIT_SECONDS))
            require(found == keys, f"keyspace {name} has {found} of {keys} records")
        return {"backup": create, "restore": restore}, before, writes.result()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of the programs")
    parser.add_argument(
        "--megabytes", metavar="N", type=int, default=500, help="the smaller size (default: 500)"
    )
    parser.add_argument(
        "--port", type=int, default=17750, help="uses PORT + 1 and PORT + 2 (default: 17750)"
    )
    options = parser.parse_args()
    if options.megabytes < 1:
        parser.error("--megabytes must be at least 1")
    programs = executable(options.bin / "kvnode").parent

    sizes = (options.megabytes, 10 * options.megabytes)
    results = [measure(programs, options.port, megabytes) for megabytes in sizes]
    print(
        "| Data | Backup time | Backup memory | Restore time | Restore memory"
        " | Slowest put before | Slowest put at the cut |"
    )
    print("|" + " ---: |" * 7)
    for megabytes, (costs, before, pause) in zip(sizes, results, strict=True):
        cells = (f"{cost.seconds:.1f} s | {cost.mebibytes:.0f} MiB |" for cost in costs.values())
        print(f"| {megabytes:,} MB |", *cells, f"{before:.0f} ms | {pause:.0f} ms |")
    print()
    require_linear(results[0][0], results[1][0])
    slowest = max(pause for _, _, pause in results)
    require(slowest <= MAXIMUM_PAUSE_MILLISECONDS, f"a write took {slowest:.0f} ms")


if __name__ == "__main__":
    run_script("measure-backup", main)
