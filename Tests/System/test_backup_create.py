#!/usr/bin/env python3
"""Checks `kvctl backup create` and `kvctl backup verify` on three real nodes.

The check counts the records of a backup, kills a node while a backup is being copied, and tries the
cases that must be refused. It also prints the slowest write during a series of backups. Exits with
0 if the check passes, and with 1 otherwise.
"""

import argparse
import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import PROGRAMS, Cluster, attempt, executable, require, run, run_script

VALUE_BYTES = 4000
# The time that the copy takes while a node is killed.
SLOW_SECONDS = 4


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "bin", metavar="BIN", type=Path, help="directory of kvnode, kvctl and kvbench"
    )
    parser.add_argument("--records", type=int, default=1000, help="per keyspace (default: 1000)")
    parser.add_argument("--partitions", type=int, default=32, help="partitions (default: 32)")
    parser.add_argument(
        "--port", type=int, default=17700, help="first of three loopback ports (default: 17700)"
    )
    options = parser.parse_args()
    if options.records < 100:
        parser.error("--records must be at least 100")
    return options


class Backups(Cluster):
    def __init__(self, port: int, programs: Path, partitions: int) -> None:
        super().__init__(port)
        self.programs = programs
        self.partitions = partitions

    def command(self, node: int, programs: Path) -> list[object]:
        words = super().command(node, programs)
        words[words.index("--partitions") + 1] = self.partitions
        return words

    def create(self, name: str, *flags: object) -> int:
        """Create and verify a backup, and return its number of records."""
        created = self.ask(self.programs, "backup", "create", self.folder / name, *flags)
        verified = self.ask(self.programs, "backup", "verify", self.folder / name)
        require(created == verified, f"created {created}, but verified {verified}")
        return int(created[0]["records"])

    def require_refusal(self, verb: str, name: str, code: int, text: str) -> None:
        found, _, errors = attempt(*self.kvctl(self.programs, "backup", verb, self.folder / name))
        require(found == code and text in errors, f"{verb} {name} exited with {found}: {errors}")


def load(cluster: Backups, records: int) -> None:
    """Fill a cp keyspace, an ap keyspace, and a keyspace that is then dropped."""
    source = cluster.folder / "records.jsonl"
    with source.open("w") as lines:
        for number in range(records):
            print(json.dumps({"key": f"key-{number}", "value": "v" * VALUE_BYTES}), file=lines)
    for name in ("carts", "dropped"):
        cluster.ask(cluster.programs, "keyspace", "create", name, "--mode", "ap")
    for name in ("default", "carts", "dropped"):
        run(*cluster.kvctl(cluster.programs, "import", source, "--keyspace", name))
    cluster.ask(cluster.programs, "keyspace", "drop", "dropped", "--yes")


def check_node_failure(cluster: Backups, records: int) -> None:
    # One copy of the cp records and three of the ap records are read.
    rate = 4 * records * VALUE_BYTES // SLOW_SECONDS
    first = cluster.folder / "killed/partition-0000.cp"
    with ThreadPoolExecutor() as pool:
        backup = pool.submit(cluster.create, "killed", "--rate", rate)
        while not first.exists() and not backup.done():
            time.sleep(0.01)
        cluster.stop_node(2, signal.SIGKILL)
        # Only a backup that started again could contain this record.
        cluster.ask(cluster.programs, "put", "after-the-cut", "v")
        require(backup.result() == 2 * records, "the backup did not continue with the same cut")


def check_refusals(cluster: Backups) -> None:
    """Node 2 must be down."""
    cluster.require_refusal("create", "quiet", 4, "not empty")
    words = ["keyspace", "create", "hits", "--mode", "ap", "--level", "one"]
    cluster.ask(cluster.programs, *words)
    cluster.require_refusal("create", "gap", 5, "node 2")
    cluster.require_refusal("verify", "gap", 1, "no manifest")
    cluster.create("gap", "--allow-missing-replicas")
    largest = max((cluster.folder / "quiet").glob("partition-*"), key=lambda f: f.stat().st_size)
    largest.write_bytes(largest.read_bytes()[:-1])
    cluster.require_refusal("verify", "quiet", 1, largest.name)


def measure_pause(cluster: Backups) -> None:
    bench = [cluster.programs / "kvbench", "--op", "put", "--clients", 4, "--seconds", 5]
    bench += ["--endpoints", ",".join(map(cluster.address, cluster.ids))]
    backups = 0
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(run, *bench)
        while not writes.done():
            backups += 1
            cluster.create(f"busy-{backups}", "--rate", 0)
    slowest = json.loads(writes.result())["max_us"] / 1000
    print(f"slowest write during {backups} backups: {slowest:.0f} ms")


def main() -> None:
    options = parse_arguments()
    programs = options.bin.resolve()
    for name in PROGRAMS:
        executable(programs / name)
    with Backups(options.port - 1, programs, options.partitions) as cluster:
        for node in cluster.ids:
            cluster.start_node(node, programs)
        cluster.wait_ready(programs)
        load(cluster, options.records)
        found = cluster.create("quiet")
        require(found == 2 * options.records, f"the backup has {found} records")
        check_node_failure(cluster, options.records)
        check_refusals(cluster)
        cluster.start_node(2, programs)
        cluster.wait_ready(programs)
        measure_pause(cluster)
    print("PASS")


if __name__ == "__main__":
    run_script("deploy/check-backup-create", main)
