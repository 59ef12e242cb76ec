"""A flipped bit in a data directory never causes missing or wrong data.

Builds the data directory of a single-node cluster, with three SST levels, deleted keys, range
tombstones, cp and ap data, and writes that are only in the log. Each trial flips one bit in a fresh
copy, starts a node on it and scans every keyspace. Some flips in SST files are repeated with a join
or a compaction before the scan. The seed selects the flips, but the files differ from run to run.

Verdicts: right (all data is correct), error (a node stopped with an error), gap (missing or wrong
data), crash (a node was killed by a signal) and stall (no result in time). Only the first two pass.

At full size, 300 bits are flipped. Joins and compactions each follow 20 flips.
"""

import base64
import io
import json
import queue
import random
import re
import shutil
import signal
import subprocess
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from System.cluster import Cluster
from System.processes import (
    Failure,
    require,
    seconds_until,
    started,
)

# RocksOptions.levelZeroCompactionTrigger.
COMPACTION_TRIGGER = 12
# RocksDB adds a level when the last one exceeds 128 MiB. The keyspace "bulk" provides that volume.
# Its scans read every block but return only the keys, which keeps a trial cheap.
BULK_VALUE_BYTES = 64 << 10
KEYSPACES = {"default": "cp", "ap": "ap", "bulk": "cp"}
# The node would compact a larger dropped keyspace, which removes its range tombstones.
DROPPED_KEYS = 100
LAST_VALUE = "only-in-the-log"
DEADLINE_SECONDS = 120
JOBS = 4
VERDICTS = ["right", "error", "gap", "crash", "stall"]


class Verdict(Exception):
    """Ends a trial with a verdict other than "right"."""

    def __init__(self, verdict: str, detail: str) -> None:
        super().__init__(f"{verdict}: {detail}")
        self.verdict = verdict


def read_levels(state: Path) -> dict[str, int]:
    """Return the level of each live SST file, from RocksDB's MANIFEST."""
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


def has_range_tombstones(table: Path) -> bool:
    """The index of an SST file's meta blocks directly precedes its footer."""
    with table.open("rb") as file:
        file.seek(-512, io.SEEK_END)
        return b"rocksdb.range_del" in file.read()


class Specimen(Cluster):
    """Node 1 and an optional joining node 2. Every wait ends with a `Verdict` if a node fails."""

    wait_seconds = DEADLINE_SECONDS

    def __init__(self, programs: Path, port: int) -> None:
        # The reserve determines the sizes of the levels.
        flags = ["--log-keep", "1MiB", "--disk-reserve", "640MiB"]
        super().__init__(programs, port, size=1, flags=flags)

    def check(self) -> None:
        for process in self.processes:
            if process.poll():
                line = self.log.read_text(errors="replace").splitlines()[-1:]
                assert "in use by another program" not in str(line), "choose another --port"
                raise Verdict("error" if process.returncode > 0 else "crash", str(line))

    def open(self, node: int = 1, *flags: object) -> None:
        self.start_node(node, *flags)
        self.run("health", timeout="200ms")

    def run(self, *words: object, timeout: str = "30s") -> str:
        """Repeat a kvctl command until it succeeds, and return its output."""
        endpoints = ",".join(f"{node}={self.address(node)}" for node in self.running)
        command = self.kvctl.using(endpoints=endpoints, timeout=timeout).command(*words)
        output = self.folder / "output"

        def succeeds() -> None:
            with (
                output.open("wb") as file,
                started(command, file.fileno(), subprocess.DEVNULL) as client,
            ):
                # kvctl would wait for a failed node until its timeout.
                seconds_until(
                    lambda: self.check() or client.poll() is not None, "kvctl", DEADLINE_SECONDS
                )
            assert client.returncode == 0, f"kvctl {words[0]} failed"

        self.wait_until(succeeds)
        return output.read_text(errors="replace")

    def level_zero(self) -> set[str]:
        return {name for name, level in read_levels(self.data(1) / "state").items() if level == 0}

    def add_table(self) -> None:
        self.run("put", "-k", "scratch", "key", "value")
        # A graceful stop flushes the memtables to a new level 0 file.
        self.stop_node(1)
        self.open()

    def compact(self) -> None:
        """Fill level 0 and wait until its present files have been compacted."""
        inputs = self.level_zero()
        while inputs <= (files := self.level_zero()) and len(files) < COMPACTION_TRIGGER:
            self.add_table()

        def is_compacted() -> bool:
            # The node notices a failed compaction at its next write.
            self.run("put", "-k", "scratch", "key", "value")
            time.sleep(0.1)
            return not inputs <= self.level_zero()

        seconds_until(is_compacted, "the compaction", DEADLINE_SECONDS)

    def compact_all(self) -> None:
        """Move all data out of the memtables and level 0."""
        self.add_table()
        inputs = self.level_zero()
        while inputs & self.level_zero():
            self.compact()

    def move_to_new_node(self) -> None:
        """Add node 2 and remove node 1, so that later scans read only the copied data."""
        self.open(2, "--join", self.address(1))
        self.run("moves", "--wait", "10s")
        self.run("members", "remove", "1", "--force")
        self.wait_until(lambda: require(self.running[1].poll() == 0, "node 1 is still running"))
        del self.running[1]


class Original:
    """The undamaged data directory, and the records that it must return."""

    def __init__(self, cluster: Specimen, rng: random.Random) -> None:
        self.cluster = cluster
        self.rng = rng
        self.path = cluster.data(1)
        self.records: dict[str, dict[str, str]] = defaultdict(dict)
        cluster.open()
        dropped = {"dropped-cp": "cp", "dropped-ap": "ap"}
        for name, mode in (KEYSPACES | dropped | {"scratch": "cp"}).items():
            if name != "default":
                cluster.run("keyspace", "create", name, "--mode", mode)
        cluster.run("moves", "limit", "--rate", "1GiB")

        # Later writes mostly fill the gaps, because the node compacts a range with 20% of garbage.
        self.write_bulk(range(0, 4400, 2))
        for name in ["default", "ap", *dropped]:
            count = DROPPED_KEYS if name in dropped else 2000
            self.write(name, {f"k{n:05}": f"first-{n}" * 8 for n in range(count)})
        cluster.compact_all()

        self.change("second", drop="dropped-cp")
        self.write_bulk(range(1, 4400, 8))
        cluster.compact_all()

        self.change("third", drop="dropped-ap")
        # A restart can add two files, and the writes below must not reach the trigger.
        while len(cluster.level_zero()) < COMPACTION_TRIGGER - 6:
            cluster.add_table()
        # This volume forces a flush, so that the MANIFEST ends with the record of a new file.
        self.change("fourth")
        self.write_bulk(range(0, 4400, 13))
        self.change(LAST_VALUE)
        # An idle node seals its log after 0.5 s. Before that, damage looks like a torn write.
        time.sleep(2)
        cluster.stop_node(1, signal.SIGKILL)
        self.levels = read_levels(self.path / "state")
        assert len(set(self.levels.values())) >= 3, self.levels
        assert len(cluster.level_zero()) < COMPACTION_TRIGGER, self.levels
        tables = [self.path / "state" / name for name in self.levels]
        found = {self.levels[table.name] for table in tables if has_range_tombstones(table)}
        assert 0 in found and len(found) > 1, f"only the levels {found} have range tombstones"

    def write(self, keyspace: str, records: dict[str, str]) -> None:
        file = self.cluster.folder / "import.jsonl"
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
        """Overwrite, add and delete keys. Dropping a keyspace writes range tombstones."""
        for name in ["default", "ap"]:
            self.write(name, {f"k{n:05}": value for n in self.rng.sample(range(2500), 300)})
        for name in KEYSPACES:
            keys = self.rng.sample(sorted(self.records[name]), 20)
            self.cluster.run("del", "-k", name, *keys)
            for key in keys:
                del self.records[name][key]
        if drop:
            self.cluster.run("keyspace", "drop", drop, "--yes")

    def verify(self, cluster: Specimen, descending: bool) -> None:
        for name in KEYSPACES:
            flags = ["--keys-only"] * (name == "bulk") + ["--desc"] * descending
            output = cluster.run("scan", "-k", name, "--page-size", "1024", *flags)
            found = [line.split() for line in output.splitlines()]
            records = sorted(self.records[name].items(), reverse=descending)
            if found != [f"{key} {value}".split() for key, value in records]:
                raise Verdict("gap", f"wrong scan of {name}: {len(found)} of {len(records)} keys")


@dataclass(frozen=True)
class Trial:
    kind: str
    file: Path
    # The position of the flipped bit in the file, or None for a control run without damage.
    bit: int | None
    step: str = "scan"


def plan(original: Original, rng: random.Random, flips: int, repeats: int) -> list[Trial]:
    """Put half of the flips in SST files, and spread the rest over the other kinds of file."""
    files: dict[str, list[Path]] = defaultdict(list)
    for path in sorted(original.path.rglob("*")):
        if path.is_file() and path.stat().st_size > 0:
            kind = re.sub(r"[-.]?\d+", "", str(path.relative_to(original.path)))
            if path.name in original.levels:
                kind = f"SST, level {original.levels[path.name]}"
                kind += ", range tombstones" if has_range_tombstones(path) else ""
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
    last = max(original.levels.values())
    in_inputs = [trial for trial in in_tables if original.levels[trial.file.name] != last]
    trials += [replace(trial, step="join") for trial in in_tables[:repeats]]
    return trials + [replace(trial, step="compaction") for trial in in_inputs[:repeats]]


def run_trial(trial: Trial, original: Original, cluster: Specimen) -> str:
    def copy(source: str, target: str) -> None:
        # RocksDB never modifies an SST file, so the undamaged ones can be shared.
        if source.endswith(".sst") and Path(source) != original.path / trial.file:
            Path(target).hardlink_to(source)
        else:
            shutil.copyfile(source, target)

    shutil.copytree(original.path, cluster.data(1), copy_function=copy)
    if trial.bit is not None:
        with (cluster.data(1) / trial.file).open("r+b") as file:
            file.seek(trial.bit // 8)
            byte = file.read(1)[0]
            file.seek(trial.bit // 8)
            file.write(bytes([byte ^ 1 << trial.bit % 8]))
    try:
        cluster.open()
        if trial.step == "join":
            cluster.move_to_new_node()
        elif trial.step == "compaction":
            cluster.compact()
        original.verify(cluster, descending=(trial.bit or 0) % 4 == 3)
    except (Verdict, Failure, subprocess.TimeoutExpired) as failure:
        verdict = failure.verdict if isinstance(failure, Verdict) else "stall"
        if verdict != "error" or trial.bit is None:
            print(f"{trial.file}, bit {trial.bit}, {trial.step}: {failure}", flush=True)
        return verdict
    return "right"


def print_table(trials: list[Trial], verdicts: list[str]) -> None:
    rows: dict[str, Counter[str]] = defaultdict(Counter)
    for trial, verdict in zip(trials, verdicts):
        rows[f"{trial.step}: {trial.kind}"][verdict] += 1
    print(" " * 44 + "".join(f"{verdict:>7}" for verdict in VERDICTS))
    for name, counts in [*sorted(rows.items()), ("total", Counter(verdicts))]:
        print(f"{name:44}" + "".join(f"{counts[verdict]:7}" for verdict in VERDICTS))


def test_bit_flips(programs, port, is_short, seed):
    # `repeats` flips are repeated with a join, and as many with a compaction.
    flips, repeats = (24, 1) if is_short else (300, 20)
    rng = random.Random(seed)
    ports: queue.Queue[int] = queue.Queue()
    for job in range(JOBS):
        ports.put(port + 2 * job)

    def judge(trial: Trial) -> str:
        own = ports.get()
        try:
            with Specimen(programs, own) as cluster:
                return run_trial(trial, original, cluster)
        finally:
            ports.put(own)

    with Specimen(programs, port) as source, ThreadPoolExecutor(JOBS) as pool:
        original = Original(source, rng)
        print("SST files by level:", dict(Counter(sorted(original.levels.values()))))
        # Without these controls, a node that always fails would pass the check.
        controls = [Trial("", Path(), None, step) for step in ["scan", "join", "compaction"]]
        assert set(pool.map(judge, controls)) == {"right"}, "the undamaged directory failed"
        trials = plan(original, rng, flips, repeats)
        verdicts = list(pool.map(judge, trials))
    print_table(trials, verdicts)
    assert set(verdicts) <= {"right", "error"}
