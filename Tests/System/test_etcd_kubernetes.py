"""Kubernetes runs on the etcd port, also through faults, an import and a restore.

The control plane runs with mutual TLS. While nodes are killed, isolated and replaced, a watcher
sees every change once and in order. Kubernetes continues after an import, and lists again after a
restore.
"""

import secrets
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import islice
from typing import Any

import pytest

from System.cluster import ETCD, Cluster
from System.control_plane import CACHED, CORE, MERGE, UNCACHED, ControlPlane, names_in, version_of
from System.credentials import Credentials
from System.links import Links
from System.processes import HOST, WAIT_SECONDS, expect, require, run, seconds_until
from System.real_etcd import RealEtcd

pytestmark = [pytest.mark.etcd, pytest.mark.conda("kubernetes")]

GONE = 410
CHANGE = {"metadata": {"labels": {"changed": "yes"}}}


@pytest.fixture(scope="class")
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, is_secure=True, has_etcd=True) as cluster:
        yield cluster


@pytest.fixture(scope="class")
def links(cluster) -> Links:
    links = Links(cluster)
    for node in cluster.ids:
        links.start_node(node)
    cluster.wait_ready()
    return links


@pytest.fixture(scope="class")
def plane(cluster, links, is_short) -> Iterator[ControlPlane]:
    """The API server has the certificate of a user who may use only the keyspace."""
    cluster.wait_until(lambda: cluster.kvctl.run("keyspace", "create", "etcd", "--history"))
    cluster.add_user("kubernetes")
    cluster.kvctl.run("grant", "kubernetes", "readwrite", "etcd")
    run(cluster.programs / "kvctl", "certs", "add-user", cluster.certs, "kubernetes")
    cluster.wait_ready()
    user = Credentials(cluster.certs / "ca.crt", cluster.certs / "user-kubernetes.crt")
    with ControlPlane() as plane:
        plane.start_api_server((cluster.port(node, ETCD) for node in cluster.ids), user)
        if not is_short:
            plane.start_controllers()
        yield plane


class Traffic:
    """A writer that creates and then changes one object after another, and a watcher of them."""

    path = "/api/v1/namespaces/traffic/configmaps"

    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.is_writing, self.is_watching = plane, True, True
        self.written: list[str] = []
        self.seen: list[tuple[str, str]] = []
        plane.create("/api/v1/namespaces", "traffic")
        self.version = version_of(plane.get(self.path))

    def repeat(self, line: str, body: Any, headers: dict[str, str], *accepted: int) -> None:
        def is_accepted() -> bool:
            try:
                return self.plane.api.send(f"{line}?timeout=2s", body, headers).status in accepted
            except ConnectionResetError:
                # The API server closes the connection if the timeout interrupts its response.
                return False

        seconds_until(is_accepted, line, self.plane.wait_seconds)

    def write(self) -> None:
        while self.is_writing:
            name = f"item-{len(self.written):06}"
            # A conflict means that an earlier attempt took effect.
            self.repeat(f"POST {self.path}", {"metadata": {"name": name}}, {}, 201, 409)
            self.repeat(f"PATCH {self.path}/{name}", CHANGE, MERGE, 200)
            self.written.append(name)

    def watch(self, seconds: int) -> None:
        while self.is_watching:
            for event in self.plane.watch(self.path, self.version, seconds):
                item = event["object"]
                if event["type"] == "ERROR":
                    assert item["code"] != GONE, item
                    break
                assert version_of(item) > self.version
                self.version = version_of(item)
                # The controller manager adds a config map of its own.
                if item["metadata"]["name"].startswith("item-"):
                    self.seen.append((event["type"], item["metadata"]["name"]))

    def advance(self, objects: int) -> None:
        """Wait until that many more objects have been written and seen."""
        goal = 2 * (len(self.written) + objects)

        def has_advanced() -> bool:
            for task in self.tasks:
                if task.done():
                    task.result()
            return len(self.seen) >= goal

        seconds_until(has_advanced, f"event {goal}", self.plane.wait_seconds)

    @contextmanager
    def running(self, watch_seconds: int) -> Iterator[None]:
        with ThreadPoolExecutor() as pool:
            self.tasks = [pool.submit(self.write), pool.submit(self.watch, watch_seconds)]
            try:
                yield
                self.is_writing = False
                self.tasks[0].result()
                self.advance(0)
            finally:
                self.is_writing = self.is_watching = False
        self.tasks[1].result()


def leader_of(cluster: Cluster) -> int:
    leaders = []

    def probe() -> None:
        for node in cluster.running:
            status = cluster.gateway(node, cluster.admin).call("maintenance/status")
            if status.get("leader") == status["header"]["member_id"]:
                leaders.append(node)
        require(leaders, "the keyspace has no leader")

    cluster.wait_until(probe)
    return leaders[0]


def replace_leader(cluster: Cluster) -> None:
    """Add node 4 and remove the leader, so that the new node must get a replica of the keyspace."""
    old = leader_of(cluster)
    run(cluster.programs / "kvctl", "certs", "add-node", cluster.certs, "--nodes", f"4={HOST}")
    cluster.start_node(4, "--join", cluster.address(old), "--certs-dir", cluster.certs)
    cluster.wait_until(lambda: cluster.gateway(4, cluster.admin).call("kv/range", key=b"ready"))
    cluster.kvctl.run("moves", "--wait", "2m")
    cluster.processes.remove(process := cluster.running.pop(old))
    cluster.kvctl.run("members", "remove", old)
    cluster.kvctl.run("moves", "--wait", "2m")
    assert process.wait(WAIT_SECONDS) == 0


def check_scheduling(plane: ControlPlane, name: str) -> None:
    """The pods of a deployment are created, scheduled, and deleted with it."""

    def pods() -> list[Any]:
        items = plane.get(f"{CORE}/pods?labelSelector=app={name}")["items"]
        return [pod for pod in items if "deletionTimestamp" not in pod["metadata"]]

    plane.create("/api/v1/nodes", name, status={"allocatable": {"pods": "10"}})
    plane.kubectl("create", "deployment", name, "--image=never-pulled", "--replicas=3")
    plane.wait_until(lambda: expect(sum("nodeName" in p["spec"] for p in pods()), 3, "bound pods"))
    plane.kubectl("delete", "deployment", name)
    plane.wait_until(lambda: expect(pods(), [], "pods"))


def create_event(plane: ControlPlane) -> Any:
    return plane.create(f"{CORE}/events", "brief", involvedObject={"namespace": "default"})


@pytest.mark.usefixtures("cluster")
class TestMutualTLS:
    @pytest.mark.parametrize("path", [CACHED, UNCACHED], ids=["cached", "uncached"])
    def test_pages_and_watches(self, plane, path, is_short):
        names = [f"page-{number:04}" for number in range(20 if is_short else 500)]
        for name in names:
            plane.create(path, name)
        first = page = plane.get(f"{path}?limit=7")
        plane.send(f"DELETE {path}/{names[-1]}")
        plane.create(path, "page-late")
        plane.send(f"PATCH {path}/page-late", CHANGE)
        listed = names_in(page)
        while token := page["metadata"].get("continue"):
            page = plane.get(f"{path}?limit=7&continue={token}")
            listed += names_in(page)
        assert [name for name in listed if name.startswith("page-")] == names
        assert first["metadata"]["remainingItemCount"] == len(listed) - 7
        events = plane.watch(path, version_of(first))
        kinds = (e["type"] for e in events if e["object"]["metadata"]["name"].startswith("page-"))
        assert list(islice(kinds, 3)) == ["DELETED", "ADDED", "MODIFIED"]

    def test_large_object_and_conflict(self, plane):
        data, path = {"k": secrets.token_hex(1 << 19)}, f"{UNCACHED}/large"
        created = plane.create(UNCACHED, "large", data=data)
        changed = plane.send(f"PATCH {path}", CHANGE)
        assert plane.api.send(f"PUT {path}", created).status == 409
        assert plane.get(path)["data"] == data
        assert changed in (e["object"] for e in plane.watch(UNCACHED, version_of(created)))

    def test_custom_resource(self, plane):
        schema = {"type": "object", "properties": {"size": {"type": "integer"}}}
        served = {"name": "v1", "served": True, "storage": True}
        spec = {
            "group": "example.com",
            "scope": "Cluster",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [served | {"schema": {"openAPIV3Schema": schema}}],
        }
        definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        plane.create(definitions, "widgets.example.com", spec=spec)
        path = "/apis/example.com/v1/widgets"
        plane.wait_until(lambda: plane.get(path))
        widget = plane.create(path, "one", apiVersion="example.com/v1", kind="Widget", size=3)
        assert plane.get(path)["items"] == [widget]

    def test_event_expires(self, plane):
        events = plane.watch(f"{CORE}/events", version_of(create_event(plane)))
        assert ("DELETED", "brief") in (
            (e["type"], e["object"]["metadata"]["name"]) for e in events
        )

    @pytest.mark.full
    def test_controllers(self, plane):
        check_scheduling(plane, "before-faults")

    def test_faults(self, cluster, links, plane, is_short):
        traffic, objects = Traffic(plane), 5 if is_short else 100
        with traffic.running(watch_seconds=2 if is_short else 20):
            traffic.advance(objects)
            for _ in range(1 if is_short else 2):
                cluster.stop_node(node := leader_of(cluster), signal.SIGKILL)
                traffic.advance(objects)
                links.start_node(node)
                cluster.wait_ready()
                if not is_short:
                    with links.isolated(leader_of(cluster)):
                        traffic.advance(5)
                    traffic.advance(objects)
            if not is_short:
                replace_leader(cluster)
                traffic.advance(objects)
                check_scheduling(plane, "after-faults")
        print(f"{len(traffic.written)} objects, {len(traffic.seen)} events")
        assert traffic.seen == [
            (kind, n) for n in traffic.written for kind in ("ADDED", "MODIFIED")
        ]
        assert names_in(plane.get(f"{traffic.path}?labelSelector=changed")) == traffic.written


def restore(cluster: Cluster, backup: object) -> None:
    """The port stays closed until the end, because a client would create the keyspace."""
    cluster.stop_node(1)
    shutil.rmtree(cluster.data(1))
    cluster.has_etcd = False
    cluster.start_all().kvctl.run("backup", "restore", backup)
    cluster.stop_node(1)
    cluster.has_etcd = True
    cluster.start_all()


def test_import_and_restore(programs, port, is_short):
    with Cluster(programs, port + 50, size=1, has_etcd=True) as cluster, ControlPlane() as plane:
        cluster.start_all()
        with RealEtcd() as etcd:
            plane.start_api_server([etcd.start_all().port])
            if not is_short:
                plane.start_controllers()
                check_scheduling(plane, "on-etcd")
            kept = plane.create(CACHED, "kept", stringData={"k": "v"})
            create_event(plane)
            plane.stop_api_server()
            (imported,) = cluster.kvctl.json("etcd", "import", etcd.url)
        plane.start_api_server([cluster.port(1, ETCD)])
        assert plane.get(f"{CACHED}/kept") == kept
        # The update is conditional on the resource version that etcd assigned.
        updated = plane.send(f"PUT {CACHED}/kept", kept | {"stringData": {"k": "w"}})
        assert version_of(updated) > int(imported["revision"]) >= version_of(kept)
        plane.wait_until(lambda: expect(plane.api.get(f"{CORE}/events/brief").status, 404, "event"))
        if not is_short:
            check_scheduling(plane, "imported")

        def await_cache(*names: str) -> None:
            path = f"{CACHED}?resourceVersion=0"
            plane.wait_until(lambda: expect(names_in(plane.get(path)), list(names), "the cache"))

        cluster.kvctl.run("backup", "create", cluster.folder / "backup")
        lost = plane.create(CACHED, "lost")
        await_cache("kept", "lost")
        restore(cluster, cluster.folder / "backup")
        await_cache("kept")
        assert plane.get(f"{CACHED}/kept") == updated
        for path in (CACHED, UNCACHED):
            assert next(plane.watch(path, version_of(lost)))["object"]["code"] == GONE
        assert version_of(plane.create(CACHED, "new")) > version_of(lost)
        if not is_short:
            check_scheduling(plane, "restored")
