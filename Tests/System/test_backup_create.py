"""`kvctl backup create` and `kvctl backup verify` on three nodes.

The check counts the records of a backup, kills a node while a backup is being copied, and tries the
cases that must be refused. It also prints the slowest write during a series of backups.
"""

import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from System.cluster import Cluster

VALUE_BYTES = 4000
# The time that the copy takes while a node is killed.
SLOW_SECONDS = 4


def create(cluster: Cluster, name: str, *flags: object) -> int:
    """Create and verify a backup, and return its number of records."""
    created = cluster.kvctl.json("backup", "create", cluster.folder / name, *flags)
    assert cluster.kvctl.json("backup", "verify", cluster.folder / name) == created
    return int(created[0]["records"])


def require_refusal(cluster: Cluster, verb: str, name: str, code: int, text: str) -> None:
    found, _, errors = cluster.kvctl.attempt("backup", verb, cluster.folder / name)
    assert found == code and text in errors, f"{verb} {name} exited with {found}: {errors}"


def load(cluster: Cluster, records: int) -> None:
    """Fill a cp keyspace, an ap keyspace, and a keyspace that is then dropped."""
    source = cluster.folder / "records.jsonl"
    with source.open("w") as lines:
        for number in range(records):
            print(json.dumps({"key": f"key-{number}", "value": "v" * VALUE_BYTES}), file=lines)
    for name in ("carts", "dropped"):
        cluster.kvctl.json("keyspace", "create", name, "--mode", "ap")
    for name in ("default", "carts", "dropped"):
        cluster.kvctl.run("import", source, "--keyspace", name)
    cluster.kvctl.json("keyspace", "drop", "dropped", "--yes")


def check_node_failure(cluster: Cluster, records: int) -> None:
    # One copy of the cp records and three of the ap records are read.
    rate = 4 * records * VALUE_BYTES // SLOW_SECONDS
    first = cluster.folder / "killed/partition-0000.cp"
    with ThreadPoolExecutor() as pool:
        backup = pool.submit(create, cluster, "killed", "--rate", rate)
        while not first.exists() and not backup.done():
            time.sleep(0.01)
        cluster.stop_node(2, signal.SIGKILL)
        # Only a backup that started again could contain this record.
        cluster.kvctl.json("put", "after-the-cut", "v")
        assert backup.result() == 2 * records, "the backup did not continue with the same cut"


def check_refusals(cluster: Cluster) -> None:
    """Node 2 must be down."""
    require_refusal(cluster, "create", "quiet", 4, "not empty")
    words = ["keyspace", "create", "hits", "--mode", "ap", "--level", "one"]
    cluster.kvctl.json(*words)
    require_refusal(cluster, "create", "gap", 5, "node 2")
    require_refusal(cluster, "verify", "gap", 1, "no manifest")
    create(cluster, "gap", "--allow-missing-replicas")
    largest = max((cluster.folder / "quiet").glob("partition-*"), key=lambda f: f.stat().st_size)
    largest.write_bytes(largest.read_bytes()[:-1])
    require_refusal(cluster, "verify", "quiet", 1, largest.name)


def measure_pause(cluster: Cluster, seconds: int) -> None:
    backups = 0
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(cluster.kvbench, "--op", "put", "--clients", 4, "--seconds", seconds)
        while not writes.done():
            backups += 1
            create(cluster, f"busy-{backups}", "--rate", 0)
    slowest = writes.result()["max_us"] / 1000
    print(f"slowest write during {backups} backups: {slowest:.0f} ms")


def test_create_and_verify(programs, port, is_short):
    records = 1000
    with Cluster(programs, port, partitions=8 if is_short else 32) as cluster:
        cluster.start_all()
        load(cluster, records)
        assert create(cluster, "quiet") == 2 * records
        check_node_failure(cluster, records)
        check_refusals(cluster)
        cluster.start_node(2)
        cluster.wait_ready()
        measure_pause(cluster, 1 if is_short else 5)
