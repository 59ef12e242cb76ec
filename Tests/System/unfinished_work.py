"""Work that a cluster has begun and not finished, for the recordings of releases.

`record-release` leaves it with a release's nodes. `test_releases.py` opens their directories with
the current build, and finishes the work. No part of it depends on the date.
"""

import json
import signal
import subprocess
from itertools import count
from pathlib import Path

from System.cluster import Cluster
from System.processes import expect, require, seconds_until, started
from System.restore_steps import Breakpoint

# This node joins while moves are paused. It has no replica, so it holds the writes that it accepts.
HOLDER = 4
NODES = (1, 2, 3, HOLDER)
FILES = ("expected.json", "alice.token", "backup", *(f"n{node}" for node in NODES))
RESTORE = ("--keyspace", "source", "--as", "restored")


def founders(programs: Path, port: int) -> Cluster:
    return Cluster(programs, port, has_http=True)


def leave(cluster: Cluster, *flags: object) -> None:
    """Start the nodes with `flags`, begin the work, and kill them."""
    # The leader of a partition must keep that role while its process is paused.
    kvctl = cluster.start_all(*flags, "--election-timeout", "8s").kvctl
    for name in ("source", "spread", "leases"):
        kvctl.run("keyspace", "create", name)
    kvctl.run("keyspace", "create", "sloppy", "--mode", "ap", "--level", "one", "--sloppy")
    kvctl.run("moves", "pause")
    cluster.start_node(HOLDER, *flags, "--join", cluster.address(1))
    cluster.wait_ready()
    cluster.add_user("alice")
    kvctl.run("grant", "alice", "read", "source")
    for number in range(16):
        kvctl.run("put", f"record/{number}", number, "-k", "source")
    lease = kvctl.run("lease", "grant", "leased", "--ttl", "1h", "-k", "leases").strip()
    kvctl.run("put", "leased", "value", "--lease", lease, "-k", "leases")
    expected = {"lease": lease, "version": kvctl.json("upgrade", "status")[0]["cluster_version"]}
    keys = keys_with_different_leaders(cluster)
    interrupt_restore(cluster)
    interrupt_transaction(cluster, keys)

    holder = kvctl.using(endpoints=cluster.address(HOLDER))
    (receipt,) = holder.json("put", "held", "value", "-k", "sloppy")
    require(receipt.get("held"), f"the write was not held: {receipt}")
    cluster.stop_node(HOLDER, signal.SIGKILL)
    (cluster.folder / "expected.json").write_text(json.dumps({**expected, "keys": keys}))


def keys_with_different_leaders(cluster: Cluster) -> list[str]:
    """Return a key for each founder, in a partition that it leads. The partitions ascend."""
    keys = []
    for partition, node in enumerate(cluster.ids):
        cluster.kvctl.run("leader", "move", partition, node)
        for key in (f"key/{number}" for number in count()):
            if cluster.kvctl.json("where", key, "-k", "spread")[0]["partition"] == partition:
                keys.append(key)
                break
    cluster.wait_balanced()
    return keys


def interrupt_restore(cluster: Cluster) -> None:
    backup = cluster.folder / "backup"
    cluster.kvctl.run("backup", "create", backup)
    with Breakpoint(cluster, "rows") as point:
        command = point.kvctl.command("backup", "restore", backup, *RESTORE)
        with started(command, subprocess.DEVNULL, subprocess.DEVNULL) as process:
            point.wait()
            process.kill()
            process.wait()


def interrupt_transaction(cluster: Cluster, keys: list[str]) -> None:
    """Kill the founders after the decision to commit, while the part of node 2 is only prepared."""
    file = cluster.folder / "txn.json"
    file.write_text(json.dumps({"then": [{"add": {"key": key, "delta": 1}} for key in keys]}))
    kvctl = cluster.kvctl.using(endpoints=cluster.address(1))
    reader = kvctl.using(endpoints=cluster.address(2), timeout="400ms")

    def is_locked() -> bool:
        # The codes 5 and 6 report a read that has waited in vain.
        return reader.attempt("get", keys[1], "-k", "spread")[0] in (5, 6)

    # The coordinator cannot decide without the vote of node 3.
    cluster.running[3].send_signal(signal.SIGSTOP)
    command = kvctl.command("txn", file, "-k", "spread")
    with started(command, subprocess.DEVNULL, subprocess.DEVNULL) as process:
        seconds_until(is_locked, "the prepared part")
        cluster.running[2].send_signal(signal.SIGSTOP)
        cluster.running[3].send_signal(signal.SIGCONT)
        seconds_until(lambda: kvctl.attempt("get", keys[0], "-k", "spread")[0] == 0, "the commit")
        age = cluster.http(1).metric('kv_transaction_age_seconds{awaited_partition="1"}')
        require(age > 0, "the coordinator does not wait for the part of node 2")
        expect(process.poll(), None, "the exit code of the transaction's client")
        for node in cluster.ids:
            cluster.stop_node(node, signal.SIGKILL)
