#!/usr/bin/env python3
"""Checks watches and mass expiry on three real nodes.

watchers: Many watchers poll node 1, and one of them never reads its replies. The others must get
every change once and in order, although large writes overflow the watch history. The peak memory
of node 1 may exceed that of the other nodes by at most 128 MiB.

expiry: Transactions write many keys that expire at the same time. A watch must report the expiry of
every key, and no election may occur.
"""

import argparse
import http.client
import random
import re
import socket
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from common import STEP_SECONDS, Cluster, Failure, executable, note, require, run_script

KEYSPACE = 1
PARTITIONS = 4
WATCHERS_PER_CONNECTION = 100
# The unread replies to these polls would take 500 MiB.
STALLED_POLLS = 1000
BULK_VALUE = bytes(512 << 10)
BULK_WRITES_PER_CHANGE = 16
EXTRA_MEMORY_MIB = 128
KEYS_PER_TRANSACTION = 128
WRITERS = 16
HTTP_OFFSET = 10


# --- The wire protocol (docs/reference/protocol.md) ---


def short(data: bytes) -> bytes:
    return struct.pack(">H", len(data)) + data


def sized(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data = data
        self.offset = 0

    def take(self, layout: str) -> tuple[Any, ...]:
        values = struct.unpack_from(">" + layout, self.data, self.offset)
        self.offset += struct.calcsize(">" + layout)
        return values

    def blob(self, length_layout: str) -> bytes:
        (length,) = self.take(length_layout)
        self.offset += length
        return self.data[self.offset - length : self.offset]


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), STEP_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        hello = struct.pack(">BHHIQQIQBI", 0, 7, 8, 0, 0, 0, 0, 0, 0, 4 << 20)
        self.send(0, hello + short(b"check-watches") + short(b""), kind=1)
        self.receive(kind=1)

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def send(self, stream: int, payload: bytes, kind: int = 2) -> None:
        self.socket.sendall(sized(struct.pack(">BBHI", 1, kind, 0, stream) + payload))

    def receive(self, kind: int = 3) -> tuple[int, Reader]:
        header = self.input.read(12)
        require(len(header) == 12, "a node closed a connection")
        length, _, found, _, stream = struct.unpack(">IBBHI", header)
        payload = self.input.read(length - 8)
        require(found == kind, f"unexpected frame of type {found}: {payload[:200]!r}")
        return stream, Reader(payload)


class Writer(ExitStack):
    """Sends one command at a time, and follows the nodes' hints to the leader."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.nodes = {
            node: self.enter_context(closing(Connection(cluster.port + node)))
            for node in cluster.ids
        }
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
            self.nodes[self.leader].send(1, request)
            _, reply = self.nodes[self.leader].receive()
            status, _ = reply.take("BB")
            if status == 0:
                _, _, _, group, _, index, _, _, result = reply.take("BBIIQQBBB")
                require(result == expected_result, f"a write had the result {result}")
                return group - 1, index
            _, leader, delay, _ = reply.take("BIIQ")
            is_retryable = status in (4, 8, 10, 14) and time.monotonic() < deadline
            require(is_retryable, f"a write failed: {reply.blob('H').decode()}")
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
            require(state != 2, f"a watcher fell behind the history of partition {partition}")
            require(through >= self.cursors[partition], "a cursor moved backward")
            self.cursors[partition] = through
            for _ in range(count):
                yield reply.take("BQQI")[0], reply.blob("H"), reply.blob("I")


# --- The checks ---


@contextmanager
def running(programs: Path, port: int) -> Iterator[Cluster]:
    def check_version() -> None:
        require(all(metric(cluster, n, "cluster_version") >= 2 for n in cluster.ids), "version 1")

    with Cluster(port) as cluster:
        for node in cluster.ids:
            cluster.start_node(node, programs, "--http", f"127.0.0.1:{port + HTTP_OFFSET + node}")
        cluster.wait_ready(programs)
        cluster.wait_until(check_version)
        yield cluster
        cluster.check()


def metric(cluster: Cluster, node: int, name: str) -> float:
    port = cluster.port + HTTP_OFFSET + node
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=STEP_SECONDS)) as page:
        page.request("GET", "/metrics")
        found = re.search(rf"^kv_{name} (\S+)$", page.getresponse().read().decode(), re.MULTILINE)
    if not found:
        raise Failure(f"node {node} did not report kv_{name}")
    return float(found[1])


def peak_mib(cluster: Cluster, node: int) -> int:
    status = Path(f"/proc/{cluster.running[node].pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) >> 10


def catch_up(connection: Connection, watchers: list[Watcher], changes: int) -> None:
    deadline = time.monotonic() + STEP_SECONDS
    while any(watcher.seen < changes for watcher in watchers):
        require(time.monotonic() < deadline, f"a watcher did not get change {changes}")
        stream, reply = connection.receive()
        watcher = watchers[stream - 1]
        for _, _, value in watcher.changes(reply):
            watcher.seen += 1
            require(int(value) == watcher.seen, f"got change {int(value)}, not {watcher.seen}")
        connection.send(stream, watcher.poll())


def check_watchers(cluster: Cluster, count: int, changes: int) -> None:
    with Writer(cluster) as writer:
        stalled = writer.enter_context(closing(Connection(cluster.port + 1)))
        for stream in range(1, STALLED_POLLS + 1):
            stalled.send(stream, Watcher(b"bulk/").poll())
        groups = []
        for first in range(1, count, WATCHERS_PER_CONNECTION):
            connection = writer.enter_context(closing(Connection(cluster.port + 1)))
            size = min(WATCHERS_PER_CONNECTION, count - first)
            watchers = [Watcher(b"watched/") for _ in range(size)]
            for stream, watcher in enumerate(watchers, 1):
                connection.send(stream, watcher.poll())
            groups.append((connection, watchers))
        for change in range(1, changes + 1):
            for number in range(BULK_WRITES_PER_CHANGE):
                writer.put(b"bulk/%d" % number, BULK_VALUE)
            writer.put(b"watched/%d" % change, b"%d" % change)
            for connection, watchers in groups:
                catch_up(connection, watchers, change)
        history = metric(cluster, 1, "watch_history_bytes") / (1 << 20)
    own, other = peak_mib(cluster, 1), max(peak_mib(cluster, 2), peak_mib(cluster, 3))
    print(f"watchers: {count - 1:,} watchers got {changes} changes each beside a stalled one")
    print(f"watchers: peak memory {own} MiB, {other} MiB without watchers")
    print(f"watchers: the history holds {history:.0f} MiB")
    require(own <= other + EXTRA_MEMORY_MIB, "the node with the watchers used too much memory")


def check_expiry(cluster: Cluster, keys: int, seconds: float) -> None:
    deadline = time.monotonic() + seconds

    def write(number: int) -> tuple[int, int]:
        """Write a share of the keys under one hash tag, and return the last command's position."""
        names = [b"ttl/{%d}/%d" % (number, key) for key in range(number, keys, WRITERS)]
        position = (0, 0)
        with Writer(cluster) as writer:
            for first in range(0, len(names), KEYS_PER_TRANSACTION):
                remaining = int((deadline - time.monotonic()) * 1000)
                require(remaining > 1000, "the writes were too slow; raise --expire-after")
                batch = names[first : first + KEYS_PER_TRANSACTION]
                position = writer.put_expiring(batch, remaining)
        return position

    def count_elections() -> float:
        names = ("raft_elections_total", "raft_leader_changes_total")
        return sum(metric(cluster, node, name) for node in cluster.ids for name in names)

    watcher = Watcher(b"ttl/")
    with ThreadPoolExecutor(WRITERS) as pool:
        for partition, index in pool.map(write, range(WRITERS)):
            watcher.cursors[partition] = max(watcher.cursors[partition], index)
    note(f"wrote {keys:,} keys, which expire in {deadline - time.monotonic():.0f} s")
    time.sleep(max(0, deadline - time.monotonic() - 0.5))
    before = count_elections()
    expired = set()
    with closing(Connection(cluster.port + 1)) as connection:
        while watcher.seen < keys:
            require(time.monotonic() < deadline + STEP_SECONDS, f"{watcher.seen:,} keys expired")
            connection.send(1, watcher.poll())
            for kind, key, _ in watcher.changes(connection.receive()[1]):
                require(kind == 3 and key not in expired, f"unexpected change of {key!r}")
                expired.add(key)
                watcher.seen += 1
    print(f"expiry: {keys:,} keys expired within {time.monotonic() - deadline:.1f} s")
    require(count_elections() == before, "an election occurred while the keys expired")
    print("expiry: no election occurred")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    parser.add_argument("--only", choices=("watchers", "expiry"), help="run only this check")
    for name, default, text in (
        ("--watchers", 10_000, "number of watchers"),
        ("--changes", 40, "changes for each watcher, each after 8 MiB of other writes"),
        ("--keys", 1_000_000, "number of keys that expire"),
        ("--port", 18200, "node I listens on N + I, and on N + 10 + I for HTTP"),
    ):
        parser.add_argument(
            name, metavar="N", type=int, default=default, help=f"{text} (default: {default})"
        )
    parser.add_argument(
        "--expire-after",
        metavar="SECONDS",
        type=float,
        help="time in which all keys must be written (default: 10, plus 1 for every 20,000 keys)",
    )
    options = parser.parse_args()
    if options.watchers < 2 or options.changes < 1 or options.keys < 1:
        parser.error("--watchers must be at least 2, and --changes and --keys at least 1")
    programs = executable(options.bin / "kvnode").parent
    executable(programs / "kvctl")
    if options.only != "expiry":
        with running(programs, options.port) as cluster:
            check_watchers(cluster, options.watchers, options.changes)
    if options.only != "watchers":
        with running(programs, options.port) as cluster:
            check_expiry(cluster, options.keys, options.expire_after or 10 + options.keys / 20_000)


if __name__ == "__main__":
    run_script("deploy/check-watches", main)
