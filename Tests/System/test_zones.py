"""A cluster grows to three zones, and survives the loss and the replacement of one.

The checks follow docs/operating/zones.md, whose shell blocks test-docs runs. They also follow the
advice of each message about zones, and never pass --force.
"""

import re
import shlex
import shutil
import signal
from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

from System.cluster import Cluster
from System.processes import attempt

KEYS = [(keyspace, f"key{number}") for keyspace in ("default", "ap") for number in range(8)]


class ZonedCluster(Cluster):
    """Each letter of `zones` is the zone of one founder."""

    replaced: Collection[int] = ()

    def __init__(self, programs: Path, port: int, zones: str, flags: Collection[object] = ()):
        super().__init__(programs, port, len(zones), partitions=8, has_http=True, flags=[*flags])
        self.zones = zones
        self.wait_seconds = 60

    def port(self, node: int, offset: int = 0) -> int:
        return super().port(node, offset) + (50 if node in self.replaced else 0)

    def command(self, node: int, programs: Path | None = None) -> list[object]:
        zones = ["--zones", ",".join(self.zones)] if node in self.ids else []
        return [*super().command(node, programs), *zones]

    def join(self, node: int, *flags: object) -> None:
        self.start_node(node, "--join", self.address(3), *flags)

    def lose(self, *nodes: int) -> None:
        for node in nodes:
            self.stop_node(node, signal.SIGKILL)
            shutil.rmtree(self.data(node))

    def settle(self) -> None:
        self.kvctl.run("moves", "--wait", "3m", seconds=200)

    def write(self, value: str) -> None:
        for keyspace, key in KEYS:
            self.kvctl.run("put", key, value, "-k", keyspace)

    def expect_values(self, value: str) -> None:
        for keyspace, key in KEYS:
            assert self.kvctl.run("get", key, "-k", keyspace).strip() == value

    def expect_spread(self, zones: str) -> None:
        zone_of = {member["id"]: member["zone"] for member in self.kvctl.json("members")}
        (ring,) = self.kvctl.json("ring")
        assert {"".join(sorted(zone_of[n] for n in row["replicas"])) for row in ring} == {zones}

    def wait_for_alarms(self, *names: str) -> str:
        """Wait until `health` succeeds with these alarms about zones, and return their text."""
        messages: list[str] = []

        def probe() -> None:
            alarms = [alarm for node in self.kvctl.json("health") for alarm in node["alarms"]]
            alarms = [alarm for alarm in alarms if alarm["name"].startswith("zone_")]
            assert tuple(alarm["name"] for alarm in alarms) == names
            messages.extend(alarm["message"] for alarm in alarms)

        self.wait_until(probe)
        return " ".join(messages)

    def follow(self, text: str, start: str) -> None:
        """Run the first command that `text` recommends and that starts with `start`."""
        match = re.search(f"'kvctl ({start}[^']*)'", " ".join(text.split()))
        assert match, text
        self.kvctl.run(*shlex.split(match[1]))

    def leaders(self) -> set[int | None]:
        (groups,) = self.kvctl.json("leader")
        return {group["leader"] for group in groups if group["partition"] is not None}


@pytest.fixture
def cluster(programs: Path, port: int) -> Iterator[ZonedCluster]:
    with ZonedCluster(programs, port, "aabbcc") as cluster:
        cluster.start_all().kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        cluster.write("first")
        yield cluster


def test_a_third_zone_is_added(programs, port):
    with ZonedCluster(programs, port, "aabb") as cluster:
        kvctl = cluster.start_all().kvctl
        code, output, _ = kvctl.attempt("health", "--safe-to-stop", "zone=a", "--wait", "1h")
        assert code == 5 and "zone a is not safe to stop" in output
        code, _, errors = attempt(*cluster.command(5), "--join", cluster.address(1))
        assert code == 1 and "its zone with --zone" in " ".join(errors.split())
        assert len(kvctl.json("members")) == 4

        kvctl.run("moves", "pause")
        for node in (5, 6):
            cluster.join(node, "--zone", "c")
        cluster.follow(cluster.wait_for_alarms("zone_spread"), "moves")
        verdict = cluster.http().get("/v1/status").json["verdict"]
        assert verdict["state"] == "degraded" and "replicas in one zone" in verdict["text"]
        kvctl.run("moves", "resume")
        cluster.settle()
        cluster.expect_spread("abc")
        cluster.wait_for_alarms()

        kvctl.run("health", "--safe-to-stop", "zone=a", "--wait", "30s")
        advice = kvctl.run("members", "drain", "--zone", "a")
        assert not cluster.leaders() & {1, 2}
        assert kvctl.attempt("members", "drain", "--zone", "b")[0] == 4
        assert kvctl.attempt("health", "--safe-to-stop", "zone=b")[0] == 5
        assert kvctl.attempt("health", "--safe-to-stop", "zone=x")[0] == 3
        cluster.follow(advice, "members undrain")
        assert {member["state"] for member in kvctl.json("members")} == {"up"}


def test_a_lost_zone_is_replaced(cluster):
    kvctl = cluster.kvctl
    assert kvctl.attempt("members", "replace", "--zone", "a")[0] == 4
    cluster.lose(1, 2)
    cluster.write("second")
    cluster.follow(kvctl.run("status"), "members replace --zone")
    # The new nodes have other addresses, and no --zone.
    cluster.replaced = {1, 2}
    cluster.ids = range(3, 7)
    cluster.peers = ",".join(cluster.address(node) for node in range(1, 7))
    for node in (1, 2):
        cluster.join(node)
    cluster.settle()
    cluster.expect_spread("abc")
    cluster.wait_ready()
    cluster.lose(3, 4)
    cluster.expect_values("second")


@pytest.mark.parametrize("zone", ["c", "d"])
def test_a_lost_zone_is_succeeded_by_new_nodes(cluster, zone):
    kvctl = cluster.kvctl
    cluster.lose(5, 6)
    kvctl.run("moves", "pause")
    for node in (7, 8):
        cluster.join(node, "--zone", zone)
    kvctl.run("members", "remove", "--zone", "c", "--lost")
    kvctl.run("moves", "resume")
    cluster.settle()
    cluster.expect_spread(f"ab{zone}")
    cluster.lose(1, 2)
    cluster.expect_values("first")


def test_the_nodes_of_a_lost_zone_are_removed_one_by_one(cluster):
    kvctl = cluster.kvctl
    assert kvctl.attempt("members", "remove", "--zone", "c")[0] == 4
    cluster.lose(5, 6)
    cluster.follow(kvctl.run("members", "remove", 5, "--lost"), "members remove 6")
    cluster.settle()
    assert len(kvctl.json("members")) == 4
    cluster.expect_values("first")


def test_a_member_changes_its_zone(cluster):
    cluster.stop_node(2)
    cluster.start_node(2, "--zone", "b")
    advice = cluster.wait_for_alarms("zone_mismatch")
    assert cluster.kvctl.json("plan", "zone", 2, "b")[0]["moves"]
    assert [cluster.kvctl.attempt("members", "zone", 2, name)[0] for name in ("", "b ")] == [2, 2]
    cluster.follow(advice, "members zone")
    cluster.settle()
    cluster.wait_for_alarms()
    assert cluster.kvctl.json("members")[1]["zone"] == "b"
    cluster.expect_spread("abc")
    cluster.expect_values("first")


def test_gathered_leaders_stay_in_their_zone(programs, port):
    with ZonedCluster(programs, port, "aabbc", ["--replication", 5]) as cluster:
        cluster.start_all().kvctl.run("leader", "gather", "--zone", "a")
        assert cluster.leaders() == {1, 2}
        cluster.stop_node(1, signal.SIGKILL)
        cluster.kvctl.run("leader", "gather", "--zone", "a")
        assert cluster.leaders() == {2}
