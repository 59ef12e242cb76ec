"""Every request has a limit, takes linear CPU time, and stays within the node's memory.

This covers every HTTP route, Redis command and native method. With 512 of its most expensive
requests at once, a node answers probes and stays below the memory limit of the Kubernetes manifest.
"""

import re
import reprlib
import selectors
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPResponse
from pathlib import Path
from statistics import median

import pytest

from System.cluster import HTTP, REDIS, Cluster
from System.costly_requests import CASES, KEY, LARGE_KEYS, LARGE_VALUE, NATIVE, Case
from System.credentials import Credentials
from System.processes import ROOT, Failure, note, seconds_until
from System.resp import ErrorReply, RESPClient
from System.wire import Link, frame

CONCURRENT_REQUESTS = 512
# These errors depend on the stored value, so the request was within its limits.
VALUE_ERRORS = "value is not an integer|not a valid float|no such key"
# The cases that hold the most memory in each way.
SHORT_FLOODS = (
    "http-scan",
    "http-startSaga",
    "http-watch",
    "redis-exec",
    "redis-mget",
    "native-multiGet",
    "native-mutate-reads",
)


@pytest.fixture(scope="module")
def cluster(programs, port) -> Iterator[Cluster]:
    options = {"has_http": True, "has_redis": True, "flags": ["--http-api"], "partitions": 32}
    with Cluster(programs, port, size=1, **options) as one:
        one.start_all()
        one.kvctl.run("keyspace", "create", "redis", "--pinned")
        one.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        one.kvctl.run("keyspace", "create", "past", "--history")
        one.kvctl.run("keyspace", "create", "sets", "--mode", "ap", "--conflict", "set")
        for key in LARGE_KEYS[:2] * 2:
            assert one.http().send(f"PUT /v1/kv/past/{key}", LARGE_VALUE).status == 200
        for keyspace in ("default", "redis", "ap"):
            for key in (*LARGE_KEYS[: 4 if keyspace == "redis" else None], "k" * KEY):
                assert one.http().send(f"PUT /v1/kv/{keyspace}/{key}", LARGE_VALUE).status == 200
        # A watch of the longest key returns its value, so a tenth of the key gets a tenth of it.
        tenth = LARGE_VALUE[: len(LARGE_VALUE) // 10]
        assert one.http().send(f"PUT /v1/kv/default/{'k' * -(-KEY // 10)}", tenth).status == 200
        yield one


@pytest.fixture(scope="module")
def users(cluster) -> tuple[Credentials, Credentials]:
    """An admin, and a user without grants."""
    admin, stranger = cluster.add_user("root", "--role", "admin"), cluster.add_user("stranger")
    cluster.kvctl.using(user=admin).run("auth", "enable")
    return admin, stranger


def connect(cluster: Cluster, case: Case, user: Credentials):
    port = cluster.port(1, case.port)
    if case.port == HTTP:
        return user.connect(port)
    if case.port == REDIS:
        return RESPClient(port, user)
    return Link(port, user).greeted()


def request_bytes(case: Case, size: int, user: Credentials) -> bytes:
    data = case.build(size)
    return frame(data) if case.port == NATIVE else data.replace(b"TOKEN", user.token.encode(), 1)


def read_verdict(client, request: bytes) -> tuple[str, object]:
    if isinstance(client, Link):
        reply = client.receive()[1].data
        # A transaction that reads too much has the result 31.
        is_refused = reply[0] in (3, 8) or (reply[2], reply[30:31]) == (1, b"\x1f")
        verdict = {0: "ran", 7: "denied"}.get(reply[0], "failed")
        return "refused" if is_refused else verdict, reply[:200]
    if isinstance(client, RESPClient):
        reply = [client.read() for _ in re.findall(rb"\*\d+\r\n", request)][-1]
        if not isinstance(reply, ErrorReply) or re.search(VALUE_ERRORS, reply):
            return "ran", reprlib.repr(reply)
        return {"NOPERM": "denied", "ERR": "refused"}.get(reply.code, "failed"), reply
    with HTTPResponse(client) as response:
        response.begin()
        body = response.read()
    if response.status in (413, 422, 429) and b'"retryable":false' in body:
        return "refused", body
    verdicts = {403: "denied", **dict.fromkeys((200, 202, 204, 404, 409), "ran")}
    return verdicts.get(response.status, "failed"), body[:200]


def cpu_seconds_at_rest(cluster: Cluster) -> float:
    """The kernel adds a thread's latest CPU time only at a timer tick or when the thread stops.

    A reading just after a reply could therefore miss all the work for a small request.
    """
    threads = list(Path(f"/proc/{cluster.running[1].pid}/task").glob("*/stat"))
    deadline = time.monotonic() + 0.02
    for thread in threads:
        with suppress(FileNotFoundError, ProcessLookupError):
            while b") R " in thread.read_bytes() and time.monotonic() < deadline:
                time.sleep(0.0002)
    return cluster.cpu_seconds(1)


def send(cluster: Cluster, case: Case, size: int, user: Credentials, expected: set[str]) -> float:
    """Return the CPU seconds of the node."""
    request = request_bytes(case, size, user)
    with connect(cluster, case, user) as client:
        before = cpu_seconds_at_rest(cluster)
        getattr(client, "socket", client).sendall(request)
        try:
            verdict, detail = read_verdict(client, request)
        except Failure as error:
            verdict, detail = "refused" if "frame too long" in str(error) else "failed", error
        assert verdict in expected, f"size {size}: {detail!r}"
        return cpu_seconds_at_rest(cluster) - before


def test_the_table_is_complete(cluster, users):
    def names(port: int) -> set[str]:
        return {case.name.split()[0] for case in CASES if case.port == port}

    paths = cluster.http().get("/openapi.json").json["paths"].values()
    assert names(HTTP) == {route["operationId"] for path in paths for route in path.values()}
    with cluster.redis(user=users[0]) as redis:
        assert names(REDIS) == {description[0] for description in redis.call("COMMAND")}
    source = (ROOT / "Sources/Network/KVWire/Methods.swift").read_text()
    assert names(NATIVE) == set(re.findall(r"case (\w+) = 0x0\w{3}\n", source))


@pytest.mark.parametrize("case", CASES, ids=str)
def test_limit_and_cpu_time(cluster, users, case):
    for user in users:
        is_denied = case.needs_grant and user is users[1]
        verdict = "denied" if is_denied else "refused" if case.is_invalid else "ran"
        refusals = {"refused", "denied"} if is_denied else {"refused"}
        # Ten times the size takes a hundred times as long in a quadratic parser. Background work
        # adds time, so the medians count.
        sizes = [(-(-case.limit // 10), {verdict}), (case.limit, {verdict})]
        sizes.append((case.limit + 1, refusals))
        rounds = []
        for _ in range(20):
            rounds.append([send(cluster, case, size, user, expected) for size, expected in sizes])
            tenth, largest, beyond = map(median, zip(*rounds, strict=True))
            if len(rounds) >= 3 and max(largest, beyond) <= 25 * tenth + 0.005:
                break
        else:
            pytest.fail(f"CPU seconds: {tenth=}, {largest=}, {beyond=}")


def send_to_all(sockets: list[socket.socket], data: bytes) -> None:
    """The node may close a connection, or stop reading from it."""
    with selectors.DefaultSelector() as selector:
        for one in sockets:
            one.setblocking(False)
            selector.register(one, selectors.EVENT_WRITE, [memoryview(data)])
        while selector.get_map() and (ready := selector.select(5)):
            for key, _ in ready:
                rest = key.data.pop()
                with suppress(ConnectionError):
                    if rest := rest[key.fileobj.send(rest[: 256 << 10]) :]:
                        key.data.append(rest)
                if not key.data:
                    selector.unregister(key.fileobj)


def flood(cluster: Cluster, case: Case, user: Credentials) -> None:
    """All requests become complete at the same time, and no client reads its reply."""

    def is_idle() -> bool:
        before = cluster.cpu_seconds(1)
        time.sleep(0.2)
        return cluster.cpu_seconds(1) - before < 0.02

    request = request_bytes(case, case.limit, user)
    with ExitStack() as stack:
        clients = (connect(cluster, case, user) for _ in range(CONCURRENT_REQUESTS))
        sockets = [getattr(stack.enter_context(one), "socket", one) for one in clients]
        send_to_all(sockets, request[:-1])
        send_to_all(sockets, request[-1:])
        seconds_until(is_idle, "an idle node", 120)


@pytest.mark.parametrize(
    "case",
    [
        pytest.param(one, marks=[] if str(one) in SHORT_FLOODS else pytest.mark.full)
        for one in CASES
    ],
    ids=str,
)
def test_memory_and_probes(cluster, users, case):
    manifest = (ROOT / "deploy/kubernetes/kvstore.yaml").read_text()
    limit_mib = int(re.findall(r"limits: {memory: (\d+)Gi}", manifest)[0]) << 10
    probe_seconds = min(map(int, re.findall(r"timeoutSeconds: (\d+)", manifest)))
    monitor = cluster.http(user=users[0])
    cluster.reset_peak_memory(1)
    slowest = 0.0
    for user in users[: 2 if case.needs_grant else 1]:
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(flood, cluster, case, user)
            while not running.done():
                began = time.monotonic()
                assert monitor.get("/livez").status == 200
                slowest = max(slowest, time.monotonic() - began)
                time.sleep(0.05)
            running.result()
        seconds_until(lambda: not monitor.metric("kv_request_memory_bytes"), "an unused budget")
    peak = cluster.memory_mib(1, "VmHWM")
    note(f"  {case}: {peak:.0f} MiB, slowest probe {slowest:.2f} s")
    assert peak < limit_mib
    assert slowest < probe_seconds
