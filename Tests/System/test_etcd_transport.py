"""The etcd port bounds malformed and costly streams, identifies certificates and stops cleanly.

The etcd port refuses oversized, deeply nested, slow and rapidly reset streams in bounded memory. A
certificate has only the rights of its user, and a stopping node sends GOAWAY.
"""

import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest

from System import http2
from System.cluster import ETCD, HTTP, Cluster
from System.credentials import PLAINTEXT, Credentials
from System.etcd_clients import EtcdClient, EtcdError
from System.http2 import HTTP2Client, frame, headers, message, reset
from System.processes import HOST, Failure, note, run, seconds_until

pytestmark = pytest.mark.etcd

RANGE, TXN, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn", "/etcdserverpb.Watch/Watch"
# A RangeRequest and a WatchRequest for the key "k".
GET, CREATE_WATCH = b"\x0a\x01k", b"\x0a\x03\x0a\x01k"
DENIED, EXHAUSTED, UNAVAILABLE = 7, 8, 14
Connect = Callable[[], HTTP2Client]


@pytest.fixture(scope="module")
def node(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, size=1, has_http=True, has_etcd=True) as one:
        one.start_all().etcd().call("Put", key=b"k", value=b"v")
        yield one


@pytest.fixture
def connect(node) -> Iterator[Connect]:
    """Open connections, and check afterwards that the node has released their resources."""
    node.reset_peak_memory(1)
    before = node.memory_mib(1)
    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(HTTP2Client(node.port(1, ETCD))))
    for name in ("kv_etcd_open_streams", "kv_request_memory_bytes"):
        await_metric(node, name, 0)
    assert node.etcd().call("Range", key=b"k").count == 1
    growth = node.memory_mib(1, "VmHWM") - before
    note(f"the node's memory grew by up to {growth:.0f} MiB")
    assert growth < 512


def await_metric(node: Cluster, name: str, value: int) -> None:
    seconds_until(lambda: node.http().metric(name) == value, f"{name} to be {value}")


def ended(node: Cluster, method: str, code: str) -> int:
    name = f'kv_etcd_calls_total{{method="{method}",code="{code}"}} '
    lines = node.http().get("/metrics").text.splitlines()
    return sum(int(line.removeprefix(name)) for line in lines if line.startswith(name))


def refusal(call: Callable[[], object]) -> EtcdError:
    with pytest.raises(EtcdError) as raised:
        call()
    return raised.value


def test_large_messages_pass_flow_control_up_to_the_limit(node):
    client, value = node.etcd(), bytes(range(256)) * 5000
    client.call("Put", key=b"large", value=value)
    assert client.call("Range", key=b"large").kvs[0].value == value
    error = refusal(lambda: client.call_raw(RANGE, bytes(3 << 20)))
    assert error.args == (EXHAUSTED, "grpc: received message larger than max (3145728 vs. 2097152)")


REFUSALS = {
    "oversized": (RANGE, [], message(1, b"", declared=0xFFFF_FFFF), "resource_exhausted"),
    "metadata": (RANGE, [("a", "b")] * 500, b"", "resource_exhausted"),
    "compressed": (RANGE, [], frame(http2.DATA, 0, 1, b"\1\0\0\0\1"), "unimplemented"),
    "truncated": (RANGE, [], frame(http2.DATA, http2.END_STREAM, 1, b"\0\0"), "internal"),
    "two requests": (RANGE, [], message(1, GET) * 2, "internal"),
    "bad timeout": (RANGE, [("grpc-timeout", "9" * 19 + "H")], b"", "internal"),
    "timeout": (WATCH, [("grpc-timeout", "50m")], b"", "deadline_exceeded"),
    "expired": (RANGE, [("grpc-timeout", "1n")], message(1, GET), "deadline_exceeded"),
    "grpc-web": (RANGE, [("content-type", "application/grpc-web")], b"", "invalid_argument"),
    "json": (RANGE, [("content-type", "application/grpc+json")], b"", "invalid_argument"),
    "wire type": (RANGE, [], message(1, GET + b"\x22\x01\x07"), "internal"),
    "unknown": ("/no/Method", [("grpc-timeout", "99999999H")], b"", "unimplemented"),
}


@pytest.mark.parametrize("case", REFUSALS)
def test_a_refusal_ends_only_its_stream(node, connect, case):
    path, metadata, body, code = REFUSALS[case]
    method = "unknown" if case == "unknown" else path
    client, before = connect(), ended(node, method, code)
    client.send(headers(1, path, *metadata), body)
    assert client.wait_for(http2.HEADERS).flags & http2.END_STREAM
    assert ended(node, method, code) == before + 1
    client.send(headers(3, RANGE), message(3, GET))
    assert client.wait_for(http2.DATA).stream == 3


def test_responses_name_the_accepted_encoding(node):
    for path in (RANGE, "/no/Method"):
        command = ["curl", "-si", "--noproxy", "*", "--http2-prior-knowledge", "-X", "POST"]
        command += ["-H", "content-type: application/grpc", f"{node.address(1, ETCD)}{path}"]
        assert "grpc-accept-encoding: identity" in run(*command)


def test_a_call_that_waits_for_a_leader_reports_its_deadline(programs):
    with Cluster(programs, has_http=True, has_etcd=True) as cluster:
        cluster.start_all().etcd().call("Put", key=b"k")
        client = cluster.enter_context(closing(HTTP2Client(cluster.port(1, ETCD))))
        for node in (2, 3):
            cluster.stop_node(node)
        # The deadlines are closer together than the checks of a connection's timeouts.
        for n in range(1, 40, 2):
            client.send(headers(n, RANGE, ("grpc-timeout", f"{200 + n}m")), message(n, GET))
        for _ in range(20):
            client.wait_for(http2.HEADERS)
        assert ended(cluster, RANGE, "deadline_exceeded") == 20


def test_the_authority_may_be_a_list_of_urls(connect):
    client = connect()
    client.send(headers(1, RANGE, authority="#initially=[http://a:1;http://b:2]"), message(1, GET))
    assert client.wait_for(http2.DATA).stream == 1


def test_gateway_calls_are_counted(node):
    before = [ended(node, RANGE, code) for code in ("ok", "invalid_argument")]
    node.gateway().call("kv/range", key=b"k")
    refusal(lambda: node.gateway().call("kv/range"))
    assert [ended(node, RANGE, code) - 1 for code in ("ok", "invalid_argument")] == before


def test_deep_nesting_is_refused(node):
    # TxnRequest.success and RequestOp.request_txn alternate, with lengths of three bytes.
    levels = [
        bytes([0x12 if size % 8 else 0x22, size & 127 | 128, size >> 7 & 127 | 128, size >> 14])
        for size in range(0, 800_000, 4)
    ]
    error = refusal(lambda: node.etcd().call_raw(TXN, b"".join(reversed(levels))))
    assert error.text == "etcdserver: too many operations in txn request"


def test_endless_headers_close_the_connection(connect):
    client = connect()
    client.send(headers(1, RANGE, flags=0), frame(http2.CONTINUATION, 0, 1) * 100)
    client.send(frame(http2.CONTINUATION, http2.END_HEADERS, 1))
    assert not client.ping()


def test_thousands_of_watches_can_be_cancelled_at_once(node, connect):
    client, streams = connect(), range(1, 4000, 2)
    client.send(*(headers(n, WATCH) + message(n, CREATE_WATCH) for n in streams))
    await_metric(node, "kv_etcd_open_streams", len(streams))
    client.send(*map(reset, streams), headers(4001, WATCH))
    assert client.ping()
    await_metric(node, "kv_etcd_open_streams", 1)


def test_rapid_resets_close_the_connection(connect):
    client = connect()
    for first in range(1, 2_000_000, 2000):
        streams = range(first, first + 2000, 2)
        client.send(*(headers(n, RANGE) + message(n, GET) + reset(n) for n in streams))
        if not client.ping():
            return
    pytest.fail("the connection survived a million resets")


@pytest.mark.parametrize("kind", ["incomplete requests", "unread responses"])
def test_buffers_stay_within_the_budget(node, connect, kind):
    node.etcd().call("Put", key=b"m", value=bytes(1 << 20))
    bystander, client = connect(), connect()
    before = node.http().metric("kv_connections_evicted_total")
    for n in range(1, 8000, 2):
        if kind == "incomplete requests":
            client.send(headers(n, RANGE), message(n, bytes(250_000), declared=1 << 20))
        else:
            client.send(headers(n, TXN), message(n, b"\x12\x05\x0a\x03\x0a\x01m"))
            client.wait_for(http2.HEADERS)
        # A ping after each request could outlast the time that an incomplete one gets.
        if (kind == "unread responses" or n % 128 == 1) and not client.ping():
            break
    assert node.http().metric("kv_connections_evicted_total") == before + 1
    assert bystander.ping()


def test_unread_ranges_are_refused_before_their_connection_is_closed(node, connect):
    node.etcd().call("Put", key=b"m", value=bytes(1 << 20))
    client, before = connect(), ended(node, RANGE, "resource_exhausted")
    for n in range(1, 600, 2):
        client.send(headers(n, RANGE), message(n, b"\x0a\x01m"))
        client.wait_for(http2.HEADERS)
    assert client.ping()
    assert ended(node, RANGE, "resource_exhausted") > before


@pytest.mark.full
def test_slow_clients_time_out_but_idle_watches_do_not(node, connect):
    in_headers, in_message, watcher = connect(), connect(), connect()
    watcher.send(headers(1, WATCH), message(1, CREATE_WATCH))
    in_headers.send(headers(1, RANGE, flags=0))
    in_message.send(headers(1, RANGE), headers(3, WATCH), message(3, b"a", declared=9))
    with PLAINTEXT.connect(node.port(1, ETCD), seconds=30) as silent:
        assert silent.recv(1) == b""
    assert in_headers.wait_for(http2.HEADERS) is None
    assert {in_message.wait_for(http2.RESET).stream for _ in range(2)} == {1, 3}
    assert watcher.wait_for(http2.PING).flags == 0
    assert node.http().metric("kv_etcd_open_streams") == 1


def certificate(cluster: Cluster, name: str) -> Credentials:
    run(cluster.programs / "kvctl", "certs", "add-user", cluster.certs, name)
    return replace(cluster.anonymous, certificate=cluster.certs / f"user-{name}.crt")


def test_a_certificate_has_only_the_rights_of_its_user(programs):
    with Cluster(programs, is_secure=True, has_etcd=True, has_audit_log=True) as cluster:
        cluster.start_all().etcd(1, cluster.admin).call("Put", key=b"secret")
        cluster.add_user("app")
        cluster.kvctl.run("grant", "app", "readwrite", "etcd", "--prefix", "app/")
        app = certificate(cluster, "app")
        for client, put in ((cluster.etcd(2, app), "Put"), (cluster.gateway(3, app), "kv/put")):
            cluster.wait_until(lambda c=client, p=put: c.call(p, key=b"app/1"))
            assert refusal(lambda c=client, p=put: c.call(p, key=b"secret")).code == DENIED
        seconds_until(
            lambda: (
                ("app", "denied") in {(r["user"], r["outcome"]) for r in cluster.audit_records()}
            ),
            "the audit record",
        )

        claim = replace(app, token_file=cluster.folder / "claim")
        claim.token_file.touch(0o600)
        claim.token_file.write_text("for:admin")
        with pytest.raises(Failure, match="invalid token"):
            cluster.kvctl.using(user=claim).run("whoami")
        foreign = replace(app, certificate=cluster.create_authority("other") / "user-admin.crt")
        for user, text in (
            (claim, "invalid auth token"),
            (foreign, "failed to connect"),
            (certificate(cluster, "ghost"), "permission denied"),
            (cluster.anonymous, "user name is empty"),
            (PLAINTEXT, "requires TLS"),
        ):
            assert text in refusal(lambda u=user: cluster.etcd(1, u).call("Range", key=b"a")).text

        for offers in (["h2", "http/1.1"], ["other", "h2"]):
            cluster.anonymous.context.set_alpn_protocols(offers)
            with cluster.anonymous.connect(cluster.port(1, ETCD)) as connection:
                assert isinstance(connection, ssl.SSLSocket)
                assert connection.selected_alpn_protocol() == offers[1]

        urls = {n: [f"https://{cluster.address(n, ETCD)}"] for n in cluster.ids}
        assert member_urls(cluster.etcd(2, app)) == urls
        with closing(cluster.etcd(2, app).stream("Watch", seconds=20)) as watch:
            watch.send(create_request={"key": b"app/1"})
            assert not watch.receive().canceled
            cluster.kvctl.run("user", "remove", "app")
            assert "etcdserver" in refusal(lambda: [watch.receive(), watch.receive()]).text


def test_a_reused_name_revives_no_certificate(programs):
    with Cluster(programs, size=1, is_secure=True, has_etcd=True) as cluster:
        cluster.start_all().add_user("app", "--role", "admin")
        app = certificate(cluster, "app")
        connected = [(cluster.etcd(1, app), "Put"), (cluster.gateway(1, app), "kv/put")]
        for client, put in connected:
            client.call(put, key=b"a")
        cluster.kvctl.run("user", "remove", "app")
        cluster.kvctl.run("user", "add", "app", "--no-token", "--role", "admin")
        for client, put in connected:
            assert refusal(lambda c=client, p=put: c.call(p, key=b"a")).code == DENIED
        run(programs / "kvctl", "certs", "renew", cluster.certs, "user-app")
        cluster.etcd(1, replace(app)).call("Put", key=b"a")


def member_urls(client: EtcdClient) -> dict[int, list[str]]:
    return {member.ID: list(member.clientURLs) for member in client.call("MemberList").members}


def test_each_keyspace_lists_its_own_ports(programs):
    with Cluster(programs) as cluster:
        first, second, other = (cluster.reserve_port() for _ in range(3))
        cluster.start_node(1, "--etcd", f"{HOST}:{first}", "--etcd", f"{HOST}:{other}=other")
        cluster.start_node(2, "--etcd", f"{HOST}:{second}")
        cluster.start_node(3)
        cluster.wait_ready()
        for ports in ([first, second], [other]):
            client = cluster.enter_context(closing(EtcdClient(ports[0])))
            assert client.call("Put", key=b"k").header.revision == 2
            urls = {n: [f"http://{HOST}:{port}"] for n, port in enumerate(ports, 1)}
            seconds_until(lambda c=client, urls=urls: member_urls(c) == urls, f"the URLs {urls}")


def test_operators_name_their_hosts(programs):
    with Cluster(programs, size=2, has_http=True, has_etcd=True) as cluster:
        urls = ["http://db1.example.test:2379", "https://[::1]:2379"]
        names = ["--etcd-advertise-url", ",".join(urls), "--allow-host", "LB.example.test"]
        cluster.start_node(1, "--http-api", *names)
        cluster.start_node(2)
        cluster.wait_ready()
        expected = {1: urls, 2: [f"http://{cluster.address(2, ETCD)}"]}
        seconds_until(lambda: member_urls(cluster.etcd(2)) == expected, "the advertised URLs")
        post = ["curl", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]
        gateway = ["-d", '{"key":"YQ=="}', f"{cluster.address(1, ETCD)}/v3/kv/put"]
        for request in (gateway, [f"{cluster.address(1, HTTP)}/v1/keyspaces"]):
            for header, status in (
                ("Host: db1.example.test:2379", "200"),
                ("Host: lb.example.test", "200"),
                ("Host: page.example.test", "403"),
                ("Origin: http://lb.example.test", "403"),
            ):
                assert run(*post, "-H", header, *request) == status, f"{header} {request}"


def test_a_stopping_node_sends_goaway_and_ends_its_watches(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster:
        watch = cluster.enter_context(closing(cluster.start_all().etcd().stream("Watch")))
        watch.send(create_request={"key": b"k"})
        assert watch.receive().created
        client = cluster.enter_context(closing(HTTP2Client(cluster.port(1, ETCD))))
        client.send(headers(5, RANGE), message(5, GET))
        assert client.wait_for(http2.DATA)
        cluster.stop_node(1)
        last_streams = [f.payload for f in client.frames() if f.kind == http2.GOAWAY]
        assert last_streams == [n.to_bytes(4) + bytes(4) for n in (2**31 - 1, 5)]
        error = refusal(watch.receive)
        assert error.args == (UNAVAILABLE, "the node is shutting down; use another node")


def test_a_call_that_crosses_the_first_goaway_is_refused(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster, ThreadPoolExecutor() as pool:
        client = cluster.enter_context(closing(HTTP2Client(cluster.start_all().port(1, ETCD))))
        stopped = pool.submit(cluster.stop_node, 1)
        assert client.wait_for(http2.GOAWAY)
        client.send(headers(1, RANGE), message(1, GET))
        client.send(frame(http2.PING, 1, 0, client.wait_for(http2.PING).payload))
        rest = {received.kind: received.payload for received in client.frames()}
        # If the node stopped waiting before the call arrived, its GOAWAY excludes the call.
        assert rest.get(http2.RESET) == (7).to_bytes(4) or rest[http2.GOAWAY] == bytes(8)
        assert http2.GOAWAY in rest and http2.HEADERS not in rest
        stopped.result()
