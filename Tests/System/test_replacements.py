"""Restores that replace a keyspace or take it over while applications keep running.

With TLS and authentication, Kubernetes, RQ and Dramatiq keep running while a restore replaces their
keyspace. A kill of the command or of a leader at each step leaves the old or the new contents, and
readers obstruct no restore.
"""

import json
import random
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from System.cluster import ETCD, REDIS, Cluster
from System.control_plane import CACHED, UNCACHED, ControlPlane, names_in, version_of
from System.credentials import Credentials
from System.etcd_clients import EtcdError
from System.job_queues import LIBRARIES, Application
from System.processes import WAIT_SECONDS, expect, note, require, run, seconds_until, started
from System.restore_steps import STEPS, Breakpoint
from System.test_conversions import KEYSPACES, load
from System.test_etcd_kubernetes import GONE, check_scheduling


@pytest.fixture
def secure(programs, port) -> Iterator[Cluster]:
    with Cluster(
        programs, port, is_secure=True, has_redis=True, has_etcd=True, has_audit_log=True
    ) as cluster:
        kvctl = cluster.start_all().kvctl
        kvctl.run("keyspace", "create", "etcd", "--history")
        kvctl.run("keyspace", "create", "redis", "--pinned")
        yield cluster


def back_up(cluster: Cluster) -> Path:
    cluster.kvctl.run("backup", "create", backup := cluster.folder / "backup")
    return backup


def replace(cluster: Cluster, backup: Path, keyspace: str) -> None:
    cluster.kvctl.run("backup", "restore", backup, "--keyspace", keyspace, "--replace")


def add_etcd_user(cluster: Cluster) -> Credentials:
    """Return the certificate of a user whose role may use only the keyspace."""
    cluster.kvctl.run("role", "add", "control-plane")
    cluster.kvctl.run("grant", "control-plane", "readwrite", "etcd")
    cluster.add_user("kubernetes", "--role", "control-plane")
    run(cluster.programs / "kvctl", "certs", "add-user", cluster.certs, "kubernetes")
    return Credentials(cluster.certs / "ca.crt", cluster.certs / "user-kubernetes.crt")


class SecureApplication(Application):
    """Its processes use TLS, and the token of a user who may use only database 0."""

    def __init__(self, cluster: Cluster, library: str) -> None:
        super().__init__(cluster, LIBRARIES[library], "surviving")
        self.user = cluster.add_user("jobs")
        cluster.kvctl.run("grant", "jobs", "readwrite", "redis")

    def url(self, node: int) -> str:
        address = self.cluster.address(node, REDIS)
        return f"rediss://jobs:{self.user.token}@{address}/0?ssl_ca_certs={self.user.authority}"

    def run_jobs(self, count: int) -> None:
        """Enqueue further jobs, and wait until all of them have run."""
        first = self.acknowledged()
        producer = self.start_producer(2, first + count)
        expect(producer.process.wait(WAIT_SECONDS), 0, "the producer's exit code")
        names = set(map(str, range(first, first + count)))
        seconds_until(lambda: names <= set(self.runs()), "the jobs")


@pytest.mark.pypi
@pytest.mark.parametrize("library", ["rq", "dramatiq"])
def test_a_job_queue_keeps_running(secure, library, is_short):
    jobs = 10 if is_short else 500
    with SecureApplication(secure, library) as application:
        application.start_workers(1, 3)
        application.run_jobs(jobs)
        redis = secure.enter_context(secure.redis(3, application.user))
        redis.call("SET", "contents", "backed up")
        backup = back_up(secure)
        for is_busy in (False, True):
            redis.call("SET", "contents", "damaged")
            end = application.acknowledged() + (5 * jobs if is_busy else 0)
            producer = application.start_producer(2, end)
            replace(secure, backup, "redis")
            assert redis.call("GET", "contents") == "backed up"
            assert producer.process.wait(WAIT_SECONDS) == 0
            application.run_jobs(jobs)
        assert not any(worker.has_exited for worker in application.workers), "a worker exited"


def test_a_blocked_pop_gets_a_restored_element(secure):
    user = secure.add_user("jobs")
    secure.kvctl.run("grant", "jobs", "readwrite", "redis")
    producer = secure.enter_context(secure.redis(1, user))
    assert producer.call("RPUSH", "jobs", "restored") == 1
    backup = back_up(secure)
    producer.call("DEL", "jobs")
    with secure.redis(2, user) as worker, ThreadPoolExecutor() as pool:
        assert worker.call("LLEN", "jobs") == 0
        popped = pool.submit(worker.call, "BRPOP", "jobs", WAIT_SECONDS)
        replace(secure, backup, "redis")
        assert popped.result(WAIT_SECONDS) == ["jobs", "restored"]
    steps = [record for record in secure.audit_records() if record["action"] == "restore"]
    assert steps and not any("Transaction" in step["reason"] for step in steps)


@pytest.mark.etcd
def test_an_etcd_client_keeps_running(secure):
    user = add_etcd_user(secure)
    writer, reader = secure.etcd(1, user), secure.etcd(2, user)
    secure.wait_until(lambda: writer.call("Put", key=b"k", value=b"backed up"))
    backup = back_up(secure)
    last = writer.call("Put", key=b"k", value=b"damaged").header.revision
    watch = {"key": b"k", "start_revision": last + 1}
    with closing(reader.stream("Watch")) as stream:
        stream.send(create_request=watch)
        assert stream.receive().created
        replace(secure, backup, "etcd")
        with pytest.raises(EtcdError, match="keyspace 'etcd' was dropped"):
            stream.receive()
    with closing(reader.stream("Watch")) as stream:
        stream.send(create_request=watch)
        assert stream.receive().created
        assert stream.receive().compact_revision > last + 1
    assert reader.call("Range", key=b"k").kvs[0].value == b"backed up"
    assert writer.call("Put", key=b"k", value=b"new").header.revision > last


@pytest.mark.etcd
@pytest.mark.conda("kubernetes")
def test_kubernetes_keeps_running(secure, is_short):
    user = add_etcd_user(secure)
    with ControlPlane() as plane:
        plane.start_api_server((secure.port(node, ETCD) for node in secure.ids), user)
        if not is_short:
            plane.start_controllers()
            check_scheduling(plane, "before")
        kept = plane.create(CACHED, "kept")
        backup = back_up(secure)
        lost = plane.create(CACHED, "lost")

        def await_cache(*names: str) -> None:
            cached = f"{CACHED}?resourceVersion=0"
            plane.wait_until(lambda: expect(names_in(plane.get(cached)), list(names), "the cache"))

        await_cache("kept", "lost")
        replace(secure, backup, "etcd")
        await_cache("kept")
        assert plane.get(f"{CACHED}/kept") == kept
        assert next(plane.watch(UNCACHED, version_of(lost)))["object"]["code"] == GONE
        assert version_of(plane.create(CACHED, "new")) > version_of(lost)
        await_cache("kept", "new")
        if not is_short:
            check_scheduling(plane, "after")


def restore_with_kill(cluster: Cluster, backup: Path, name: str, victim: str, step: str) -> int:
    """Kill a process after a step has taken effect, and before kvctl learns of that."""
    with Breakpoint(cluster, step) as point:
        command = point.kvctl.command("backup", "restore", backup, "-k", name, "--replace")
        with started(command, subprocess.DEVNULL, subprocess.DEVNULL) as process:
            leader = point.wait()
            if victim == "kvctl":
                process.kill()
            else:
                cluster.stop_node(leader, signal.SIGKILL)
                point.release()
                cluster.start_node(leader)
            code = process.wait(WAIT_SECONDS)
    note(f"  {name}: killed {victim} at '{step}', and the exit code was {code}")
    return code


@pytest.mark.parametrize("name", KEYSPACES)
def test_a_kill_leaves_the_old_or_the_new_contents(programs, port, name, is_short, seed):
    choices = random.Random(seed)
    with Cluster(programs, port) as cluster:
        kvctl = cluster.start_all().kvctl.using(timeout="30s")
        if name != "default":
            kvctl.run("keyspace", "create", name, *KEYSPACES[name])

        def keys() -> list[str]:
            return sorted(
                json.loads(r)["key"] for r in kvctl.run("export", "-k", name).splitlines()
            )

        load(cluster, name, 20, 10)
        new, backup = keys(), back_up(cluster)
        # An ap keyspace has no Raft groups, so only the meta group gets entries.
        steps = ["stage", "rows", "begin", "publish"] if "ap" in KEYSPACES[name] else list(STEPS)
        for victim in ("kvctl", "leader"):
            for step in [choices.choice(steps)] if is_short else steps:
                load(cluster, name, 60, 10)
                old = keys()
                code = restore_with_kill(cluster, backup, name, victim, step)
                # A killed leader can make the command fail, but only before the last step.
                expected = new if code == 0 or step == "publish" else old
                cluster.wait_until(keys)
                assert keys() == expected, f"{victim} was killed at '{step}'; exit code {code}"
        replace(cluster, backup, name)
        assert keys() == new
        kvctl.run("verify")


def test_readers_do_not_obstruct_a_restore(programs, port):
    """The reads create the keyspaces again. The backup has a stuck saga, which must continue."""
    ports: dict[str, Any] = {"size": 1, "has_redis": True, "has_etcd": True}
    with Cluster(programs, port, **ports) as old, Cluster(programs, port + 50, **ports) as new:
        kvctl = old.start_all().kvctl
        kvctl.run("keyspace", "create", "carts", "--mode", "ap")
        steps = [
            {"name": "a", "add": {"keyspace": "default", "key": "before", "delta": 1}},
            {"name": "t", "put": {"keyspace": "default", "key": "count", "value": "text"}},
            {"name": "b", "pivot": True, "put": {"keyspace": "default", "key": "p", "value": "1"}},
            {"name": "c", "add": {"keyspace": "default", "key": "count", "delta": 1}},
            {"name": "d", "put": {"keyspace": "carts", "key": "done", "value": "yes"}},
        ]
        (file := old.folder / "saga.json").write_text(json.dumps({"name": "s", "steps": steps}))
        kvctl.run("saga", "start", file, "--id", "open")
        old.wait_until(lambda: require(kvctl.json("saga", "ls", "--stuck"), "not stuck"))
        kvctl.run("put", "cart", "tea", "-k", "carts")
        old.enter_context(old.redis()).call("SET", "k", "v")
        old.gateway().call("kv/put", key=b"k", value=b"v")
        backup = back_up(old)

        kvctl = new.start_all().kvctl
        redis = new.enter_context(new.redis())

        def read() -> tuple[object, int]:
            assert redis.call("BRPOP", "jobs", 0.01) is None
            return redis.call("GET", "k"), len(
                new.gateway().call("kv/range", key=b"k").get("kvs", [])
            )

        assert read() == (None, 0)
        kvctl.run("backup", "restore", backup)
        assert read() == ("v", 1)
        kvctl.run("put", "count", "0")
        kvctl.run("saga", "retry", "open")
        new.wait_until(lambda: kvctl.run("get", "done", "-k", "carts"))
        assert [kvctl.run("get", key).strip() for key in ("before", "count")] == ["1", "1"]
        assert kvctl.run("get", "cart", "-k", "carts").strip() == "tea"

        for name in ("redis", "etcd"):
            kvctl.run("keyspace", "drop", name, "--yes")
        assert read() == (None, 0)
        for name in ("redis", "etcd"):
            kvctl.run("backup", "restore", backup, "--keyspace", name)
        assert read() == ("v", 1)

        kvctl.run("keyspace", "drop", "redis", "--yes")
        assert (redis.call("RPUSH", "jobs", "a"), redis.call("LPOP", "jobs")) == (1, "a")
        code, _, errors = kvctl.attempt("backup", "restore", backup, "--keyspace", "redis")
        assert code == 4 and "--replace" in errors
