#!/usr/bin/env python3
"""Checks that a flipped bit in a data directory never causes missing or wrong data.

Builds the data directory of a single-node cluster, with three SST levels, deleted keys, range
tombstones, cp and ap data, and writes that are only in the log. Each trial flips one bit in a fresh
copy, starts a node on it and scans every keyspace. Some flips in SST files are repeated with a join
or a compaction before the scan. The seed selects the flips, but the files differ from run to run.

Verdicts: right (all data is correct), error (a node stopped with an error), gap (missing or wrong
data), crash (a node was killed by a signal) and stall (no result in time).
Exits with 0 if every verdict is right or error, with 1 if not, and with 2 if the setup failed.
"""

import argparse
import base64
import io
import json
import queue
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

# RocksOptions.levelZeroCompactionTrigger.
COMPACTION_TRIGGER = 12
# RocksDB adds a level when the last one exceeds 128 MiB. The keyspace "bulk" provides that volume.
# Its scans read every block but return only the keys, which keeps a trial cheap.
BULK_VALUE_BYTES = 64 << 10
KEYSPACES = {"default": "cp", "ap": "ap", "bulk": "cp"}
LAST_VALUE = "only-in-the-log"
DEADLINE_SECONDS = 120
VERDICTS = ["right", "error", "gap", "crash", "stall"]


class Failure(Exception):
    """Ends a trial with a verdict other than "right"."""

    def __init__(self, verdict: str, detail: str) -> None:
        super().__init__(f"{verdict}: {detail}")
        self.verdict = verdict


def read_levels(state: Path) -> dict[str, int]:
    """Returns the level of each live SST file, from RocksDB's MANIFEST."""
    log = (state / (state / "CURRENT").read_text().strip()).read_bytes()
    # Each 32 KiB block holds fragments: a checksum, a 16-bit length, a type and the payload.
    edits = io.BytesIO()
    for start in range(0, len(log), 1 << 15):
        block = io.BytesIO(log[start : start + (1 << 15)])
        while header := block.read(7):
            edits.write(block.read(int.from_bytes(header[4:6], "little")))
    edits.seek(0)

    def number() -> int:
        byte = (edits.read(1) or b"\0")[0]
        return byte if byte < 128 else byte - 128 + (number() << 7)

    levels: dict[str, int] = {}
    while tag := number():
        if tag == 6:  # A deleted file.
            _, file = number(), number()
            levels.pop(f"{file:06}.sst", None)
        elif tag == 103:  # A new file: size, key range, sequence numbers and optional fields.
            level, file, _ = number(), number(), number()
            levels[f"{file:06}.sst"] = level
            _ = edits.read(number()), edits.read(number()), number(), number()
            while number() > 1:
                edits.read(number())
        elif tag == 1 or tag & 1 << 13:  # These fields are strings, and the others are numbers.
            edits.read(number())
        else:
            number()
    return levels


class Cluster:
    """Node 1 and an optional joining node 2, with their files in `root`."""

    def __init__(self, programs: Path, root: Path, port: int) -> None:
        self.programs = programs
        self.root = root
        self.addresses = {1: f"127.0.0.1:{port}", 2: f"127.0.0.1:{port + 1}"}
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, node: int = 1) -> None:
        own = self.addresses[node]
        flags = ["--id", str(node), "--data-dir", str(self.root / str(node)), "--log-keep", "1MiB"]
        if node == 1:
            flags += ["--peers", f"1={own}", "--partitions", "4"]
        else:
            flags += ["--listen", own, "--join", self.addresses[1]]
        with (self.root / f"{node}.log").open("ab") as log:
            command = [str(self.programs / "kvnode"), *flags]
            self.nodes[node] = subprocess.Popen(command, stdout=log, stderr=log)
        self.wait("the start", lambda: self.attempt("health", "--timeout", "200ms")[0])

    def stop(self) -> None:
        """Stops node 1 gracefully, which flushes its memtables to a new level 0 file."""
        self.nodes[1].terminate()
        self.wait("the shutdown", lambda: not self.nodes)

    def kill(self) -> None:
        while self.nodes:
            process = self.nodes.popitem()[1]
            process.kill()
            process.wait()

    def wait(self, what: str, is_done: Callable[[], bool]) -> None:
        """Polls `is_done`. Raises a `Failure` if a node fails or the deadline passes first."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while not is_done():
            for node, process in list(self.nodes.items()):
                if process.poll() == 0:
                    del self.nodes[node]
                elif process.returncode is not None:
                    lines = (self.root / f"{node}.log").read_text(errors="replace").splitlines()
                    if "in use by another program" in str(lines[-1:]):
                        raise OSError(f"choose other ports with --port: {lines[-1]}")
                    raise Failure("error" if process.returncode > 0 else "crash", str(lines[-1:]))
            if time.monotonic() > deadline:
                raise Failure("stall", f"{what} did not finish in {DEADLINE_SECONDS} s")
            time.sleep(0.02)

    def attempt(self, *arguments: str) -> tuple[bool, str]:
        """Runs kvctl once, and returns whether it succeeded and its output."""
        endpoints = ",".join(f"{node}={self.addresses[node]}" for node in self.nodes)
        command = [str(self.programs / "kvctl"), *arguments, "--endpoints", endpoints]
        output = self.root / "output"
        with output.open("wb") as file:
            client = subprocess.Popen(command, stdout=file, stderr=subprocess.DEVNULL)
        try:
            self.wait(arguments[0], lambda: client.poll() is not None)
        finally:
            client.kill()
        return client.wait() == 0, output.read_text(errors="replace")

    def run(self, *arguments: str) -> str:
        """Repeats a kvctl command until it succeeds, and returns its output."""
        output = ""

        def succeeds() -> bool:
            nonlocal output
            is_success, output = self.attempt(*arguments)
            return is_success

        self.wait(" ".join(arguments[:2]), succeeds)
        return output

    def level_zero(self) -> set[str]:
        return {name for name, level in read_levels(self.root / "1/state").items() if level == 0}

    def add_table(self) -> None:
        self.run("put", "-k", "scratch", "key", "value")
        self.stop()
        self.start()

    def compact(self) -> None:
        """Fills level 0 and waits until its present files have been compacted."""
        inputs = self.level_zero()
        while inputs <= (files := self.level_zero()) and len(files) < COMPACTION_TRIGGER:
            self.add_table()

        def is_compacted() -> bool:
            # The node notices a failed compaction at its next write.
            self.run("put", "-k", "scratch", "key", "value")
            time.sleep(0.1)
            return not inputs <= self.level_zero()

        self.wait("the compaction", is_compacted)

    def compact_all(self) -> None:
        """Moves all data out of the memtables and level 0."""
        self.add_table()
        inputs = self.level_zero()
        while inputs & self.level_zero():
            self.compact()

    def move_to_new_node(self) -> None:
        """Adds node 2 and removes node 1, so that later scans read only the copied data."""
        self.start(2)
        self.run("moves", "--wait", "10s")
        self.run("members", "remove", "1", "--force")
        self.wait("the removal", lambda: 1 not in self.nodes)


@contextmanager
def temporary_cluster(programs: Path, parent: Path, port: int) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=parent) as root:
        cluster = Cluster(programs, Path(root), port)
        try:
            yield cluster
        finally:
            cluster.kill()


class Original:
    """The undamaged data directory, and the records that it must return."""

    def __init__(self, cluster: Cluster, rng: random.Random) -> None:
        self.cluster = cluster
        self.rng = rng
        self.path = cluster.root / "1"
        self.records: dict[str, dict[str, str]] = defaultdict(dict)
        cluster.start()
        dropped = {"dropped-cp": "cp", "dropped-ap": "ap"}
        for name, mode in (KEYSPACES | dropped | {"scratch": "cp"}).items():
            if name != "default":
                cluster.run("keyspace", "create", name, "--mode", mode)
        cluster.run("moves", "limit", "--rate", "1GiB")

        self.write_bulk(range(2200))
        for name in ["default", "ap", *dropped]:
            self.write(name, {f"k{n:05}": f"first-{n}" * 8 for n in range(2000)})
        cluster.compact_all()

        self.change("second", drop="dropped-cp")
        self.write_bulk(range(0, 2200, 4))
        cluster.compact_all()

        self.change("third", drop="dropped-ap")
        while len(cluster.level_zero()) < COMPACTION_TRIGGER - 4:
            cluster.add_table()
        # This volume forces a flush, so that the MANIFEST ends with the record of a new file.
        self.change("fourth")
        self.write_bulk(range(1, 2200, 7))
        self.change(LAST_VALUE)
        # An idle node seals its log after 0.5 s. Before that, damage looks like a torn write.
        time.sleep(2)
        cluster.kill()
        self.levels = read_levels(self.path / "state")
        if len(set(self.levels.values())) < 3 or len(cluster.level_zero()) >= COMPACTION_TRIGGER:
            raise Failure("error", f"unexpected SST levels: {self.levels}")

    def write(self, keyspace: str, records: dict[str, str]) -> None:
        file = self.cluster.root / "import.jsonl"
        with file.open("w") as lines:
            for key, value in records.items():
                record = {"key": key, "value": value, "value_base64": keyspace == "bulk"}
                print(json.dumps(record), file=lines)
        self.cluster.run("import", str(file), "-k", keyspace, "--parallel", "32")
        self.records[keyspace] |= dict.fromkeys(records, "") if keyspace == "bulk" else records

    def write_bulk(self, numbers: range) -> None:
        values = (base64.b64encode(self.rng.randbytes(BULK_VALUE_BYTES)) for _ in numbers)
        self.write("bulk", {f"k{n:05}": value.decode() for n, value in zip(numbers, values)})

    def change(self, value: str, drop: str | None = None) -> None:
        """Overwrites, adds and deletes keys. Dropping a keyspace writes range tombstones."""
        for name in ["default", "ap"]:
            self.write(name, {f"k{n:05}": value for n in self.rng.sample(range(2500), 300)})
        for name in KEYSPACES:
            keys = self.rng.sample(sorted(self.records[name]), 20)
            self.cluster.run("del", "-k", name, *keys)
            for key in keys:
                del self.records[name][key]
        if drop:
            self.cluster.run("keyspace", "drop", drop, "--yes")

    def verify(self, cluster: Cluster, descending: bool) -> None:
        for name in KEYSPACES:
            flags = ["--keys-only"] * (name == "bulk") + ["--desc"] * descending
            output = cluster.run("scan", "-k", name, "--page-size", "1024", *flags)
            found = [line.split() for line in output.splitlines()]
            records = sorted(self.records[name].items(), reverse=descending)
            if found != [f"{key} {value}".split() for key, value in records]:
                raise Failure("gap", f"wrong scan of {name}: {len(found)} of {len(records)} keys")


@dataclass(frozen=True)
class Trial:
    kind: str
    file: Path
    # The position of the flipped bit in the file, or None for a control run without damage.
    bit: int | None
    step: str = "scan"


def plan(original: Original, rng: random.Random, flips: int, repeats: int) -> list[Trial]:
    """Puts half of the flips in SST files, and spreads the rest over the other kinds of file."""
    files: dict[str, list[Path]] = defaultdict(list)
    for path in sorted(original.path.rglob("*")):
        if path.is_file() and path.stat().st_size > 0:
            kind = re.sub(r"[-.]?\d+", "", str(path.relative_to(original.path)))
            if path.name in original.levels:
                kind = f"SST, level {original.levels[path.name]}"
            files["log segment" if path.parent.name == "log" else kind].append(path)
    tables = [kind for kind in files if kind.startswith("SST")]
    others = [kind for kind in files if kind not in tables]
    # These two have far more structure than the small files.
    others += ["log segment", "state/MANIFEST"] * 3
    trials = []
    for number in range(flips):
        kinds = others if number % 2 else tables
        kind = kinds[number // 2 % len(kinds)]
        path = rng.choice(files[kind])
        end = path.stat().st_size
        if kind == "log segment":
            # A preallocated or recycled segment is longer than its contents.
            last_write = path.read_bytes().rfind(LAST_VALUE.encode())
            end = end if last_write < 0 else min(end, last_write + 8192)
        # Uniform offsets would almost never hit a header, a first block, an index or a footer.
        near = rng.randrange(min(end, rng.choice([64, 4096, 4096])))
        offset = rng.choice([near, end - 1 - near, rng.randrange(end)])
        trials.append(Trial(kind, path.relative_to(original.path), offset * 8 + rng.randrange(8)))
    in_tables = [trial for trial in trials if trial.kind in tables]
    # A compaction of level 0 does not read the last level.
    in_inputs = [trial for trial in in_tables if trial.kind != max(tables)]
    trials += [replace(trial, step="join") for trial in in_tables[:repeats]]
    return trials + [replace(trial, step="compaction") for trial in in_inputs[:repeats]]


def run_trial(trial: Trial, original: Original, cluster: Cluster) -> str:
    def copy(source: str, target: str) -> None:
        # RocksDB never modifies an SST file, so the undamaged ones can be shared.
        if source.endswith(".sst") and Path(source) != original.path / trial.file:
            Path(target).hardlink_to(source)
        else:
            shutil.copyfile(source, target)

    shutil.copytree(original.path, cluster.root / "1", copy_function=copy)
    if trial.bit is not None:
        with (cluster.root / "1" / trial.file).open("r+b") as file:
            file.seek(trial.bit // 8)
            byte = file.read(1)[0]
            file.seek(trial.bit // 8)
            file.write(bytes([byte ^ 1 << trial.bit % 8]))
    try:
        cluster.start()
        if trial.step == "join":
            cluster.move_to_new_node()
        elif trial.step == "compaction":
            cluster.compact()
        original.verify(cluster, descending=(trial.bit or 0) % 4 == 3)
    except Failure as failure:
        if failure.verdict != "error" or trial.bit is None:
            print(f"{trial.file}, bit {trial.bit}, {trial.step}: {failure}", flush=True)
        return failure.verdict
    return "right"


def print_table(trials: list[Trial], verdicts: list[str]) -> None:
    rows: dict[str, Counter[str]] = defaultdict(Counter)
    for trial, verdict in zip(trials, verdicts):
        rows[f"{trial.step}: {trial.kind}"][verdict] += 1
    print(" " * 32 + "".join(f"{verdict:>7}" for verdict in VERDICTS))
    for name, counts in [*sorted(rows.items()), ("total", Counter(verdicts))]:
        print(f"{name:32}" + "".join(f"{counts[verdict]:7}" for verdict in VERDICTS))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    for flag, default, text in [
        ("--seed", 1, "seed of the data and the flips"),
        ("--flips", 300, "number of flips"),
        ("--repeats", 20, "number of flips to repeat with a join, and with a compaction"),
        ("--jobs", 4, "number of concurrent trials"),
        ("--port", 17400, "first loopback port; each job uses two"),
    ]:
        parser.add_argument(flag, type=int, default=default, help=f"{text} (default: {default})")
    options = parser.parse_args()
    programs = options.bin.resolve()
    if not all((programs / name).is_file() for name in ["kvnode", "kvctl"]):
        parser.error(f"{programs} does not contain kvnode and kvctl")
    rng = random.Random(options.seed)
    ports: queue.Queue[int] = queue.Queue()
    for job in range(options.jobs):
        ports.put(options.port + 2 * job)

    with temporary_cluster(programs, Path(tempfile.gettempdir()), options.port) as source:
        try:
            original = Original(source, rng)
        except Failure as failure:
            print(f"cannot build the data directory: {failure}", file=sys.stderr)
            return 2
        print("SST files by level:", dict(Counter(sorted(original.levels.values()))), flush=True)

        def run(trial: Trial) -> str:
            port = ports.get()
            try:
                with temporary_cluster(programs, source.root, port) as cluster:
                    return run_trial(trial, original, cluster)
            finally:
                ports.put(port)

        with ThreadPoolExecutor(options.jobs) as pool:
            # Without these controls, a node that always fails would pass the check.
            controls = [Trial("", Path(), None, step) for step in ["scan", "join", "compaction"]]
            if set(pool.map(run, controls)) != {"right"}:
                print("the undamaged directory failed the check", file=sys.stderr)
                return 2
            trials = plan(original, rng, options.flips, options.repeats)
            verdicts = list(pool.map(run, trials))
    print_table(trials, verdicts)
    return 0 if set(verdicts) <= {"right", "error"} else 1


if __name__ == "__main__":
    # The exception unwinds the contexts, which kills the nodes and removes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
