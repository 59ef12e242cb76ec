"""A saga's outcome and exit code describe its effects, although other clients write its keys.

A contested append appears once. A remaining effect or a broken bound exits with 9, and is logged.
"""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from System.cluster import Cluster
from System.http_client import read_reply
from System.processes import seconds_until

NOTE: dict[str, Any] = {"name": "note", "append": {"key": "journal", "value": "ORDER;"}}
CREDIT: dict[str, Any] = {"name": "credit", "add": {"key": "purse", "delta": 50, "minimum": 0}}
TAKE: dict[str, Any] = {"name": "take", "put": {"key": "stock", "value": "0"}}
# The saga stays at this step until the key `go` exists.
WAIT: dict[str, Any] = {
    "name": "wait",
    "retry": {"times": 100, "pause_ms": 10},
    "check": {"key": "go", "if_present": True},
}


@pytest.fixture
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, size=1) as one:
        yield one.start_all()


def start(cluster: Cluster, name: str, *steps: dict[str, Any]) -> None:
    path = cluster.folder / f"{name}.json"
    path.write_text(json.dumps({"name": name, "keyspace": "default", "steps": steps}))
    cluster.kvctl.run("saga", "start", path, "--id", name)


def saga(cluster: Cluster, name: str) -> Any:
    return cluster.kvctl.json("saga", "get", name)[0]


def await_first_step(cluster: Cluster, name: str) -> None:
    seconds_until(lambda: saga(cluster, name)["steps"][0]["state"] == "done", "the first step")


def test_a_contested_append_appears_once(cluster):
    kvctl = cluster.kvctl
    start(cluster, "holder", TAKE, {**WAIT, "check": {"key": "release", "if_present": True}})
    await_first_step(cluster, "holder")
    start(cluster, "order", NOTE, WAIT, TAKE)
    await_first_step(cluster, "order")
    kvctl.run("append", "journal", "other;")
    kvctl.run("put", "go", "1")
    seconds_until(lambda: saga(cluster, "order")["runs"] > 1, "the restart")
    kvctl.run("saga", "abort", "holder")

    kvctl.run("saga", "watch", "order")
    assert kvctl.run("get", "journal").strip() == "ORDER;other;"
    assert saga(cluster, "order")["steps"][0] == {"name": "note", "state": "done"}
    assert kvctl.attempt("saga", "watch", "holder")[0] == 8


@pytest.mark.release("6f696813")
def test_a_restored_saga_that_was_charged_a_fee_does_not_complete(cluster, old_programs, port):
    """Release 0.6.0 runs a custom compensation on every conflict."""
    debit = {"name": "debit", "add": {"key": "purse", "delta": -50}}
    with Cluster(old_programs, port + 1, size=1) as old:
        old.start_all()
        start(old, "holder", TAKE, WAIT)
        await_first_step(old, "holder")
        start(old, "order", {**debit, "compensate": {"add": {"delta": 45}}}, TAKE)
        seconds_until(lambda: saga(old, "order")["runs"] > 1, "the restart")
        old.kvctl.run("backup", "create", cluster.folder / "backup")
    cluster.kvctl.run("backup", "restore", cluster.folder / "backup")
    cluster.kvctl.run("saga", "abort", "holder")

    assert cluster.kvctl.attempt("saga", "watch", "order")[0] == 9
    assert "a restart before cluster version 6" in saga(cluster, "order")["reason"]


@pytest.mark.parametrize(
    ("step", "write", "text"),
    [
        (NOTE, ["append", "journal", "other;"], "left in place"),
        (CREDIT, ["incr", "purse", "-50"], "out of bounds"),
    ],
)
def test_an_inexact_rollback_exits_with_9(cluster, step, write, text):
    kvctl = cluster.kvctl
    start(cluster, "other", {"name": "put", "put": {"key": "other", "value": "1"}})
    start(cluster, "order", step, WAIT)
    await_first_step(cluster, "order")
    kvctl.run(*write)
    kvctl.run("saga", "abort", "order")

    code, output, _ = kvctl.attempt("saga", "watch", "order")
    assert code == 9
    assert "order resolved" in output and text in " ".join(output.split())
    assert [found["id"] for found in kvctl.json("saga", "ls", "--resolved")] == ["order"]
    line = f"'order' ended as resolved: some of its effects may remain; check step '{step['name']}'"
    seconds_until(lambda: line in cluster.log.read_text(), "the log line")


def test_a_wait_fails_once_the_user_may_not_read_the_saga(programs, port):
    flags = ["--http-api"]
    with Cluster(programs, port, size=1, is_secure=True, has_http=True, flags=flags) as cluster:
        kvctl = cluster.start_all().kvctl
        http = cluster.http(user=cluster.add_user("clerk"))
        kvctl.run("grant", "clerk", "readwrite", "default")
        body = {"definition": {"name": "order", "keyspace": "default", "steps": [NOTE, WAIT]}}
        waiter = http.open("POST /v1/sagas?wait=15s", body, {"Idempotency-Key": "order"})
        seconds_until(lambda: http.get("/v1/sagas/order").status == 200, "the saga")
        kvctl.run("revoke", "clerk", "readwrite", "default")
        kvctl.run("put", "go", "1")
        reply = read_reply(waiter)
        assert reply.status == 504, reply.text
        fields = [reply.json[name] for name in ("code", "outcome", "saga_id", "saga_existed")]
        assert fields == ["permission_denied", "unknown", "order", False]
        seconds_until(lambda: saga(cluster, "order")["state"] == "completed", "the saga's end")
