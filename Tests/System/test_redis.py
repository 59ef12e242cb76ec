"""The Redis port of three nodes, with unmodified clients and at its limits.

At full size, redis-cli, redis-py with its `Lock`, Django and Flask-Session see no error during six
leader kills. Further tests cover TLS, the examples and every command's permissions. One node serves
10,000 connections, which needs a limit of 16,000 open files.
"""

import importlib
import json
import resource
import select
import signal
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from System.cluster import HTTP, REDIS, Cluster
from System.credentials import PLAINTEXT, Credentials
from System.processes import (
    HOST,
    ROOT,
    Failure,
    attempt,
    run,
    seconds_until,
)
from System.redis_access import AccessTable
from System.resp import ErrorReply, encode
from System.tools import VIRTUAL_ENVIRONMENT

pytestmark = [
    pytest.mark.pypi,
    pytest.mark.debian("redis-tools", "nodejs", "node-redis"),
]

MIB = 1 << 20
# The maximum time to refuse a slow request, and the reason in that refusal.
SLOW_SECONDS = 15
TIMED_OUT = "request incomplete after"
# The maximum growth of a node's memory under stalled clients, who may buffer 256 MiB together.
GROWTH_MIB = 512
CONNECTIONS = 10_000
NODE_CLIENT_INFO = """
const client = require("redis").createClient({url: process.argv[1], name: "worker"});
client.connect().then(() => client.clientInfo()).then(JSON.stringify).then(console.log)
  .finally(() => client.quit());
"""
HTTP_OUTPUT = "cart: tea\nattempt 1: written\nattempt 2: rejected\ncart: tea,milk\n"
REDIS_OUTPUT = "greeting: hello\nvisits: 1\nbalances: 70 30\nlock: acquired\nlock: released\n"
EXAMPLES = {
    "python/with_http.py": HTTP_OUTPUT,
    "python/with_redis.py": REDIS_OUTPUT,
    "node/with-http.mjs": HTTP_OUTPUT,
    "node/with-redis.cjs": REDIS_OUTPUT,
}


@pytest.fixture(scope="module")
def applications():
    # The packages of this module exist only after the virtual environment has been created.
    return importlib.import_module("System.redis_applications")


def launch(programs: Path, port: int, is_secure: bool) -> Cluster:
    ports = {"has_http": True, "has_redis": True, "flags": ["--http-api"]}
    return Cluster(programs, port, is_secure=is_secure, has_audit_log=True, **ports)


@pytest.fixture
def cluster(programs, port):
    with launch(programs, port, is_secure=False) as cluster:
        yield cluster.start_all()


@pytest.fixture(scope="module")
def secure(programs, port):
    with launch(programs, port + 50, is_secure=True) as cluster:
        yield cluster.start_all()


@pytest.fixture(scope="module")
def user(secure):
    """A user of the secure cluster who may read and write every keyspace."""
    user = secure.add_user("application")
    secure.kvctl.run("grant", "application", "readwrite", "*")
    with secure.redis(1, user) as connection:
        assert "only an admin" in connection.call("get", "a"), "the reply for a missing keyspace"
    for keyspace in ("redis", "redis-1"):
        secure.kvctl.run("keyspace", "create", keyspace, "--pinned")
    return user


def url_of(cluster: Cluster, user=PLAINTEXT, node: int = 1, database: int = 0) -> str:
    address = f"{cluster.address(node, REDIS)}/{database}"
    if not user.authority:
        return f"redis://{address}"
    return f"rediss://:{user.token}@{address}?ssl_ca_certs={user.authority}"


def test_clients(cluster, applications):
    for index, application in enumerate(applications.APPLICATIONS.values()):
        application(url_of(cluster, node=index % 3 + 1))
    with cluster.redis() as connection:
        connection.call("set", "kept", "yes")
        applications.django_site(url_of(cluster, database=1), clears=True)
        assert connection.call("get", "kept") == "yes", "database 0 after a FLUSHDB in 1"
    stored = cluster.kvctl.run("get", "kept", "--keyspace", "redis")
    assert stored.strip() == "yes", "kvctl get"


def test_clients_parse_the_descriptions(cluster):
    url = url_of(cluster, database=3)
    expected = {"name": "worker", "laddr": cluster.address(1, REDIS), "db": 3, "multi": -1}
    expected |= {"flags": "N", "sub": 0, "idle": 0, "cmd": "client|info", "user": "default"}
    output = run("env", "NODE_PATH=/usr/share/nodejs", "node", "-e", NODE_CLIENT_INFO, url)
    assert json.loads(output).items() >= expected.items(), "node-redis"
    redis = importlib.import_module("redis")
    for protocol in (2, 3):
        with redis.from_url(url, protocol=protocol, client_name="worker") as client:
            assert client.client_info().items() >= expected.items(), "redis-py"
            assert client.client_list()[-1]["cmd"] == "client|list"
            assert client.role() == [b"master", 0, []]
            info = client.info()
        assert (info["arch_bits"], info["process_id"]) == (64, cluster.running[1].pid)
        assert 0 < info["used_cpu_user"] + info["used_cpu_sys"] <= cluster.cpu_seconds(1)
        assert info["used_memory"] < info["total_system_memory"]


def test_examples(cluster):
    run_examples(cluster, PLAINTEXT)


def test_examples_with_tls(secure, user):
    run_examples(secure, user)


def run_examples(cluster: Cluster, user: Credentials) -> None:
    files = (path for name in ("python", "node") for path in ROOT.glob(f"examples/{name}/*.*"))
    assert {f"{f.parent.name}/{f.name}" for f in files} == set(EXAMPLES), "the example programs"
    settings = ["NODE_PATH=/usr/share/nodejs", "no_proxy=*", f"KV_TOKEN={user.token}"]
    if user.authority:
        settings += [f"{v}={user.authority}" for v in ("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS")]
    http = f"http{'s' if user.authority else ''}://{cluster.address(1, HTTP)}"
    for name, output in EXAMPLES.items():
        with cluster.redis(1, user) as connection:
            connection.call("del", "visits")
        program = VIRTUAL_ENVIRONMENT / "bin/python" if name.endswith(".py") else "node"
        url = http if output == HTTP_OUTPUT else url_of(cluster, user)
        assert run("env", *settings, program, ROOT / "examples" / name, url) == output, name


def test_limits(cluster, is_short):
    with cluster.redis() as connection:
        assert connection.call("set", "large", b"v" * MIB) == "OK", "the largest value"
        for what, words in {
            "a large value": ("set", "large", b"v" * (MIB + 1)),
            "a large key": ("set", b"k" * 4097, 1),
            "an APPEND beyond the limit": ("append", "large", "v"),
            "a large offset": ("setrange", "large", 500 * MIB, "v"),
        }.items():
            assert type(connection.call(*words)) is ErrorReply, what
        assert connection.call("strlen", "large") == MIB, "the value after the refusals"
    for what, request in {
        "a bulk string of 1 GiB": b"*2\r\n$3\r\nget\r\n$1073741824\r\n",
        "two billion arguments": b"*2000000000\r\n",
        "nested arrays": b"*1\r\n" * 1000,
        "an endless line": b"a" * 70_000,
    }.items():
        expect_closed(cluster, PLAINTEXT, request, what)
    form = b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nset posted 1\r\n"
    expect_closed(cluster, PLAINTEXT, form, "an HTTP request", reply=b"")
    with cluster.redis() as connection:
        assert connection.call("get", "posted") is None, "a command in an HTTP body"
    writes = 5 if is_short else 50
    expect_bounded(cluster, "unread replies", encode("get", "large") * 2000, 4, writes)
    partial_request = encode("set", "large", b"v" * 7 * MIB)[:-10]
    expect_bounded(cluster, "incomplete requests", partial_request, 100, writes)


def test_connection_limit(cluster):
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with ExitStack() as stack:
        first = stack.enter_context(cluster.redis(2))
        assert first.call("config", "get", "maxclients")[1] == str(CONNECTIONS)
        before, others = cluster.memory_mib(2), []
        for _ in range(CONNECTIONS - 1):
            others.append(stack.enter_context(cluster.redis(2)))
            assert others[-1].call("ping") == "PONG", f"connection {len(others)}, {hard} files"
        assert first.call("set", "counter", 0) == "OK", "SET"
        for connection in others:
            connection.socket.sendall(encode("incr", "counter"))
        assert {connection.read() for connection in others} == set(range(1, CONNECTIONS))
        assert len(first.call("client", "list").splitlines()) == CONNECTIONS
        growth = cluster.memory_mib(2) - before
        print(f"{CONNECTIONS} connections: the node grew by {growth:.0f} MiB")
        assert growth < GROWTH_MIB
        with cluster.redis(2) as last:
            assert last.read() == "ERR max number of clients reached", "a connection too many"
        assert first.call("set", "small", 2) == "OK", "a write at the connection limit"
        assert cluster.http(2).get("/livez").status == 200, "a probe"


def test_slow_request(cluster):
    with cluster.redis() as connection:
        connection.socket.sendall(b"*2\r\n$4\r\necho\r\n$1000\r\n")
        began = time.monotonic()
        while not select.select([connection.socket], [], [], 0.7)[0]:
            assert time.monotonic() < began + SLOW_SECONDS, "a slow request was not refused"
            connection.socket.sendall(b"v")
        reply = connection.read()
        assert type(reply) is ErrorReply and TIMED_OUT in reply, "a slow request"


def expect_closed(
    cluster: Cluster,
    user: Credentials,
    request: bytes,
    what: str,
    reply: bytes = b"-ERR Protocol error",
) -> None:
    with cluster.redis(1, user) as connection:
        connection.socket.sendall(request)
        received = connection.read_until_closed()
    assert received.startswith(reply), what
    assert TIMED_OUT.encode() not in received, f"{what} was refused only by the request timeout"


def expect_bounded(
    cluster: Cluster, what: str, request: bytes, connections: int, writes: int
) -> None:
    """Send `request` on connections that then stall. Other clients must still be served."""
    peak = before = cluster.memory_mib(1)
    with ExitStack() as stack:
        for _ in range(connections):
            stalled = stack.enter_context(cluster.redis())
            stalled.socket.settimeout(0.1)
            # The node may stop reading, or close the connection.
            with suppress(TimeoutError, ConnectionError):
                stalled.socket.sendall(request)
        for _ in range(writes):
            time.sleep(0.1)
            with cluster.redis() as connection:
                assert connection.call("set", "small", 1) == "OK", f"a write beside {what}"
            peak = max(peak, cluster.memory_mib(1))
    print(f"{what}: the node grew by {peak - before:.0f} MiB")
    assert peak - before < GROWTH_MIB, f"the limit is {GROWTH_MIB} MiB"


def test_failover(cluster, applications, is_short):
    """The clients see no error and lose no write while the leader is killed."""
    for round_ in range(1 if is_short else 6):
        if round_:
            cluster.start_node(*set(cluster.ids) - set(cluster.running))
            cluster.kvctl.run("health", "--wait", "1m")
        with cluster.redis() as connection:
            assert connection.call("set", "counter", 0) == "OK", "SET"
        (receipt,) = cluster.kvctl.json("get", "counter", "-k", "redis", "--meta")
        leader = int(str(receipt["node"]).removeprefix("n"))
        kill_under_load(cluster, applications, leader, survivor=leader % 3 + 1)


def kill_under_load(cluster: Cluster, applications, leader: int, survivor: int) -> None:
    url, stop, rounds = url_of(cluster, node=survivor), threading.Event(), Counter[str]()

    def repeat(name: str, application: Callable[[str], None]) -> None:
        try:
            while not stop.is_set():
                application(url)
                rounds[name] += 1
        except Exception as error:
            stop.set()
            raise Failure(f"{name} failed on node {survivor}: {error!r}") from error

    def await_rounds(count: int) -> None:
        goals = {name: rounds[name] + count for name in loads}
        seconds_until(
            lambda: stop.is_set() or all(rounds[n] >= goal for n, goal in goals.items()),
            "the clients",
        )

    def count(_: str) -> None:
        assert counter.call("incr", "counter") == rounds["INCR"] + 1, "INCR"

    loads = {**applications.APPLICATIONS, "INCR": count}
    with cluster.redis(survivor) as counter, ThreadPoolExecutor(len(loads)) as pool:
        results = [pool.submit(repeat, *load) for load in loads.items()]
        try:
            await_rounds(1)
            cluster.stop_node(leader, signal.SIGKILL)
            await_rounds(2)
        finally:
            stop.set()
        for result in results:
            result.result()
    print(f"killed node {leader}, the leader; rounds without an error: {dict(rounds)}")


def test_tls(secure, user, applications):
    for application in applications.LIBRARIES.values():
        application(url_of(secure, user))
    cli = ["env", f"REDISCLI_AUTH={user.token}", "redis-cli", "-e", "-h", HOST]
    cli += ["-p", str(secure.port(1, REDIS))]
    assert run(*cli, "--tls", "--cacert", user.authority, "ping") == "PONG\n", "redis-cli"
    assert attempt(*cli, "ping")[0] != 0, "the node served a plaintext connection"
    with pytest.raises(ssl.SSLCertVerificationError):
        secure.redis(1, Credentials(secure.create_authority("foreign") / "ca.crt"))
    expect_closed(secure, secure.anonymous, b"*2\r\n$4\r\nauth\r\n$100000\r\n", "a large AUTH")


@pytest.mark.usefixtures("user")
def test_access(secure):
    with AccessTable(secure) as table:
        table.check()
        reader, editor = table.connection("reader"), table.connection("editor")
        secure.revoke_token("reader", table.users["reader"])
        assert reader.call("get", "app/a")[:6] == "NOAUTH", "GET with a revoked token"
        secure.kvctl.run("revoke", "editor", "readwrite", "redis", "--prefix", "app/")
        assert editor.call("get", "app/a")[:6] == "NOPERM", "GET after a revoked grant"
        secure.kvctl.run("user", "limit", "auditor", 10)
        auditor, began = table.connection("auditor"), time.monotonic()
        replies = [auditor.call("get", "app/a") for _ in range(20)]
        served = sum(not isinstance(reply, ErrorReply) for reply in replies)
        allowed = 11 + 10 * (time.monotonic() - began)
        assert 0 < served <= allowed, f"{served} requests passed a limit of 10 per second"
    denials = {r["user"] for r in secure.audit_records() if r["outcome"] == "denied"}
    assert "outsider" in denials, f"the audit log has denials only for {denials}"
    logs = "".join(path.read_text() for path in (*secure.folder.glob("audit-*"), secure.log))
    assert table.users["reader"].token[:-1] not in logs, "a log contains a token"
