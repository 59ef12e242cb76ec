"""The clients and ports of node 1, while the other four nodes hang.

`kvctl` and the ports of an isolated node accept and mark held writes, also after a restart. A
session read returns no older value.
"""

import signal
import time

import pytest

from System.cluster import Cluster
from System.processes import seconds_until


@pytest.fixture(scope="module")
def cluster(programs, port):
    flags = ("--http-api", "--held-limit", "1MiB")
    ports = {"has_http": True, "has_redis": True}
    with Cluster(programs, port, 5, is_secure=True, flags=flags, **ports) as cluster:
        yield cluster.start_all()


@pytest.fixture(scope="module")
def isolated(cluster):
    """Return a user, and a key without a replica on node 1. The ports have an outdated map."""
    kvctl = cluster.kvctl
    kvctl.run("keyspace", "create", "redis", "--mode", "ap", "--level", "one")
    user = cluster.add_user("ann", "--role", "admin")
    http = cluster.http(1, user)
    seconds_until(lambda: http.send("PUT /v1/kv/redis/x", b"").status == 200, "the user")
    carts = {"name": "carts", "mode": "ap", "conflict": "siblings", "sloppy": True}
    assert http.send("POST /v1/keyspaces", carts).json["sloppy"]
    strict = ("old", "-k", "redis", "--consistency", "all", "--meta")
    keys = (f"{{{number}}}" for number in range(99))
    key = next(k for k in keys if 1 not in kvctl.json("put", k, *strict)[0]["answered"])
    assert "held" not in http.send(f"PUT /v1/kv/redis/{key}", b"old").json
    with cluster.redis(1, user) as redis:
        assert redis.call("SET", key, "old") == "OK"
    kvctl.run("keyspace", "set", "redis", "--sloppy")
    time.sleep(1)  # ClientLimits.localMapAge
    for node in range(2, 6):
        cluster.running[node].send_signal(signal.SIGSTOP)
    yield user, key
    for node in range(2, 6):
        cluster.running[node].send_signal(signal.SIGCONT)


@pytest.mark.parametrize("restarts", [False, True])
def test_the_ports_accept_writes(cluster, isolated, restarts):
    user, key = isolated
    if restarts:
        cluster.stop_node(1, signal.SIGKILL)
        cluster.start_node(1)
    http = cluster.http(1, user)
    for line in (f"PUT /v1/kv/redis/{key}?", f"DELETE /v1/kv/redis/{key}?"):
        reply = http.send(line + "timeout=10s")
        assert reply.json.get("held"), reply.text
    with cluster.redis(1, user) as redis:
        assert redis.call("SET", key, "new") == "OK"
        assert redis.call("DEL", key).code == "LOADING"
    assert http.send(f"PUT /v1/kv/carts/{key}?consistency=one", b"tea").json["held"]


def test_kvctl_reports_held_writes(cluster, isolated):
    _, key = isolated
    assert cluster.kvctl.json("del", key, "-k", "redis")[0]["held"]
    code, output, errors = cluster.kvctl.attempt("put", key, "new", "-k", "redis", "--meta")
    assert (code, output) == (0, "OK\n")
    assert "node 1 holds the write" in errors and "held by n1" in errors
    records = cluster.folder / "records.jsonl"
    records.write_text(f'{{"key": "{key}", "value": "new"}}\n')
    code, output, errors = cluster.kvctl.attempt("import", records, "-k", "redis")
    assert code == 0 and "the nodes hold 1 record" in output + errors


def test_a_refusal_keeps_its_text(cluster, isolated):
    user, key = isolated
    value = b"x" * (1 << 20)
    reply = cluster.http(1, user).send(f"PUT /v1/kv/redis/{key}", value)
    assert reply.status == 429 and "--held-limit" in reply.text
    with cluster.redis(1, user) as redis:
        assert "--held-limit" in redis.call("SET", key, value)


def test_a_session_read_waits_for_the_holder(cluster, isolated):
    _, key = isolated
    flags = ("-k", "redis", "--session", cluster.folder / "session")
    assert cluster.kvctl.json("put", key, "last", *flags)[0]["held"]
    cluster.stop_node(1, signal.SIGKILL)
    for node in range(2, 6):
        cluster.running[node].send_signal(signal.SIGCONT)
    assert cluster.kvctl.attempt("get", key, "-k", "redis")[0] in (0, 3)
    code, output, errors = cluster.kvctl.using(timeout="3s").attempt("get", key, *flags)
    assert code in (5, 6), output + errors
    cluster.start_node(1)
    seconds_until(lambda: cluster.kvctl.attempt("get", key, *flags)[1] == "last\n", "the delivery")
