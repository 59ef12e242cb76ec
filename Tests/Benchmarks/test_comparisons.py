"""The modes of deploy/bench that print their results."""

import pytest

from Benchmarks.metrics_cost import PARTS
from Benchmarks.printed import column, number, read_tables

ONCE = ("--rounds", 1, "--seconds", 0.3)
needs_go = pytest.mark.debian("golang-go", "golang-etcd-server-dev")


def assert_compares(table, loads, measure):
    rows = [row for row in table if row["Measure"] == measure]
    assert column(rows, "Load") == loads
    for row in rows:
        _, _, ours, theirs, _, _ = row.values()
        assert number(ours) > 0 and number(theirs) > 0


def test_two_builds(bench, programs):
    [table] = read_tables(bench("--against-bin", programs, *ONCE))
    loads = [f"{op}:64:8" for op in ("put", "get", "ap-put", "ap-get", "scan")]
    assert_compares(table, loads, "ops/s")


def test_tls(bench):
    [table] = read_tables(bench("--tls", "--loads", "put:4,ap-get:4", *ONCE))
    assert {"TLS", "plaintext"} < table[0].keys()
    assert_compares(table, ["put:4:4", "ap-get:4:4"], "ops/s")


@needs_go
def test_etcd_with_leases(bench, etcdload):
    [table] = read_tables(bench("--etcdload", etcdload, "--loads", "get-lease:4", *ONCE))
    assert_compares(table, ["get-lease:4:4"], "ops/s")


@needs_go
def test_coordination(bench, etcdload):
    [table] = read_tables(bench("--coordination", "--etcdload", etcdload, *ONCE))
    assert_compares(table, ["txn:64:8", "watch:1:1", "lock:1:1"], "p50 ms")


@pytest.mark.valkey
@pytest.mark.debian("wrk", "redis-tools")
def test_front_ends(bench, valkey):
    tables = read_tables(bench("--front-ends", "--valkey", valkey, *ONCE))
    sides = [list(table[0])[2:4] for table in tables]
    assert sides == [["Redis", "native"], ["Redis", "Valkey"], ["HTTP", "etcd gateway"]]
    for table in tables:
        assert_compares(table, ["put:64:64", "get:64:64"], "ops/s")


@pytest.mark.debian("valgrind")
def test_instructions(bench, programs):
    output = bench("--against-bin", programs, "--instructions", "--loads", "put", "--rounds", 1)
    [table] = read_tables(output)
    assert_compares(table, ["put:1:1"], "instructions/op")


@pytest.mark.debian("valgrind")
def test_metrics(bench):
    [table] = read_tables(bench("--metrics"))
    counts = {row["Instructions per put"]: number(row["put:1"]) for row in table}
    assert all(counts[part.title] > 0 for part in PARTS)
    assert 0 < counts["Sum"] < counts["The whole node"]
