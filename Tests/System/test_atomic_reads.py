"""Atomic reads and transactions across partitions, as kvctl, HTTP and the shop present them.

Versions, sessions and fences must work across partitions, and the shop must keep its total.
"""

import base64
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from System.cluster import HTTP, Cluster
from System.processes import ROOT, run

PARTITIONS = 4


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, partitions=PARTITIONS, has_http=True) as three:
        yield three.start_all("--http-api")


def adds(prefix, count=20):
    return {"then": [{"add": {"key": f"{prefix}{n:03}", "delta": 1}} for n in range(count)]}


def test_versions_sessions_and_idempotency(cluster):
    api, headers = cluster.http(), {"KV-Session": "new", "Idempotency-Key": "once"}
    first, again = (api.send("POST /v1/txn/default", adds("v/"), headers) for _ in range(2))
    assert first.json == again.json
    assert first.json["version"] is None
    # A token has the number of its groups after its format and its clock.
    assert sum(base64.b64decode(first.headers["KV-Session"])[9:13]) == PARTITIONS
    keys = [result["key"] for result in first.json["results"]]
    records = api.send("POST /v1/batch-get/default?atomic=true", {"keys": keys}).json["records"]
    for result, record in zip(first.json["results"], records, strict=True):
        assert (record["value"], record["version"]) == ("1", result["version"])
    assert cluster.kvctl.json("get", *keys, "--atomic", "--consistency", "stale") == records
    assert cluster.kvctl.json("scan", "v/", "--atomic", "--desc") == records[::-1]


def test_one_guard_fences_all_partitions(cluster):
    api, line = cluster.http(), "POST /v1/txn/default?fence_key=f&fence=lock="
    assert [api.send(f"{line}{token}", adds("f/")).status for token in (2, 1)] == [200, 412]
    assert [record["value"] for record in cluster.kvctl.json("scan", "f/")] == ["1"] * 20


def test_a_failed_operation_is_named(cluster):
    api, line = cluster.http(), "POST /v1/txn/default"
    debit = {"add": {"key": "e/stock", "delta": -1, "minimum": 0}}
    failed = api.send(line, {"then": [{"put": {"key": "e/a", "value": {"n": [1]}}}, debit]}).json
    assert failed["failed_operation"] == {"branch": "then", "index": 1, "key": "e/stock"}


@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.parametrize("is_write", [False, True])
def test_an_ordering_by_a_number_compares_numbers(cluster, count, is_write):
    """With 20 keys, the transaction spans partitions."""
    api, prefix = cluster.http(), f"n/{count}{is_write}/"
    keys = [f"{prefix}{n:03}" for n in range(count)]
    branch = [{"add": {"key": f"{{{key}}}", "delta": 1}} for key in keys]
    branch = branch if is_write else [{"get": {"key": key}} for key in keys]

    def send(stored, number):
        cluster.kvctl.run("put", keys[-1], stored)
        compare = [{"key": keys[-1], "op": ">=", "value": number}]
        body = {"compare": compare, "then": branch, "else": branch}
        return api.send("POST /v1/txn/default", body)

    refused = send("many", 60)
    assert refused.status == 412 and "not a number" in refused.json["detail"]
    assert cluster.kvctl.json("scan", "{" + prefix) == []
    cases = [("9", 60), ("9", "60"), ("100", 60), ("59.95", 59.96), (10**30, 1e29)]
    assert [send(*case).json["succeeded"] for case in cases] == [False, True, True, False, True]


def test_a_saga_stores_a_json_value(cluster):
    put = {"key": "j/order", "value": {"name": "${name}", "price": 19.9}, "ttl": "1h"}
    definition = {"name": "j", "keyspace": "default", "inputs": ["name"]}
    start = {"definition": definition | {"steps": [{"name": "put", "put": put}]}}
    saga = cluster.http().send("POST /v1/sagas?wait=10s", start | {"inputs": {"name": 'a"b'}})
    assert saga.json["state"] == "completed"
    assert cluster.kvctl.json("get", "j/order")[0]["value"] == r'{"name":"a\"b","price":19.9}'


def test_large_range_needs_a_limit(cluster):
    api, path = cluster.http(), "/v1/kv/default?atomic=true&prefix=r/"
    for batch in range(8):
        api.send("POST /v1/txn/default", adds(f"r/{batch}", 128))
    assert len(api.get(path).json["records"]) == 1024
    cluster.kvctl.run("put", "r/last", "1")
    assert "range too large" in api.get(path).json["detail"]
    page = api.get(f"{path}&limit=2").json
    assert ([r["key"] for r in page["records"]], page["more"]) == (["r/0000", "r/0001"], True)


def test_shop(cluster):
    """Each order is placed twice at the same time, while audits run."""

    def shop(*words):
        settings = ["no_proxy=*", f"KV_URLS=http://{cluster.address(1, HTTP)}"]
        return run(
            "env", *settings, sys.executable, "-B", ROOT / "examples/recipes/shop.py", *words
        )

    for key, value in {"account/{al}": 100, "item/{tea}/price": 7, "item/{tea}/stock": 20}.items():
        cluster.kvctl.run("put", key, str(value))
    calls = [words for n in "1234" for words in [("buy", n, "al", "tea"), ("audit",)] * 2]
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda words: shop(*words), calls)) == {"", "100\n"}
    assert shop("orders", "al").splitlines() == [f"{n} tea" for n in "1234"]
    assert cluster.http().get("/v1/kv/default/account/%7Bal%7D").text == "72"
