"""An overloaded cluster refuses the excess, keeps its leaders, and serves the calls that matter.

At full size, one user offers five times the capacity for a minute in each mode. No check requires a
throughput, which `Tests/Benchmarks/run overload` measures.
"""

import json
import re
import resource
import signal
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from struct import pack
from uuid import uuid4

import pytest

from Benchmarks.other_systems import build_etcdload
from System.cluster import ETCD, HTTP, REDIS, Cluster
from System.credentials import PLAINTEXT
from System.flood import Flood, open_loop
from System.kvctl import Kvctl
from System.links import Links
from System.pauses import repeat_if_paused, require_timely, timed_trial, without_elections
from System.processes import (
    HOST,
    ROOT,
    STEP_SECONDS,
    WAIT_SECONDS,
    Nodes,
    note,
    run,
    seconds_until,
    started,
)
from System.wire import Link, frame, short, sized

FACTOR = 5
KEYSPACE_IDS = {"cp": 2, "ap": 3}
# The status code, the flag "not started" and the reason of a refusal.
OVERLOADED, EXPIRED = (8, True, 7), (4, True, 6)

both_modes = pytest.mark.parametrize("mode", KEYSPACE_IDS)


class SharedCluster(Cluster):
    """It has users but no TLS, which the flood does not support."""

    root = heavy = light = PLAINTEXT

    @property
    def kvctl(self) -> Kvctl:
        return super().kvctl.using(user=self.root)


@pytest.fixture(scope="module")
def cluster(programs, port) -> Iterator[SharedCluster]:
    ports = {"has_http": True, "has_redis": True, "has_etcd": True}
    with SharedCluster(programs, port, etcd_keyspace="past", **ports) as three:
        three.start_all()
        for mode in KEYSPACE_IDS:
            three.kvctl.run("keyspace", "create", mode, "--mode", mode)
        three.kvctl.run("keyspace", "create", "redis", "--pinned")
        three.kvctl.run("keyspace", "create", "past", "--history")
        three.heavy, three.light = three.add_user("heavy"), three.add_user("light")
        for name in ("heavy", "light"):
            three.kvctl.run("grant", name, "readwrite", "*")
        three.root = three.add_user("root", "--role", "admin")
        three.kvctl.run("auth", "enable")
        yield three


class RawPuts:
    """Puts of distinct keys by the flooding user, which are never retried."""

    def __init__(self, cluster: SharedCluster, mode: str) -> None:
        self.cluster, self.mode, self.prefix = cluster, mode, uuid4().hex
        self.written: set[str] = set()
        self.refused: set[str] = set()

    def request(self, key: str) -> bytes:
        header = pack(">HBBHQ", 0x104, 1, 1, 8, 1_000_000)
        command = pack(">BB32xI", 1, 1, KEYSPACE_IDS[self.mode])
        return header + command + short(key.encode()) + b"\0" + sized(b"value")

    def burst(self, count: int) -> None:
        """Send this many puts to each node at once. A node redirects those that it cannot lead."""
        for node in self.cluster.ids:
            keys = {stream: self.prefix + uuid4().hex for stream in range(1, count + 1)}
            with Link(self.cluster.port(node), self.cluster.heavy).greeted() as link:
                link.socket.sendall(b"".join(frame(self.request(keys[n]), n) for n in keys))
                for _ in keys:
                    stream, reply = link.receive()
                    status = reply.take("B?B")
                    if status[0] == 0:
                        self.written.add(keys[stream])
                    elif status == OVERLOADED:
                        self.refused.add(keys[stream])

    def check_stored(self) -> None:
        level = ["--consistency", "all"] if self.mode == "ap" else []
        keys = self.cluster.kvctl.run("scan", self.prefix, "--keys-only", "-k", self.mode, *level)
        assert self.written <= set(keys.split())
        assert self.refused.isdisjoint(keys.split())


@contextmanager
def holding_a_lock(cluster: SharedCluster) -> Iterator[None]:
    """The flooding user holds it, so its renewals cannot rely on the share of another user."""
    marker = cluster.folder / uuid4().hex
    lock = cluster.kvctl.using(user=cluster.heavy).command("lock", marker.name, "--ttl", "5s")
    script = ["sh", "-c", 'touch "$0"; while [ -e "$0" ]; do sleep 0.2; done', marker]
    with started([*lock, "--", *script], subprocess.PIPE, subprocess.STDOUT) as holder:
        seconds_until(marker.exists, "the lock")
        yield
        marker.unlink()
        output, _ = holder.communicate(timeout=WAIT_SECONDS)
        require_timely(holder.returncode == 0, f"the lock was lost: {output.decode()}")


def check_monitoring(cluster: SharedCluster) -> None:
    cluster.kvctl.using(timeout="5s").run("status")
    for node in cluster.ids:
        for path in ("/livez", "/readyz"):
            reply = cluster.http(node).get(path)
            require_timely(reply.status == 200, f"{path} of node {node}: {reply.text}")


def check_other_user(cluster: SharedCluster, mode: str) -> None:
    kvctl, value = cluster.kvctl.using(user=cluster.light, timeout="5s"), uuid4().hex
    kvctl.run("put", value, value, "-k", mode)
    assert kvctl.run("get", value, "-k", mode).strip() == value


def check_redis(cluster: SharedCluster) -> None:
    client = ["redis-cli", "-h", HOST, "-p", cluster.port(1, REDIS), "-a", cluster.heavy.token]
    assert run(*client, "-r", 3, "incr", uuid4().hex).split() == ["1", "2", "3"]


def check_etcd(cluster: SharedCluster) -> None:
    client = ["etcdctl", "--endpoints", cluster.address(2, ETCD), "--user"]
    client += [f"heavy:{cluster.heavy.token}", "--dial-timeout=30s", "--command-timeout=30s"]
    value = uuid4().hex
    run(*client, "put", "key", value)
    assert run(*client, "get", "key").split() == ["key", value]


def repeat_for(seconds: float, check) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        check()
        time.sleep(0.5)


@both_modes
@repeat_if_paused
def test_a_short_burst_is_not_refused(cluster, mode):
    puts = RawPuts(cluster, mode)
    with without_elections(cluster, cluster.root):
        puts.burst(1000)
        require_timely(not puts.refused, f"{len(puts.refused)} puts were refused")
    assert puts.written
    puts.check_stored()


@repeat_if_paused
def test_a_common_pause_causes_no_election(cluster):
    """The load keeps the groups from becoming idle. The pause exceeds every election timeout."""
    flood = Flood(cluster, "cp", user=cluster.heavy)
    load = [open_loop(200, seconds) for seconds in (0.5, 1.5, 0.5)]
    with without_elections(cluster, cluster.root), flood.running(*load) as steps:
        assert next(steps).completed
        try:
            for node in cluster.running.values():
                node.send_signal(signal.SIGSTOP)
            time.sleep(0.8)
        finally:
            for node in cluster.running.values():
                node.send_signal(signal.SIGCONT)
        _, afterwards = steps
        require_timely(afterwards.completed, "no put completed after the pause")


def test_a_put_that_expires_in_the_socket_buffer_is_not_started(programs):
    with Cluster(programs, None, size=1) as single:
        single.start_all()
        single.kvctl.run("keyspace", "create", "cp")
        with Link(single.port(1), PLAINTEXT).greeted() as link:
            try:
                single.running[1].send_signal(signal.SIGSTOP)
                time.sleep(0.2)
                link.socket.sendall(frame(RawPuts(single, "cp").request("late"), 1))
                time.sleep(1.2)
            finally:
                single.running[1].send_signal(signal.SIGCONT)
            assert link.receive()[1].take("B?B") == EXPIRED
        assert single.kvctl.run("scan", "late", "--keys-only", "-k", "cp") == ""


@pytest.mark.debian("redis-tools", "etcd-client")
@both_modes
@repeat_if_paused
def test_service_during_and_after_a_flood(cluster, mode, is_short):
    flood, puts = Flood(cluster, mode, user=cluster.heavy), RawPuts(cluster, mode)
    seconds = 6 if is_short else 60
    checks = [partial(check, cluster) for check in (check_monitoring, check_redis, check_etcd)]
    checks += [partial(check_other_user, cluster, mode), partial(puts.burst, 200)]
    with without_elections(cluster, cluster.root), holding_a_lock(cluster):
        rate = FACTOR * flood.capacity(0.5 if is_short else 3)
        # The last step outlasts the checks, so that none can pass by waiting for the flood's end.
        load = [open_loop(rate, length) for length in (1, seconds, STEP_SECONDS)]
        with flood.running(*load) as steps, ThreadPoolExecutor(len(checks)) as pool:
            next(steps)
            list(pool.map(partial(repeat_for, seconds), checks))
            during = next(steps)
            note(f"{rate:.0f} puts per second: {during}")
            assert during.refused and during.completed
            seconds_until(lambda: puts.refused or puts.burst(1000), "the refusal of a known put")
    with timed_trial(cluster):
        _, after = flood.run(open_loop(200, 1), open_loop(200, 0.5))
        require_timely(after.completed and not after.refused, f"after the flood: {after}")
    puts.check_stored()


@both_modes
@repeat_if_paused
def test_a_flood_of_thin_links(programs, mode):
    """The links carry fewer than 10,000 puts per second."""
    with Cluster(programs, None, has_http=True) as three:
        Links(three, megabits=10).start_all()
        three.kvctl.run("keyspace", "create", mode, "--mode", mode)
        load = [open_loop(25_000, 4), open_loop(25_000, 4), open_loop(25_000, STEP_SECONDS)]
        with timed_trial(three), Flood(three, mode).running(*load) as steps:
            next(steps)
            three.kvctl.using(timeout="3s").run("keyspace", "create", "other")
            during = next(steps)
            require_timely(during.refused > during.completed > 2 * during.failed, str(during))
            three.start_node(4, "--join", three.address(1))


@pytest.mark.full
@repeat_if_paused
def test_thousands_of_etcd_clients_cause_no_election(programs):
    """The entries of a history keyspace are slow to apply, so they test the iteration's limits."""
    load = [build_etcdload(), "-clients", 6400, "-seconds", 10, "-warmup", 1]
    with Cluster(programs, None, partitions=None, has_http=True, has_etcd=True) as three:
        three.start_all()
        endpoints = ",".join(three.address(node, ETCD) for node in three.ids)
        with without_elections(three):
            result = json.loads(run(*load, "-endpoints", endpoints))
    assert result["ops_per_s"] and not result["failed"]


@pytest.fixture(scope="module")
def single(programs) -> Iterator[Cluster]:
    with Cluster(programs, None, size=1, has_http=True, flags=["--http-api"]) as node:
        yield node.start_all()


@pytest.mark.debian("wrk")
@pytest.mark.parametrize("connections", [700, 2000])
def test_busy_http_connections_do_not_replace_each_other(single, connections):
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    http = single.http()
    http.send("PUT /v1/kv/default/key", b"value")
    lease = http.send("POST /v1/leases/default?key=key&ttl=60s").json["lease"]

    def check_probe_and_renewal() -> None:
        assert http.get("/livez").status == 200
        assert http.send(f"PUT /v1/leases/default/{lease}").status == 200

    url = f"http://{single.address(1, HTTP)}/v1/kv/default/key"
    with ThreadPoolExecutor() as pool:
        load = pool.submit(run, "wrk", "-t1", f"-c{connections}", "-d3s", url)
        repeat_for(2.5, check_probe_and_renewal)
    output = load.result()
    # The port may shed some requests, but it must close no connection.
    refused = sum(map(int, re.findall(r"Non-2xx or 3xx responses: (\d+)", output)))
    assert int(re.search(r"(\d+) requests in", output)[1]) - refused > connections, output
    assert not re.search(r"(connect|read) [1-9]", output), output


def test_kvbench_completes_calls_while_its_client_rejects_others(single):
    load = ["--op", "put", "--clients", 5000, "--conns", 1, "--value-size", 16_000, "--no-load"]
    result = single.kvbench(*load, "--timeout", "1s", "--warmup", 2, "--seconds", 2, may_fail=True)
    assert result["ops"] and result["failed"]


@pytest.mark.parametrize("mode", ["cp", pytest.param("ap", marks=pytest.mark.full)])
def test_the_scenario_of_jepsen_lite(programs, mode, is_short):
    with Nodes() as scratch:
        scenario, out = scratch.folder / "overload.txt", scratch.folder / "run"
        text = (ROOT / "Jepsen-lite/scenarios/overload.txt").read_text()
        scenario.write_text("at 1 s: flood 3 for 4 s" if is_short else text)
        flags = ["--mode", mode, "--min-rate", 5, *(["--seconds", 8] if is_short else [])]
        run(programs / "jepsen-lite", "run", scenario, "--out", out, *flags)
        fault = json.loads((out / "faults.jsonl").read_text())
        assert fault["nemesis"] == "flood" and fault["bit"]
        assert "Offered and completed calls" in (out / "report.html").read_text()
