"""Measures kvctl backup create and restore on real nodes, and checks linear time and flat memory.

Backs up and restores N megabytes, half in a cp and half in an ap keyspace, and then 10 N. Exits
with 1 if ten times as much data takes more than 13 times as long or more than 1.5 times the memory,
if a write during the cut takes more than 250 ms, if records are missing, or if a step fails.
The times depend on the disk, and can vary enough between runs to cross the limit.
"""

import os
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from Benchmarks.costs import LIMIT_SECONDS, Cost, growth_problems, measure_kvctl, single_node
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import note, require

VALUE_BYTES = 10_000
MAXIMUM_PAUSE_MILLISECONDS = 250
KEYSPACES = ("cp", "ap")
IDLE_SECONDS = 2
# The backup starts after a third of this time, so the writes cover its cut.
WRITE_SECONDS = 3


def load(node: Cluster, keys: int) -> None:
    for mode in KEYSPACES:
        node.kvctl.run("keyspace", "create", mode, "--mode", mode)
        # kvbench stores every key before a read workload.
        shape = ["--keys", keys, "--value-size", VALUE_BYTES, "--timeout", "1m"]
        reads = ["--op", "get", "--mode", mode, "-k", mode, "--seconds", 0.1, "--warmup", 0]
        node.kvbench(*reads, *shape, seconds=LIMIT_SECONDS)


def await_compactions(node: Cluster) -> None:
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


def slowest_write(node: Cluster) -> float:
    """Write for `WRITE_SECONDS`, and return the highest latency in milliseconds."""
    flags = ["--op", "put", "--clients", 4, "--rate", 200, "--seconds", WRITE_SECONDS]
    return float(node.kvbench(*flags, "--warmup", 0)["max_us"]) / 1000


def measure(
    programs: Path, port: int | None, megabytes: int
) -> tuple[dict[str, Cost], float, float]:
    """Return the costs, the slowest write before the backup, and the slowest one around the cut."""
    note(f"{megabytes:,} MB")
    keys = megabytes * 10**6 // VALUE_BYTES // len(KEYSPACES)
    with single_node(programs, port) as source, single_node(programs, port and port + 1) as target:
        backup = source.folder / "backup"
        source.start_all()
        load(source, keys)
        await_compactions(source)
        evict(source.folder.rglob("*.sst"))
        # The first log syncs after the load can be slow without any backup.
        before = slowest_write(source)
        with ThreadPoolExecutor() as pool:
            writes = pool.submit(slowest_write, source)
            time.sleep(WRITE_SECONDS / 3)
            create = measure_kvctl(source, "backup", "create", backup, "--rate", 0)
        source.stop_node(1)
        target.start_all()
        evict(backup.iterdir())
        restore = measure_kvctl(target, "backup", "restore", backup)
        for name in KEYSPACES:
            found = int(target.kvctl.run("scan", "--count", "-k", name, seconds=LIMIT_SECONDS))
            require(found == keys, f"keyspace {name} has {found} of {keys} records")
    return {"backup": create, "restore": restore}, before, writes.result()


def report(programs: Path, port: int | None, megabytes: int) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    results = {size: measure(programs, port, size) for size in (megabytes, 10 * megabytes)}
    heading = ["Data", "Backup", "Restore", "Slowest put before", "Slowest put at the cut"]
    rows = (
        [f"{size:,} MB", *map(str, costs.values()), f"{before:.0f} ms", f"{pause:.0f} ms"]
        for size, (costs, before, pause) in results.items()
    )
    print(table(heading, rows, labels=0), end="\n\n")
    problems = growth_problems(*(costs for costs, _, _ in results.values()))
    slowest = max(pause for _, _, pause in results.values())
    if slowest > MAXIMUM_PAUSE_MILLISECONDS:
        problems.append(f"a write took {slowest:.0f} ms")
    return problems
