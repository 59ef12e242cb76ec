"""Backups succeed with a hung disk, slow disks, a distant kvctl, and moves on a busy thin link.

Each writer alternates between a cp and a periodic ap keyspace, and waits for every acknowledgement.
A backup must therefore hold a prefix of its keys, with all that were acknowledged before the start.
The checks print the slowest write during the backup.
"""

import itertools
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import pytest

from System.processes import require
from System.tools import skip_outside_ci
from System.uneven_cluster import UnevenCluster
from System.wide_area import FAST, THIN

pytestmark = pytest.mark.debian("iproute2")

WRITERS = 4
KEYSPACES = ("default", "periodic")
# The writers use this node's HTTP port.
HEALTHY = 2


class Writers:
    def __init__(self, cluster: UnevenCluster) -> None:
        self.cluster = cluster
        self.acknowledged = [0] * WRITERS
        self.slowest = 0.0
        self.is_done = Event()

    def write(self, writer: int) -> None:
        with self.cluster.at(HEALTHY):
            while not self.is_done.wait(0.02):
                number, began = self.acknowledged[writer], time.monotonic()
                line = f"PUT /v1/kv/{KEYSPACES[number % 2]}/w{writer}-{number}?timeout=10s"
                if self.cluster.http(HEALTHY).send(line, b"v").status < 300:
                    self.acknowledged[writer] += 1
                self.slowest = max(self.slowest, time.monotonic() - began)

    def wait_for_progress(self) -> None:
        goal = max(self.acknowledged) + 2
        self.cluster.wait_until(lambda: require(min(self.acknowledged) >= goal, "no progress"))

    def check_backup(self, name: str, timeout: str = "5s") -> None:
        kvctl, folder = self.cluster.kvctl, self.cluster.folder / name
        before, self.slowest = list(self.acknowledged), 0
        kvctl.using(timeout=timeout).run("backup", "create", folder)
        print(f"slowest write during the backup '{name}': {self.slowest:.2f} s")
        scans = (kvctl.json("scan", "w", "-k", k, "--from-backup", folder) for k in KEYSPACES)
        keys = [record["key"].split("-") for record in itertools.chain(*scans)]
        for writer, count in enumerate(before):
            numbers = sorted(int(number) for owner, number in keys if owner == f"w{writer}")
            assert numbers == list(range(max(count, len(numbers))))


@contextmanager
def writing(cluster: UnevenCluster) -> Iterator[Writers]:
    writers = Writers(cluster)
    with ThreadPoolExecutor(WRITERS) as pool:
        tasks = [pool.submit(writers.write, writer) for writer in range(WRITERS)]
        try:
            writers.wait_for_progress()
            yield writers
        finally:
            writers.is_done.set()
        for task in tasks:
            task.result()


@pytest.fixture
def cluster(programs: Path) -> Iterator[UnevenCluster]:
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    with UnevenCluster(programs, partitions=2) as cluster:
        cluster.wait_seconds = 120
        kvctl = cluster.start_all().kvctl
        kvctl.run("keyspace", "create", "periodic", "--mode", "ap", "--durability", "periodic")
        cluster.wait_balanced()
        yield cluster


def wait_until_node_1_leads_nothing(cluster: UnevenCluster) -> None:
    def probe() -> None:
        (groups,) = cluster.kvctl.json("leader")
        assert all(group["leader"] not in (None, 1) for group in groups)

    cluster.wait_until(probe)


def test_a_hung_disk(cluster: UnevenCluster) -> None:
    with writing(cluster) as writers:
        cluster.hang_disk(1)
        wait_until_node_1_leads_nothing(cluster)
        writers.wait_for_progress()
        writers.check_backup("hung")


@pytest.mark.parametrize("level", ["quorum", pytest.param("one", marks=pytest.mark.full)])
def test_a_slow_disk(cluster: UnevenCluster, level: str) -> None:
    """With the default level `one`, the backup needs the slow node's view."""
    cluster.kvctl.run("keyspace", "create", "other", "--mode", "ap", "--level", level)
    with writing(cluster) as writers:
        cluster.disks[1].set("SYNC_DELAY_NS", 1.5)
        wait_until_node_1_leads_nothing(cluster)
        writers.wait_for_progress()
        writers.check_backup("slow")


@pytest.mark.parametrize("seconds", [0.5, pytest.param(2, marks=pytest.mark.full)])
def test_slow_disks_on_all_nodes(cluster: UnevenCluster, seconds: float) -> None:
    """At 2 s, a commit can outlast the time after which a client normally resends a request."""
    with writing(cluster) as writers:
        for disk in cluster.disks.values():
            disk.set("SYNC_DELAY_NS", seconds)
        writers.wait_for_progress()
        writers.wait_for_progress()
        writers.check_backup("slow", timeout="30s")


@pytest.mark.parametrize("milliseconds", [pytest.param(100, marks=pytest.mark.full), 500])
def test_a_distant_kvctl(cluster: UnevenCluster, milliseconds: int) -> None:
    cluster.set_network(FAST, [(cluster.client_host, node, milliseconds) for node in cluster.ids])
    with writing(cluster) as writers:
        writers.check_backup("distant")


@pytest.mark.full
def test_moves_on_a_busy_thin_link(cluster: UnevenCluster) -> None:
    cluster.set_network(THIN)
    load = ["--op", "put", "--keys", 100, "--value-size", 20_000, "--clients", 64, "--seconds", 30]
    with writing(cluster) as writers, ThreadPoolExecutor() as pool:
        flood = pool.submit(cluster.kvbench, *load, may_fail=True)
        for factor in (2, 3):
            cluster.kvctl.run("replication", "set", factor, "--force")
            writers.check_backup(f"factor-{factor}", timeout="30s")
            cluster.kvctl.run("moves", "--wait", "2m")
        flood.result()
