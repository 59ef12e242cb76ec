"""Pops on a node that is cut off from the leader, and blocked pops whose key changes its type.

A delayed pop serves a client that stays, and takes nothing for one that has left. A blocked pop
outlasts a key of another type. No job is lost if 2,000 clients leave after a pop that is their
first command.
"""

import re
import socket
import time

import pytest

from System.cluster import REDIS, Cluster
from System.credentials import PLAINTEXT, Credentials
from System.links import Links
from System.processes import expect, seconds_until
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
@pytest.mark.parametrize("is_first_command", [False, True])
def test_a_delayed_pop_takes_nothing_after_its_client_has_left(
    links, producer, worker, pop, is_first_command
):
    if is_first_command:
        worker = links.cluster.redis(WORKER)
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
@pytest.mark.parametrize("is_first_command", [False, True])
def test_an_unreceived_element_returns(links, producer, worker, pop, is_first_command):
    """A slow script keeps the pop in the leader's queue until its client has left."""
    assert producer.call("rpush", "q", "job", "next") == 2

    def has_popped() -> bool:
        """A pop that misses its window changes nothing, and leaves the WATCH intact."""
        with links.cluster.redis(WORKER) as leaving:
            assert is_first_command or leaving.call("llen", "q") == 2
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


# Each pop takes one job from the list l, the sorted set z or the set s.
LEAVING_POPS = (
    *("blpop l 0", "brpop l 0", "blmpop 0 1 l left", "lpop l", "rpop l", "lmpop 1 l right"),
    *("bzpopmin z 0", "bzpopmax z 0", "bzmpop 0 1 z min", "zpopmin z", "zpopmax z"),
    *("zmpop 1 z max", "spop s"),
)


def pop_and_leave(port: int, transport: Credentials, token: str, number: int) -> list[str]:
    """Return the job if the client has read one after it closed its sending side."""
    login = encode("auth", token) if token else b""
    request = login + encode(*LEAVING_POPS[number % len(LEAVING_POPS)].split())
    closes = number % 2 == 0
    with RESPClient(port, transport) as client:
        # The cork sends the request together with the end of the input, so that no reply can be in
        # flight to a client that reads nothing.
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, closes)
        client.socket.sendall(request)
        if not closes:
            # The input ends before, during or after the pop.
            time.sleep(number % 7 / 2000)
        # The method of a TLS socket would also discard the session.
        socket.socket.shutdown(client.socket, socket.SHUT_WR)
        return [] if closes else re.findall(r"job-\w+", client.read_until_closed().decode())


@pytest.mark.parametrize("uses_tls", [False, True])
def test_first_command_pops_whose_clients_leave_lose_no_job(programs, port, uses_tls):
    clients = 2000
    jobs = {key: [f"job-{key}{number}" for number in range(clients)] for key in "lsz"}
    with Cluster(programs, port + 50, partitions=1, has_redis=True, is_secure=uses_tls) as cluster:
        cluster.start_all()
        user = cluster.add_user("worker", "--role", "admin") if uses_tls else PLAINTEXT
        producer = cluster.enter_context(cluster.redis(LEADER, user))
        cluster.wait_until(lambda: expect(producer.call("sadd", "s", *jobs["s"]), clients, "SADD"))
        producer.call("rpush", "l", *jobs["l"])
        producer.call("zadd", "z", *(word for job in jobs["z"] for word in (1, job)))
        transport = Credentials(user.authority)
        received = [
            job
            for number in range(clients)
            for job in pop_and_leave(cluster.port(WORKER, REDIS), transport, user.token, number)
        ]
        observer = cluster.enter_context(cluster.redis(WORKER, user))
        seconds_until(
            lambda: "connected_clients:1\r" in observer.call("info", "clients"), "the pops to end"
        )

        def all_jobs() -> list[str]:
            stored = producer.pipeline("lrange l 0 -1", "smembers s", "zrange z 0 -1")
            return sorted(received + [job for part in stored for job in part])

        expected = sorted(job for part in jobs.values() for job in part)
        cluster.wait_until(lambda: expect(len(all_jobs()), len(expected), "the number of jobs"))
        assert all_jobs() == expected
        print(f"{clients} clients left; {len(received)} read a job, and no job was lost")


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
