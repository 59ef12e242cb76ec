"""Watches and mass expiry on three nodes.

watchers: Many watchers poll node 1, and one of them never reads its replies. The others must get
every change once and in order, although large writes overflow the watch history. The peak memory
of node 1 may exceed that of the other nodes by at most 128 MiB.

http_watches: The same holds for HTTP watches on node 1, although a large value reaches all of them
at once. Their extra memory is limited by the request budget and by a fixed amount for each watch.
They end if the node loses its majority.

expiry: Transactions write many keys that expire at the same time. A watch must report the expiry of
every key, and no election may occur.

The full size has 10,000 watchers of each kind and 1,000,000 expiring keys. Its HTTP watches need a
limit of 20,000 open files.
"""

import random
import resource
import signal
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field

import pytest

from System.cluster import Cluster
from System.http_client import next_event
from System.pauses import InvalidTrial, repeat_if_paused, require_timely, timed_trial
from System.processes import (
    STEP_SECONDS,
    Failure,
    note,
    seconds_until,
)
from System.wire import Link, Reader, short, sized

KEYSPACE = 1
PARTITIONS = 4
WATCHERS_PER_CONNECTION = 100
# The unread replies to these polls would take 500 MiB.
STALLED_POLLS = 1000
BULK_VALUE = bytes(512 << 10)
BULK_WRITES_PER_CHANGE = 16
EXTRA_MEMORY_MIB = 128
HTTP_WATCH_KIB = 40
BUDGET_MIB = 256
KEYS_PER_TRANSACTION = 128
WRITERS = 16


def connect(cluster: Cluster, node: int = 1) -> Link:
    return Link(cluster.port(node), seconds=STEP_SECONDS).greeted()


class Writer(ExitStack):
    """Sends one command at a time, and follows the nodes' hints to the leader."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.nodes = {node: self.enter_context(connect(cluster, node)) for node in cluster.ids}
        self.client = struct.pack(">QQ", int(time.time() * 1000), random.getrandbits(64))
        self.sequence = 0
        self.leader = 1

    def command(self, kind: int, fields: bytes, expected_result: int) -> tuple[int, int]:
        """Return the partition and the log index of the command."""
        self.sequence += 1
        session = self.client + struct.pack(">QQ", self.sequence, self.sequence)
        request = struct.pack(">HBBB", 0x0104, 0, 1, kind) + session + fields
        deadline = time.monotonic() + STEP_SECONDS
        while True:
            reply = self.nodes[self.leader].call(request)
            status, _ = reply.take("BB")
            if status == 0:
                _, _, _, group, _, index, _, _, result = reply.take("BBIIQQBBB")
                assert result == expected_result, f"a write had the result {result}"
                return group - 1, index
            _, leader, delay, _ = reply.take("BIIQ")
            is_retryable = status in (4, 8, 10, 14) and time.monotonic() < deadline
            assert is_retryable, f"a write failed: {reply.blob('H').decode()}"
            self.leader = leader or self.leader
            time.sleep(delay / 1000)

    def put(self, key: bytes, value: bytes) -> None:
        self.command(1, struct.pack(">I", KEYSPACE) + short(key) + b"\0" + sized(value), 1)

    def put_expiring(self, keys: list[bytes], milliseconds: int) -> tuple[int, int]:
        put = b"\1\0" + sized(b"value") + struct.pack(">BQ", 3, milliseconds)
        puts = b"".join(b"\3" + short(key) + put for key in keys)
        return self.command(25, struct.pack(">III", KEYSPACE, 0, len(keys)) + puts + bytes(4), 29)


@dataclass
class Watcher:
    prefix: bytes
    cursors: list[int] = field(default_factory=lambda: [0] * PARTITIONS)
    seen: int = 0

    def poll(self) -> bytes:
        end = self.prefix[:-1] + bytes([self.prefix[-1] + 1])
        keys = short(self.prefix) + b"\1" + short(end)
        cursors = b"".join(struct.pack(">HQ", *cursor) for cursor in enumerate(self.cursors))
        header = struct.pack(">HBI", 0x0106, 0, KEYSPACE)
        return header + keys + struct.pack(">II", 10_000, PARTITIONS) + cursors

    def changes(self, reply: Reader) -> Iterator[tuple[int, bytes, bytes]]:
        """Advance the cursors, and yield the kind, key and value of each change."""
        status, _ = reply.take("BB")
        if status != 0:
            reply.take("BIIQ")
            raise Failure(f"a poll failed: {reply.blob('H').decode()}")
        for _ in range(reply.take("BI")[1]):
            partition, state, through, _, count = reply.take("HBQII")
            assert state != 2, f"a watcher fell behind the history of partition {partition}"
            assert through >= self.cursors[partition], "a cursor moved backward"
            self.cursors[partition] = through
            for _ in range(count):
                yield reply.take("BQQI")[0], reply.blob("H"), reply.blob("I")


@pytest.fixture
def cluster(programs, port):
    with Cluster(programs, port, has_http=True, flags=["--http-api"]) as cluster:
        cluster.start_all()
        for node in cluster.ids:
            seconds_until(
                lambda n=node: cluster.http(n).metric("kv_cluster_version") >= 2, "version 2"
            )
        yield cluster


def catch_up(connection: Link, watchers: list[Watcher], changes: int) -> None:
    deadline = time.monotonic() + STEP_SECONDS
    while any(watcher.seen < changes for watcher in watchers):
        assert time.monotonic() < deadline, f"a watcher did not get change {changes}"
        stream, reply = connection.receive()
        watcher = watchers[stream - 1]
        for _, _, value in watcher.changes(reply):
            watcher.seen += 1
            assert int(value) == watcher.seen, f"got change {int(value)}, not {watcher.seen}"
        connection.send(watcher.poll(), stream)


def test_watchers(cluster, is_short):
    count, changes = (1000, 10) if is_short else (10_000, 40)
    with Writer(cluster) as writer:
        stalled = writer.enter_context(connect(cluster))
        for stream in range(1, STALLED_POLLS + 1):
            stalled.send(Watcher(b"bulk/").poll(), stream)
        groups = []
        for first in range(1, count, WATCHERS_PER_CONNECTION):
            connection = writer.enter_context(connect(cluster))
            size = min(WATCHERS_PER_CONNECTION, count - first)
            watchers = [Watcher(b"watched/") for _ in range(size)]
            for stream, watcher in enumerate(watchers, 1):
                connection.send(watcher.poll(), stream)
            groups.append((connection, watchers))
        for change in range(1, changes + 1):
            for number in range(BULK_WRITES_PER_CHANGE):
                writer.put(b"bulk/%d" % number, BULK_VALUE)
            writer.put(b"watched/%d" % change, b"%d" % change)
            for connection, watchers in groups:
                catch_up(connection, watchers, change)
        history = cluster.http(1).metric("kv_watch_history_bytes") / (1 << 20)
    own, *others = (cluster.memory_mib(node, "VmHWM") for node in cluster.ids)
    other = max(others)
    print(f"{count - 1:,} watchers got {changes} changes each beside a stalled one")
    print(f"peak memory {own:.0f} MiB, {other:.0f} MiB without watchers")
    print(f"the history holds {history:.0f} MiB")
    assert own <= other + EXTRA_MEMORY_MIB, "the node with the watchers used too much memory"


def test_http_watches(cluster, is_short):
    count, stalled = (600, 2) if is_short else (10_000, 100)
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    api = cluster.http()
    with ExitStack() as stack:

        def watch(query: str):
            connection = api.connect()
            connection.timeout = STEP_SECONDS
            stack.enter_context(closing(connection))
            stream = api.open(f"GET /v1/watch/default?{query}", connection=connection).getresponse()
            assert stream.status == 200, stream.read()
            assert next_event(stack.enter_context(stream))[1]["event"] == "start"
            return stream

        for _ in range(stalled):
            watch("key=bulk")
        streams = [watch("key=w" if n % 10 else "prefix=w") for n in range(count - stalled)]
        note(f"  {count:,} idle watches: {cluster.memory_mib(1):.0f} MiB")
        # The JSON of this value has 6 MiB, which is more than a socket takes.
        assert api.send("PUT /v1/kv/default/bulk", bytes(1 << 20)).status == 200
        seconds_until(lambda: api.metric("kv_request_memory_bytes") > 1 << 20, "a stalled watch")
        for value in ("first", "x" * (32 << 10), "last"):
            cluster.kvctl.run("put", "w", value)
            for stream in streams:
                assert next_event(stream)[1]["value"] == value
    seconds_until(lambda: not api.metric("kv_request_memory_bytes"), "an unused budget")
    own, *others = (cluster.memory_mib(node, "VmHWM") for node in cluster.ids)
    note(f"  peak memory {own:.0f} MiB, {max(others):.0f} MiB without watches")
    budget = min(BUDGET_MIB, 8 * stalled)
    assert own <= max(others) + budget + EXTRA_MEMORY_MIB + count * HTTP_WATCH_KIB / 1024


def test_http_watches_share_descriptors_with_clients(programs, port):
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with Cluster(programs, port, size=1, has_http=True, flags=["--http-api"]) as one:
        one.start_node(1, wrapper=["prlimit", "--nofile=3274"])
        one.wait_ready()
        api, line = one.http(), "GET /v1/watch/default?key=k"
        assert api.metric("kv_client_connections_limit") == 3274 - 546 - 280 - 1536 - 512 == 400

        def connect(stack: ExitStack) -> int:
            """Open clients until the node refuses one."""
            for count in range(401):
                try:
                    stack.enter_context(Link(one.port(1))).greeted()
                except Failure as error:
                    assert "client limit reached" in str(error)
                    return count
            raise Failure("no client was refused")

        def watch(stack: ExitStack) -> int:
            """Open watches until the node refuses one."""
            for count in range(1000):
                stream = stack.enter_context(closing(api.open(line))).getresponse()
                if stack.enter_context(stream).status != 200:
                    assert b"too many streams" in stream.read()
                    return count
            raise Failure("no watch was refused")

        def most_clients() -> int:
            with ExitStack() as stack:
                return connect(stack)

        with ExitStack() as stack:
            assert watch(stack) == 256 + 300
            assert 90 < connect(stack) <= 100
        seconds_until(lambda: most_clients() > 390, "the return of the descriptors")
        with ExitStack() as stack:
            connect(stack)
            assert 256 <= watch(stack) < 266


def test_http_watches_end_without_a_majority(cluster):
    api, line = cluster.http(), "GET /v1/watch/default?key=k"
    streams = [api.open(one).getresponse() for one in (line, "GET /v1/leaders/default/e")]
    resume = {"Last-Event-ID": next_event(streams[0])[0]}
    assert next_event(streams[1])[1]["event"] == "vacant"
    for node in (2, 3):
        cluster.running[node].send_signal(signal.SIGSTOP)
    for stream in streams:
        problem = next_event(stream)[1]
        assert (problem["code"], problem["retryable"]) == ("unavailable", True)
        assert "majority" in problem["detail"] and stream.read() == b""
    assert api.send(line).status == 503
    refusal = api.send(line, None, resume)
    assert (refusal.status, refusal.headers["Content-Type"]) == (200, "text/event-stream")
    assert refusal.text.startswith("event: error") and "majority" in refusal.text
    for node in (2, 3):
        cluster.running[node].send_signal(signal.SIGCONT)
    cluster.kvctl.run("put", "k", "missed")
    seconds_until(
        lambda: b'"missed"' in api.send(f"{line}&duration=1s", None, resume).body, "the change"
    )


@repeat_if_paused
def test_expiry(cluster, is_short):
    cluster.wait_balanced()
    # All keys must be written before they expire.
    keys = 20_000 if is_short else 1_000_000
    deadline = time.monotonic() + 10 + keys / 20_000

    def write(number: int) -> tuple[int, int]:
        """Write a share of the keys under one hash tag, and return the last command's position."""
        names = [b"ttl/{%d}/%d" % (number, key) for key in range(number, keys, WRITERS)]
        position = (0, 0)
        with Writer(cluster) as writer:
            for first in range(0, len(names), KEYS_PER_TRANSACTION):
                remaining = int((deadline - time.monotonic()) * 1000)
                assert remaining > 1000, "the writes were too slow"
                batch = names[first : first + KEYS_PER_TRANSACTION]
                position = writer.put_expiring(batch, remaining)
        return position

    def count_elections() -> float:
        names = ("kv_raft_elections_total", "kv_raft_leader_changes_total")
        return sum(cluster.http(node).metric(name) for node in cluster.ids for name in names)

    watcher = Watcher(b"ttl/")
    with ThreadPoolExecutor(WRITERS) as pool:
        for partition, index in pool.map(write, range(WRITERS)):
            watcher.cursors[partition] = max(watcher.cursors[partition], index)
    note(f"wrote {keys:,} keys, which expire in {deadline - time.monotonic():.0f} s")
    # After an election during the writes, a transfer to the preferred leader may still be due.
    cluster.wait_balanced()
    if time.monotonic() > deadline:
        raise InvalidTrial("the keys began to expire before the leaders were balanced")
    time.sleep(max(0, deadline - time.monotonic() - 0.5))
    expired = set()
    with timed_trial(cluster), connect(cluster) as connection:
        before = count_elections()
        while watcher.seen < keys:
            assert time.monotonic() < deadline + STEP_SECONDS, f"{watcher.seen:,} keys expired"
            connection.send(watcher.poll(), 1)
            for kind, key, _ in watcher.changes(connection.receive()[1]):
                assert kind == 3 and key not in expired, f"unexpected change of {key!r}"
                expired.add(key)
                watcher.seen += 1
        print(f"{keys:,} keys expired within {time.monotonic() - deadline:.1f} s")
        require_timely(count_elections() == before, "an election occurred while the keys expired")
