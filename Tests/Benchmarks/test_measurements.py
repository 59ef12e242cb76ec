"""The measurements of Tests/Benchmarks/run. Their limits do not apply to such small sizes."""

import os
from pathlib import Path

import pytest

from Benchmarks import (
    backup,
    etcd_api,
    etcd_deletes,
    failover,
    hints,
    hints_under_load,
    idempotency,
    mergeable,
    overload,
    plain_reads,
    redis_port,
    redis_sizes,
    round_trips,
    sagas,
    sick_node,
    slow_links,
    snapshots,
    transactions,
    transfer,
)
from Benchmarks.costs import Cost, growth_problems
from Benchmarks.printed import column, number, read_tables
from System.processes import ROOT, attempt
from System.tools import skip_outside_ci


def test_backup(programs, capsys):
    backup.report(programs, None, megabytes=1)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Data") == ["1 MB", "10 MB"]


@pytest.mark.etcd
def test_etcd_api(programs, capsys, monkeypatch):
    # A list then has two pages.
    monkeypatch.setattr("Benchmarks.sizes.KEYS", 600)
    assert [problem for problem in etcd_api.report(programs, None) if "factor" not in problem] == []
    speeds, details = read_tables(capsys.readouterr().out)
    assert (len(speeds), len(details)) == (5, 14)
    assert all(number(cell) > 0 for cell in column(details, "CPU µs"))


def test_etcd_deletes(programs, capsys):
    etcd_deletes.report(programs, None, keys=20)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Removal") == ["Delete", "Revocation"]
    assert all(number(cell) > 0 for cell in column(table, "Time ratio"))


def test_failover(programs, capsys):
    failover.report(programs, None, rounds=1, against=str(programs))
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Failure") == ["Kill", "Silent cut"]
    assert all(number(cell) > 0 for cell in column(table, "Ratio"))


def test_hints(programs, capsys):
    hints.report(programs, None, keys=20)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Missed keys") == ["20", "200"]
    assert all(number(row["Hints delivered"]) <= number(row["Converged"]) for row in table)


def test_hints_under_load(programs, capsys):
    hints_under_load.report(programs, None, keys=2000)
    [[row]] = read_tables(capsys.readouterr().out)
    assert number(row["Hints"]) >= 2000 and number(row["Offered puts/s"]) > 0


@pytest.mark.debian("wrk")
def test_idempotency(programs, capsys, monkeypatch):
    monkeypatch.setattr(idempotency, "SAMPLE_SECONDS", 1)
    problems = idempotency.report(programs, None, seconds=2)
    assert [problem for problem in problems if "failed" in problem] == []
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Idempotency key") == ["no", "yes", "no", "yes", "no"]
    assert all(number(cell) > 0 for cell in column(table, "Requests/s"))


def test_overload(programs, capsys, monkeypatch, tmp_path):
    monkeypatch.setattr(overload, "PLOT", tmp_path / "overload.svg")
    overload.report(programs, None)
    [table] = read_tables(capsys.readouterr().out)
    loads = ["cp put", "cp get", "ap put", "ap get"]
    assert column(table, "Load")[:8:2] == [f"{load}, loopback" for load in loads]
    assert column(table, "Load")[8:] == [f"{load}, 10 Mbit/s" for load in loads]
    assert all(number(cell) > 0 for cell in column(table, "Capacity/s"))
    assert overload.PLOT.read_text().count("<circle") == 8


@pytest.mark.valkey
@pytest.mark.debian("golang-go", "golang-etcd-server-dev")
def test_redis_port(programs, valkey, capsys):
    problems = redis_port.report(programs, None)
    assert [problem for problem in problems if "factor" not in problem] == []
    speeds, details = read_tables(capsys.readouterr().out)
    assert column(speeds, "Load") == [*redis_port.WRITES, "`GET`"]
    assert all(number(cell) > 0 for cell in column(details, "CPU µs"))


def test_redis_sizes(programs, capsys):
    redis_sizes.report(programs, None, elements=20)
    sizes, deletion, ages = read_tables(capsys.readouterr().out)
    assert column(sizes, "Command") == [command.split()[0] for command in redis_sizes.COMMANDS]
    assert number(deletion[0]["DEL of 200, ms"]) > 0
    assert column(ages, "Command") == ["LPUSH", "RPOP"]


@pytest.mark.debian("iproute2")
def test_slow_links(programs, capsys, monkeypatch):
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    monkeypatch.setattr(slow_links, "NETWORKS", slow_links.NETWORKS[:1])
    monkeypatch.setattr(slow_links, "KINDS", slow_links.KINDS[1:3])
    slow_links.report(programs, None, seconds=1)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Transfer") == ["Snapshots", "Hints"]
    assert all(number(cell) > 0.5 for cell in column(table, "Bytes sent"))


@pytest.mark.debian("iproute2")
def test_sick_node_and_round_trips(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    monkeypatch.setattr(sick_node, "GRACE_SECONDS", 0)
    with sick_node.filled_cluster(programs) as cluster:
        results = sick_node.measure(cluster, sick_node.FAULTS["Syncs of 200 ms"], seconds=2)
    assert all(result.calls for result in results.values())
    with round_trips.zoned_cluster(programs, "read-index") as cluster:
        [trips] = round_trips.measure(cluster, [round_trips.PUT]).values()
    assert all(trips[client] >= 1 for client in round_trips.CLIENTS)


def test_transactions(programs, monkeypatch):
    monkeypatch.setattr(transactions, "SECONDS", 0.5)
    monkeypatch.setattr(transactions, "WRITERS", 4)
    figures, _ = transactions.measure(programs, programs, None)
    assert all(figure > 0 for figure in figures.values())


def test_plain_reads(programs, capsys, monkeypatch):
    for name, value in {"SECONDS": 0.3, "WRITERS": 4, "KEYS": 200, "PARTITIONS": 4}.items():
        monkeypatch.setattr(plain_reads, name, value)
    plain_reads.compare(programs, programs, None, rounds=1)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Compared with").count("the other build") == 5
    assert all(number(cell) > 0 for cell in column(table, "Speed"))


def test_snapshots(programs, capsys, monkeypatch):
    monkeypatch.setattr(snapshots, "INCREMENTS", 2)
    monkeypatch.setattr(snapshots, "PARTITIONS", (8,))
    snapshots.report(programs, None, records=2000)
    costs, pauses = read_tables(capsys.readouterr().out)
    assert "Snapshot export" in column(costs, "Command") and column(pauses, "Partitions") == ["8"]


def test_mergeable(programs, capsys, monkeypatch):
    for name, value in {
        "ROUNDS": 1,
        "MANY_KEYS": 200,
        "LARGE_SET": 200,
        "WARMUP_SECONDS": 0,
    }.items():
        monkeypatch.setattr(mergeable, name, value)
    assert "calls failed" not in mergeable.report(programs, None, seconds=1)
    counters, sets = read_tables(capsys.readouterr().out)
    assert len(counters) == 4 and all(number(cell) > 0 for cell in column(counters, "Increments/s"))
    assert column(sets, "Members") == ["10", "200"]


def test_sagas(programs, capsys, monkeypatch):
    monkeypatch.setattr(sagas, "ROUNDS", 1)
    monkeypatch.setattr(sagas, "MANY_CLIENTS", 200)
    assert "sagas failed" not in sagas.report(programs, None, seconds=2)
    [table] = read_tables(capsys.readouterr().out)
    assert all(number(cell) > 0 for cell in column(table, "Sagas/s"))


def test_transfer(programs, capsys):
    transfer.report(programs, None, records=100)
    [table] = read_tables(capsys.readouterr().out)
    assert column(table, "Records") == ["100", "1,000"]


def test_growth_limits():
    small = {"import": Cost(1, 10)}
    assert growth_problems(small, {"import": Cost(13, 15)}) == []
    assert growth_problems(small, {"import": Cost(14, 16)}) == [
        "the import time grows more than 13 times",
        "the import memory grows more than 1.5 times",
    ]


@pytest.mark.parametrize(
    "script, words", [("deploy/bench", ["--bin"]), ("Tests/Benchmarks/run", ["transfer"])]
)
def test_entry_points_report_missing_programs(script, words, tmp_path):
    code, _, errors = attempt(ROOT / script, *words, tmp_path)
    assert (code, errors) == (1, f"{script}: there is no program {tmp_path}/kvnode\n")
