"""The figures of `jepsen-lite compare` equal those recomputed from its histories.

The hint totals of `run` fit its history.
"""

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
def comparison(programs, port):
    with tempfile.TemporaryDirectory(None, "compare-", CACHE) as folder:
        flags = ("isolated-node", "--rate", 60, "--out", folder, "--first-port", port)
        run(programs / "jepsen-lite", "compare", *flags, seconds=BUILD_SECONDS)
        yield Path(folder)


@pytest.fixture(params=range(5), ids=["cp", "quorum", "one", "siblings", "mergeable"])
def column(request, comparison):
    return Column(comparison, request.param)


class Column:
    """One keyspace: its reported figures, the calls of its load, and its final reads."""

    def __init__(self, folder, position):
        summary = json.loads((folder / "summary.json").read_text())
        self.figures = summary["keyspaces"][position]
        self.fault = range(summary["faults"][0]["start_ns"], summary["faults"][0]["end_ns"])
        self.load_end = summary["load_ns"]
        opening, table = (folder / "report.txt").read_text().split("\n\n")[:2]
        self.opening = " ".join(opening.split())
        rows = [re.split(r"  +", line.strip()) for line in table.splitlines()[1:]]
        self.cells = {row[0]: row[1 + position] for row in rows}
        lines = (folder / self.figures["name"] / "history.jsonl").read_text().splitlines()
        self.calls, self.reads, self.final, following = [], [], {}, {}
        for call in sorted(map(json.loads, lines), key=lambda call: -call["start_ns"]):
            client = call["client"] = call["process"] % (summary["clients"] + 1)
            call["node"] = client % summary["nodes"] + 1
            call["done"] = call["ok"] != "unknown" and "error" not in call
            call["next"] = following.get(client, self.load_end)
            call["end"] = call.get("end_ns") or call["next"]
            call["latency"] = call["end"] - call["start_ns"]
            following[client] = call["start_ns"]
            if call["op"] == "read" and call["done"]:
                self.reads.append(call)
            if client < summary["clients"]:
                self.calls.append(call)
            elif call["done"]:
                self.final.setdefault(call["key"], call.get("value") or [])

    def additions(self, prefix):
        return [c for c in self.calls if c["op"] == "add" and c["key"].startswith(prefix)]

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

    def served_time(self, nodes):
        """The outcome of a call counts until its client's next call."""
        served, measured = defaultdict(int), defaultdict(int)
        for call in self.during("during", nodes):
            time = min(call["next"], self.fault.stop) - max(call["start_ns"], self.fault.start)
            if call["end"] in self.fault:
                counts = call["start_ns"] in self.fault or call["latency"] > TENTH
            else:
                counts = time >= SECOND
            if counts or not call["done"]:
                measured[call["client"]] += time
                is_timely = call["end"] in self.fault and call["latency"] < SECOND
                served[call["client"]] += time * (call["done"] and is_timely)
        return statistics.fmean(served[client] / time for client, time in measured.items())

    def ages(self, additions):
        """For each read of a set, the age of the oldest of these additions that it missed."""
        sets = {call["key"] for call in self.additions("set") if "error" not in call}
        return [
            max(
                [0]
                + [
                    read["start_ns"] - call["end"]
                    for call in additions
                    if call["key"] == read["key"] and call["value"] not in read["value"]
                ]
            )
            for read in self.calls
            if read["op"] == "read" and read["done"] and read["key"] in sets
        ]

    def end_of(self, addition):
        """An addition with an unknown outcome ends with the first read that returns it."""
        if addition["done"]:
            return addition["end"]
        reads = [read for read in self.reads if read["key"] == addition["key"]]
        return min(read["end"] for read in reads if addition["value"] in (read.get("value") or []))

    def cause(self, lost):
        survivors = [
            (call["start_ns"], self.end_of(call))
            for call in self.calls
            if call["op"] == "add" and call["key"] == lost["key"]
            if call["value"] in self.final[call["key"]]
        ]
        if any(start <= lost["end"] and lost["start_ns"] <= end for start, end in survivors):
            return "in_races"
        erased = min((end for start, end in survivors if start > lost["end"]), default=math.inf)
        is_exposed = lost["start_ns"] < self.fault.stop and self.fault.start <= erased
        return "to_fault" if is_exposed else "to_lag"

    def is_named(self, pattern):
        """Whether the opening has this pattern, with this keyspace among those in its group."""
        found = re.search(pattern, self.opening)
        return bool(found) and any(
            name in found[1] for name in ("every keyspace", f'"{self.figures["name"]}"')
        )

    def shows(self, row, share, is_marked):
        cell = self.cells[row]
        number = 0 if cell == "none" else float(re.sub(r"[^0-9.]", "", cell))
        return number == pytest.approx(share * 100, abs=0.1) and ("✗" in cell) == is_marked


def quantile(values, share):
    return sorted(values)[math.ceil(len(values) * share) - 1] if values else 0


def latencies(calls):
    return [call["latency"] for call in calls if call["done"]]


def test_service(column):
    assert column.opening.startswith("PASSED: ")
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
            share = column.served_time(cell["nodes"])
            for field in ("node_availability", "client_availability"):
                assert column.figures[field][3 in cell["nodes"]] == pytest.approx(share, abs=1e-4)
            side = ", ".join(f"n{node}" for node in cell["nodes"])
            relative = share / column.figures["availability_before"][3 in cell["nodes"]]
            assert column.shows(f"availability at {side}", share, relative < 0.5)
            served = rf"at {side} were served in (.*?)(, and |\.)"
            assert column.is_named(served) == (relative >= 0.95)
            unserved = rf"at {side} were [^.]*not served in (.*?)(, and |\.)"
            assert column.is_named(unserved) == (share < 0.05)
    calls = column.during("during")
    assert column.figures["during_p99_ns"] == quantile(latencies(calls), 0.99)
    slow = sum(latency > TENTH for latency in latencies(calls))
    assert column.cells["slow calls (> 100 ms)"] == f"{slow:,}"


def test_hints(programs, port):
    with tempfile.TemporaryDirectory(None, "hints-", CACHE) as folder:
        flags = ("hinted-handoff", "--rate", 60, "--out", folder, "--first-port", port)
        run(programs / "jepsen-lite", "run", *flags, seconds=BUILD_SECONDS)
        summary, history, text, page = (
            (Path(folder) / name).read_text()
            for name in ("summary.json", "history.jsonl", "report.txt", "report.html")
        )
    summary = json.loads(summary)
    stored, fault = summary["hints_stored"], summary["faults"][0]
    writes = [call for call in map(json.loads, history.splitlines()) if call["op"] != "read"]
    missed = {
        call["key"]
        for call in writes
        if call["ok"] is True and fault["start_ns"] + SECOND < call["start_ns"]
        if call["end_ns"] < fault["end_ns"] - 3 * SECOND
    }
    # Each key that n3 missed needs a hint, and a write leaves at most one on each other node.
    assert 0 < len(missed) <= stored <= 2 * len(writes)
    assert summary["hints_delivered"] == stored
    assert f"stored {stored:,} hints and delivered {stored:,}," in " ".join(text.split())
    assert "Hints stored and delivered over time" in page


def test_held_writes(programs, port):
    with tempfile.TemporaryDirectory(None, "held-", CACHE) as folder:
        flags = (
            "held-writes",
            "--levels",
            "one,sloppy",
            "--rate",
            60,
            "--out",
            folder,
            "--first-port",
            port,
        )
        run(programs / "jepsen-lite", "compare", *flags, seconds=BUILD_SECONDS)
        summary, text, page = (
            (Path(folder) / name).read_text()
            for name in ("summary.json", "report.txt", "report.html")
        )
    summary = json.loads(summary)
    assert 0 < summary["held_stored"] == summary["held_delivered"]
    assert re.search(r"failed puts at n5 .*%.*% +none\n", text)
    assert "Held writes stored and delivered over time" in page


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
    additions = column.additions("set")
    acknowledged = [call for call in additions if call["done"]]
    lost = [call for call in acknowledged if call["value"] not in column.final[call["key"]]]
    kept = [call for call in acknowledged if call not in lost]

    def is_raced(call):
        return any(
            other is not call
            and other["key"] == call["key"]
            and (other["done"] or other.get("end_ns") is None)
            and other["start_ns"] <= call["end"]
            and call["start_ns"] <= (other.get("end_ns") or math.inf)
            for other in additions
        )

    unraced = sum(not is_raced(call) for call in lost)
    ages = column.ages(kept)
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
    causes = [column.cause(call) for call in lost]
    for cause, label, reason in (
        ("to_fault", "to the fault", "to the fault"),
        ("to_lag", "to replica lag", "because a client read"),
        ("in_races", "in client races", "because two clients"),
    ):
        count, row = causes.count(cause), f"updates lost {label}"
        assert column.figures[f"lost_{cause}"] == count
        assert column.is_named(rf"In ([^.]*), updates were lost {reason}") == (count > 0)
        if count or cause != "to_lag":
            assert column.shows(row, count / len(acknowledged), count > 0 and cause != "in_races")
    # Only level one can acknowledge an update that the other side overwrites.
    assert ("to_fault" in causes) == (column.figures["name"] == "one")
    if column.figures["name"] == "quorum":
        assert set(causes) <= {"in_races"}
    can_race = column.figures["name"] in ("quorum", "one")
    ages = column.ages([call for call in acknowledged if not (can_race and is_raced(call))])
    missed = sum(age > 0 for age in ages)
    expected = {"reads": len(ages), "stale_reads": missed, "oldest_ns": max(ages)}
    assert column.figures["staleness"] == expected
    assert column.shows("stale reads", missed / len(ages), missed >= 0.02 * len(ages))
    assert (missed == 0) == (column.figures["name"] in ("cp", "quorum"))
    answer = "no" if lost or any(column.ages(acknowledged)) else "yes"
    assert next(iter(column.cells)) == "linearizable"
    assert column.figures["linearizable"] == column.cells["linearizable"].lstrip("✗ ") == answer


def test_counters(column):
    """Each amount is a distinct power of four, so the final value shows the lost ones."""
    lost, increments = 0, column.additions("counter")
    values = {key: value or 0 for key, value in column.final.items()}
    for call in sorted(increments, key=lambda call: abs(call["value"])):
        if values[call["key"]] // abs(call["value"]) % 4:
            values[call["key"]] -= call["value"]
        else:
            lost += call["done"]
    name = column.figures["name"]
    assert column.figures["increments"] == sum(call["done"] for call in increments)
    assert bool(increments) == (name != "siblings")
    assert column.figures["lost_increments"] == lost
    assert name == "quorum" or (lost > 0) == (name == "one")
    if name == "mergeable":
        for nodes in ([1, 2], [3]):
            writes = [call for call in column.during("during", nodes) if call["op"] == "add"]
            assert {call["key"][:3] for call in writes if call["done"]} == {"set", "cou"}


def test_paused_nodes_with_fewer_replicas_than_nodes(programs, port):
    with tempfile.TemporaryDirectory(None, "paused-", CACHE) as folder:
        schedule, out = Path(folder) / "faults.txt", Path(folder) / "out"
        schedule.write_text("at 2 s: pause n4,n5 for 15 s")
        flags = ("--schedule", schedule, "--nodes", 5, "--replication", 3, "--levels", "one")
        flags += ("--rate", 40, "--out", out, "--first-port", port)
        run(programs / "jepsen-lite", "compare", *flags, seconds=BUILD_SECONDS)
        summary = json.loads((out / "summary.json").read_text())
        # A client that is restricted to one node at a time would report the others as closed.
        assert "connection refused" not in (out / "one/history.jsonl").read_text()
    cp, one = summary["keyspaces"]
    assert summary["replication"] == 3
    # Some partitions have lost their majority, but each still has a replica.
    assert 0 < cp["client_availability"][0] < 0.95
    assert one["node_availability"][1] < 0.1 < one["client_availability"][1]
    assert cp["convergence_ns"] and one["convergence_ns"]
