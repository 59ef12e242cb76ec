#!/usr/bin/env python3
"""Checks properties of the state store on real nodes.

drop      After a keyspace is dropped, 90 % of its disk space is free within two minutes.
reads     After a restart, the event loop thread reads no file. Needs strace.
snapshot  With syncs delayed by 200 ms, installing snapshots causes no election in other groups
          and does not block the event loop. Needs libjepsen-faults.so in BIN.
stall     The same, but the log's syncs are not delayed, so writes arrive throughout an ingestion.

Exits with 0 if every check passes, with 1 if one fails, and with 2 if the setup failed.
"""

import argparse
import base64
import json
import os
import random
import re
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

MIB = 1 << 20
DROP_SECONDS = 120
DEADLINE_SECONDS = 300
SYNC_DELAY_SECONDS = 0.2
# The words of the control file; see Jepsen-lite/FaultControl/include/fault_control.h.
CONTROL_HEADER = struct.pack("<5Q", 0x4B56464C54435452, 3, 0, 0, 256 * MIB)
SYNC_DELAY_WORD = 10
DELAYS_WORD = 72
SLOW_PATTERN_OFFSET = 4096 + 3 * 256


class SetupError(Exception):
    """The check could not be carried out."""


def wait(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise SetupError(f"{what} did not finish in {DEADLINE_SECONDS} s")
        time.sleep(0.1)


class Cluster:
    def __init__(self, programs: Path, root: Path, port: int) -> None:
        self.programs = programs
        self.root = root
        self.port = port
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.port + node - 1}"

    def start(self, node: int, *flags: str, members: int = 1, prefix: Iterable[str] = ()) -> None:
        peers = ",".join(f"{n}={self.address(n)}" for n in range(1, members + 1))
        command = [*prefix, str(self.programs / "kvnode"), "--id", str(node), "--peers", peers]
        command += ["--data-dir", str(self.root / str(node)), *flags]
        command += ["--events", str(self.root / f"{node}.events")]
        with (self.root / f"{node}.log").open("ab") as log:
            self.nodes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self, node: int) -> None:
        self.nodes[node].terminate()
        self.nodes[node].wait(DEADLINE_SECONDS)
        del self.nodes[node]

    def kill(self) -> None:
        for process in self.nodes.values():
            process.kill()
            process.wait()

    def run(self, *arguments: str) -> str:
        command = [str(self.programs / "kvctl"), *arguments, "--timeout", "60s"]
        command += ["--endpoints", ",".join(map(self.address, self.nodes))]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SetupError(f"kvctl {arguments[0]}: {result.stderr.strip()[-500:]}")
        return result.stdout

    def wait_until_ready(self) -> None:
        self.run("health", "--wait", "60s")

    def load(self, keyspace: str, keys: Iterable[str], value_bytes: int) -> None:
        """Writes values that LZ4 cannot compress."""
        file = self.root / "import.jsonl"
        with file.open("w") as lines:
            for key in keys:
                value = base64.b64encode(random.randbytes(value_bytes * 3 // 4)).decode()
                print(json.dumps({"key": key, "value": value}), file=lines)
        self.run("import", str(file), "-k", keyspace, "--parallel", "8")
        file.unlink()

    def disk_bytes(self, node: int) -> int:
        # du tolerates files that disappear while it runs.
        command = ["du", "-s", "-B1", str(self.root / str(node))]
        return int(subprocess.run(command, capture_output=True, check=False).stdout.split()[0])

    def events(self, node: int, kind: str) -> list[dict[str, int]]:
        lines = (self.root / f"{node}.events").read_text().split("\n")[:-1]
        return [event for event in map(json.loads, lines) if event["event"] == kind]


def longest_sleep(process: int, is_over: threading.Event) -> float:
    """Returns the longest time that the event loop slept. Its timer wakes it every 10 ms."""
    tasks = Path(f"/proc/{process}/task").iterdir()
    status = next(task for task in tasks if (task / "comm").read_text() == "kv-loop\n") / "status"
    pattern = re.compile(r"^(?:State|voluntary_ctxt_switches):\s+(\w+)", re.MULTILINE)
    longest, since, previous = 0.0, 0.0, None
    while not is_over.wait(0.005):
        now = time.monotonic()
        state = pattern.findall(status.read_text())
        if state != previous or state[0] != "S":
            since, previous = time.monotonic(), state
        longest = max(longest, now - since)
    return longest


def check_drop(cluster: Cluster, size: int) -> tuple[bool, str]:
    """Measures the whole data directory, including the log."""
    cluster.start(1)
    cluster.wait_until_ready()
    cluster.run("put", "kept", "value")
    cluster.run("keyspace", "create", "junk")
    cluster.load("junk", map(str, range(size >> 16)), 64 << 10)
    time.sleep(3)
    before = cluster.disk_bytes(1)
    cluster.run("keyspace", "drop", "junk", "--yes")
    began = time.monotonic()
    while (freed := before - cluster.disk_bytes(1)) < 0.9 * size:
        if time.monotonic() > began + DROP_SECONDS:
            break
        time.sleep(0.5)
    seconds = time.monotonic() - began
    is_intact = cluster.run("get", "kept").strip() == "value"
    return freed >= 0.9 * size and is_intact, (
        f"dropped {size // MIB} MiB of a {before // MIB} MiB directory; "
        f"{freed // MIB} MiB were free after {seconds:.0f} s"
    )


def check_reads(cluster: Cluster, size: int) -> tuple[bool, str]:
    """Reads and overwrites keys in the last level, whose index is not cached after a restart."""
    keys = [f"key-{number:07}" for number in range(min(size, 256 * MIB) >> 14)]
    cluster.start(1, "--partitions", "4")
    cluster.wait_until_ready()
    cluster.run("keyspace", "create", "ap", "--mode", "ap")
    for keyspace in ["default", "ap"]:
        cluster.load(keyspace, keys, 4 << 10)
    cluster.run("compact")
    cluster.stop(1)
    # With -D the node remains the child process. With -ff each thread has its own file.
    calls = "trace=read,pread64,readv,preadv,preadv2,readahead"
    trace = cluster.root / "trace"
    strace = ["strace", "-D", "-ff", "-y", "--seccomp-bpf", "-e", calls, "-o", str(trace)]
    cluster.start(1, "--partitions", "4", prefix=strace)
    cluster.wait_until_ready()
    tasks = Path(f"/proc/{cluster.nodes[1].pid}/task")
    names = {task.name: (task / "comm").read_text().strip() for task in tasks.iterdir()}
    for keyspace in ["default", "ap"]:
        for key in random.sample(keys, min(len(keys), 100)):
            cluster.run("get", "-k", keyspace, key)
        cluster.load(keyspace, random.sample(keys, min(len(keys), 100)), 16)
    for key in random.sample(keys, min(len(keys), 20)):
        cluster.run("append", key, "more")
    cluster.stop(1)

    def reads(name: str) -> int:
        files = [Path(f"{trace}.{thread}") for thread in names if names[thread] == name]
        pattern = re.compile(r"^\w+\(\d+</(?!proc/|sys/|dev/)", re.MULTILINE)
        return sum(len(pattern.findall(file.read_text(errors="replace"))) for file in files)

    if "kv-loop" not in names.values() or reads("kv-read") == 0:
        raise SetupError("the trace shows no event loop, or no read that needed a file")
    return reads("kv-loop") == 0, (
        f"{reads('kv-loop')} file reads on the event loop, {reads('kv-read')} on the read threads"
    )


def check_snapshot(cluster: Cluster, size: int, slow_paths: bytes = b"") -> tuple[bool, str]:
    """Node 3 misses the writes to one partition, and leads others while it gets the snapshot."""
    flags = ["--partitions", "8", "--log-keep", "1MiB"]
    for node in [1, 2, 3]:
        cluster.start(node, *flags, members=3)
    cluster.wait_until_ready()

    def partition(key: str) -> int:
        return int(json.loads(cluster.run("where", key, "-o", "json"))["partition"])

    def led_groups() -> set[int]:
        leaders = {event["group"]: event.get("leader") for event in cluster.events(3, "role")}
        return {group for group, leader in leaders.items() if leader == 3 and group != 1}

    # The log is compacted after 32 MiB of writes.
    count = max(40, min(size // MIB // 8, 128))
    keys: dict[int, list[str]] = {number: [] for number in range(8)}
    for number in range(320):
        keys[partition(str(number))].append(str(number))
    time.sleep(3)
    preferred = led_groups()
    cluster.stop(3)
    for _ in range(0, count, len(keys[0])):
        cluster.load("default", keys[0], MIB * 7 // 8)
    # The low rate leaves node 3 time to become the leader of other groups.
    cluster.run("moves", "limit", "--rate", "1MiB")

    control = cluster.root / "control"
    control.write_bytes(
        (CONTROL_HEADER.ljust(SLOW_PATTERN_OFFSET, b"\0") + slow_paths).ljust(8192, b"\0")
    )
    (cluster.root / "undo").mkdir()
    library = cluster.programs / "libjepsen-faults.so"
    faults = ["env", f"LD_PRELOAD={library}", f"JEPSEN_FAULTS_CONTROL={control}"]
    faults += [f"JEPSEN_FAULTS_ROOT={cluster.root}/3", f"JEPSEN_FAULTS_UNDO={cluster.root}/undo"]
    cluster.start(3, *flags, members=3, prefix=faults)
    cluster.wait_until_ready()

    def is_installed() -> bool:
        return any(event["group"] == 1 for event in cluster.events(3, "snapshot"))

    def terms() -> dict[int, int]:
        events = [event for node in cluster.nodes for event in cluster.events(node, "role")]
        events.sort(key=lambda event: event["term"])
        return {event["group"]: event["term"] for event in events if event["group"] != 1}

    wait("the transfer of leaderships to node 3", lambda: led_groups() >= preferred)
    time.sleep(1)
    if is_installed() or not preferred - {0}:
        raise SetupError("node 3 does not lead a group while it waits for the snapshot")
    before = terms()
    with control.open("r+b", buffering=0) as file:
        delay = struct.pack("<Q", int(SYNC_DELAY_SECONDS * 1e9))
        os.pwrite(file.fileno(), delay, 8 * SYNC_DELAY_WORD)
    cluster.run("moves", "limit", "--rate", "64MiB")

    def write_until_installed() -> bool:
        cluster.load("default", keys[max(preferred) - 1] * (50 if slow_paths else 1), 16)
        return is_installed()

    is_over = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        stall = pool.submit(longest_sleep, cluster.nodes[3].pid, is_over)
        try:
            wait("the snapshot", write_until_installed)
        finally:
            is_over.set()
    time.sleep(2)
    delays = struct.unpack_from("<Q", control.read_bytes(), 8 * DELAYS_WORD)[0]
    if delays == 0:
        raise SetupError("no sync was delayed")
    elections = sorted(group for group, term in terms().items() if term != before.get(group))
    return not elections and stall.result() < SYNC_DELAY_SECONDS / 2, (
        f"{delays} delayed syncs; other groups with an election: {elections}; "
        f"the event loop slept for at most {stall.result() * 1000:.0f} ms"
    )


CHECKS: dict[str, Callable[[Cluster, int], tuple[bool, str]]] = {
    "drop": check_drop,
    "reads": check_reads,
    "snapshot": check_snapshot,
    "stall": partial(check_snapshot, slow_paths=b"/state"),
}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    parser.add_argument(
        "--size",
        type=int,
        default=1024,
        help="MiB to drop, at least 128; the other checks scale with it (default: 1024)",
    )
    parser.add_argument("--only", choices=CHECKS, help="run only this check")
    parser.add_argument(
        "--port", type=int, default=17500, help="first of three loopback ports (default: 17500)"
    )
    options = parser.parse_args()
    programs = options.bin.resolve()
    if not all((programs / name).is_file() for name in ["kvnode", "kvctl"]):
        parser.error(f"{programs} does not contain kvnode and kvctl")
    if options.size < 128:
        parser.error("--size must be at least 128, because the log keeps a few segments")
    exit_code = 0
    for name in [options.only] if options.only else CHECKS:
        with tempfile.TemporaryDirectory() as root:
            cluster = Cluster(programs, Path(root), options.port)
            try:
                has_passed, detail = CHECKS[name](cluster, options.size * MIB)
                verdict, code = ("PASS", 0) if has_passed else ("FAIL", 1)
            except (SetupError, OSError, subprocess.TimeoutExpired) as error:
                verdict, code, detail = "INVALID", 2, str(error)
            finally:
                cluster.kill()
            print(f"{verdict} {name}: {detail}", flush=True)
            if code != 0:
                for log in sorted(Path(root).glob("*.log")):
                    lines = log.read_text(errors="replace").splitlines()[-8:]
                    print(f"{log.name}:", *lines, sep="\n  ", file=sys.stderr)
            exit_code = max(exit_code, code)
    return exit_code


if __name__ == "__main__":
    # The exception unwinds the contexts, which kills the nodes and removes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
