"""deploy/bench --report, which here writes into copies of the pages."""

import re
import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from Benchmarks import report
from Benchmarks.printed import NUMBER, column, read_tables

PAGE, README = report.PAGE, report.README
pytestmark = pytest.mark.debian("golang-go", "golang-etcd-server-dev")


@pytest.fixture
def run_section(bench, etcdload, monkeypatch, tmp_path):
    monkeypatch.setattr(report, "PAGE", Path(shutil.copy(PAGE, tmp_path)))
    monkeypatch.setattr(report, "README", Path(shutil.copy(README, tmp_path)))
    flags = ("--etcdload", etcdload, "--rounds", 1, "--seconds", 0.3)
    return lambda name, *more: read_tables(bench("--report", name, *flags, *more))


def form(page):
    """Return the distinct lines of a page, without their numbers."""
    text = re.sub(rf"(?:{NUMBER}\.?)+", "N", page.read_text()).replace("N rounds", "N round")
    return list(dict.fromkeys(text.splitlines()))


def assert_rewritten(name):
    """Only the region has changed, and it has the form that is published."""
    assert report.PAGE.read_text() != PAGE.read_text()
    assert report.around_region(report.PAGE, name) == report.around_region(PAGE, name)
    assert form(report.PAGE) == form(PAGE)


def test_throughput_by_its_former_name(run_section):
    rates, ratios, targets, _ = run_section("floors")
    assert (len(rates), len(ratios), len(targets)) == (10, 6, 6)
    for verdict in column(targets, "Floor is") + column(targets, "Goal is"):
        assert set(verdict.split(" and ")) <= {"met", "**missed**"}
    assert_rewritten("throughput")
    assert report.README.read_text() != README.read_text()
    assert form(report.README) == form(README)


def test_bounds_is_only_printed(run_section):
    [table] = run_section("bounds")
    assert column(table, "Load")[::2] == ["put", "get", "ap put", "ap get"]
    assert column(table, "Partitions") == ["32", "1"] * 4
    assert report.PAGE.read_text() == PAGE.read_text()


@pytest.mark.valkey
def test_valkey(run_section, valkey):
    assert len(run_section("valkey", "--valkey", valkey)) == 2
    assert_rewritten("valkey")


@pytest.mark.parametrize("name", ["ycsb", "cache", "scaling", "workers"])
def test_tables(run_section, name):
    assert len(run_section(name)) == 2
    assert_rewritten(name)
    assert form(report.README) == form(README)


def test_latency(run_section, tmp_path):
    assert [len(table) for table in run_section("latency")] == [4, 4]
    assert_rewritten("latency")
    for op in ("put", "get"):
        # Two systems have two quantiles at two rates.
        assert len(ElementTree.parse(tmp_path / f"latency-{op}.svg").findall("{*}circle")) == 8
