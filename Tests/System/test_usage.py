"""`keyspace ls`, `top` and the dashboard find known sizes and hot keys, within the grants."""

import signal
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from System.cluster import Cluster
from System.kvctl import Kvctl
from System.processes import require, seconds_until
from System.wire import Link

LOAD_REQUEST = bytes.fromhex("020b 00 00")
KINDS = {"cp": [], "ap": ["--mode", "ap"], "pinned": ["--pinned"], "history": ["--history"]}
# kvbench's keys have 16 bytes.
KEY_BYTES, VALUE_BYTES = 16, 1000


@pytest.fixture(scope="module")
def cluster(programs: Path, port: int) -> Iterator[Cluster]:
    ports: dict[str, Any] = {"has_http": True, "has_redis": True, "has_etcd": True}
    with Cluster(programs, port, flags=["--http-api"], **ports) as nodes:
        yield nodes.start_all()


def sizes(kvctl: Kvctl) -> dict[str, tuple[Any, Any]]:
    return {row["name"]: (row["keys"], row["bytes"]) for row in kvctl.json("keyspace", "ls")}


def hot_keys(top: Any) -> list[str]:
    return [row["key"] for row in top["keys"]]


def operations(cluster: Cluster) -> Counter[tuple[bytes, str]]:
    """Sum the counts in the nodes' reports. They are exact at a low rate, unlike the rates."""
    counts: Counter[tuple[bytes, str]] = Counter()
    for node in cluster.ids:
        with Link(cluster.port(node)) as link:
            reply = link.greeted().call(LOAD_REQUEST)
        for _ in range(reply.take("3xII")[1]):
            reply.take("IH")
            key = reply.blob("H")
            _, reads, writes = reply.take("QQQ")
            counts.update({(key, "read"): reads, (key, "write"): writes})
    return counts


def await_size(cluster: Cluster, name: str, keys: int, size: int, factor: float) -> None:
    def probe() -> None:
        found = sizes(cluster.kvctl)[name]
        pairs = zip(found, (keys, size), strict=True)
        is_close = all(a is not None and b / factor <= a <= b * factor for a, b in pairs)
        require(is_close, f"{name} has {found}, expected {keys, size}")
        print(name, found, "for", (keys, size))

    cluster.wait_until(probe)


def test_every_port_is_counted_once(cluster):
    kvctl, http, gateway = cluster.kvctl, cluster.http(2), cluster.gateway(3)
    kvctl.run("keyspace", "create", "carts", "--mode", "ap")
    with cluster.redis(1) as redis:
        redis.call("PING")
        seconds_until(lambda: gateway.send("kv/range", key=b"start").status == 200, "the etcd port")
        redis.pipeline(*["HSET redis f v"] * 8, *["HGET redis f"] * 16)
    for _ in range(4):
        assert http.send("PUT /v1/kv/carts/http", b"1").status < 300
        gateway.call("kv/put", key=b"etcd", value=b"1")
    for _ in range(2):
        kvctl.run("put", "native\x1b[2J", "1")
    (top,) = kvctl.json("top")
    rows = {row["key"]: row for row in top["keys"]}
    counts = operations(cluster)
    assert (counts[b"redis", "read"], counts[b"redis", "write"]) == (16, 8)
    assert [counts[key, "write"] for key in (b"http", b"etcd", b"native\x1b[2J")] == [4, 4, 2]
    assert rows["redis"]["reads_per_second"] > rows["redis"]["writes_per_second"] > 0
    assert rows["http"]["keyspace"] == "carts" and top["missing_nodes"] == []
    assert rows["http"]["partition"] == kvctl.json("where", "http", "-k", "carts")[0]["partition"]
    assert "native\\x1b[2J" in kvctl.run("top")

    status = http.get("/v1/status").json
    assert hot_keys(status["top"])[0] == "redis" and status["cluster_version"] >= 3
    rebound = http.send("GET /v1/status", headers={"Host": "rebound.example"}).json
    assert rebound["top"]["keyspaces"] and not rebound["top"]["keys"]

    def puts() -> int:
        pages = [cluster.http(node).get("/v1/activity").json for node in cluster.ids]
        return sum(second["put"] for page in pages for second in page["seconds"])

    seconds_until(lambda: puts() >= 6, "the history of the charts")


def test_a_hot_key_is_found_under_load(cluster, is_short):
    cluster.kvctl.run("keyspace", "create", "skewed")
    load = ["--op", "put", "--distribution", "zipfian", "--keys", 1000, "-k", "skewed"]
    cluster.kvbench(*load, "--warmup", 0, "--seconds", 1 if is_short else 12)
    (top,) = cluster.kvctl.json("top")
    # The most frequent of 1,000 keys gets 13 % of the requests.
    assert top["keyspaces"][0]["keyspace"] == top["keys"][0]["keyspace"] == "skewed"
    share = top["keys"][0]["writes_per_second"] / top["keyspaces"][0]["writes_per_second"]
    assert 0.08 < share < 0.2, top


def test_sizes(cluster, is_short):
    keys = 100 if is_short else 100_000
    size = keys * (KEY_BYTES + VALUE_BYTES)
    for name, flags in KINDS.items():
        cluster.kvctl.run("keyspace", "create", name, *flags)
        load = ["--op", "get", "--keys", keys, "--value-size", VALUE_BYTES, "-k", name]
        mode = "ap" if name == "ap" else "cp"
        cluster.kvbench(*load, "--mode", mode, "--warmup", 0, "--seconds", "50ms", may_fail=True)
        await_size(cluster, name, keys, size, 1.1 if is_short else 2)
    cluster.kvctl.run("compact")
    for name in KINDS:
        await_size(cluster, name, keys, size, 2)
        # This prefix has a tenth of the keys.
        for digit in range(7):
            prefix = f"key-{digit * keys // 10:012}"[: 1 - len(str(keys // 10))]
            cluster.kvctl.run("del", prefix, "--prefix", "-k", name)
        # A history keyspace retains the deleted values.
        await_size(cluster, name, keys * 3 // 10, size if name == "history" else size * 3 // 10, 2)


def test_redis_collections_count_for_their_database(cluster):
    with cluster.redis(1) as redis:
        redis.call("SELECT", 1)
        for pushed in range(10, 201, 10):
            assert redis.call("RPUSH", "list", *["x" * 100] * 10) == pushed
        await_size(cluster, "redis-1", 1, 20_000, 1.5)
        redis.call("DEL", "list")
    await_size(cluster, "redis-1", 0, 0, 1)


def test_sizes_are_unknown_without_a_majority(cluster):
    cluster.kvctl.run("put", "kept", "1")
    cluster.stop_node(3, signal.SIGKILL)
    seconds_until(lambda: sizes(cluster.kvctl)["default"][0], "a size despite one failed node")
    code, _, errors = cluster.kvctl.using(timeout="500ms").attempt("top")
    assert code == 0 and "the load of n3 is missing" in errors
    cluster.stop_node(2, signal.SIGKILL)
    hasty = cluster.kvctl.using(timeout="500ms")
    seconds_until(lambda: sizes(hasty)["default"] == (None, None), "an unknown size")


def test_an_open_port_without_the_api_shows_no_key(programs):
    with Cluster(programs, size=1, has_http=True) as cluster:
        cluster.start_all().kvctl.run("put", "secret", "1")
        reply = cluster.http().get("/v1/status")
        assert reply.json["top"]["keyspaces"] and "secret" not in reply.text


def test_grants_hide_keys(programs):
    with Cluster(programs, size=1, is_secure=True, has_http=True) as cluster:
        admin = cluster.start_all().kvctl
        users = {
            "tenant": cluster.add_user("tenant"),
            "watcher": cluster.add_user("watcher", "--role", "monitor"),
            "both": cluster.add_user("both", "--role", "monitor"),
            "root": cluster.add_user("root", "--role", "admin"),
        }
        for name in ("tenant", "both"):
            admin.run("grant", name, "read", "default", "--prefix", "app/")
        for key in ("secret", "secret", "app/1"):
            admin.run("put", key, "1")
        expected = {"tenant": ["app/1"], "watcher": [], "both": ["app/1"]}
        for name, keys in {"root": ["secret", "app/1"], **expected}.items():
            kvctl = admin.using(user=users[name])
            assert hot_keys(kvctl.json("top")[0]) == keys, name
            assert sizes(kvctl)["default"] == ((None, None) if name == "tenant" else (2, 13))
            reply = cluster.http(1, users[name]).get("/v1/status")
            if name == "tenant":
                assert reply.status == 403
                continue
            assert hot_keys(reply.json["top"]) == keys, name
            assert reply.json["nodes"][0]["certificate_expires_ms"] > reply.json["collected_ms"]


@pytest.mark.full
@pytest.mark.last_release
def test_an_earlier_release_has_unknown_sizes(programs, old_programs):
    with Cluster(old_programs, size=1) as cluster:
        kvctl = cluster.start_all().kvctl.using(programs=programs)
        assert sizes(kvctl) == {"default": (None, None)}
        code, _, errors = kvctl.attempt("top")
        assert code and "upgrade" in errors
