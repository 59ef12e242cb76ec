"""Real nodes with default settings work across thin and long links, over TCP with TLS.

The short form leaves out the round trip of 500 ms and the two checks that wait for 30 s or more.
"""

import os
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from System.processes import ROOT, attempt, require, run, seconds_until
from System.resp import encode
from System.tools import skip_outside_ci
from System.wide_area import DISTANT, FAST, LONG, THIN, WideAreaCluster, host_address

pytestmark = pytest.mark.debian("iproute2")


@pytest.fixture(autouse=True)
def needs_root():
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")


def serve(cluster, value):
    """The keys cover the leaders of several partitions."""

    def check(key, *flags):
        cluster.kvctl.run("put", key, value, *flags)
        assert cluster.kvctl.run("get", key, *flags).strip() == value

    with ThreadPoolExecutor(8) as pool:
        checks = [pool.submit(check, f"key{n}") for n in range(6)]
        checks += [pool.submit(check, f"key{n}", "--keyspace", "ap") for n in range(2)]
        for done in checks:
            done.result()


@pytest.mark.parametrize(
    "network", [THIN, LONG, pytest.param(DISTANT, marks=pytest.mark.full)], ids=str
)
def test_a_cluster_keeps_its_leaders_and_fails_over(programs, network):
    with WideAreaCluster(programs, network) as cluster:
        kvctl = cluster.start_all().kvctl
        kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        cluster.wait_balanced()
        elections = cluster.elections()

        serve(cluster, "first")
        kvctl.run("put", "account/a", 100)
        kvctl.run("put", "account/b", 0)
        saga = ROOT / "examples/sagas/transfer.json"
        kvctl.run("saga", "run", saga, "from=a", "to=b", "amount=30")
        assert kvctl.run("get", "account/b").strip() == "30"
        large = cluster.folder / "large"
        large.write_bytes(os.urandom(1_000_000))
        for keyspace in ("default", "ap"):
            put = kvctl.command("put", "large", "--keyspace", keyspace)
            run("sh", "-c", '"$@" <"$0"', large, *put)
        kvctl.run("backup", "create", cluster.folder / "backup")
        assert cluster.elections() == elections
        assert "is suspect" not in cluster.log.read_text()
        for member in kvctl.json("members"):
            assert member["election_timeout_ms"] >= 300 + 4 * network.milliseconds
            assert all(seen["ping_us"] >= 1000 * network.milliseconds for seen in member["found"])

        kvctl.run("members", "add", 4, cluster.address(4))
        cluster.start_node(4)
        kvctl.run("moves", "--wait", "4m")
        cluster.stop_node(1, signal.SIGKILL)
        cluster.wait_until(lambda: serve(cluster, "second"))


def subscribe(cluster):
    """Return a connection to a Redis port without TLS, and one that has subscribed to `jobs`."""
    peers = f"1={cluster.address(1)}"
    flags = ["--id", 1, "--peers", peers, "--partitions", 1, "--data-dir", cluster.data(1)]
    flags.append("--insecure")
    port = f"{host_address(1)}:6379"
    cluster.start(*cluster.on(1), cluster.programs / "kvnode", *flags, "--redis", port)
    run(cluster.programs / "kvctl", "health", "--wait", "60s", "--endpoints", peers)
    publisher, subscriber = (
        cluster.enter_context(socket.create_connection((host_address(1), 6379), 30)) for _ in "ab"
    )
    subscriber.sendall(encode("SUBSCRIBE", "jobs"))
    assert b"subscribe" in subscriber.recv(100)
    return publisher, subscriber


@pytest.mark.full
def test_a_slow_reader_stays_connected(programs):
    with WideAreaCluster(programs, FAST) as cluster:
        publisher, subscriber = subscribe(cluster)
        for _ in range(100):
            publisher.sendall(encode("PUBLISH", "jobs", "x" * 4000))
            assert publisher.recv(100) == b":1\r\n"
        time.sleep(45)
        stream = subscriber.makefile("rb")
        assert sum(stream.readline().startswith(b"xxxx") for _ in range(700)) == 100


@pytest.mark.full
def test_a_client_whose_machine_vanishes_is_disconnected(programs):
    """Keepalive probes do not cover a connection with unacknowledged data."""
    with WideAreaCluster(programs, FAST) as cluster:
        subscribe(cluster)
        cluster.router.close()
        publish = f"exec 3<>/dev/tcp/{host_address(1)}/6379; echo PUBLISH jobs x >&3; head -n 1 <&3"

        def count():
            code, output, errors = attempt(*cluster.on(1), "bash", "-c", publish)
            require(code == 0, errors)
            return output.strip()

        assert count() == ":1"
        time.sleep(25)
        assert count() == ":1"
        seconds_until(lambda: count() == ":0", "the end of the subscription", 60)
