"""The figures of `jepsen-lite compare` equal those that are computed here from its histories."""

import json
import math
import re
import statistics
import tempfile
from collections import defaultdict
from pathlib import Path

import pytest

from System.processes import BUILD_SECONDS, CACHE, run

SECOND = 10**9
TENTH = SECOND // 10


@pytest.fixture(scope="module")
def comparison(programs):
    with tempfile.TemporaryDirectory(None, "compare-", CACHE) as folder:
        flags = ("isolated-node", "--rate", 60, "--out", folder)
        run(programs / "jepsen-lite", "compare", *flags, seconds=BUILD_SECONDS)
        yield Path(folder)


@pytest.fixture(params=range(4), ids=["cp", "quorum", "one", "siblings"])
def column(request, comparison):
    return Column(comparison, request.param)


class Column:
    """One keyspace: its reported figures, the calls of its load, and its final reads."""

    def __init__(self, folder, position):
        summary = json.loads((folder / "summary.json").read_text())
        self.figures = summary["keyspaces"][position]
        self.fault = range(summary["faults"][0]["start_ns"], summary["faults"][0]["end_ns"])
        self.load_end = summary["load_ns"]
        table = (folder / "report.txt").read_text().split("\n\n")[1].splitlines()[1:]
        rows = [re.split(r"  +", line) for line in table]
        self.cells = {row[0]: row[1 + position] for row in rows}
        lines = (folder / self.figures["name"] / "history.jsonl").read_text().splitlines()
        self.calls, self.final, following = [], {}, {}
        for call in sorted(map(json.loads, lines), key=lambda call: -call["start_ns"]):
            client = call["client"] = call["process"] % (summary["clients"] + 1)
            call["node"] = client % summary["nodes"] + 1
            call["done"] = call["ok"] != "unknown" and "error" not in call
            call["end"] = call.get("end_ns") or following.get(client, self.load_end)
            call["latency"] = call["end"] - call["start_ns"]
            following[client] = call["start_ns"]
            if client < summary["clients"]:
                self.calls.append(call)
            elif call["done"]:
                self.final.setdefault(call["key"], call.get("value") or [])

    def during(self, phase, nodes=(1, 2, 3)):
        def phase_of(call):
            if call["end"] < self.fault.start:
                return "before"
            return "during" if call["start_ns"] < self.fault.stop else "after"

        return [call for call in self.calls if phase_of(call) == phase and call["node"] in nodes]

    def availability(self, phase, nodes):
        seconds = defaultdict(list)
        for call in self.during(phase, nodes):
            first, last = call["start_ns"], call["end"]
            if phase == "during":
                if call["done"] and not (first in self.fault and last in self.fault):
                    continue
                first, last = max(first, self.fault.start), min(last, self.fault.stop - 1)
            for second in range(first // SECOND, last // SECOND + 1):
                seconds[call["client"], second].append(call["done"])
        return statistics.fmean(map(statistics.fmean, seconds.values()))

    def shows(self, row, share, is_marked):
        cell = self.cells[row]
        number = 0 if cell == "none" else float(re.sub(r"[^0-9.]", "", cell))
        return number == pytest.approx(share * 100, abs=0.1) and ("✗" in cell) == is_marked


def quantile(values, share):
    return sorted(values)[math.ceil(len(values) * share) - 1] if values else 0


def latencies(calls):
    return [call["latency"] for call in calls if call["done"]]


def test_service(column):
    for cell in column.figures["service"]:
        calls = column.during(cell["phase"], cell["nodes"])
        reads = [call["done"] for call in calls if call["op"] == "read"]
        writes = [call["done"] for call in calls if call["op"] != "read"]
        share = column.availability(cell["phase"], cell["nodes"])
        assert cell == {
            "phase": cell["phase"],
            "nodes": cell["nodes"],
            "reads": len(reads),
            "reads_answered": sum(reads),
            "writes": len(writes),
            "writes_answered": sum(writes),
            "slow_calls": sum(latency > TENTH for latency in latencies(calls)),
            "p50_ns": quantile(latencies(calls), 0.5),
            "p99_ns": quantile(latencies(calls), 0.99),
            "availability": pytest.approx(share, abs=1e-4),
        }
        if cell["phase"] == "during":
            side = ", ".join(f"n{node}" for node in cell["nodes"])
            assert column.shows(f"availability at {side}", share, share < 0.5)
    calls = column.during("during")
    assert column.figures["during_p99_ns"] == quantile(latencies(calls), 0.99)
    assert column.cells["failed calls"] == f"{len(calls) - len(latencies(calls)):,}"
    slow = sum(latency > TENTH for latency in latencies(calls))
    assert column.cells["slow calls (> 100 ms)"] == f"{slow:,}"


def test_recovery(column):
    fault, last = column.fault, column.load_end // TENTH
    for nodes, reported in zip(([1, 2], [3]), column.figures["recovery_ns"], strict=True):
        counts = [0] * (last + 1)
        for call in column.calls:
            counts[min(last, call["end"] // TENTH)] += call["done"] and call["node"] in nodes
        disturbed = range(fault.start // TENTH, math.ceil((fault.stop + SECOND) / TENTH))
        usual = quantile([counts[slot] for slot in range(last) if slot not in disturbed], 0.5)
        recovered = (
            max(0, slot * TENTH - fault.stop)
            for slot in range(fault.stop // TENTH, last - 1)
            if usual and sum(counts[slot : slot + 3]) >= 0.75 * 3 * usual
        )
        assert reported == next(recovered, None)


def test_sets(column):
    additions = [call for call in column.calls if call["op"] == "add"]
    acknowledged = [call for call in additions if call["done"]]
    lost = [call for call in acknowledged if call["value"] not in column.final[call["key"]]]
    kept = [call for call in acknowledged if call not in lost]
    unraced = sum(
        not any(
            other is not call
            and other["key"] == call["key"]
            and (other["done"] or other.get("end_ns") is None)
            and other["start_ns"] <= call["end"]
            and call["start_ns"] <= (other.get("end_ns") or math.inf)
            for other in additions
        )
        for call in lost
    )
    ages = [
        max(
            [0]
            + [
                read["start_ns"] - call["end"]
                for call in kept
                if call["key"] == read["key"] and call["value"] not in read["value"]
            ]
        )
        for read in column.calls
        if read["op"] == "read" and read["done"] and read["key"].startswith("set-")
    ]
    stale = sum(age > 0 for age in ages)
    expected = {
        "additions": len(acknowledged),
        "lost_without_race": unraced,
        "set_reads": len(ages),
        "stale_set_reads": stale,
        "oldest_ns": max(ages),
    }
    assert {name: column.figures[name] for name in expected} == expected
    assert len(column.figures["lost_additions"]) == len(lost)
    assert column.shows("acknowledged updates lost", len(lost) / len(acknowledged), unraced > 0)
    assert column.shows("stale reads", stale / len(ages), stale >= 0.02 * len(ages))
