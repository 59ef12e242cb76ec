"""Changes of the replication factor, the leaders and a default level on running nodes.

One node with factor 1 becomes a replicated cluster, leaders stay gathered, a running front end uses
a new default level, and unsafe changes are refused.
"""

import signal
from pathlib import Path

from System.cluster import Cluster
from System.kvctl import Kvctl

KEYSPACES = ("default", "carts")
KEYS = [f"k{number}" for number in range(8)]


def refuses(kvctl: Kvctl, code: int, message: str, *words: object) -> None:
    found, _, errors = kvctl.attempt(*words)
    assert found == code and message in " ".join(errors.split()), errors


def test_one_node_becomes_a_replicated_cluster(programs: Path, port: int) -> None:
    # With size 0, no node gets --peers.
    with Cluster(programs, port, size=0) as cluster:
        kvctl = Kvctl(programs, ",".join(map(cluster.address, (1, 2, 3))))
        founder = ("--replication", 1, "--partitions", 4)
        cluster.start_node(1, *founder)
        kvctl.run("keyspace", "create", "carts", "--mode", "ap")
        for keyspace in KEYSPACES:
            for key in KEYS:
                kvctl.run("put", key, key, "-k", keyspace)
        refuses(kvctl, 4, "needs 3 nodes", "replication", "set", 3)
        for factor in (0, 8, "many"):
            refuses(kvctl, 2, "invalid replication factor", "replication", "set", factor)

        kvctl.run("moves", "pause")
        for node in (2, 3):
            cluster.start_node(node, "--join", cluster.address(1))
        (plan,) = kvctl.json("plan", "replication", 3)
        assert [(move["from"], sorted(move["to"])) for move in plan["moves"]] == [([], [2, 3])] * 4
        kvctl.run("replication", "set", 3)
        assert not kvctl.json("replication")[0]["reached"]
        kvctl.run("moves", "resume")
        kvctl.run("moves", "--wait", "60s")
        assert kvctl.json("replication")[0]["sizes"] == [{"replicas": 3, "partitions": 4}]
        refuses(kvctl, 4, "survives no failure", "replication", "set", 1)

        cluster.stop_node(1, signal.SIGKILL)
        for keyspace in KEYSPACES:
            assert [kvctl.run("get", key, "-k", keyspace).strip() for key in KEYS] == KEYS
        refuses(kvctl, 4, "Nothing was changed", "replication", "set", 2)
        # The founder's flag no longer applies.
        cluster.start_node(1, *founder)
        kvctl.run("health", "--wait", "60s")
        assert kvctl.json("status")[0]["replication"] == 3
        cluster.stop_node(1)
        cluster.start_node(1, *founder, "--disk-reserve", "900000GiB")
        # Without --force, the command is also refused before the node has measured its disk.
        cluster.wait_until(lambda: refuses(kvctl, 4, "is full", "replication", "set", 1))
        refuses(kvctl, 4, "is full", "replication", "set", 1, "--force")


def test_leaders_stay_gathered_until_they_are_balanced(programs: Path, port: int) -> None:
    with Cluster(programs, port) as cluster:
        kvctl = cluster.start_all().kvctl

        def layout() -> tuple[int | None, set[int]]:
            (groups,) = kvctl.json("leader")
            node = kvctl.json("status")[0]["leaders_gathered_on"]
            return node, {group["leader"] for group in groups[1:]}

        refuses(kvctl, 3, "no such node", "leader", "gather", 9)
        assert "Node 2 leads 4 of 4 partitions" in kvctl.run("leader", "gather", 2)
        assert layout() == (2, {2})
        cluster.stop_node(2)
        refuses(kvctl, 4, "is not responding", "leader", "gather", 2)
        cluster.start_node(2)
        cluster.wait_balanced()
        assert layout() == (2, {2})
        assert "Node 2 leads" in kvctl.run("leader", "gather")
        kvctl.run("leader", "balance")
        cluster.wait_balanced()
        assert layout() == (None, {1, 2, 3})


def test_a_running_front_end_uses_the_new_default_level(programs: Path, port: int) -> None:
    with Cluster(programs, port, has_http=True, flags=["--http-api"]) as cluster:
        kvctl = cluster.start_all().kvctl
        change = ("keyspace", "set", "carts", "--level")

        def put() -> int:
            return cluster.http().send("PUT /v1/kv/carts/key?timeout=2s", b"value").status

        kvctl.run("keyspace", "create", "carts", "--mode", "ap", "--level", "all")
        refuses(kvctl, 2, "has mode cp", "keyspace", "set", "default", "--level", "one")
        refuses(kvctl, 2, "nothing to change", "keyspace", "set", "carts")
        refuses(kvctl, 3, "keyspace", "keyspace", "set", "absent", "--level", "one")
        assert put() == 200
        cluster.stop_node(3)
        assert put() == 503
        assert kvctl.json(*change, "one")[0]["level"] == "one"
        assert put() == 200

        refuses(kvctl, 4, "not responding (n3)", *change, "quorum")
        cluster.start_node(3)
        cluster.wait_ready()
        kvctl.run(*change, "quorum")
        # The command has waited until the last write reached node 3.
        assert all(not node["ap"]["hints"] for node in kvctl.json("status")[0]["nodes"])
