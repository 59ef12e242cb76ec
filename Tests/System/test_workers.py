"""Nodes with several workers, whose ports spread their connections over as many event loops.

Each port must act as one server, and the data must survive changes of the number of workers.
"""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from System.cluster import ETCD, HTTP, Cluster
from System.http_client import HTTPClient, read_reply
from System.processes import seconds_until

WORKERS = 2


@pytest.fixture(scope="module")
def cluster(programs: Path, port: int) -> Iterator[Cluster]:
    ports: dict[str, Any] = {"has_http": True, "has_redis": True, "has_etcd": True}
    with Cluster(programs, port, partitions=8, flags=["--http-api"], **ports) as nodes:
        yield nodes.start_all("--workers", WORKERS)


def thread_times(cluster: Cluster, name: str) -> list[int]:
    """Return the CPU time of each of node 1's threads with this name."""
    tasks = sorted(Path(f"/proc/{cluster.running[1].pid}/task").iterdir())
    named = [task for task in tasks if (task / "comm").read_text().strip() == name]
    return [int((task / "schedstat").read_text().split()[0]) for task in named]


@contextmanager
def both_loops_work(cluster: Cluster, name: str) -> Iterator[None]:
    before = thread_times(cluster, name)
    yield
    used = [end - start for start, end in zip(before, thread_times(cluster, name))]
    assert min(used) > max(used) / 10


def test_each_port_has_a_loop_for_each_worker(cluster):
    for name in ("kv-redis", "kv-http", "kv-grpc"):
        assert len(thread_times(cluster, name)) == WORKERS
    assert len(thread_times(cluster, "kv-worker")) == WORKERS - 1


def test_the_redis_port_is_one_server(cluster):
    with cluster.redis() as first, cluster.redis() as second, cluster.redis() as third:
        seconds_until(lambda: first.call("SET", "k0", "v") == "OK", "the Redis port")
        with both_loops_work(cluster, "kv-redis"):
            for client in (first, second, third):
                client.pipeline(*(f"SET k{number} v" for number in range(500)))

        # A pool continues a scan on any of its connections.
        cursor, keys, clients = 0, set(), [first, second]
        while True:
            clients.reverse()
            cursor, page = clients[0].call("SCAN", cursor, "COUNT", 50)
            keys |= set(page)
            if int(cursor) == 0:
                break
        assert len(keys) == 500

        second.call("CLIENT", "SETNAME", "second")
        second.call("SUBSCRIBE", "news")
        assert "name=second" in first.call("CLIENT", "LIST")
        assert len({client.call("CLIENT", "ID") for client in (first, third)}) == 2
        assert first.call("PUBSUB", "NUMSUB", "news") == ["news", 1]
        assert first.call("PUBLISH", "news", "hello") == 1
        assert second.read() == ["message", "news", "hello"]
        assert {"connected_clients:3", "pubsub_clients:1"} <= set(first.call("INFO").split())


@pytest.mark.parametrize(
    "offset, path, threads", [(HTTP, "/livez", "kv-http"), (ETCD, "/version", "kv-grpc")]
)
def test_two_connections_are_served_by_two_loops(cluster, offset, path, threads):
    client = HTTPClient(cluster.port(1, offset))
    with (
        closing(client.connect()) as first,
        closing(client.connect()) as second,
        both_loops_work(cluster, threads),
    ):
        for connection in [first, second] * 200:
            connection.request("GET", path)
            assert read_reply(connection).status == 200


def test_a_get_of_many_keys_spans_the_workers(cluster):
    keys = [f"key{number}" for number in range(32)]
    for key in keys:
        cluster.kvctl.run("put", key, key.upper())
    assert cluster.kvctl.run("get", *keys).split() == [w for k in keys for w in (k, k.upper())]


def test_data_survives_changes_of_the_workers(cluster, tmp_path):
    kvctl = cluster.kvctl
    kvctl.run("keyspace", "create", "carts", "--mode", "ap")
    kvctl.run("keyspace", "create", "orders")

    def load() -> None:
        for keyspace, mode in (("carts", "ap"), ("orders", "cp")):
            flags = ["--keyspace", keyspace, "--mode", mode, "--keys", 500]
            flags += ["--seconds", 0.5, "--warmup", 0]
            assert cluster.kvbench("--op", "mixed", *flags)["failed"] == 0

    def contents() -> list[str]:
        names = ("carts", "orders")
        return [kvctl.run("scan", "--keyspace", name, "--limit", 1000) for name in names]

    for node, workers, how in ((1, 4, signal.SIGKILL), (2, 1, signal.SIGTERM)):
        load()
        before = contents()
        assert [len(text.splitlines()) for text in before] == [500, 500]
        cluster.stop_node(node, how)
        cluster.start_node(node, "--workers", workers)
        cluster.wait_ready()
        assert contents() == before
    assert "0 diverged, 0 incomplete" in kvctl.run("verify")
    kvctl.run("backup", "create", tmp_path / "backup")
    kvctl.run("backup", "verify", tmp_path / "backup")


def test_the_front_ends_cannot_use_up_the_client_limit(programs, port, tmp_path):
    """This limit leaves 240 clients, and 15 tokens on 16 loops would take all of them."""
    node = [programs / "kvnode", "--id", 1, "--data-dir", tmp_path, "--workers", 16]
    node += ["--listen", f"127.0.0.1:{port + 9}", "--redis", f"127.0.0.1:{port + 8}"]
    command = ["prlimit", "--nofile=10250:10250", *map(str, node)]
    refusal = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert refusal.returncode != 0 and "or use fewer --workers" in refusal.stderr
