"""Pops on a node that is cut off from the leader, and blocked pops whose key changes its type.

A delayed pop serves a client that stays, and takes nothing for one that has left. A blocked pop
outlasts a key of another type.
"""

import time

import pytest

from System.cluster import Cluster
from System.links import Links
from System.processes import seconds_until
from System.resp import RESPClient, encode

LEADER, WORKER = 1, 3
# Ten times the margin within which a pop must reach the leader.
DELAY_SECONDS = 1


@pytest.fixture(scope="module")
def links(programs, port):
    with Cluster(programs, port, has_redis=True, partitions=1) as cluster:
        links = Links(cluster)
        for node in cluster.ids:
            links.start_node(node)
        cluster.wait_ready()
        cluster.kvctl.run("keyspace", "create", "redis", "--pinned")
        cluster.move_leader("redis", LEADER)
        yield links


@pytest.fixture
def producer(links):
    with links.cluster.redis(LEADER) as producer:
        seconds_until(lambda: producer.call("flushdb") == "OK", "the database to be empty")
        yield producer


@pytest.fixture
def worker(links, producer):
    with links.cluster.redis(WORKER) as worker:
        seconds_until(lambda: worker.call("llen", "q") == 0, "the worker's node to serve")
        yield worker


def await_blocked(links: Links, count: int) -> None:
    with links.cluster.redis(WORKER) as observer:
        line = f"blocked_clients:{count}\r"
        seconds_until(lambda: line in observer.call("info", "clients"), line)


def send(connection: RESPClient, *words: object) -> None:
    connection.socket.sendall(encode(*words))


pops = pytest.mark.parametrize(
    "pop", [["blpop", "q", 0], ["lpop", "q"], ["eval", "return redis.call('lpop', 'q')", 0]]
)


@pops
def test_a_delayed_pop_takes_nothing_after_its_client_has_left(links, producer, worker, pop):
    with links.isolated(WORKER):
        send(worker, *pop)
        time.sleep(DELAY_SECONDS / 2)
        worker.close()
        time.sleep(DELAY_SECONDS / 2)
        assert producer.call("rpush", "q", "job") == 1
    with links.cluster.redis(WORKER) as other:
        seconds_until(lambda: other.call("set", "k", 1) == "OK", "the delayed bytes to arrive")
    assert producer.call("lrange", "q", 0, -1) == ["job"]


@pops
def test_a_delayed_pop_serves_a_client_that_stays(links, producer, worker, pop):
    with links.isolated(WORKER):
        send(worker, *pop)
        time.sleep(DELAY_SECONDS)
        assert producer.call("rpush", "q", "job", "next") == 2
    assert worker.read() in ("job", ["q", "job"])
    assert producer.call("lrange", "q", 0, -1) == ["next"]


@pytest.mark.parametrize("pop", [["blpop", "q", 0], ["lpop", "q"]])
def test_an_unreceived_element_returns(links, producer, worker, pop):
    """A slow script keeps the pop in the leader's queue until its client has left."""
    assert producer.call("rpush", "q", "job", "next") == 2

    def has_popped() -> bool:
        """A pop that misses its window changes nothing, and leaves the WATCH intact."""
        with links.cluster.redis(WORKER) as leaving:
            assert leaving.call("llen", "q") == 2
            assert worker.call("watch", "q") == "OK"
            send(producer, "eval", "for i = 1, 9e7 do end", 0)
            time.sleep(0.05)
            send(leaving, *pop)
            time.sleep(0.02)
        producer.read()
        time.sleep(DELAY_SECONDS)
        assert [worker.call("multi"), worker.call("llen", "q")] == ["OK", "QUEUED"]
        return worker.call("exec") is None

    assert any(has_popped() for _ in range(5))
    seconds_until(lambda: producer.call("lrange", "q", 0, -1) == ["job", "next"], "the return")


def test_a_blocked_pop_outlasts_another_type(links, producer, worker):
    with links.cluster.redis(WORKER) as other:
        send(worker, "blpop", "q", "second", 0)
        await_blocked(links, 1)
        send(other, "bzpopmin", "q", 0)
        await_blocked(links, 2)
        assert producer.call("zadd", "q", 1, "a", 2, "b") == 2
        assert other.read() == ["q", "a", "1"]
    assert producer.call("rpush", "second", "job") == 1
    assert worker.read() == ["second", "job"]
