"""The HTTP API on real nodes.

One node without TLS checks the guards against web pages, and the limits. Three nodes with TLS and
authentication check the behavior of the routes, and the permissions of every route in
/openapi.json. Finally schemathesis generates requests from that document.

schemathesis must find no deviation, and a client that is generated from the document must read back
its bytes.
"""

import base64
import json
import re
import select
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any

import pytest

from System.cluster import HTTP, Cluster
from System.http_client import JSON, HTTPClient, Reply, next_event, read_reply
from System.processes import (
    HOST,
    WAIT_SECONDS,
    Failure,
    Nodes,
    attempt,
    note,
    run,
    seconds_until,
)
from System.tools import VIRTUAL_ENVIRONMENT

MIB = 1 << 20


class API(HTTPClient):
    """One user's view of one node. A path without a leading slash is relative to /v1/."""

    def open(self, line, body=None, headers=None):
        return super().open(line if " /" in line else line.replace(" ", " /v1/"), body, headers)

    def send(self, line, body=None, headers=None):
        reply = super().send(line, body, headers)
        assert "Access-Control" not in str(reply.headers), f"{line}: a CORS header"
        if 400 <= reply.status < 500:
            is_problem = reply.headers["Content-Type"] == "application/problem+json"
            assert is_problem, f"{line[:100]}: not a problem: {reply.body!r}"
            assert (reply.json["status"], reply.json["outcome"]) == (reply.status, "rejected")
        return reply

    def __call__(
        self, status: int, line: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> Reply:
        reply = self.send(line, body, headers)
        found = f"found {reply.status} {reply.body[:300]!r}"
        assert reply.status == status, f"{line[:100]}: expected status {status}, {found}"
        return reply


def saga(key: str, delta: int = 1) -> dict[str, Any]:
    step = {"name": "a", "add": {"keyspace": "cp", "key": key, "delta": "${n}", "minimum": 0}}
    return {"definition": {"name": "s", "inputs": ["n"], "steps": [step]}, "inputs": {"n": delta}}


# --- One node without TLS ---


@pytest.fixture(scope="module")
def single(programs, port):
    with Cluster(programs, port + 50, size=1, has_http=True) as cluster:
        yield cluster.start_all("--http-api")


def test_browsers(single):
    api = API(single.port(1, HTTP))
    api(200, "PUT kv/default/page", b"<script>1</script>", {"Content-Type": "text/html"})
    headers = api(200, "GET kv/default/page", None, {"Accept": "text/html"}).headers
    assert headers["Content-Type"] == "application/octet-stream"
    assert headers["X-Content-Type-Options"] == "nosniff"
    assert headers["Cross-Origin-Resource-Policy"] == "same-origin"
    assert "sandbox" in headers["Content-Security-Policy"], "no sandbox policy"
    # These names are only header values. Every request goes to the node on loopback.
    for name, value in (
        ("Origin", "http://page.example"),
        ("Origin", "null"),
        ("Sec-Fetch-Site", "cross-site"),
        ("Host", f"page.example:{api.port}"),
    ):
        for line in ("GET kv/default/page", "POST counters/default/n", "GET watch/default"):
            api(403, line, None, {name: value})
    api(405, "OPTIONS kv/default/page")
    api(415, "POST txn/default", b'{"then": []}', {"Content-Type": "text/plain"})
    api(404, "GET kv/default/n")


def test_limits(single):
    api = API(single.port(1, HTTP))
    api(200, "PUT kv/default/page", b"1")

    def refuses_head(line: str, length: int) -> None:
        """The node must respond although no byte of the body follows."""
        assert (
            api(413, line, None, {**JSON, "Content-Length": str(length)}).json["code"]
            == "too_large"
        )

    api(200, "PUT kv/default/large", b"x" * MIB)
    assert len(api(200, "GET kv/default/large").body) == MIB
    refuses_head("PUT kv/default/large", MIB + 1)
    refuses_head("POST txn/default", 1 << 40)
    refuses_head("POST sagas", MIB)
    api(422, "GET kv/default/" + "k" * 4097)
    api(422, "GET kv/$sagas/k")
    began = time.monotonic()
    for route in ("txn/default", "batch-get/default", "sagas"):
        api(400, f"POST {route}", b"[" * 200_000, JSON)
        api(413, f"POST {route}", b'{"then": [' + b"0," * 100_000 + b"0]}", JSON)
    # The limit of 8,192 elements does not depend on the size of the body.
    for status, zeros in ((422, 8188), (413, 8189)):
        api(status, "POST txn/default", b" " * MIB + b'{"then": [' + b"0," * zeros + b"0]}", JSON)
    api(400, "POST txn/default", b'{"then": [{"get": {"key": "\xff"}}]}', JSON)
    assert time.monotonic() < began + 10, "oversized JSON took more than 10 s to refuse"
    batch = api(200, "POST batch-get/default", {"keys": ["large"] * 1024}).json
    assert (len(batch["records"]), batch["more"]) == (4, True)

    slow = [socket.create_connection((HOST, api.port), WAIT_SECONDS) for _ in range(100)]
    for connection in slow:
        connection.sendall(b"PUT /v1/kv/default/slow HTTP/1.1\r\nContent-Length: 1000000\r\n")
    for connection in slow[::2]:
        connection.sendall(b"Host: localhost\r\n\r\nx")
    api(200, "GET kv/default/page")
    api(200, "GET /livez")
    for connection in slow:
        connection.close()
    api(404, "GET kv/default/slow")
    assert single.memory_mib(1, "VmHWM") < 600


GENERATED_CLIENT = """
import io, sys
from generated import Client
from generated.api.default import campaign, get, get_leader, put
from generated.types import File

client = Client(sys.argv[1], httpx_args={"trust_env": False})
for key, value in {"plain": b"", "a/b c+%?#é": bytes(range(256)) * 4096}.items():
    written = put.sync("default", key, client=client, body=File(io.BytesIO(value)), ttl="1h")
    assert written.key == key, written
    found = get.sync_detailed("default", key, client=client, with_ttl=True)
    assert found.parsed.payload.read() == value and int(found.headers["KV-TTL-Ms"]) > 0
campaign.sync("default", "generated", client=client, body=File(io.BytesIO(b"me")))
print(get_leader.sync("default", "generated", client=client).value)
"""


@pytest.mark.pypi
def test_generated_client(single):
    tools = VIRTUAL_ENVIRONMENT / "bin"
    (single.folder / "openapi.json").write_bytes(single.http().get("/openapi.json").body)
    (single.folder / "generator.json").write_text('{"post_hooks": []}')
    run(
        *("env", "-C", single.folder, tools / "openapi-python-client", "generate", "--meta=none"),
        *("--path=openapi.json", "--config=generator.json", "--output-path=generated"),
        "--fail-on-warning",
    )
    url = f"http://{single.address(1, HTTP)}"
    assert run("env", "-C", single.folder, tools / "python", "-c", GENERATED_CLIENT, url) == "me\n"


@pytest.fixture(scope="module", autouse=True)
def slow_body(single):
    """The seconds until the node ends a slow request, which runs beside the other tests."""

    def trickle() -> float:
        began = time.monotonic()
        with socket.create_connection((HOST, single.port(1, HTTP)), 1) as connection:
            connection.sendall(b"PUT /v1/kv/default/slow HTTP/1.1\r\nHost: localhost\r\n")
            connection.sendall(b"Content-Length: 1000\r\n\r\n")
            for _ in range(35):
                with suppress(TimeoutError):
                    with suppress(ConnectionError):
                        connection.sendall(b"x")
                        connection.recv(1)
                    return time.monotonic() - began
        raise Failure("a slow request was still open after 35 s")

    pool = ThreadPoolExecutor(1)
    yield pool.submit(trickle)
    # The request ends when the node is killed.
    pool.shutdown(wait=False)


# --- Three nodes with TLS and authentication ---


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, is_secure=True, has_http=True, has_audit_log=True) as cluster:
        yield cluster.start_all("--http-api")


@pytest.fixture(scope="module")
def api(cluster):
    """An admin's view of node 1."""
    root = cluster.add_user("root")
    cluster.kvctl.run("role", "assign", "admin", "root")
    api, other = (API(cluster.port(node, HTTP), root) for node in (1, 2))
    seconds_until(lambda: {n.send("GET sagas").status for n in (api, other)} == {200}, "roles")
    api(201, "POST keyspaces", {"name": "cp", "pinned": True})
    api(201, "POST keyspaces", {"name": "past", "history": True})
    other(201, "POST keyspaces", {"name": "ap", "mode": "ap", "conflict": "siblings"})
    api(201, "POST keyspaces", {"name": "sets", "mode": "ap", "conflict": "set"})
    return api


@pytest.fixture
def other(cluster, api):
    """The same admin's view of node 2."""
    return API(cluster.port(2, HTTP), api.user)


def test_records(api, other):
    key = "kv/cp/a/%00%ff+"
    first = api(200, f"PUT {key}", b"\xfe", {"If-None-Match": "*"}).headers["ETag"]
    failed = api(412, f"PUT {key}", b"x", {"If-None-Match": "*"})
    assert f'"{failed.json["current_version"]}"' == first
    found = other(200, f"GET {key}")
    assert (found.body, found.headers["ETag"]) == (b"\xfe", first)
    assert api(200, f"HEAD {key}").headers["ETag"] == first
    api(304, f"GET {key}", None, {"If-None-Match": f'"0", W/{first}'})
    record = api(200, "GET kv/cp?prefix=a/").json["records"][0]
    assert (base64.b64decode(record["key"]), record["value_base64"]) == (b"a/\0\xff+", True)
    keys = [{"key": record["key"], "key_base64": True}, "none"]
    found = api(200, "POST batch-get/cp", {"keys": keys})
    assert found.json == {"records": [record, {"key": "none", "value": None}], "more": False}
    api(200, f"PUT {key}", b"", {"If-Match": first})
    assert api(200, f"GET {key}").body == b""
    api(412, f"DELETE {key}", None, {"If-Match": first})
    assert api(200, f"DELETE {key}", None, {"If-Match": "*"}).json["existed"] is True
    assert api(404, f"GET {key}").json["code"] == "key_not_found"
    assert api(404, "GET kv/none/k").json["code"] == "not_found"

    session = api(200, "PUT kv/cp/s", b"1", {"KV-Session": "new"}).headers["KV-Session"]
    assert other(200, "GET kv/cp/s?consistency=session", None, {"KV-Session": session}).body == b"1"
    api(200, "PUT kv/cp/short?ttl=50ms", b"1")
    seconds_until(lambda: api.send("GET kv/cp/short").status == 404, "the expiry")
    assert api(200, "POST counters/cp/n?delta=5&ttl=1h").json["value"] == 5
    api(409, "POST counters/cp/n?delta=-6&minimum=0")
    assert api(200, "POST append/cp/n", b"0").json["length"] == 2
    transaction = {"compare": [{"key": "n", "number": 1}], "else": [{"get": {"key": "n"}}]}
    result = api(200, "POST txn/cp", transaction).json
    assert (result["succeeded"], result["results"][0]["value"]) == (False, "50")
    assert "expires_at_ms" in result["results"][0], "the counter does not expire"

    names = [f"p/{number}" for number in range(7)]
    for keyspace in ("default", "ap"):
        for name in names:
            api(200, f"PUT kv/{keyspace}/{name}", b"v")
        scan = f"GET kv/{keyspace}?prefix=p/&limit=3&descending=true&keys_only=true"
        pages = [api(200, scan).json]
        while pages[-1]["next"]:
            pages.append(other(200, f"{scan}&token={pages[-1]['next']}").json)
        assert [record["key"] for page in pages for record in page["records"]] == names[::-1]


def test_siblings(api, other):
    assert api(404, "GET kv/ap/cart").headers["KV-Context"], "no context for a missing key"
    api(200, "PUT kv/ap/cart", b"tea")
    other(200, "PUT kv/ap/cart", b"milk")
    found = api(300, "GET kv/ap/cart")
    assert sorted(sibling["value"] for sibling in found.json["siblings"]) == ["milk", "tea"]
    assert api(200, "POST batch-get/ap", {"keys": ["cart"]}).json["records"] == [found.json]
    api(422, "PUT kv/ap/cart", b"x", {"If-Match": "*"})
    api(200, "PUT kv/ap/cart", b"both", {"KV-Context": found.headers["KV-Context"]})
    found = other(200, "GET kv/ap/cart")
    assert found.body == b"both"
    api(200, "DELETE kv/ap/cart", None, {"KV-Context": found.headers["KV-Context"]})
    api(404, "GET kv/ap/cart")


def test_sagas(api, other):
    once = {"Idempotency-Key": "once"}
    assert api(202, "POST sagas", saga("sum"), once).json == {"id": "once", "existed": False}
    repeated = other(200, "POST sagas?wait=15s", saga("sum"), once).json
    assert (repeated["state"], repeated["existed"]) == ("completed", True)
    refused = api(409, "POST sagas", saga("sum", 2), once).json
    assert (refused["saga_id"], refused["saga_existed"]) == ("once", True)
    assert api(200, "POST sagas?wait=15s", saga("sum", -2)).json["state"] == "compensated"
    assert api(200, "GET kv/cp/sum").body == b"1"
    assert api(200, "GET sagas/once").json in api(200, "GET sagas").json["sagas"], "not listed"
    api(409, "POST sagas/once/abort")


def test_saga_conditions_and_bounds(api, cluster):
    def start(status, wait, name, **fields):
        credit = {"keyspace": "cp", "key": "purse${name}", "delta": 5, "minimum": 0}
        check = {"keyspace": "cp", "key": "permit", "if_present": True}
        steps = [
            {"name": "credit", "add": {**credit, "if_present": True}},
            {"name": "permit", "check": check, **fields},
        ]
        definition = {"name": "gift", "inputs": ["name"], "steps": steps}
        body = {"definition": definition, "inputs": {"name": name}}
        return api(status, f"POST sagas?wait={wait}", body).json

    assert "input 'name' is empty" in str(start(422, "15s", ""))
    missing = start(200, "15s", "0")
    assert missing["reason"] == "step 'credit' was refused: the record does not exist"
    api(404, "GET kv/cp/purse0")

    api(200, "PUT kv/cp/purse1", b"0")
    started = start(202, "0s", "1", retry={"times": 100})
    path = f"sagas/{started['id']}"
    seconds_until(lambda: api.send("GET kv/cp/purse1").body == b"5", "the credit")
    cluster.kvctl.run("incr", "purse1", "-5", "-k", "cp")
    api(200, f"POST {path}/abort")
    seconds_until(lambda: api(200, f"GET {path}").json["state"] == "resolved", "the end")
    assert api(200, f"GET {path}").json["steps"][0]["out_of_bounds"]
    listed = api(200, "GET sagas?resolved=true").json["sagas"]
    assert [saga["id"] for saga in listed] == [started["id"]]
    assert any(e.get("out_of_bounds") for e in cluster.kvctl.json("saga", "history", started["id"]))


def test_locks(api, other, cluster):
    lease = api(200, "POST leases/cp?key=web/1&ttl=1h").json["lease"]
    api(200, f"PUT kv/cp/web/1?lease={lease}", b"up")
    assert api(200, "GET kv/cp/web/1?with_ttl=true").headers["KV-Leased"] == "true"
    assert other(200, f"PUT leases/cp/{lease}").json["ttl_ms"] > 3_500_000, "not renewed"
    other(200, f"DELETE leases/cp/{lease}")
    api(404, f"GET leases/cp/{lease}")
    api(404, "GET kv/cp/web/1")

    def queued(count: int) -> None:
        scan = "GET kv/cp?prefix=locks/"
        seconds_until(lambda: len(api(200, scan).json["records"]) == count, f"{count} contenders")

    first = api(200, "POST locks/cp/job?ttl=1h").json["token"]
    other(409, "POST locks/cp/job?wait=50ms")
    # The endpoints and credentials must precede the `--`.
    command = cluster.kvctl.using(user=api.user).command(
        "lock", "job", "-k", "cp", "--wait", "50ms"
    )
    code, _, output = attempt(*command, "--", "true")
    assert code != 0 and "not acquired" in output, f"kvctl ignores the lock: {output}"
    with closing(other.open("POST locks/cp/job?ttl=1h&wait=15s")):
        queued(2)
    queued(1)
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(other, 200, "POST locks/cp/job?ttl=1h&wait=15s")
        queued(2)
        assert other(200, "GET locks/cp/job").json["token"] == first
        other(200, f"PUT locks/cp/job?token={first}")
        api(200, f"DELETE locks/cp/job?token={first}")
        second = waiter.result().json["token"]
    api(404, f"PUT locks/cp/job?token={first}")
    api(200, f"PUT kv/cp/out?fence=job={second}", b"new")
    api(412, f"PUT kv/cp/out?fence=job={first}", b"old")
    write = {"then": [{"put": {"key": "out", "value": "x"}}]}
    api(412, f"POST txn/cp?fence=job={first}&fence_key=out", write)
    assert (
        len(api(200, f"POST txn/cp?fence=job={second}&fence_key=out", write).json["results"]) == 1
    )
    api(200, f"DELETE locks/cp/job?token={second}")
    api(404, "GET locks/cp/job")


def test_tickets(api, other):
    path = "locks/default/fair"
    holder = api(200, f"POST {path}?ttl=1h&queue=true").json["token"]
    first, second, third = (
        api(202, f"POST {path}?ttl=1h&queue=true&wait={wait}").json["ticket"]
        for wait in ("0", "20ms", "0")
    )
    assert other(202, f"POST {path}?ticket={first}&wait=20ms").json["ticket"] == first
    assert other(202, f"PUT {path}?ticket={first}").json["ticket"] == first
    for line in (
        f"PUT kv/default/fenced?fence=fair={first}",
        f"PUT {path}?token={first}",
        f"DELETE {path}?token={first}",
        f"POST {path}?ticket={holder}",
        f"PUT {path}?token={holder}&ticket={first}",
        f"DELETE {path}",
    ):
        api(422, line)
    api(404, f"PUT {path}?token={first[1:]}")
    # A waiter that disconnects during a poll keeps its place.
    with closing(other.open(f"POST {path}?ticket={first}&wait=15s")) as poll:
        assert not select.select([poll.sock], [], [], 1)[0], "the poll did not wait"
    api(200, f"DELETE {path}?token={holder}")
    # The lock passes to the first waiter between two of its polls.
    api(202, f"POST {path}?ticket={second}&wait=20ms")
    token = api(200, f"POST {path}?ticket={first}").json["token"]
    with closing(other.open(f"POST {path}?ticket={second}&wait=15s")) as waiter:
        api(200, f"DELETE {path}?token={token}")
        token = read_reply(waiter).json["token"]
    api(204, f"DELETE {path}?ticket={third}")
    api(404, f"POST {path}?ticket={third}")
    api(200, f"DELETE {path}?token={token}")
    api(404, f"GET {path}")


def test_elections(api, other, cluster):
    path = "elections/default/boss"
    api(404, f"GET {path}")
    with closing(other.open("GET leaders/default/boss")) as connection:
        stream = connection.getresponse()
        assert next_event(stream)[1] == {"event": "vacant"}
        token = api(200, f"POST {path}?ttl=1h", b"\xff").json["token"]
        leader = {"token": token, "value": "/w==", "value_base64": True}
        assert next_event(stream)[1] == {"event": "leader", **leader}
        assert other(200, f"GET {path}").json == {"election": "boss", **leader}
        other(409, f"POST {path}", b"late")
        other(200, f"PUT {path}?token={token}")
        with Nodes() as programs:
            observe = cluster.kvctl.command("elect", "boss", "--observe", "-o", "json")
            programs.start(*observe, ready=f'"/w==","leader_base64":true,"token":{token}')
            rival = programs.start(*cluster.kvctl.command("elect", "boss", "kvctl"))
            scan = "GET kv/default?prefix=locks/%7Bboss"
            seconds_until(lambda: len(api(200, scan).json["records"]) == 2, "the second candidate")
            ticket = api(202, f"POST {path}?ttl=1h&queue=true", b"third").json["ticket"]
            api(200, f"DELETE {path}?token={token}")
            assert next_event(stream)[1]["value"] == "kvctl"
            rival.terminate()
            other(200, f"POST {path}?ticket={ticket}&wait=15s")
        assert next_event(stream)[1]["value"] == "third"
        api(204, f"DELETE {path}?ticket={ticket}")
        assert next_event(stream)[1] == {"event": "vacant"}
    api(422, "GET leaders/ap/boss")


@pytest.mark.parametrize("keyspace", ["default", "ap"])
def test_time_to_live(api, keyspace):
    path = f"kv/{keyspace}/lifetime"
    api(404, f"GET {path}?with_ttl=true")
    written = api(200, f"PUT {path}?ttl=1h", b"1")
    found = api(200, f"GET {path}?with_ttl=true", None, {"KV-Session": "new"})
    assert 3_500_000 < int(found.headers["KV-TTL-Ms"]) <= 3_601_000
    assert (found.body, found.headers["ETag"]) == (b"1", written.headers["ETag"])
    assert found.headers["KV-Session"], "no session token"
    api(200, f"PUT {path}/permanent", b"1")
    headers = api(200, f"GET {path}/permanent?with_ttl=true").headers
    assert (headers["KV-TTL-Ms"], headers["KV-Leased"]) == (None, None)


@pytest.mark.parametrize("keyspace", ["default", "ap"])
def test_prefix_deletion(api, other, cluster, keyspace, is_short):
    count = 600 if is_short else 20_000
    lines = [json.dumps({"key": f"old/{number}", "value": "v"}) for number in range(count)]
    (file := cluster.folder / "old.jsonl").write_text("\n".join(lines))
    cluster.kvctl.run("import", file, "-k", keyspace)
    # In the ap keyspace, old/0 now has siblings.
    for key in ("old/0", "old", "old0"):
        other(200, f"PUT kv/{keyspace}/{key}", b"w")
    for query in ("", "?prefix="):
        api(422, f"DELETE kv/{keyspace}{query}")
    line = f"DELETE kv/{keyspace}?prefix=old/"
    api(400, f"{line}&fence=job=1")
    replies = [api(200, f"{line}&limit=7").json]
    assert (replies[0]["deleted"], replies[0]["more"]) == (7, True)
    while replies[-1]["more"]:
        assert replies[-1]["next"], "an empty token would end a loop on it"
        replies.append(other(200, f"{line}&token={replies[-1]['next']}").json)
    note(f"  {count:,} keys in {len(replies)} requests")
    assert sum(reply["deleted"] for reply in replies) == count
    left = cluster.kvctl.json("scan", "old", "-k", keyspace)
    assert [record["key"] for record in left] == ["old", "old0"]


def test_watches(api, other, cluster):
    api(200, "PUT kv/cp/w/0", b"two\nlines")
    line = "GET watch/cp?prefix=w/&initial=true"
    with closing(api.open(line)) as connection:
        stream = connection.getresponse()
        assert stream.headers["Content-Type"] == "text/event-stream"
        assert [next_event(stream)[1]["event"] for _ in range(3)] == ["start", "existing", "listed"]
        api(200, "PUT kv/cp/w/1", b"1")
        position, event = next_event(stream)
        assert (event["event"], event["key"], event["value"]) == ("put", "w/1", "1")
        assert event["token"] == position
    api(200, "DELETE kv/cp/w/1")
    with Nodes() as programs:
        watch = cluster.kvctl.command("watch", "w/0", "--initial", "-k", "cp", "-o", "json")
        programs.start(*watch, ready="listed")
        printed = [json.loads(text) for text in programs.log.read_text().splitlines()]
    with closing(api.open("GET watch/cp?key=w/0&initial=true")) as connection:
        stream = connection.getresponse()
        sent = [next_event(stream)[1] for _ in range(3)][1:]
    assert [{**one, "token": ""} for one in sent] == [{**one, "token": ""} for one in printed]
    user = cluster.add_user("watcher")
    cluster.kvctl.run("grant", "watcher", "read", "cp")
    watcher = API(other.port, user)
    seconds_until(lambda: watcher.send("GET kv/cp/w/0").status == 200, "the grant")
    with closing(watcher.open(line, None, {"Last-Event-ID": position})) as connection:
        stream = connection.getresponse()
        assert [next_event(stream)[1]["event"] for _ in range(2)] == ["start", "delete"]
        cluster.revoke_token("watcher", user)
        assert next_event(stream)[1]["code"] == "permission_denied"
        assert stream.read() == b""
    watcher(401, line)
    api(422, "GET watch/cp?prefix=other", None, {"Last-Event-ID": position})
    api(422, "GET watch/ap")
    api(200, "GET watch/cp?key=idle&duration=100ms")


READERS, WRITERS = {"read", "readwrite"}, {"write", "readwrite"}
BOTH, ANYONE = READERS & WRITERS, READERS | WRITERS | {"nothing"}
# For each operation of /openapi.json, a request and the users besides the admin who may send it.
ACCESS: dict[str, tuple[str, Any, set[str]]] = {
    "put": ("PUT kv/cp/k", b"1", WRITERS),
    "get": ("GET kv/cp/k", None, READERS),
    "add": ("POST counters/cp/k", None, BOTH),
    "append": ("POST append/cp/k", b"1", BOTH),
    "delete": ("DELETE kv/cp/k", None, WRITERS),
    "deletePrefix": ("DELETE kv/cp?prefix=only/", None, BOTH),
    "changeSet": ("POST sets/sets/k", {"add": ["m"]}, BOTH),
    "getSet": ("GET sets/sets/k", None, READERS),
    "deleteSet": ("DELETE sets/sets/k", None, BOTH),
    "scan": ("GET kv/cp", None, READERS),
    "batchGet": ("POST batch-get/cp", {"keys": ["k"]}, READERS),
    "transaction": (
        "POST txn/cp",
        {"then": [{"get": {"key": "k"}}], "else": [{"delete": {"key": "k"}}]},
        BOTH,
    ),
    "startSaga": ("POST sagas", saga("sum"), BOTH),
    "getSaga": ("GET sagas/once", None, READERS),
    "listSagas": ("GET sagas", None, set()),
    "abortSaga": ("POST sagas/once/abort", None, WRITERS),
    "retrySaga": ("POST sagas/once/retry", None, set()),
    "skipSaga": ("POST sagas/once/skip", None, set()),
    "resolveSaga": ("POST sagas/once/resolve", None, set()),
    "signalSaga": ("POST sagas/once/signals/cp/s", {}, WRITERS),
    "claimTask": ("POST queues/cp/q/claim", None, BOTH),
    "renewTask": ("POST tasks/TOKEN/renew", None, BOTH),
    "completeTask": ("POST tasks/TOKEN/complete", {}, BOTH),
    "failTask": ("POST tasks/TOKEN/fail", {}, BOTH),
    "retryTask": ("POST tasks/TOKEN/retry", {}, BOTH),
    "grantLease": ("POST leases/cp?key=k", None, WRITERS),
    "getLease": ("GET leases/cp/1@k", None, READERS),
    "renewLease": ("PUT leases/cp/1@k", None, WRITERS),
    "revokeLease": ("DELETE leases/cp/1@k", None, WRITERS),
    "acquireLock": ("POST locks/cp/k", None, BOTH),
    "getLock": ("GET locks/cp/k", None, READERS),
    "renewLock": ("PUT locks/cp/k?token=1", None, BOTH),
    "releaseLock": ("DELETE locks/cp/k?token=1", None, BOTH),
    "campaign": ("POST elections/cp/e", b"v", BOTH),
    "getLeader": ("GET elections/cp/e", None, READERS),
    "renewLeadership": ("PUT elections/cp/e?token=1", None, BOTH),
    "resign": ("DELETE elections/cp/e?token=1", None, BOTH),
    "observeLeader": ("GET leaders/cp/e?duration=1ms", None, READERS),
    "watch": ("GET watch/cp?key=k&duration=1ms", None, READERS),
    "getRevision": ("GET revisions/past", None, READERS | WRITERS),
    "getHistory": ("GET history/past/k", None, READERS),
    "compactHistory": ("POST revisions/past/compact?revision=1", None, WRITERS),
    "createKeyspace": ("POST keyspaces", {"name": "new"}, set()),
    "listKeyspaces": ("GET keyspaces", None, ANYONE),
    "getKeyspace": ("GET keyspaces/cp", None, ANYONE),
    "dropKeyspace": ("DELETE keyspaces/new", None, set()),
}


def test_access(api, cluster):
    admin = api
    admin(200, "POST sagas?wait=15s", saga("sum"), {"Idempotency-Key": "once"})
    task = {"name": "t", "task": {"keyspace": "cp", "queue": "q"}, "compensate": "none"}
    admin(202, "POST sagas", {"definition": {"name": "t", "steps": [task]}})
    token = admin(200, "POST queues/cp/q/claim?wait=15s&ttl=1h").json["token"]
    # A deletion by prefix needs the permission to write only if it finds a key.
    admin(200, "PUT kv/cp/only/1", b"1")
    anonymous = API(admin.port, cluster.anonymous)
    paths = anonymous(200, "GET /openapi.json").json["paths"]
    names = {operation["operationId"] for path in paths.values() for operation in path.values()}
    assert names == set(ACCESS), f"routes without a row, or the reverse: {names ^ set(ACCESS)}"
    users = {name: API(admin.port, cluster.add_user(name)) for name in sorted(ANYONE)}
    for name in ("read", "write", "readwrite"):
        for keyspace in ("past", "sets", "cp"):
            cluster.kvctl.run("grant", name, name, keyspace)
    seconds_until(lambda: users["readwrite"].send("GET kv/cp").status == 200, "the grants")
    basic = base64.b64encode(f"root:{admin.user.token}".encode()).decode()
    for pattern, body, permitted in ACCESS.values():
        line = pattern.replace("TOKEN", token)
        anonymous(401, line, body)
        for header in (f"Bearer {admin.user.token[:-4]}0000", f"Basic {basic}"):
            anonymous(401, line, body, {"Authorization": header})
        for name, client in (*users.items(), ("admin", admin)):
            reply = client.send(line, body)
            is_permitted = name in permitted or name == "admin"
            expected = (200, 201, 202, 204, 404, 409) if is_permitted else (403,)
            assert reply.status in expected, f"{line} as {name}: {reply.status} {reply.body!r}"
    denied = [record for record in cluster.audit_records() if record.get("user") == "nothing"]
    assert denied, "the audit log has no denial of the user 'nothing'"

    cluster.kvctl.run("user", "limit", "read", 1)
    limited = users["read"]
    seconds_until(lambda: limited.send("GET kv/cp/n?timeout=300ms").headers["Retry-After"], "429")


# A schema cannot express the rules that depend on the keyspace or on several parameters, so a
# request that matches it can still get status 412 or 422. The fixed times keep requests short.
SCHEMATHESIS = """
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "3xx", "404", "409", "412", "422", "429"]
[parameters]
"path.keyspace" = "{keyspace}"
"query.timeout" = "10s"
"query.duration" = "1ms"
"query.wait" = "10ms"
"""


@pytest.mark.pypi
def test_schema(api, cluster, is_short, seed):
    examples = 2 if is_short else 10
    # The short form shares the cores with a simulation, which slows the generation of examples.
    short = ["--phases", "fuzzing", "--seed", seed, "--suppress-health-check", "too_slow"]
    # The routes of keyspaces come last, because they can drop the others' keyspaces.
    for keyspace, selection in (
        ("cp", "--exclude-path-regex=^/v1/keyspaces"),
        ("ap", "--include-path-regex=^/v1/(kv|batch-get)/"),
        ("sets", "--include-path-regex=^/v1/sets/"),
        ("past", "--include-path-regex=^/v1/(history|revisions)"),
        ("cp", "--include-path-regex=^/v1/keyspaces"),
    ):
        config = cluster.folder / "schemathesis.toml"
        config.write_text(SCHEMATHESIS.format(keyspace=keyspace))
        code, output, errors = attempt(
            *("env", "-C", cluster.folder, f"NO_PROXY={HOST}", f"no_proxy={HOST}"),
            *(VIRTUAL_ENVIRONMENT / "bin/schemathesis", "--config-file", config, "run"),
            *(f"https://{HOST}:{api.port}/openapi.json", "--tls-verify", api.user.authority),
            *("--header", f"Authorization: Bearer {api.user.token}", "--checks", "all"),
            *("--max-examples", examples, "--max-redirects", 0, "--no-color", selection),
            *(short if is_short else []),
            seconds=600 + 30 * examples,
        )
        assert code == 0, f"schemathesis exited with {code}:\n{output}{errors}"
        note(f"  {keyspace}, {selection}: " + "".join(re.findall(r"\d+ generated.*", output)))


# This is the last test of the three nodes, because it stops two of them.
def test_outage(api, cluster):
    # schemathesis may have dropped the keyspace.
    api.send("POST keyspaces", {"name": "cp"})
    cluster.stop_node(3)
    api(200, "PUT kv/cp/k?timeout=10s", b"1")
    cluster.stop_node(2)
    reply = api.send("PUT kv/cp/k?timeout=300ms", b"2")
    found = (reply.status, reply.json["outcome"])
    assert found in ((503, "rejected"), (504, "unknown")), f"without a quorum: {reply.body!r}"


def test_slow_body(slow_body):
    """A body that trickles in must not extend the 30 s that a request may take."""
    assert slow_body.result() > 29, "the request ended before its time limit"
