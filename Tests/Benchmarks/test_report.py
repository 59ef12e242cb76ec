"""deploy/bench --report, which here writes into copies of the pages."""

import os
import re
import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from Benchmarks import report, sections
from Benchmarks.backup import evict
from Benchmarks.loads import PUT
from Benchmarks.other_systems import Valkey
from Benchmarks.printed import NUMBER, column, read_tables
from Benchmarks.scripts import resp, write_script
from Benchmarks.section_run import BASELINE, CURRENT, Run
from System.processes import Failure, Nodes

PAGE, README = report.PAGE, report.README
pytestmark = pytest.mark.debian("golang-go", "golang-etcd-server-dev")


@pytest.fixture
def run_section(bench, etcdload, monkeypatch, tmp_path):
    monkeypatch.setattr(report, "PAGE", Path(shutil.copy(PAGE, tmp_path)))
    monkeypatch.setattr(report, "README", Path(shutil.copy(README, tmp_path)))
    monkeypatch.setattr(report, "LOG", tmp_path / "report.md")
    monkeypatch.setattr(sections, "PLOT_FOLDER", tmp_path)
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
    assert form(report.README) == form(README)


def test_ratios_to_the_baseline_are_paired_by_round():
    run = Run({}, rounds=3, seconds=1)
    figures = ("ops_per_s", "p50_us", "p99_us", "max_us", "cpu_us")
    for name, values in ((CURRENT, (2, 30, 4)), (BASELINE, (1, 10, 8))):
        run.results[name, "put"] = [dict.fromkeys(figures, value) for value in values]
    assert run.details()[1].endswith("| put |" + " 2.00 | 0.50 to 3.00 |" * 4)


@pytest.mark.parametrize("name", ["n1/state/000007.sst", "1/member/snap/db"])
def test_a_turn_starts_with_the_data_in_the_page_cache(name):
    size = 16 << 20

    class Reader:
        name = "reader"

        def measure(self, *_):
            with path.open("rb") as file:
                # This raises BlockingIOError if the byte has to come from the disk.
                count = os.preadv(file.fileno(), [bytearray(1)], size - 1, os.RWF_NOWAIT)
            return {"ops": count, "failed": 0}

    with Nodes() as nodes:
        nodes.start("sleep", 60)
        (path := nodes.folder / name).parent.mkdir(parents=True)
        path.write_bytes(bytes(size))
        evict([path])
        reader = Reader()
        run = Run({}, rounds=1, seconds=1, clusters={reader: nodes})
        run.record(reader, "put", PUT)
    assert run.values("reader", "put", "ops") == [1]


def test_throughput_by_its_former_name(run_section):
    assert [len(table) for table in run_section("floors")] == [5, 3, 2, 5, 23]
    assert_rewritten("throughput")
    assert report.README.read_text() != README.read_text()


@pytest.mark.parametrize("name", ["cache", "failures"])
def test_the_baseline_is_saved_but_not_published(run_section, programs, name):
    tables = run_section(name, "--against-bin", programs)
    assert len(column(tables[-1], "Relative to the baseline")) == 3
    assert read_tables(report.LOG.read_text()) == tables
    assert_rewritten(name)


def test_an_old_generator_gives_all_sides_equal_values(run_section, programs, tmp_path):
    for name in ("kvnode", "kvctl"):
        (tmp_path / name).symlink_to(programs / name)
    (tmp_path / "kvbench").write_text(
        '#!/bin/sh\ncase "$*" in *distinct-values*) exit 2 ;; --help) echo --min-scan ;;\n'
        f'*) exec "{programs}/kvbench" "$@" ;; esac\n'
    )
    (tmp_path / "kvbench").chmod(0o755)
    run_section("cache", "--against-bin", tmp_path)
    assert "`--distinct-values`.**" in report.PAGE.read_text()


@pytest.mark.parametrize("name", ["bounds", "workers"])
def test_sections_that_are_only_printed(run_section, name):
    loads = column(run_section(name)[0], "Load")
    assert [load.partition(":")[0] for load in loads] == ["put", "get", "ap-put", "ap-get"]
    assert report.PAGE.read_text() == PAGE.read_text()


@pytest.mark.valkey
@pytest.mark.parametrize("name", ["valkey", "redis-port"])
def test_valkey(run_section, valkey, name):
    assert len(run_section(name, "--valkey", valkey)) == 2
    assert_rewritten(name)


@pytest.mark.valkey
def test_operations_start_with_the_worst_ratio(run_section, valkey):
    table, _ = run_section("operations", "--valkey", valkey)
    ratios = [float(ratio) for ratio in column(table, "Ratio")]
    assert ratios == sorted(ratios)
    before, after = report.around_region(PAGE, "operations")
    [published] = read_tables(PAGE.read_text().removeprefix(before).removesuffix(after))
    assert (len(table), table[0].keys()) == (len(published), published[0].keys())
    readme = " ".join(report.README.read_text().split())
    for title, ratio in zip(column(table, "Operation"), ratios):
        assert ratio >= 1 or title.partition(": ")[2] in readme


@pytest.mark.valkey
@pytest.mark.parametrize("words", [["GET", "missing"], ["GET"]])
def test_a_script_fails_for_a_miss_or_an_error(etcdload, valkey, tmp_path, words):
    load = write_script(tmp_path / "script", lambda _: [resp(words)], 1, least_bytes=10)
    peer = Valkey(valkey, etcdload)
    with peer.started(replicas=0), pytest.raises(Failure, match="no call was measured"):
        peer.measure(load, 0.1, 0)


@pytest.mark.parametrize("name", ["ycsb", "etcd-port", "scaling"])
def test_tables(run_section, name):
    assert len(run_section(name)) == 2
    assert_rewritten(name)


def test_latency(run_section, tmp_path):
    assert [len(table) for table in run_section("latency")] == [4, 4, 12]
    for op in ("put", "get"):
        # Two systems have two quantiles at two rates.
        assert len(ElementTree.parse(tmp_path / f"latency-{op}.svg").findall("{*}circle")) == 8
