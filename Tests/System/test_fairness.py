"""One user's expensive requests do not starve another user, and abandoned reads stop.

At full size, one user runs the most expensive requests of a port on 20 connections for 60 s.
Meanwhile, 99 % of each kind of another user's writes and scans succeed, and no election starts.
Abandoned and expired reads stop within 100 ms of CPU time each.
"""

import json
import os
import random
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPException
from itertools import cycle, islice
from pathlib import Path
from struct import pack
from threading import Event
from typing import Any
from uuid import uuid4

import pytest

from System.cluster import ETCD, HTTP, REDIS, Cluster
from System.costly_requests import CASES, LARGE_KEYS, LARGE_VALUE, NATIVE, Case, http, listed
from System.credentials import Credentials
from System.etcd_clients import EtcdClient, EtcdError, EtcdStream, gateway_json, prefix
from System.http_client import HTTPClient
from System.pauses import repeat_if_paused, require_timely, without_elections
from System.processes import Failure, note, require, seconds_until
from System.resp import ErrorReply, encode
from System.test_costs import connect, read_verdict, request_bytes
from System.wire import short

pytestmark = pytest.mark.etcd

CONNECTIONS = 20
KEYS = 100_000
CONNECTION_ERRORS = (OSError, HTTPException, Failure, ValueError)

JOBS = prefix(b"jobs/")
# It visits every key of the range.
NEWEST = {**JOBS, "limit": 1, "sort_order": "DESCEND", "sort_target": "MOD"}
SORTED_READS = {"success": 128 * [{"request_range": NEWEST}]}
ETCD_REQUESTS: list[tuple[str, dict[str, Any]]] = [
    ("Txn", SORTED_READS),
    # It comes close to the limit on the rows that a write may read.
    ("Txn", {"success": [*4 * [{"request_range": NEWEST}], {"request_put": {"key": b"w"}}]}),
    ("Range", {**JOBS, "keys_only": True}),
    ("Range", {**JOBS, "min_mod_revision": 1 << 40}),
]


def sorted_reads(count: int, microseconds: int | None = None) -> bytes:
    """The native form of SORTED_READS."""
    keys = b"\1" + short(JOBS["key"]) + b"\1" + short(JOBS["range_end"])
    read = b"\0" + keys + pack(">qqB?B?", 0, 1, 0, False, 3, True) + bytes(32)
    metadata = b"\0" if microseconds is None else b"\1\1" + short(pack(">Q", microseconds))
    transaction = b"\3" + listed([]) + listed(count * [read]) + listed([])
    return pack(">H", 0x107) + metadata + pack(">I", 4) + b"\0" + transaction


def cases(*names: str) -> list[Case]:
    return [next(case for case in CASES if str(case) == name) for name in names]


def redis_case(*words: object) -> Case:
    return Case(REDIS, str(words[0]), 0, lambda _: encode(*words))


SORTED_CASE = Case(NATIVE, "readHistory", 128, sorted_reads)
SOCKET_REQUESTS = {
    "native": [
        SORTED_CASE,
        *cases("native-scan", "native-scan-ap", "native-multiGet-values", "native-mutate-reads"),
    ],
    "http": [
        *cases("http-scan", "http-scan-ap", "http-batchGet", "http-transaction-reads"),
        Case(HTTP, "scan revision", 0, lambda _: http("GET kv/past?prefix=jobs/&limit=1024")),
    ],
    "redis": [
        redis_case("eval", "while true do end", 0),
        redis_case("keys", "*none*"),
        redis_case("eval", "redis.call('set', 'w', 1) while true do end", 0),
        redis_case("mget", *LARGE_KEYS[:3]),
    ],
    "redis-large": [
        redis_case("eval", "for n = 1, 64 do redis.call('copy', 'big0', n, 'replace') end", 0),
        redis_case("mget", *64 * LARGE_KEYS[:1]),
    ],
}


def fill(cluster: Cluster, user: Credentials, start: bytes, count: int) -> None:
    def puts(first: int) -> dict[str, Any]:
        keys = (b"%s%07d" % (start, number) for number in range(first, first + 100))
        return {"request_txn": {"success": [{"request_put": {"key": key}} for key in keys]}}

    etcd = cluster.etcd(1, user)
    for first in range(0, count, 500):
        batch = [puts(at) for at in range(first, first + 500, 100)]
        # A change of leader can leave the outcome unknown.
        cluster.wait_until(partial(etcd.call, "Txn", success=batch))


@pytest.fixture(scope="module")
def cluster(programs) -> Iterator[Cluster]:
    """It has the keyspaces of costly_requests.py."""
    ports: dict[str, Any] = {"has_http": True, "has_redis": True, "has_etcd": True}
    flags = ["--http-api"]
    with Cluster(programs, is_secure=True, etcd_keyspace="past", flags=flags, **ports) as three:
        three.start_all()
        three.kvctl.run("keyspace", "create", "redis", "--pinned")
        three.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        three.kvctl.run("keyspace", "create", "past", "--history")
        # Raw native requests follow no redirect.
        three.kvctl.run("leader", "move", 0, 1)
        for keyspace in ("redis", "past"):
            three.move_leader(keyspace, 1)
        three.wait_balanced()
        add_data(three, new_user(three))
        yield three


def new_user(cluster: Cluster) -> Credentials:
    """Tests share no heavy user, because the limits that it has reached outlast its requests.

    After a long write, the user's locks and other writes with ranges pause for up to 30 s.
    """
    name = f"user-{uuid4().hex[:8]}"
    user = cluster.add_user(name)
    cluster.kvctl.run("grant", name, "readwrite", "*")
    seconds_until(lambda: cluster.http(1, user).get("/v1/kv/ap?limit=1").status == 200, "the grant")
    return user


@pytest.fixture
def user(cluster) -> Credentials:
    cluster.wait_balanced()
    return new_user(cluster)


@pytest.fixture(scope="module")
def light(cluster) -> Credentials:
    return new_user(cluster)


@pytest.fixture(scope="module")
def monitor(cluster):
    return cluster.add_user("watcher", "--role", "monitor")


def add_data(cluster: Cluster, user: Credentials) -> None:
    fill(cluster, user, JOBS["key"], KEYS)
    for keyspace in ("default", "redis", "ap"):
        for key in LARGE_KEYS[: 3 if keyspace == "redis" else 12]:
            reply = cluster.http(1, user).send(f"PUT /v1/kv/{keyspace}/{key}", LARGE_VALUE)
            assert reply.status == 200
    with cluster.redis(1, user) as redis:
        for first in range(0, KEYS // 2, 500):
            pairs = (word for number in range(first, first + 500) for word in (f"r{number}", 1))
            assert redis.call("mset", *pairs) == "OK"


def client_threads(count: int) -> ThreadPoolExecutor:
    """Real clients take no CPU time from the nodes, so these have a lower priority."""
    return ThreadPoolExecutor(count, initializer=os.nice, initargs=(7,))


class HeavyUser(ExitStack):
    """Repeats the expensive requests of one port of node 1, each on several connections."""

    def __init__(self, cluster: Cluster, user: Credentials, port: str) -> None:
        super().__init__()
        self.cluster, self.user, self.is_stopped = cluster, user, Event()
        self.sockets: list[socket.socket] = []
        self.channels = [cluster.etcd(1, user) for _ in range(CONNECTIONS * (port == "etcd"))]
        pool = self.enter_context(client_threads(CONNECTIONS))
        if port == "etcd":
            pairs = zip(self.channels, cycle(ETCD_REQUESTS))
            self.loops = [pool.submit(self.repeat_call, etcd, *call) for etcd, call in pairs]
        else:
            requests = islice(cycle(SOCKET_REQUESTS[port]), CONNECTIONS)
            self.loops = [pool.submit(self.repeat_request, case) for case in requests]
        self.callback(self.stop)

    def repeat_call(self, etcd, method: str, fields: dict[str, Any]) -> None:
        while not self.is_stopped.is_set():
            try:
                etcd.call(method, **fields)
            except EtcdError as error:
                # The call was cancelled, timed out or met an overload.
                assert error.code in (1, 4, 8, 14), error
            except ValueError:
                assert self.is_stopped.is_set()

    def repeat_request(self, case: Case) -> None:
        request = request_bytes(case, case.limit, self.user)
        while not self.is_stopped.is_set():
            with suppress(*CONNECTION_ERRORS), connect(self.cluster, case, self.user) as client:
                raw = getattr(client, "socket", client)
                self.sockets.append(raw)
                while not self.is_stopped.is_set():
                    raw.sendall(request)
                    verdict, detail = read_verdict(client, request)
                    is_valid = verdict not in ("denied", "refused") or "exceeded its" in str(detail)
                    assert is_valid or "time limit" in str(detail), f"{case}: {detail!r}"

    def stop(self) -> None:
        self.is_stopped.set()
        for etcd in self.channels:
            etcd.close()
        for one in self.sockets:
            with suppress(OSError):
                socket.socket.shutdown(one, socket.SHUT_RDWR)
        for loop in self.loops:
            loop.result()
        # A write can outlast its caller, and would delay the next test. These queue up behind it.
        requests = light_requests(self.cluster, self.user)
        for name in ("redis write", "etcd write"):
            self.cluster.wait_until(requests[name])


def light_requests(cluster: Cluster, user: Credentials) -> dict[str, Callable[[], object]]:
    """Each has its port's default timeout, and raises an error if it fails."""
    kvctl, etcd = cluster.kvctl.using(user=user), cluster.etcd(1, user)

    def over_http(line: str, body: bytes | None = None) -> None:
        reply = cluster.http(1, user).send(line, body)
        require(reply.status == 200, reply.text)

    def over_redis(*words: object) -> None:
        with cluster.redis(1, user) as redis:
            reply = redis.call(*words)
        require(not isinstance(reply, ErrorReply), str(reply))

    return {
        "native write": lambda: kvctl.run("put", "light", "v"),
        "native scan": lambda: kvctl.run("scan", "light"),
        "http write": lambda: over_http("PUT /v1/kv/ap/light", b"v"),
        "http scan": lambda: over_http("GET /v1/kv/ap?prefix=light"),
        "redis write": lambda: over_redis("set", "light", "v"),
        "redis read": lambda: over_redis("get", "light"),
        "redis scan": lambda: over_redis("scan", 0),
        "etcd write": lambda: etcd.call("Put", key=b"light", value=b"v"),
        "etcd scan": lambda: etcd.call("Range", **prefix(b"light")),
    }


def repeat(request: Callable[[], object], seconds: float) -> tuple[int, list[str], float]:
    """Return the number of requests, their errors and the longest latency."""
    count, errors, longest, end = 0, [], 0.0, time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        count += 1
        try:
            request()
        except CONNECTION_ERRORS as error:
            errors.append(str(error))
        longest = max(longest, time.monotonic() - began)
        time.sleep(0.1)
    return count, errors, longest


@pytest.mark.parametrize("port_name", [*SOCKET_REQUESTS, "etcd"])
@repeat_if_paused
def test_another_user_is_served(cluster, light, monitor, port_name, is_short):
    requests = light_requests(cluster, light)
    # One write of the etcd trial takes seconds, so a short run would have a single sample.
    seconds = 4 if is_short and port_name != "etcd" else 60
    heavy = new_user(cluster)
    with without_elections(cluster, monitor):
        with HeavyUser(cluster, heavy, port_name), client_threads(len(requests)) as pool:
            time.sleep(1)
            results = pool.map(repeat, requests.values(), cycle([seconds]))
            outcomes = dict(zip(requests, results, strict=True))
        slowest = max(outcomes, key=lambda name: outcomes[name][2])
        note(f"  {port_name}: the slowest was {slowest}, with {outcomes[slowest][2]:.2f} s")
        # A starved kind of request is also rare, so it would vanish in a total.
        problems = [
            f"{name}: {len(errors)} of {count} failed, such as {errors[0]}"
            for name, (count, errors, _) in outcomes.items()
            if len(errors) > count / 100
        ]
        require_timely(not problems, "; ".join(problems))


def scan_seconds(cluster: Cluster) -> float:
    """The CPU time of the threads of node 1 that run scans."""
    threads = Path(f"/proc/{cluster.running[1].pid}/task").iterdir()
    seconds = 0.0
    for thread in threads:
        with suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text() == "kv-scan\n":
                seconds += int((thread / "schedstat").read_text().split()[0]) / 1e9
    return seconds


@pytest.mark.parametrize("departure", ["cancel", "gateway", "close", "deadline"])
def test_abandoned_reads_stop(cluster, user, departure):
    """Four reads of several seconds run, and four wait."""
    start = scan_seconds(cluster)
    with ExitStack() as stack:
        for _ in range(8):
            if departure == "cancel":
                stream = stack.enter_context(closing(cluster.etcd(1, user).stream("Txn")))
                stream.send(**SORTED_READS)
                stream.requests.put(None)
            elif departure == "gateway":
                body = json.dumps(gateway_json(SORTED_READS)).encode()
                gateway = HTTPClient(cluster.port(1, ETCD), user)
                stack.enter_context(closing(gateway.open("POST /v3/kv/txn", body)))
            else:
                link = stack.enter_context(connect(cluster, SORTED_CASE, user))
                link.send(sorted_reads(128, 1_000_000 if departure == "deadline" else None))
        seconds_until(lambda: scan_seconds(cluster) > start + 0.1, "running reads")
        if departure == "deadline":
            time.sleep(1)
        else:
            stack.close()
        before = scan_seconds(cluster)
        time.sleep(0.5)
        stopped = scan_seconds(cluster)
        time.sleep(0.5)
        # On a busy machine, even a read that continues gets little CPU time.
        assert scan_seconds(cluster) - stopped < 0.005
        assert stopped - before < 4 * 0.1


def test_the_scans_of_a_closed_redis_connection_stop(cluster, user):
    start = scan_seconds(cluster)
    with ExitStack() as stack:
        for _ in range(8):
            client = stack.enter_context(cluster.redis(1, user))
            assert client.call("ping") == "PONG"
            client.socket.sendall(200 * encode("keys", "*none*"))
        seconds_until(lambda: scan_seconds(cluster) > start + 0.02, "running reads")
    time.sleep(0.5)
    stopped = scan_seconds(cluster)
    time.sleep(0.5)
    assert scan_seconds(cluster) - stopped < 0.005


def join(etcd: EtcdClient, name: bytes, lease: int) -> "closing[EtcdStream]":
    """Start a Lock call. The port ends a stream that has no request after 10 s."""
    etcd.call("LeaseGrant", ID=lease, TTL=600)
    waiter = etcd.stream("Lock")
    waiter.send(name=name, lease=lease)
    return closing(waiter)


def wait_for_queue(etcd: EtcdClient, start: bytes, waiters: list[EtcdStream]) -> None:
    """Wait until the prefix has one key for each Lock call. A failed call raises its error."""

    def is_complete() -> bool:
        for waiter in waiters:
            if waiter.call.done() and waiter.call.exception():
                waiter.receive()
        return bool(etcd.call("Range", **prefix(start)).count == len(waiters))

    seconds_until(is_complete, f"a queue of {len(waiters)} waiters")


def test_a_lock_waiter_does_not_read_all_contenders(cluster, user):
    etcd = cluster.etcd(1, user)
    before = scan_seconds(cluster)
    etcd.call("Range", **NEWEST)
    whole_range = scan_seconds(cluster) - before
    with ExitStack() as stack:
        waiters = [stack.enter_context(join(etcd, b"jobs", lease)) for lease in range(0xA0, 0xAA)]
        wait_for_queue(etcd, b"jobs/a", waiters)
        time.sleep(0.5)
    wait_for_queue(etcd, b"jobs/a", [])
    assert scan_seconds(cluster) - before < 4 * whole_range


def test_a_lock_passes_in_order_of_arrival_whatever_the_lease_ids(cluster, user, seed):
    etcd = cluster.etcd(1, user)
    leases = random.Random(seed).sample(range(1 << 20, 1 << 21), 30)
    with ExitStack() as stack:
        waiters = []
        for lease in leases:
            waiters.append(stack.enter_context(join(etcd, b"queue", lease)))
            wait_for_queue(etcd, b"queue/", waiters)
        released = 0
        for waiter in waiters:
            lock = waiter.receive()
            assert lock.header.revision >= released
            released = etcd.call("Unlock", key=lock.key).header.revision
