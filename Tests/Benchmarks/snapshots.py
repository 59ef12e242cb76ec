"""Measures snapshot exports and increments on real nodes, and checks their limits.

An export of 5 N records with --snapshot must use less than 150 MiB, and must not be slower than a
plain one. With 1% of N records changed, an increment must take less than 2% of the space and 1.5
times the duration of a full backup. The script also reports a chain of 24 encrypted increments,
and the slowest write during snapshots on three nodes.
"""

import filecmp
import random
import secrets
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from Benchmarks.backup import WRITE_SECONDS, await_compactions, slowest_write
from Benchmarks.costs import Cost, measure_kvctl, single_node
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import note, require

MAXIMUM_MIB: int = 150
INCREMENTS: int = 24
PARTITIONS: tuple[int, ...] = (8, 32, 256)


def write(node: Cluster, numbers: Iterable[int]) -> None:
    source = node.folder / "import.jsonl"
    with open(source, "w") as file:
        file.writelines(f'{{"key":"{n:012}","value":"{secrets.token_hex(50)}"}}\n' for n in numbers)
    measure_kvctl(node, "import", source, "--parallel", 1000)


def size(backup: Path) -> int:
    return sum(file.stat().st_size for file in backup.iterdir())


def measure_increments(node: Cluster, records: int) -> tuple[dict[str, Cost], list[str]]:
    (node.folder / "key").write_text(secrets.token_hex(32))
    key = ("--encryption-key-file", node.folder / "key")
    chain = [node.folder / f"link-{number}" for number in range(INCREMENTS + 1)]
    costs = {"Full backup": measure_kvctl(node, "backup", "create", chain[0], *key)}
    costs["Its verification"] = measure_kvctl(node, "backup", "verify", chain[0], *key)
    for number in range(1, len(chain)):
        write(node, random.sample(range(records), records // 100))
        base = ("--base", chain[number - 1])
        cost = measure_kvctl(node, "backup", "create", chain[number], *base, *key)
        if number in (1, INCREMENTS):
            costs[f"Increment {number}"] = cost
    costs["Verification of the chain"] = measure_kvctl(node, "backup", "verify", chain[-1], *key)
    space = size(chain[1]) / size(chain[0])
    duration = costs["Increment 1"].seconds / costs["Full backup"].seconds
    print(f"An increment takes {space:.2%} of the space, and {duration:.2f} times the duration.")
    problems = ["the increment is too large"] if space >= 0.02 else []
    return costs, problems + (["the increment is too slow"] if duration >= 1.5 else [])


def measure_exports(node: Cluster) -> tuple[dict[str, Cost], list[str]]:
    files = [node.folder / "plain.jsonl", node.folder / "snapshot.jsonl"]
    plain = measure_kvctl(node, "export", files[0])
    snapshot = measure_kvctl(node, "export", files[1], "--snapshot")
    require(filecmp.cmp(files[0], files[1], shallow=False), "the exports differ")
    problems = ["the snapshot is slower"] if snapshot.seconds > plain.seconds else []
    problems += ["the snapshot uses too much memory"] if snapshot.mebibytes >= MAXIMUM_MIB else []
    return {"Plain export": plain, "Snapshot export": snapshot}, problems


def write_pauses(programs: Path, port: int | None, partitions: int) -> list[str]:
    with Cluster(programs, port, partitions=partitions) as cluster, ThreadPoolExecutor(1) as pool:
        cluster.start_all().wait_balanced()
        slowest_write(cluster)
        before = slowest_write(cluster)
        during = pool.submit(slowest_write, cluster)
        time.sleep(WRITE_SECONDS / 3)
        cluster.kvctl.run("scan", "--snapshot", "--count")
        slowest = during.result()
    return [str(partitions), f"{before:.0f}", f"{slowest:.0f}"]


def report(programs: Path, port: int | None, records: int) -> list[str]:
    """Print the tables, and return the limits that were exceeded."""
    with single_node(programs, port) as node:
        note(f"{records:,} records")
        write(node.start_all(), range(records))
        await_compactions(node)
        costs, problems = measure_increments(node, records)
        note(f"{5 * records:,} records")
        write(node, range(records, 5 * records))
        await_compactions(node)
        exports, more = measure_exports(node)
    rows = ([name, str(cost)] for name, cost in (costs | exports).items())
    print(table(["Command", "Cost"], rows), end="\n\n")
    pauses = [write_pauses(programs, port, partitions) for partitions in PARTITIONS]
    print(table(["Partitions", "Slowest write, ms", "With a snapshot"], pauses, labels=0))
    return problems + more
