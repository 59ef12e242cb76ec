"""Scans and subscriber counts of a client whose connections end at different nodes.

A scan returns every key while it changes nodes, across restarts, and for a reader on full disks.
Every node counts a confirmed subscription, also in scripts on a leader without a Redis port, and
forgets those of a dead or paused node.
"""

import signal
import time
from contextlib import ExitStack
from itertools import cycle, islice

import pytest

from System.cluster import Cluster
from System.processes import expect, seconds_until

KEYS = [f"app/{'p' * 1000}{number:03}" for number in range(100)]
PUBLISH = "return redis.call('publish', 'a', 1)"
# A node that takes longer to acknowledge a count is not awaited until it has caught up.
COUNT_WAIT_SECONDS = 0.25


@pytest.fixture
def cluster(programs, port):
    with Cluster(programs, port, has_redis=True) as cluster:
        fill(cluster.start_all())
        await_links(cluster)
        yield cluster


def call(cluster, node, *command, **user):
    with cluster.redis(node, **user) as client:
        return client.call(*command)


def fill(cluster, **user):
    pairs = [word for key in KEYS for word in (key, 1)]
    await_reply(cluster, 1, ["mset", *pairs], "OK", **user)


def await_reply(cluster, node, command, expected, **user):
    cluster.wait_until(lambda: expect(call(cluster, node, *command, **user), expected, command[0]))


def await_links(cluster, **user):
    """A cluster is ready before every pair of nodes exchanges counts and cursors."""

    def await_count(count):
        for node in cluster.ids:
            await_reply(cluster, node, ["pubsub", "numsub", "link"], ["link", count], **user)

    with ExitStack() as stack:
        for node in cluster.ids:
            subscriber = stack.enter_context(cluster.redis(node, **user))
            assert subscriber.call("subscribe", "link") == ["subscribe", "link", 1]
        await_count(len(cluster.ids))
    await_count(0)


def pages(cluster, **user):
    cursor = "0"
    for node in islice(cycle(cluster.ids), 30):
        cursor, page = call(cluster, node, "scan", cursor, "match", "app/*", **user)
        assert int(cursor) < 2**53
        yield page
        if cursor == "0":
            return
    pytest.fail("the scan does not end")


def restart(cluster, nodes):
    for node in nodes:
        cluster.stop_node(node, signal.SIGKILL)
    for node in nodes:
        cluster.start_node(node)
    cluster.wait_ready()


def test_scan_across_restarts(cluster):
    """Without the last key of a page, only the tables of the nodes prevent a repetition."""
    found = []
    for number, page in enumerate(pages(cluster)):
        found += page
        if number == 5:
            restart(cluster, cluster.ids)
            await_links(cluster)
        elif page:
            assert call(cluster, 1, "del", page[-1]) == 1
        if number == 0:
            restart(cluster, [1, 2])
            await_links(cluster)
    assert found == KEYS


def test_unknown_cursor(cluster):
    for cursor in (2**50, 2**64 - 1):
        assert call(cluster, 2, "scan", cursor, "count", 1000) == ["0", KEYS]
    assert call(cluster, 2, "eval", "return redis.call('scan', 7)", 0) == ["0", KEYS]


def test_reader_on_full_disks(programs, port):
    with Cluster(programs, port, is_secure=True, has_redis=True) as cluster:
        kvctl = cluster.start_all().kvctl
        kvctl.run("keyspace", "create", "redis", "--pinned")
        reader, writer = cluster.add_user("read"), cluster.add_user("write")
        for name in ("read", "write"):
            kvctl.run("grant", name, name, "redis")
        fill(cluster, user=writer)
        for node in cluster.ids:
            cluster.stop_node(node)
            cluster.start_node(node, "--disk-reserve", "900000GiB")
            await_reply(cluster, node, ["dbsize"], 100, user=reader)
        await_links(cluster, user=reader)
        seconds_until(
            lambda: "disk full" in call(cluster, 1, "set", "k", 1, user=writer), "a full disk"
        )
        assert [key for page in pages(cluster, user=reader) for key in page] == KEYS
        assert call(cluster, 2, "scan", 7, user=writer).startswith("NOPERM")
        with cluster.redis(1, reader) as subscriber:
            assert subscriber.call("subscribe", "a") == ["subscribe", "a", 1]
            await_reply(cluster, 2, ["pubsub", "channels"], ["a"], user=reader)
            assert call(cluster, 2, "pubsub", "channels", user=writer) == []


def test_a_confirmed_change_counts_everywhere(cluster, is_short):
    clients = [cluster.enter_context(cluster.redis(node)) for node in cluster.ids]
    rounds, slow_rounds = 30 if is_short else 600, 0
    for number in range(rounds):
        subscriber, observer = clients[number % 3], clients[(number + 1) % 3]
        began, counts = time.monotonic(), []
        for command in ("subscribe a", "reset" if number % 2 else "unsubscribe"):
            subscriber.pipeline(command)
            counts.append(observer.call("pubsub", "numsub", "a")[1])
        if time.monotonic() - began < COUNT_WAIT_SECONDS:
            assert counts == [1, 0]
        else:
            slow_rounds += 1
            await_links(cluster)
    assert slow_rounds < rounds / 3


def test_counts_follow_the_nodes(cluster):
    def await_count(count):
        seconds_until(lambda: call(cluster, 1, "publish", "a", 1) == count, f"{count} receivers")

    def subscribe(node):
        subscriber = cluster.enter_context(cluster.redis(node))
        assert subscriber.call("subscribe", "a") == ["subscribe", "a", 1]

    subscribe(2)
    subscribe(3)
    restart(cluster, [1])
    cluster.move_leader("redis", 1)
    await_count(2)
    cluster.running[3].send_signal(signal.SIGSTOP)
    try:
        subscribe(2)
        await_count(2)
    finally:
        cluster.running[3].send_signal(signal.SIGCONT)
    await_count(3)
    cluster.stop_node(2, signal.SIGKILL)
    await_count(1)


def test_script_on_a_leader_without_a_redis_port(cluster):
    with cluster.redis(2) as subscriber:
        cluster.has_redis = False
        restart(cluster, [3])
        cluster.move_leader("redis", 3)
        subscriber.call("psubscribe", "*")
        await_reply(cluster, 1, ["eval", PUBLISH, 0], 1)
