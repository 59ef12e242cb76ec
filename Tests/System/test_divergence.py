"""A node's replica loses a record, and heals while clients write.

Once 'kvctl verify' has ended, no node may deny the record. Every acknowledged write must survive,
and the replicas must become equal without an operator. The node keeps the damaged rows in a file.
"""

import json
import stat
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from System.cluster import Cluster
from System.processes import ROOT, run, seconds_until

DAMAGED = 3
# The rows need several steps to be saved, and several chunks to be rebuilt.
RECORDS, VALUE = 3000, "v" * 1000


def start_with_lost_record(cluster, workers):
    kvctl = cluster.start_all("--workers", workers).kvctl
    lines = (json.dumps({"key": f"old/{n}", "value": VALUE}) + "\n" for n in range(RECORDS))
    (cluster.folder / "old.jsonl").write_text("".join(lines))
    kvctl.run("import", cluster.folder / "old.jsonl")
    kvctl.run("put", "balance", "100")
    seconds_until(lambda: states(cluster) == ["present"] * 3, "the record on all replicas")
    cluster.stop_node(DAMAGED)
    run(sys.executable, ROOT / "Tests/Advice/lose_records.py", cluster.data(DAMAGED), "balance")
    cluster.start_node(DAMAGED, "--workers", workers)
    cluster.wait_ready()
    assert states(cluster).count("absent") == 1


def states(cluster):
    return [row["state"] for row in cluster.kvctl.json("get", "balance", "--replicas")]


def write_until(cluster, name, is_over):
    """Return the keys whose writes were acknowledged."""
    keys = []
    while not is_over.is_set():
        keys.append(f"new/{name}/{len(keys)}")
        cluster.kvctl.run("put", keys[-1], "v")
        cluster.kvctl.run("incr", "counter")
    return keys


@pytest.mark.parametrize(("leader", "workers"), [(1, 1), (DAMAGED, 2)])
def test_a_damaged_replica_heals_under_load(programs, port, leader, workers):
    with Cluster(programs, port, partitions=1, has_http=True) as cluster:
        start_with_lost_record(cluster, workers)
        kvctl = cluster.kvctl
        kvctl.run("leader", "move", 0, leader)
        is_over = threading.Event()

        def is_healed():
            assert "absent" not in states(cluster)
            assert kvctl.run("get", "balance").strip() == "100"
            code, output, _ = kvctl.attempt("health")
            return code == 0 and "diverged" not in output

        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write_until, cluster, name, is_over) for name in "abc"]
            try:
                code, output, _ = kvctl.attempt("verify", 0, "--output", "json")
                assert (code, json.loads(output)["groups"][0]["differing"]) == (1, [DAMAGED])
                seconds_until(is_healed, "the rebuild")
            finally:
                is_over.set()
        written = sorted(key for writer in writers for key in writer.result())

        assert "0 diverged, 0 incomplete" in kvctl.run("verify")
        assert states(cluster) == ["present"] * 3
        assert [row["key"] for row in kvctl.json("scan", "new/")] == written
        assert int(kvctl.run("get", "counter")) == len(written)
        assert cluster.http(DAMAGED).metric("kv_raft_quarantines_total") == 1

        saved = cluster.data(DAMAGED) / "quarantine/partition-0.jsonl"
        rows = {row["key"]: row for row in map(json.loads, saved.read_text().splitlines())}
        assert all(rows[f"old/{n}"]["value"] == VALUE for n in range(RECORDS))
        assert "balance" not in rows and stat.S_IMODE(saved.stat().st_mode) == 0o600


def test_a_file_that_cannot_be_written_does_not_stop_the_rebuild(programs, port):
    with Cluster(programs, port, partitions=1) as cluster:
        start_with_lost_record(cluster, workers=1)
        (cluster.data(DAMAGED) / "quarantine").touch()
        assert cluster.kvctl.attempt("verify")[0] == 1
        seconds_until(lambda: states(cluster) == ["present"] * 3, "the rebuild")
