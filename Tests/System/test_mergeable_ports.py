"""Counter and set keyspaces on the HTTP, Redis and etcd ports of three real nodes.

The replies must be those of the manual, bad input must change nothing, and no listing may show the
key of a member's row. Grants on a prefix apply. With two nodes down, the level one still works.
"""

from typing import Any

import pytest

from System.cluster import Cluster
from System.http_client import HTTPClient
from System.processes import seconds_until
from System.resp import ErrorReply, RESPClient

# The Redis databases of the keyspaces redis-1 and redis-2.
COUNTERS, SETS = 1, 2
BINARY = {"member": "AP8=", "member_base64": True}


class API(HTTPClient):
    def __call__(self, line: str, body: Any = None, status: int = 200) -> Any:
        reply = self.send(line.replace(" ", " /v1/"), body)
        assert reply.status == status, f"{line[:100]}: {reply.status} {reply.body[:300]!r}"
        return reply.json

    def refuses(self, line: str, text: str, body: Any = None, status: int = 422) -> None:
        problem = self(line, body, status)
        assert problem["outcome"] == "rejected" and text in problem["detail"], problem

    def pages(self, line: str) -> list[Any]:
        pages = [self(line)]
        while token := pages[-1]["next"]:
            pages.append(self(f"{line}&token={token}"))
        return pages


@pytest.fixture(scope="module")
def cluster(programs, port):
    ports = {"has_http": True, "has_redis": True, "has_etcd": True, "etcd_keyspace": "likes"}
    with Cluster(programs, port, is_secure=True, **ports) as cluster:
        yield cluster.start_all("--http-api")


@pytest.fixture(scope="module")
def api(cluster):
    root = cluster.add_user("root", "--role", "admin")
    api = API(cluster.http().port, root)
    seconds_until(lambda: api.get("/v1/sagas").status == 200, "the admin's role")
    policies = {"likes": "counter", "carts": "set", "redis-1": "counter", "redis-2": "set"}
    for name, conflict in policies.items():
        created = api("POST keyspaces", {"name": name, "mode": "ap", "conflict": conflict}, 201)
        assert created["conflict"] == conflict
    for name in policies:
        seconds_until(lambda name=name: api.get(f"/v1/kv/{name}").status == 200, name)
    return api


def connect(cluster: Cluster, user: Any, database: int) -> RESPClient:
    client = cluster.enter_context(cluster.redis(1, user))
    assert client.call("SELECT", database) == "OK"
    return client


@pytest.fixture
def counters(cluster, api):
    client = connect(cluster, api.user, COUNTERS)
    assert client.call("FLUSHDB") == "OK"
    return client


@pytest.fixture
def sets(cluster, api):
    client = connect(cluster, api.user, SETS)
    assert client.call("FLUSHDB") == "OK"
    return client


def check(client: RESPClient, *cases: tuple[str, Any]) -> None:
    """Send one pipeline. An expected string that starts with "-" is the start of an error."""
    replies = client.pipeline(*(command for command, _ in cases))
    for (command, expected), reply in zip(cases, replies, strict=True):
        if isinstance(reply, ErrorReply):
            is_expected = str(expected)[:1] == "-" and reply.startswith(str(expected)[1:])
            assert is_expected, f"{command[:100]}: {reply}"
        else:
            assert reply == expected, command[:100]


def scan(client: RESPClient, command: list[str], *options: object) -> list[str]:
    cursor, found = client.call(*command, 0, *options)
    while cursor != "0":
        cursor, page = client.call(*command, cursor, *options)
        found += page
    return found


# --- HTTP ---


def test_http_counters(api):
    assert api("POST counters/likes/a?delta=5")["value"] == 5
    assert api("POST counters/likes/a?delta=-7&consistency=all")["value"] == -2
    assert api("GET kv/likes/a") == -2
    assert [(r["key"], r["value"]) for r in api("GET kv/likes")["records"]] == [("a", "-2")]
    assert api("POST batch-get/likes", {"keys": ["a"]})["records"][0]["value"] == "-2"

    api.refuses("PUT kv/likes/a", "does not support put", b"1")
    api.refuses("POST counters/likes/a?maximum=9", "no bounds")
    api.refuses("POST counters/likes/a?ttl=1m", "no time to live")
    api.refuses("POST counters/likes/a?delta=x", "invalid delta")
    api.refuses(f"POST counters/likes/a?delta={-(2**63)}", "out of range", status=409)
    reply = api.send("POST /v1/counters/likes/a", None, {"Idempotency-Key": "once"})
    assert reply.status == 422 and "Idempotency-Key" in reply.json["detail"], reply.text
    assert api("GET kv/likes/a") == -2

    assert [api("DELETE kv/likes/a")["existed"] for _ in range(2)] == [True, False]
    api("GET kv/likes/a", status=404)
    assert api("POST counters/likes/a")["value"] == 1
    assert api("DELETE kv/likes?prefix=a")["deleted"] == 1
    sloppy = {"name": "s", "mode": "ap", "conflict": "counter", "sloppy": True}
    api.refuses("POST keyspaces", "cannot be sloppy", sloppy)


def test_http_sets(api):
    cart = "sets/carts/u/7"
    assert api(f"GET {cart}") == {"members": [], "next": None}
    assert api(f"POST {cart}", {"add": ["tea", "tea", "", BINARY]}) == {"added": 3, "removed": 0}
    changes = {"add": ["tea", "milk"], "remove": ["", "absent"]}
    assert api(f"POST {cart}", changes) == {"added": 1, "removed": 1}
    api("POST sets/carts/u/70?ttl=1h", {"add": ["jam"], "remove": ["absent"]})

    members = [member for page in api.pages(f"GET {cart}?limit=2") for member in page["members"]]
    assert members == [BINARY, {"member": "milk"}, {"member": "tea"}]
    assert api(f"GET {cart}?member=%00%FF") == {**BINARY, "present": True}
    assert api(f"GET {cart}?member=") == {"member": "", "present": False}
    assert api(f"GET {cart}?count=true") == {"count": 3, "more": False, "next": None}
    counts = [(page["count"], page["more"]) for page in api.pages(f"GET {cart}?count=true&limit=2")]
    assert counts == [(2, True), (1, False)]
    assert "expires_at_ms" in api("GET sets/carts/u/70")["members"][0]

    records = [record for page in api.pages("GET kv/carts?limit=3") for record in page["records"]]
    shown = [(record["key"], record["value"]) for record in records]
    assert shown == [("u/7", "AP8="), ("u/7", "milk"), ("u/7", "tea"), ("u/70", "jam")]
    assert {r["key"] for r in api("GET kv/carts?keys_only=true")["records"]} == {"u/7", "u/70"}

    assert [page["deleted"] for page in api.pages(f"DELETE {cart}?limit=2")] == [2, 1]
    assert api("DELETE kv/carts?prefix=u/") == {"deleted": 1, "more": False, "next": None}
    api("POST sets/carts/brief?ttl=100ms", {"add": ["x"]})
    seconds_until(lambda: not api("GET sets/carts/brief?member=x")["present"], "the expiry")


def test_http_bad_input(api):
    for body, text in (
        ({}, "1 to 1024"),
        ({"add": [str(n) for n in range(1025)]}, "1 to 1024"),
        ({"add": "tea"}, "an array"),
        ({"add": ["tea", 7]}, "must be a string"),
        ({"add": [{"member": "!", "member_base64": True}]}, "base64"),
        ({"add": ["tea"], "remove": ["tea"]}, "both"),
        ({"add": ["tea", "x" * 4093]}, "too long"),
        ({"insert": ["tea"]}, "unknown"),
    ):
        api.refuses("POST sets/carts/bad", text, body)
    assert api("GET sets/carts/bad")["members"] == []
    assert api("POST sets/carts/bad", {"add": ["x" * 4092]})["added"] == 1
    assert api("DELETE sets/carts/bad")["deleted"] == 1

    for method, body in (("GET", None), ("POST", {"add": ["x"]}), ("DELETE", None)):
        api.refuses(f"{method} sets/carts/a%00b", "zero byte", body)
        api.refuses(f"{method} sets/carts/", "empty", body)
        api.refuses(f"{method} sets/carts/{'k' * 4096}", "too long", body)
        api.refuses(f"{method} sets/carts/a?consistency=session", "level session", body)
        api.refuses(f"{method} sets/absent/a", "does not exist", body, 404)
        for keyspace in ("likes", "default"):
            api.refuses(f"{method} sets/{keyspace}/a", "not a set keyspace", body)
    api.refuses("GET sets/carts/a?member=x&count=true", "cannot be used")
    api.refuses("GET sets/carts/a?token=00", "token")
    for line in ("GET kv", "PUT kv", "DELETE kv", "POST counters"):
        api.refuses(f"{line}/carts/a", "no plain values")


# --- Redis ---


def test_redis_counters(counters):
    check(
        counters,
        *(("INCR a", 1), ("INCRBY a 9", 10), ("DECR a", 9), ("DECRBY b 4", -4), ("GET a", "9")),
        *(("MGET b c a b", ["-4", None, "9", "-4"]), ("EXISTS a a c", 2), ("GET c", None)),
        *(("TYPE a", "string"), ("TYPE c", "none"), ("KEYS *", ["a", "b"]), ("DBSIZE", 2)),
        (f"INCRBY a {2**63 - 1}", "-ERR increment or decrement would overflow"),
        ("INCRBY a x", "-ERR value is not an integer"),
        *((f"{line} a 1", "-ERR unsupported") for line in ("SET", "EXPIRE", "INCRBYFLOAT")),
        *((f"{line} a 1", "-WRONGTYPE") for line in ("SADD", "LPUSH", "HGET")),
        ("MGET" + " a" * 1025, "-ERR too many keys"),
        *(("MULTI", "OK"), ("INCR a", "QUEUED"), ("EXEC", "-ERR MULTI cannot be atomic")),
        *(("GET a", "9"), ("DEL a a b c", 2), ("GET a", None), ("INCR a", 1)),
        *(("FLUSHDB", "OK"), ("DBSIZE", 0)),
    )


def test_redis_sets(sets):
    check(
        sets,
        *(("SADD s b a b", 2), ("SADD s a c", 1), ("SREM s b b x", 1), ("SADD s2 a", 1)),
        *(("SMEMBERS s", ["a", "c"]), ("SCARD s", 2), ("SMEMBERS x", []), ("SCARD x", 0)),
        *(("SISMEMBER s a", 1), ("SISMEMBER s b", 0), ("SMISMEMBER s a b a", [1, 0, 1])),
        *(("EXISTS s s x", 2), ("TYPE s", "set"), ("TYPE x", "none"), ("SSCAN x 0", ["0", []])),
        *(("KEYS *", ["s", "s2"]), ("KEYS s", ["s"]), ("DBSIZE", 2)),
        *(("SCAN 0 TYPE set", ["0", ["s", "s2"]]), ("SCAN 0 TYPE string", ["0", []])),
        *((line, "-WRONGTYPE") for line in ("GET s", "INCR s", "LLEN s", "ZADD s 1 a")),
        *((line, "-ERR unsupported") for line in ("SET s 1", "SPOP s", "EXPIRE s 9")),
        *(("SSCAN s x", "-ERR invalid cursor"), ("SSCAN s 0 TYPE set", "-ERR syntax")),
        *((f"{line} s\0a", "-ERR invalid key") for line in ("SCARD", "DEL s", "EXISTS")),
        (f"SADD s d {'x' * 4095}", "-ERR key or member too long"),
        ("SADD s" + " d" * 1025, "-ERR too many members"),
        *(("SCARD s", 2), ("DEL s s x", 1), ("EXISTS s", 0), ("RANDOMKEY", "s2")),
    )
    assert sets.call("SADD", "bytes", b"", b"\0\xff") == 2
    sets.exchange([["HELLO", 3]])
    assert sets.exchange([["SMEMBERS", "bytes"]]) == [(b"~", [(b"$", b""), (b"$", b"\0\xff")])]


def test_redis_set_of_several_pages(sets):
    members = [f"{n:04}" for n in range(1100)]
    for start in range(0, len(members), 50):
        assert sets.call("SADD", "large", *members[start : start + 50]) == 50
    check(sets, ("SADD a 1 2 3", 3), ("SADD large2 1", 1), ("SCARD large", len(members)))
    check(sets, ("SMEMBERS large", members), ("DBSIZE", 3), ("KEYS l*", ["large", "large2"]))
    assert scan(sets, ["SCAN"], "COUNT", 2) == ["a", "large", "large2"]
    assert scan(sets, ["SSCAN", "large"], "COUNT", 300) == members
    assert scan(sets, ["SSCAN", "large"], "MATCH", "10?7") == members[1007::10]
    check(sets, ("DEL large a", 2), ("KEYS *", ["large2"]), ("FLUSHDB", "OK"), ("DBSIZE", 0))


# --- All ports ---


def test_access(cluster, api, counters, sets):
    users = {}
    for permission in ("read", "readwrite"):
        users[permission] = cluster.add_user(permission)
        for keyspace in ("redis-1", "redis-2"):
            cluster.kvctl.run("grant", permission, permission, keyspace, "--prefix", "app/")
    reader, editor = (API(api.port, user) for user in users.values())
    seconds_until(lambda: editor.get("/v1/sets/redis-2/app/s").status == 200, "the grants")
    check(counters, ("INCR app/n", 1), ("INCR other", 1))
    check(sets, ("SADD app/s m", 1), ("SADD other m", 1))

    for client, key in ((reader, "app/s"), (editor, "other")):
        client(f"POST sets/redis-2/{key}", {"add": ["x"], "remove": ["m"]}, 403)
        client(f"DELETE sets/redis-2/{key}", status=403)
        client(f"POST counters/redis-1/{key}", status=403)
    for query in ("", "?count=true", "?member=m"):
        reader(f"GET sets/redis-2/app/s{query}")
        editor(f"GET sets/redis-2/other{query}", status=403)

    for database, key, reads, writes in (
        (COUNTERS, "app/n", ["GET %", "MGET app/n %", "EXISTS %"], ["INCR %", "DEL app/n %"]),
        (
            SETS,
            "app/s",
            ["SMEMBERS %", "SCARD %", "SSCAN % 0", "SISMEMBER % m", "EXISTS %", "TYPE %"],
            ["SADD % x", "SREM % m", "DEL app/s %"],
        ),
    ):
        reading, editing = (connect(cluster, user, database) for user in users.values())
        check(reading, *((line.replace("%", key), "-NOPERM") for line in writes))
        denied = [*reads, *writes, "KEYS *", "DBSIZE", "FLUSHDB"]
        check(editing, *((line.replace("%", "other"), "-NOPERM") for line in denied))
        check(editing, ("KEYS app/*", [key]))
        for client, lines in ((reading, reads), (editing, writes)):
            replies = client.pipeline(*(line.replace("%", key) for line in lines))
            assert not any(isinstance(reply, ErrorReply) for reply in replies), replies
    check(counters, ("MGET app/n other", [None, "1"]))
    check(sets, ("KEYS *", ["other"]), ("SMEMBERS other", ["m"]))


def test_etcd_refuses(cluster, api):
    for route, fields in (("kv/put", {"value": b"1"}), ("kv/range", {})):
        reply = cluster.gateway(1, api.user).send(route, key=b"a", **fields)
        assert reply.status == 400 and "has no history" in reply.text, reply.text


def test_dashboard_data(api):
    keyspaces = {keyspace["name"]: keyspace for keyspace in api("GET status")["keyspaces"]}
    for name, conflict in (("likes", "counter"), ("carts", "set")):
        assert keyspaces[name]["conflict"] == conflict
        assert set(keyspaces[name]["availability"]["write"]) == {"all", "quorum", "one"}


def test_without_a_majority(cluster, api, sets):
    for node in (2, 3):
        cluster.stop_node(node)
    seconds_until(lambda: api.get("/v1/kv/likes/n?timeout=1s").status == 503, "the outage")
    assert api("POST sets/carts/alone", {"add": ["a", "b"]}, 503)["outcome"] == "rejected"
    assert sets.call("SADD", "alone", "a", "b").code in ("TRYAGAIN", "LOADING")
    assert api("POST counters/likes/n?consistency=one")["value"] == 1
    alone = "sets/carts/alone?consistency=one"
    assert api(f"POST {alone}", {"add": ["c"]})["added"] == 1
    assert api(f"GET {alone}")["members"] == [{"member": "c"}]
    assert api(f"DELETE {alone}")["deleted"] == 1
