"""Tests/Benchmarks/run large-data."""

import re
import signal

import pytest

from Benchmarks import large_data
from Benchmarks.large_store import LargeStore
from System.processes import Failure


@pytest.fixture
def run(programs, capsys):
    def run(system, steps, partitions=4):
        sizes = {"records": 500, "bulk_megabytes": 2, "partitions": partitions, "limit": 120}
        problems = large_data.report(programs, None, system=system, steps=steps, **sizes)
        output, errors = capsys.readouterr()
        print(output, errors)
        return problems, output

    return run


def printed_steps(output):
    return list(dict.fromkeys(line.split(":")[0].split()[-1] for line in output.splitlines()))


@pytest.mark.debian("iproute2")
@pytest.mark.parametrize("mode", ["cp", "ap"])
def test_all_steps(run, mode):
    problems, output = run(mode, large_data.STEPS)
    assert problems == []
    assert printed_steps(output) == ["load", *large_data.STEPS]
    assert output.count("bytes per byte missed") == output.count("of snapshots") == 3


@pytest.mark.debian("iproute2")
def test_a_single_partition_moves(run):
    problems, output = run("cp", ["replace", "busy-join"], partitions=1)
    assert problems == []
    # So little data can arrive through the log instead of a snapshot.
    received = re.findall(r"for 2.2 MB of data.* received (\S+) MB", output)
    assert [float(megabytes) > 1 for megabytes in received] == [True, True]


@pytest.mark.etcd
@pytest.mark.debian("golang-go", "golang-etcd-server-dev")
def test_etcd(run):
    problems, output = run("etcd", large_data.STEPS)
    assert problems == []
    assert printed_steps(output) == ["load", "puts", "gets", "restart", "backup", "join", "restore"]


def test_the_run_continues_after_a_step_loses_a_node(run, monkeypatch):
    def lose_node(store):
        store.nodes.stop_node(3, signal.SIGKILL)
        raise Failure("planted")

    monkeypatch.setattr(LargeStore, "gets", lose_node)
    problems, output = run("cp", ["gets", "restart"])
    assert problems == ["the step gets failed"]
    assert printed_steps(output) == ["load", "gets", "restart"]
