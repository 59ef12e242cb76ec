"""A node with a slow disk, CPU or network, or a broken link, is reported, and gives up leadership.

Tests/Benchmarks/run sick-node checks the speed.
"""

import os
from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

from System.processes import run
from System.tools import skip_outside_ci
from System.uneven_cluster import UnevenCluster
from System.wide_area import host_address

pytestmark = pytest.mark.debian("iproute2")

ALARMS = {"disk_slow", "cpu_slow", "network_slow", "link_broken"}
KEYS = [f"key{number}" for number in range(24)]


@pytest.fixture(autouse=True)
def needs_root() -> None:
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")


@pytest.fixture
def cluster(programs: Path) -> Iterator[UnevenCluster]:
    with UnevenCluster(programs) as cluster:
        cluster.wait_seconds = 60
        cluster.start_all().kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        cluster.wait_balanced()
        yield cluster


def wait_for(cluster: UnevenCluster, alarms: dict[int, str], leaders: Collection[int] = ()) -> None:
    """Wait until `status` and `health` show exactly these alarms, and only other nodes lead.

    If `leaders` is given, exactly these nodes must lead the partitions.
    """
    kvctl = cluster.kvctl

    def probe() -> None:
        # The write gives the nodes a sync to measure.
        kvctl.using(timeout="2s").attempt("put", "load", "v")
        (groups,) = kvctl.json("leader")
        assert all(group["leader"] not in (None, *alarms) for group in groups)
        if leaders:
            assert {g["leader"] for g in groups if g["partition"] is not None} == set(leaders)
        (status,) = kvctl.json("status")
        rows = {row["id"]: row for row in status["nodes"]}
        health = dict(zip(cluster.ids, kvctl.json("health"), strict=True))
        for node in cluster.ids:
            expected = {alarms[node]} if node in alarms else set()
            assert ALARMS & set(rows[node]) == expected
            assert ALARMS & {alarm["name"] for alarm in health[node]["alarms"]} == expected

    cluster.wait_until(probe)


def serve_every_key(cluster: UnevenCluster, node: int) -> None:
    with cluster.at(node):
        for path in (f"/v1/kv/{keyspace}/{key}" for keyspace in ("default", "ap") for key in KEYS):
            reply = cluster.http(node).send(f"PUT {path}", b"%d" % node)
            assert reply.status < 300, reply.text
            assert cluster.http(node).get(path).text == str(node)


def test_leaders_leave_a_slow_disk_and_return(cluster: UnevenCluster) -> None:
    cluster.kvctl.run("put", "load", "v")
    cluster.slow_disk(3)
    wait_for(cluster, {3: "disk_slow"})

    # Without routes to the other nodes, this client has no healthy node to turn to.
    for node in (1, 2):
        run("ip", "route", "add", "unreachable", host_address(node))
    kvctl = cluster.kvctl.using(endpoints=cluster.address(3))
    kvctl.run("put", "key", "ap", "--keyspace", "ap", "--consistency", "one")
    assert kvctl.run("get", "key", "--keyspace", "ap", "--consistency", "one").strip() == "ap"
    assert kvctl.run("get", "load", "--consistency", "stale").strip() == "v"
    for node in (1, 2):
        run("ip", "route", "delete", "unreachable", host_address(node))

    cluster.heal()
    wait_for(cluster, {}, leaders=[1, 2, 3])


def test_leaders_leave_a_throttled_cpu_and_return(cluster: UnevenCluster) -> None:
    with cluster.throttled(3):
        wait_for(cluster, {3: "cpu_slow"})
    wait_for(cluster, {}, leaders=[1, 2, 3])


def test_gathered_leaders_leave_a_slow_network_and_return(cluster: UnevenCluster) -> None:
    cluster.kvctl.run("leader", "gather", 3)
    wait_for(cluster, {}, leaders=[3])
    cluster.slow_network(3)
    wait_for(cluster, {3: "network_slow"})
    cluster.heal()
    wait_for(cluster, {}, leaders=[3])


def test_both_ends_of_a_broken_link_serve_every_key(cluster: UnevenCluster) -> None:
    cluster.break_link(3, 2)
    wait_for(cluster, {2: "link_broken", 3: "link_broken"})
    for node in (2, 3):
        serve_every_key(cluster, node)


def test_leaders_are_gathered_in_a_zone(programs: Path) -> None:
    with UnevenCluster(programs, size=6, partitions=16) as cluster:
        cluster.wait_seconds = 60
        cluster.start_all("--zones", "1=a,2=a,3=b,4=b,5=c,6=c")
        cluster.kvctl.run("leader", "gather", "--zone", "b")
        wait_for(cluster, {}, leaders=[3, 4])
        assert cluster.kvctl.attempt("leader", "gather", "--zone", "missing")[0] != 0
