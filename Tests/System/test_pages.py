"""Bulk writes and ap scans, which go in pages, have the results of single requests."""

import json
import random
from urllib.parse import urlencode

import pytest

from System.cluster import Cluster


@pytest.fixture
def cluster(programs, port):
    with Cluster(programs, port, has_http=True, flags=["--http-api"]) as nodes:
        yield nodes.start_all()


def load(cluster, records, *flags):
    cluster.kvctl.using(timeout="60s").run("import", cluster.records_file(records), *flags)


def scan(api, **query):
    keys = []
    while True:
        reply = api.send(f"GET /v1/kv/carts?{urlencode(query)}")
        assert reply.status == 200, reply.text
        keys += [record["key"] for record in reply.json["records"]]
        if not reply.json["next"]:
            return keys
        query["token"] = reply.json["next"]


def test_an_ap_scan_has_each_key_once_in_order(cluster):
    """Node 3 misses the deletes, and the keys with a hash tag crowd into one partition."""
    kvctl = cluster.kvctl.using(timeout="60s")
    kvctl.run("keyspace", "create", "carts", "--mode", "ap")
    names = random.Random(1)
    keys = {f"{names.choice('abc')}{names.randrange(10**6)}" for _ in range(1500)}
    keys |= {f"a5{{tag}}{number}" for number in range(200)}
    load(cluster, [(key, "v") for key in sorted(keys)], "--keyspace", "carts")
    cluster.stop_node(3)
    kvctl.run("del", "--prefix", "b", "--keyspace", "carts")
    cluster.start_node(3)
    cluster.wait_ready()

    live = sorted(key for key in keys if not key.startswith("b"))
    for node, limit in ((3, 100), (1, 13), (2, 300)):
        assert scan(cluster.http(node), limit=limit) == live
        assert scan(cluster.http(node), limit=limit, descending="true") == live[::-1]


def test_pages_keep_the_last_record_and_the_count(cluster):
    records = [(f"k{number % 9000}", str(number)) for number in range(20_000)]
    load(cluster, records)
    stored = [json.loads(line) for line in cluster.kvctl.run("export").splitlines()]
    assert {line["key"]: line["value"] for line in stored} == dict(records)

    first = cluster.http().send("GET /v1/kv/default?limit=1024").json["records"]
    assert len({record["version"] for record in first}) < 200
    assert cluster.kvctl.run("del", "--prefix", "k1") == "1111\n"
    assert cluster.kvctl.run("del", "--prefix", "k") == "7889\n"
    assert cluster.kvctl.run("scan") == ""
