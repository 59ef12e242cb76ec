"""Pub/sub and blocking pops on the Redis ports of three nodes, with raw RESP2 and RESP3 clients.

These requirements apply at full size. Subscribers get every message once and in order during six
leader kills, and a slow one is disconnected. Blocking pops wake across nodes, oldest first, and
keep waiting through a failover. Consumers of a group share new entries, and polls with `XREAD … $`
miss none. With `--redis-redeliver`, only an unconfirmed element returns, also after a restore.
"""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event
from typing import Any

import pytest

from System.cluster import Cluster
from System.processes import expect, seconds_until
from System.resp import RESPClient, decode, encode

protocols = pytest.mark.parametrize("protocol", [2, 3])


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, has_redis=True) as cluster:
        yield cluster.start_all()


@pytest.fixture
def connect(cluster):
    """Opens connections that end with the test. The database is empty at first."""

    def connect(node: int = 1, protocol: int = 2) -> RESPClient:
        connection = stack.enter_context(cluster.redis(node))
        if protocol == 3:
            assert connection.exchange([["hello", 3]])[0][0] == b"%", "HELLO"
        return connection

    def is_idle(observer: RESPClient) -> bool:
        subscriptions = observer.pipeline("pubsub channels", "pubsub numpat")
        return subscriptions == [[], 0] and not blocked_clients(observer)

    with ExitStack() as stack:
        # The nodes may not have noticed yet that the previous test has closed its connections.
        observers = [connect(node) for node in cluster.ids]
        seconds_until(lambda: all(map(is_idle, observers)), "the earlier connections to end")
        assert observers[0].call("flushdb") == "OK"
        yield connect


def send(connection: RESPClient, *commands: str) -> None:
    connection.socket.sendall(b"".join(encode(*command.split()) for command in commands))


def pushes(connection: RESPClient, count: int, protocol: int = 2) -> list[Any]:
    replies = [connection.read_raw() for _ in range(count)]
    assert {kind for kind, _ in replies} == {b">" if protocol == 3 else b"*"}, replies
    return [decode(reply) for reply in replies]


def blocked_clients(observer: RESPClient) -> int:
    return int(observer.call("info", "clients").split("blocked_clients:")[1].split()[0])


def block(connect, node: int, *commands: str, protocol: int = 2) -> RESPClient:
    """Return a new connection that waits in the first of the commands."""
    observer, waiter = connect(node), connect(node, protocol)
    before = blocked_clients(observer)
    send(waiter, *commands)
    seconds_until(lambda: blocked_clients(observer) > before, f"'{commands[0]}' to block")
    return waiter


# --- Pub/sub ---


@protocols
def test_subscriptions(connect, protocol):
    subscriber, publisher = connect(1, protocol), connect(2)

    def confirmed(command: str, count: int) -> list[list[Any]]:
        send(subscriber, command)
        replies = pushes(subscriber, count, protocol)
        assert {reply[0] for reply in replies} == {command.split()[0]}
        return [reply[1:] for reply in replies]

    assert confirmed("unsubscribe", 1) == [[None, 0]]
    assert confirmed("subscribe a b a", 3) == [["a", 1], ["b", 2], ["a", 2]]
    assert confirmed("psubscribe [ac]* d?", 2) == [["[ac]*", 3], ["d?", 4]]
    publisher.pipeline("publish other 0", "publish a 1")
    both = [["message", "a", "1"], ["pmessage", "[ac]*", "a", "1"]]
    assert pushes(subscriber, 2, protocol) == both
    publisher.call("publish", b"c\x00\xff", b"\r\n\x00")
    assert pushes(subscriber, 1, protocol) == [["pmessage", "[ac]*", "c\x00\xff", "\r\n\x00"]]
    assert confirmed("unsubscribe a absent", 2) == [["a", 3], ["absent", 3]]
    assert confirmed("punsubscribe [ac]*", 1) == [["[ac]*", 2]]
    publisher.exchange([["publish", "a", 2], ["publish", "b", ""]])
    assert pushes(subscriber, 1, protocol) == [["message", "b", ""]]
    assert confirmed("unsubscribe", 1) == [["b", 1]]
    assert confirmed("punsubscribe", 1) == [["d?", 0]]
    assert subscriber.pipeline("ping", "exists a") == ["PONG", 0], "after the last subscription"


def test_commands_of_a_subscriber(connect):
    old, new = connect(1, 2), connect(1, 3)
    _, *pongs, refusal = old.pipeline("subscribe a", "ping", "ping text", "set a 1")
    assert pongs == [["pong", ""], ["pong", "text"]]
    assert refusal.startswith("ERR Can't execute 'set': only (P|S)SUBSCRIBE")
    assert new.pipeline("subscribe a", "ping", "exists a") == [["subscribe", "a", 1], "PONG", 0]
    for connection in (old, new):
        assert connection.pipeline("psubscribe *", "reset") == [["psubscribe", "*", 2], "RESET"]
    assert connect().call("publish", "a", 1) == 0, "the subscribers after RESET"
    assert [old.call("get", "a"), new.call("get", "a")] == [None, None]


def test_counts_cover_the_cluster(connect):
    connect(1).pipeline("subscribe news", "subscribe sport", "psubscribe n*")
    connect(1).pipeline("subscribe news", "psubscribe n*")
    connect(2).pipeline("subscribe weather")
    queries = (
        "pubsub channels n*",
        "pubsub numsub news weather",
        "pubsub numpat",
        "publish news 1",
    )
    for node in (3, 2, 1):
        client = connect(node)
        assert sorted(client.call("pubsub", "channels")) == ["news", "sport", "weather"]
        assert client.pipeline(*queries) == [["news"], ["news", 2, "weather", 1], 1, 4]
        assert client.call("eval", "return redis.call('publish', 'news', 1)", 0) == 4
        fields = {"pubsub_clients:3", "pubsub_channels:3", "pubsub_patterns:1"}
        assert fields <= set(client.call("info").split())


def test_databases_share_their_channels(cluster, connect):
    """Database 2 is sharded, 3 is ap, and the publisher creates 4 after the subscriptions."""
    cluster.kvctl.run("keyspace", "create", "redis-2")
    cluster.kvctl.run("keyspace", "create", "redis-3", "--mode", "ap")
    channel, pattern, publisher = connect(1), connect(2, 3), connect(3)
    publisher.pipeline("select 2", "publish a before")
    channel.call("subscribe", "a")
    assert pattern.pipeline("select 1", "psubscribe a*", "select 0")[2] == "OK"

    def publish_in(database: int) -> None:
        assert publisher.call("select", database) == "OK"
        for command in (
            ["publish", "a"],
            ["eval", "return redis.call('publish', 'a', ARGV[1])", 1, "a"],
        ):
            assert publisher.call(*command, database) == 2
            assert channel.read() == ["message", "a", str(database)]
            assert pattern.read() == ["pmessage", "a*", "a", str(database)]
        assert publisher.pipeline("pubsub numsub a", "pubsub numpat") == [["a", 1], 1]

    for database in (0, 1, 2, 4):
        publish_in(database)
    cluster.kvctl.run("keyspace", "drop", "redis-4", "--yes")
    for database in (0, 4, 1):
        publish_in(database)
    for database in (2, 3, 4):
        cluster.kvctl.run("keyspace", "drop", f"redis-{database}", "--yes")
    publish_in(0)


def test_the_first_message_of_a_database_arrives_after_a_restart(programs, port):
    """Without its saved history, no partition's feed starts at the beginning of its log."""
    with Cluster(programs, port + 50, 1, partitions=1, has_redis=True) as node:
        with node.start_all().redis() as client:
            node.wait_until(lambda: expect(client.call("set", "key", 1), "OK", "SET"))
        node.stop_node(1)
        (node.data(1) / "watch-history").unlink()
        node.start_node(1)
        node.wait_ready()
        with node.redis() as subscriber, node.redis() as publisher:
            subscriber.call("subscribe", "a")
            for database in range(1, 6):
                assert publisher.pipeline(f"select {database}", f"publish a {database}")[1] == 1
                assert subscriber.read() == ["message", "a", str(database)]


def test_publish_in_transactions_and_scripts(connect):
    subscriber, publisher = connect(1), connect(2)
    subscriber.call("subscribe", "a")
    publisher.pipeline("multi", "publish a discarded", "discard", "watch key")
    connect().call("set", "key", 1)
    assert publisher.pipeline("multi", "publish a aborted", "exec")[-1] is None
    replies = publisher.pipeline("multi", "publish a 1", "incr key", "publish a 2", "exec")
    assert replies[-1] == [1, 2, 1]
    script = "redis.call('publish', 'a', 3) return redis.call('publish', 'a', 4)"
    assert publisher.call("eval", script, 0) == 1
    assert pushes(subscriber, 4) == [["message", "a", text] for text in "1234"]


def test_subscription_starts_at_its_confirmation(connect, is_short):
    """Every node is the subscriber's in turn, because a follower may lag behind the publisher."""
    connections = [connect(node) for node in (1, 2, 3)]
    for number in range(15 if is_short else 300):
        subscriber, publisher = connections[number % 3], connections[(number + 1) % 3]
        publisher.call("publish", "a", "before")
        assert subscriber.call("subscribe", "a") == ["subscribe", "a", 1]
        publisher.call("publish", "a", number)
        assert subscriber.read() == ["message", "a", str(number)]
        assert subscriber.call("unsubscribe") == ["unsubscribe", "a", 0]


@pytest.mark.parametrize("workers", [1, 2])
def test_publish_without_awaiting_the_confirmation(programs, port, is_short, workers):
    """With two workers, consecutive connections are on different event loops."""
    ways = [
        [["publish", "a", 1]],
        [["multi"], ["publish", "a", 1], ["exec"]],
        [["eval", "return redis.call('publish', 'a', 1)", 0]],
    ]
    with Cluster(programs, port + 50, 1, has_redis=True, flags=["--workers", workers]) as node:
        node.start_all()
        subscriber, publisher = (node.enter_context(node.redis()) for _ in range(2))
        node.wait_until(lambda: expect(publisher.call("set", "key", 1), "OK", "SET"))
        assert subscriber.call("ping") == "PONG"
        for number in range(30 if is_short else 600):
            send(subscriber, "subscribe b", "psubscribe a*")
            publisher.exchange(ways[number % 3])
            assert [subscriber.read()[0] for _ in range(2)] == ["subscribe", "psubscribe"]
            publisher.call("publish", "a", 2)
            assert subscriber.read()[3] == "1"
            assert subscriber.read()[3] == "2"
            assert subscriber.call("reset") == "RESET"


def test_slow_subscriber(connect):
    slow, fast, publisher = connect(), connect(), connect()
    for subscriber in (slow, fast):
        subscriber.call("subscribe", "a")
    for number in range(256):
        message = f"{number} ".ljust(256 << 10, "x")
        receivers = publisher.call("publish", "a", message)
        assert fast.read() == ["message", "a", message]
        if receivers == 1:
            break
    assert receivers == 1, "a subscriber that left 64 MiB unread is still connected"
    lines = slow.read_until_closed().split(b"\r\n")
    numbers = [int(line.split()[0]) for line in lines if line.endswith(b"x")]
    assert numbers and numbers == list(range(len(numbers))), "the messages before the end"


def test_grants(programs, port):
    with Cluster(programs, port + 50, 1, is_secure=True, has_redis=True) as secure:
        kvctl = secure.start_all().kvctl
        for keyspace in ("redis", "redis-1"):
            kvctl.run("keyspace", "create", keyspace, "--pinned")

        def user(permission: str) -> RESPClient:
            credentials = secure.add_user(permission)
            kvctl.run("grant", permission, permission, "redis")
            return secure.enter_context(secure.redis(1, credentials))

        reader, writer = user("read"), user("write")
        denied = writer.pipeline("subscribe a", "psubscribe *") + reader.pipeline("publish a 0")
        for connection, command in ((reader, "subscribe a"), (writer, "publish a 0")):
            denied.append(connection.pipeline("select 1", command, "select 0")[1])
        assert [str(reply)[:6] for reply in denied] == ["NOPERM"] * 5, denied
        assert reader.call("subscribe", "a") == ["subscribe", "a", 1]
        assert writer.call("publish", "a", 1) == 1
        assert reader.read() == ["message", "a", "1"]

        kvctl.run("grant", "write", "write", "redis-1")
        for prefix in ("b", "bb"):
            kvctl.run("grant", "read", "read", "redis-1", "--prefix", prefix)
        assert reader.call("psubscribe", "*") == ["psubscribe", "*", 2]
        assert writer.pipeline("select 1", "publish a 2", "publish bb 3") == ["OK", 0, 1]
        assert reader.read() == ["pmessage", "*", "bb", "3"]
        for prefix in ("b", "bb"):
            kvctl.run("revoke", "read", "read", "redis-1", "--prefix", prefix)
        assert writer.pipeline("publish bb 4", "select 0", "publish c 5") == [0, "OK", 1]
        assert reader.read() == ["pmessage", "*", "c", "5"]


# --- Blocking pops ---


@pytest.mark.parametrize(("protocol", "null"), [(2, b"*-1"), (3, b"_")])
def test_timeouts(connect, protocol, null):
    connection = connect(1, protocol)
    for command in ("blpop a b 0.05", "bzpopmin a 0.05", "xread block 50 streams a $"):
        began = time.monotonic()
        assert connection.exchange([command.split()]) == [(b"", null)], command
        assert time.monotonic() > began + 0.045, f"'{command}' ended early"
    assert connection.call("blpop", "a", -1) == "ERR timeout is negative"
    replies = connection.pipeline("multi", "blpop a 0", "exec")
    assert replies[-1] == [None], "a pop in a transaction does not wait"


@pytest.mark.parametrize(
    ("pop", "push", "reply", "query", "rest"),
    [
        ("blpop a b 0", "rpush b 1 2", ["b", "1"], "lrange b 0 -1", ["2"]),
        ("brpop a b 0", "rpush a 1 2", ["a", "2"], "lrange a 0 -1", ["1"]),
        ("blmpop 0 1 a left count 2", "rpush a 1 2 3", ["a", ["1", "2"]], "llen a", 1),
        ("blmove a b left right 0", "rpush a 1 2", "1", "lrange b 0 -1", ["1"]),
        ("bzpopmin a 0", "zadd a 2 y 1 x", ["a", "x", "1"], "zrange a 0 -1", ["y"]),
    ],
)
def test_push_on_another_node(connect, pop, push, reply, query, rest):
    waiter, pusher = block(connect, 1, pop), connect(2)
    pusher.pipeline(push)
    assert waiter.read() == reply
    assert pusher.pipeline(query) == [rest]


def test_xread_waits_for_new_entries(connect):
    writer = connect(3)
    writer.pipeline("xadd a 1-1 field old")
    readers = [block(connect, node, "xread block 0 streams a $") for node in (1, 1, 2)]
    writer.pipeline("xadd a 2-1 field new")
    assert [reader.read() for reader in readers] == [[["a", [["2-1", ["field", "new"]]]]]] * 3


def test_polling_the_end_of_a_stream_misses_nothing(connect):
    """The polls are pipelined, so that a slow client cannot leave a gap between them."""
    writer, last = connect(3), 40
    reader = connect(1)
    send(reader, *["xread block 1 streams a $"] * 3000)
    assert reader.read() is None
    for number in range(1, last + 1):
        writer.call("xadd", "a", number, "f", "v")
    received = []
    while f"{last}-0" not in received:
        received += [id for _, entries in reader.read() or [] for id, _ in entries]
    assert received == [f"{number}-0" for number in range(1, last + 1)]


def test_each_group_shares_new_entries(connect):
    writer = connect(3)
    writer.pipeline("xgroup create a g $ mkstream", "xgroup create a h $")
    first, second, other = (
        block(connect, 1, f"xreadgroup group {names} count 1 block 0 streams a >")
        for names in ("g first", "g second", "h other")
    )
    writer.pipeline("xadd a 1 f v", "xadd a 2 f v")
    entries = [[["a", [[id, ["f", "v"]]]]] for id in ("1-0", "2-0")]
    assert (sorted([first.read(), second.read()]), other.read()) == (entries, entries[0])
    assert writer.call("xpending", "a", "g") == [2, "1-0", "2-0", [["first", "1"], ["second", "1"]]]


@pytest.mark.parametrize(
    ("command", "code"),
    [("xgroup destroy a g", "NOGROUP"), ("del a", "NOGROUP"), ("set a 1", "WRONGTYPE")],
)
def test_blocked_consumers_fail_without_their_group(connect, command, code):
    writer = connect(3)
    writer.pipeline("xgroup create a g $ mkstream")
    readers = [block(connect, 1, f"xreadgroup group g {name} block 0 streams a >") for name in "cd"]
    writer.pipeline(command)
    assert [reader.read().code for reader in readers] == [code] * 2


def test_a_large_batch_of_a_group_is_not_a_held_pop(programs, port):
    with Cluster(programs, port + 50, size=1, has_redis=True, flags=["--redis-redeliver"]) as node:
        entries = [[f"{number}-0", ["f", "v" * 1_000_000]] for number in range(1, 6)]
        with node.start_all().redis() as client:
            client.pipeline("xgroup create a g 0 mkstream")
            for id, fields in entries:
                client.call("xadd", "a", id, *fields)
            assert client.pipeline("xreadgroup group g c block 0 streams a >") == [[["a", entries]]]


def test_oldest_waiter_is_first(connect):
    waiters, pusher = [block(connect, 1, "blpop a 0") for _ in range(5)], connect(2)
    pusher.pipeline("rpush a 0")
    assert waiters[0].read() == ["a", "0"]
    pusher.pipeline("rpush a 1 2 3 4")
    assert [waiter.read() for waiter in waiters[1:]] == [["a", element] for element in "1234"]


@protocols
def test_commands_after_a_pop_wait(connect, protocol):
    waiter = block(connect, 1, "blpop a 0", "incr n", "blpop a 0", "get n", protocol=protocol)
    assert connect(2).pipeline("get n", "rpush a 1 2") == [None, 2]
    assert [waiter.read() for _ in range(4)] == [["a", "1"], 1, ["a", "2"], "1"]


def test_disconnected_waiter_takes_nothing(connect):
    first, second = (block(connect, 1, "blpop a 0") for _ in range(2))
    observer = connect(1)
    first.close()
    seconds_until(lambda: blocked_clients(observer) == 1, "the node to notice the disconnection")
    connect(2).pipeline("rpush a 1 2")
    assert second.read() == ["a", "1"]
    assert observer.pipeline("lrange a 0 -1") == [["2"]]


# --- Failover ---


def test_failover(cluster, connect, is_short):
    """Subscribers get every message once and in order, and a blocked pop keeps waiting."""
    for kill in range(1 if is_short else 6):
        leader, first, second = ((kill + offset) % 3 + 1 for offset in range(3))
        cluster.move_leader("redis", leader)
        waiter = block(connect, first, "blpop jobs 0")
        subscribers = connect(first), connect(second, 3)
        subscribers[0].call("subscribe", "a")
        subscribers[1].call("psubscribe", "a*")
        publisher = connect(second)
        count = publish_during_kill(cluster, leader, publisher)
        publisher.pipeline("publish a end", "rpush jobs 1 2")
        for subscriber, protocol in zip(subscribers, (2, 3)):
            messages = [message for *_, message in pushes(subscriber, count + 1, protocol)]
            assert messages == [*map(str, range(count)), "end"]
            subscriber.close()
        assert waiter.read() == ["jobs", "1"]
        assert publisher.call("lpop", "jobs", 2) == ["2"]
        print(f"killed node {leader}, the leader; both subscribers got {count} messages")
        cluster.start_node(leader)
        cluster.wait_ready()


@pytest.mark.full
def test_redelivery(programs, port):
    """An element returns only if its node dies before it has confirmed the delivery."""
    with Cluster(programs, port + 50, has_redis=True, flags=["--redis-redeliver"]) as cluster:
        cluster.start_all()
        with cluster.redis(1) as victim, cluster.redis(2) as survivor:
            survivor.pipeline("rpush jobs confirmed unconfirmed")
            assert survivor.call("blpop", "jobs", 0) == ["jobs", "confirmed"]
            assert victim.call("blpop", "jobs", 0) == ["jobs", "unconfirmed"]
            cluster.stop_node(1, signal.SIGKILL)
            survivor.socket.settimeout(90)
            assert survivor.call("blpop", "jobs", 0) == ["jobs", "unconfirmed"]
            assert survivor.call("blpop", "jobs", 2) is None


@pytest.mark.full
def test_a_restored_pop_returns(programs, port):
    """A backup has an unconfirmed element, and no node of the restored database can confirm it."""
    with Cluster(programs, port + 50, size=1, has_redis=True, flags=["--redis-redeliver"]) as node:
        kvctl, backup = node.start_all().kvctl, node.folder / "backup"
        with node.redis() as worker:
            worker.pipeline("rpush jobs unconfirmed waiting")
            assert worker.call("blpop", "jobs", 0) == ["jobs", "unconfirmed"]
            node.stop_node(1, signal.SIGKILL)
        node.start_node(1)
        node.wait_ready()
        kvctl.run("backup", "create", backup)
        kvctl.run("keyspace", "drop", "redis", "--yes")
        kvctl.run("backup", "restore", backup, "--keyspace", "redis")
        with node.redis() as worker:
            assert worker.call("lrange", "jobs", 0, -1) == ["waiting"]
            seconds_until(lambda: worker.call("llen", "jobs") == 2, "the element", 90)
            assert worker.call("lrange", "jobs", 0, -1) == ["unconfirmed", "waiting"]


def publish_during_kill(cluster: Cluster, leader: int, publisher: RESPClient) -> int:
    """Publish consecutive numbers without a pause, and return how many."""
    counts: list[int] = []
    stop = Event()

    def publish() -> None:
        while not stop.is_set():
            replies = publisher.pipeline(*(f"publish a {len(counts) + n}" for n in range(5)))
            assert all(isinstance(reply, int) for reply in replies), replies
            counts.extend(replies)

    def await_messages() -> None:
        goal = len(counts) + 50
        seconds_until(lambda: len(counts) >= goal or result.done(), "the publisher")

    with ThreadPoolExecutor() as pool:
        result = pool.submit(publish)
        try:
            await_messages()
            cluster.stop_node(leader, signal.SIGKILL)
            await_messages()
        finally:
            stop.set()
        result.result()
    return len(counts)
