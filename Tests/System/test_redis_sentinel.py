"""Sentinel clients find a node that serves, without a load balancer.

The clients of redis-py, Ruby and Predis resume within 3 s of their node's death or shutdown, also
with TLS and a token. The successor of a killed or silent master is announced, but a new leader
is not, so go-redis loses and doubles no job through eight drains. Its subscribers outlast
restarts. A node that is cut off sends its clients away.
"""

import select
import signal
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest

from System import tools
from System.cluster import REDIS, Cluster
from System.credentials import PLAINTEXT, Credentials
from System.links import Links
from System.pauses import repeat_if_paused, require_timely, timed_trial
from System.processes import BUILD_SECONDS, HOST, Failure, run, seconds_until
from System.resp import encode

RESUME_SECONDS = 3
APPS = Path(__file__).with_name("sentinel_apps")
INTERPRETERS = {"py": tools.VIRTUAL_ENVIRONMENT / "bin/python", "rb": "ruby", "php": "php"}


def master(cluster: Cluster, node: int, user: Credentials = PLAINTEXT, name: str = "mymaster"):
    """Return None if the node closes the connection."""
    with suppress(Failure), cluster.redis(node, user) as connection:
        return connection.call("sentinel", "get-master-addr-by-name", name)
    return None


def elect(cluster: Cluster, leader: int, user: Credentials = PLAINTEXT) -> None:
    cluster.kvctl.run("keyspace", "create", "redis", "--pinned")
    cluster.move_leader("redis", leader)
    address = [HOST, str(cluster.port(leader, REDIS))]
    seconds_until(lambda: all(master(cluster, n, user) == address for n in cluster.ids), "a master")


def prolong_stop(cluster: Cluster, node: int, user: Credentials = PLAINTEXT) -> None:
    """A stopping node waits 3 s for a client that does not read, and keeps leading meanwhile."""
    slow = cluster.enter_context(cluster.redis(node, user))
    assert slow.call("set", "k", "v" * (1 << 20)) == "OK"
    slow.socket.sendall(encode("mget", *"k" * 8))
    select.select([slow.socket], [], [])


@pytest.mark.pypi
@pytest.mark.debian("ruby", "ruby-redis", "php-cli", "php-predis")
@pytest.mark.parametrize(
    ("is_secure", "how"),
    [(False, signal.SIGKILL), (True, signal.SIGKILL), (True, signal.SIGTERM)],
    ids=["plaintext", "secure", "stopping"],
)
@repeat_if_paused
def test_clients_resume(programs, port, is_secure, how):
    """The lost node is the leader, the master and the first Sentinel of each client."""
    with Cluster(programs, port, is_secure=is_secure, has_redis=True) as cluster:
        cluster.start_all()
        user = PLAINTEXT
        if is_secure:
            user = cluster.add_user("application")
            cluster.kvctl.run("grant", "application", "readwrite", "*")
        elect(cluster, 1, user)
        if how == signal.SIGTERM:
            prolong_stop(cluster, 1, user)
        settings = [user.authority or "", user.token]
        settings += [cluster.port(node, REDIS) for node in cluster.ids]
        for key, interpreter in INTERPRETERS.items():
            cluster.start(interpreter, APPS / f"counter.{key}", key, *settings)
        observer = cluster.enter_context(cluster.redis(2, user))

        def await_increments() -> None:
            # The first increment may have been in flight.
            goals = {key: int(observer.call("get", key) or 0) + 2 for key in INTERPRETERS}
            seconds_until(
                lambda: all(int(observer.call("get", key) or 0) >= n for key, n in goals.items()),
                f"the counts {goals}",
            )

        await_increments()
        with cluster.redis(1, user) as connection:
            assert connection.call("client", "list").count(" cmd=incr") == len(INTERPRETERS)
        with timed_trial(cluster):
            killed = time.monotonic()
            cluster.running[1].send_signal(how)
            successors = [[HOST, str(cluster.port(node, REDIS))] for node in (2, 3)]
            seconds_until(lambda: master(cluster, 2, user) in successors, "another master")
            await_increments()
            seconds = time.monotonic() - killed
            result = f"the last client resumed after {seconds:.2f} s"
            print(result)
            require_timely(seconds < RESUME_SECONDS, result)


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "silent"])
@repeat_if_paused
def test_announcements(programs, port, how):
    """Jedis changes its node only after an announcement."""
    with Cluster(programs, port, has_redis=True) as cluster:
        elect(cluster.start_all(), 2)
        subscriber = cluster.enter_context(cluster.redis(1))
        assert subscriber.call("subscribe", "+switch-master") == ["subscribe", "+switch-master", 1]
        matcher = cluster.enter_context(cluster.redis(1))
        with cluster.redis(1) as publisher:
            assert matcher.call("psubscribe", "*") == ["psubscribe", "*", 1]
            assert publisher.pipeline("publish +switch-master forged", "publish a b") == [0, 1]
            assert matcher.read() == ["pmessage", "*", "a", "b"]
        with timed_trial(cluster):
            failed = time.monotonic()
            cluster.running[2].send_signal(how)
            words = {node: f"{HOST} {cluster.port(node, REDIS)}" for node in cluster.ids}
            assert subscriber.read()[2] in [f"mymaster {words[2]} {words[n]}" for n in (1, 3)]
            seconds = time.monotonic() - failed
            require_timely(seconds < RESUME_SECONDS, f"the announcement took {seconds:.2f} s")
        assert matcher.read()[:3] == ["pmessage", "*", "+switch-master"]
        cluster.stop_node(3, signal.SIGKILL)
        seconds_until(lambda: master(cluster, 1) is None, "a node without a majority to refuse")


def test_a_new_leader_is_not_announced(programs, port):
    with Cluster(programs, port, has_redis=True) as cluster:
        elect(cluster.start_all(), 2)
        subscriber = cluster.enter_context(cluster.redis(1))
        subscriber.call("subscribe", "+switch-master")
        old, new = ([HOST, str(cluster.port(node, REDIS))] for node in (2, 3))
        cluster.move_leader("redis", 3)
        seconds_until(lambda: master(cluster, 3) == new, "the new leader")
        time.sleep(0.5)
        assert subscriber.call("ping") == ["pong", ""]
        assert master(cluster, 1) == old


def build_go_app(name: str) -> Path:
    """Debian 12 has only go-redis 5, and its Go is too old for current versions."""
    names = ("redis-go-redis", "cespare-xxhash-v2", "dgryski-go-rendezvous")
    program = tools.TOOLS / f"go-{name}"
    with tools.installing():
        files = tools.unpacked_from_unstable("go-redis", *(f"golang-github-{n}-dev" for n in names))
        go = tools.required_conda_programs("go") / "go"
        settings = ["GO111MODULE=off", "CGO_ENABLED=0", f"GOPATH={files}/usr/share/gocode"]
        source = APPS / f"{name}.go"
        run("env", *settings, go, "build", "-o", program, source, seconds=BUILD_SECONDS)
    return program


@pytest.mark.full
@pytest.mark.conda("go")
def test_go_redis_keeps_its_jobs_through_drains(programs, port):
    program = build_go_app("queue")
    with Cluster(programs, port, has_redis=True) as cluster:
        elect(cluster.start_all(), 1)
        cluster.start(program, *(cluster.address(node, REDIS) for node in cluster.ids))
        observer = cluster.enter_context(cluster.redis(1))

        def await_jobs() -> None:
            goal = observer.call("llen", "done") + 100
            seconds_until(lambda: observer.call("llen", "done") >= goal, "further jobs")

        for _ in range(8):
            await_jobs()
            (place,) = cluster.kvctl.json("where", "any", "--keyspace", "redis")
            cluster.kvctl.run("members", "drain", place["leader"], "--wait", "60s")
            await_jobs()
            cluster.kvctl.run("members", "undrain", place["leader"])
        observer.call("set", "stop", 1)
        seconds_until(lambda: observer.call("exists", "ended"), "the queue to empty")
        done = Counter(map(int, observer.call("lrange", "done", 0, -1)))
        jobs = range(int(observer.call("get", "ended")))
        lost, doubled = [n for n in jobs if not done[n]], [n for n in jobs if done[n] > 1]
        print(f"{len(jobs)} jobs, {len(lost)} lost, {len(doubled)} doubled")
        assert (lost, doubled) == ([], [])


@pytest.mark.full
@pytest.mark.conda("go")
def test_go_redis_subscribes_again_after_restarts(programs, port):
    program = build_go_app("subscriber")
    with Cluster(programs, port, has_redis=True) as cluster:
        elect(cluster.start_all(), 1)
        cluster.start(program, cluster.address(2, REDIS), cluster.address(1, REDIS))
        publisher = cluster.enter_context(cluster.redis(1))

        def await_message(text: str) -> None:
            def is_heard() -> bool:
                publisher.call("publish", "news", text)
                return publisher.call("smismember", "heard", text, f"n*{text}") == [1, 1]

            seconds_until(is_heard, f"the message '{text}'")

        await_message("first")
        for count, how in enumerate([signal.SIGTERM, signal.SIGKILL] * 2):
            cluster.stop_node(2, how)
            cluster.start_node(2)
            await_message(f"restart {count}")
        # The node returns before the majority does, so it cannot serve the subscriptions at first.
        for node in (3, 2, 1):
            cluster.stop_node(node, signal.SIGKILL)
        cluster.start_node(2)
        time.sleep(5)
        cluster.start_node(1)
        cluster.start_node(3)
        publisher = cluster.enter_context(cluster.redis(1))
        await_message("outage")


def start_with_links(cluster: Cluster, leader: int) -> Links:
    links = Links(cluster)
    for node in cluster.ids:
        links.start_node(node)
    cluster.wait_ready()
    elect(cluster, leader)
    return links


def test_an_isolated_node_sends_its_clients_away(programs, port):
    with Cluster(programs, port, has_redis=True) as cluster:
        links = start_with_links(cluster, leader=2)
        reader, worker, subscriber, checker = (
            cluster.enter_context(cluster.redis(1)) for _ in range(4)
        )
        subscriber.call("subscribe", "news")
        checker.call("role")
        with links.isolated(1):
            assert reader.call("get", "k").code == "LOADING"
            seconds_until(lambda: master(cluster, 1) is None, "the links to end")
            assert worker.call("brpop", "jobs", 0).code == "LOADING"
            assert checker.call("set", "k", "v").code == "LOADING"
            for connection in (checker, subscriber):
                connection.socket.settimeout(20)
                assert connection.socket.recv(1) == b""
        seconds_until(lambda: reader.call("get", "k") is None, "the node to serve again")


@pytest.mark.parametrize("leader", [1, 2], ids=["leader", "follower"])
def test_idle_workers_leave_an_isolated_node(programs, port, leader):
    """One worker is blocked when the outage starts, and the other is between two pops."""
    with Cluster(programs, port, has_redis=True) as cluster:
        links = start_with_links(cluster, leader)
        blocked, polling = (cluster.enter_context(cluster.redis(1)) for _ in range(2))
        assert polling.call("llen", "other") == 0
        blocked.socket.sendall(encode("brpop", "jobs", 0))
        assert polling.call("brpop", "other", 0.5) is None
        with links.isolated(1):
            polling.socket.sendall(encode("brpop", "other", 0.5))
            for worker in (blocked, polling):
                worker.socket.settimeout(15)
                assert worker.read().code == "LOADING"


def test_members_without_a_redis_port_count_towards_the_majority(programs, port):
    with Cluster(programs, port) as cluster:
        links = Links(cluster)
        for node in (1, 2):
            links.start_node(node, "--redis", cluster.address(node, REDIS))
        links.start_node(3)
        cluster.wait_ready()
        reader = cluster.enter_context(cluster.redis(1))
        seconds_until(lambda: reader.call("get", "k") is None, "the database")
        with links.isolated(1):
            assert reader.call("get", "k").code == "LOADING"


def test_an_undecided_acknowledgement_outlasts_an_outage(programs, port):
    """Celery exits on UNKNOWN. Increments still get it, before their clients send them again."""
    with Cluster(programs, port, has_redis=True) as cluster:
        links = start_with_links(cluster, leader=2)
        transactions = [
            [("zrem", "index", "job"), ("hdel", "unacked", "job")],
            [("zadd", "index", 1, "next"), ("hset", "unacked", "next", "body")],
            [("zadd", "scores", "INCR", 1, "a")],
            [("hset", "visits", "a", 1), ("incr", "n")],
        ]
        clients = [cluster.enter_context(cluster.redis(1)) for _ in transactions]
        assert clients[0].pipeline("zadd index 1 job", "hset unacked job body") == [1, 1]
        for client, commands in zip(clients, transactions, strict=True):
            assert client.call("set", "k", 1) == client.call("multi") == "OK"
            assert {client.call(*command) for command in commands} == {"QUEUED"}
        with links.isolated(1):
            for client in clients:
                client.socket.sendall(encode("exec"))
            assert [client.read().code for client in clients[2:]] == ["UNKNOWN"] * 2
            seconds_until(lambda: master(cluster, 1) is None, "the links to end")
        assert [client.read() for client in clients[:2]] == [[1, 1]] * 2


def test_settings(programs, port):
    """The leader has no Redis port, and the only port has another address for its clients."""
    with Cluster(programs, port, size=2) as cluster:
        flags = ["--redis-master-name", "shop", "--redis-advertise", "localhost:1"]
        cluster.start_node(1, "--redis", cluster.address(1, REDIS), *flags)
        cluster.start_node(2)
        cluster.wait_ready()
        cluster.kvctl.run("keyspace", "create", "redis", "--pinned")
        cluster.move_leader("redis", 2)
        seconds_until(lambda: master(cluster, 1, name="shop") == ["localhost", "1"], "the address")
