"""Properties of the state store on real nodes.

A drop frees 90 % of its space in two minutes. The event loop reads no file. Snapshots with slow
syncs neither block it nor cause elections.
"""

import base64
import json
import random
import re
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from System.cluster import Cluster
from System.disk_faults import DiskFaults
from System.pauses import repeat_if_paused, require_timely, timed_trial
from System.processes import (
    STEP_SECONDS,
    seconds_until,
)

MIB = 1 << 20
DROP_SECONDS = 120
SYNC_DELAY_SECONDS = 0.2


@pytest.fixture
def size(is_short):
    """The bytes to drop, with which the other tests scale. The log keeps a few segments."""
    return (128 if is_short else 1024) * MIB


def load(cluster: Cluster, keyspace: str, keys: Iterable[str], value_bytes: int) -> None:
    """Write values that LZ4 cannot compress."""
    file = cluster.folder / "import.jsonl"
    with file.open("w") as lines:
        for key in keys:
            value = base64.b64encode(random.randbytes(value_bytes * 3 // 4)).decode()
            print(json.dumps({"key": key, "value": value}), file=lines)
    cluster.kvctl.using(timeout="60s").run("import", file, "-k", keyspace, "--parallel", 8)
    file.unlink()


def events(cluster: Cluster, node: int, kind: str) -> list[dict[str, int]]:
    lines = (cluster.folder / f"{node}.events").read_text().split("\n")[:-1]
    return [event for event in map(json.loads, lines) if event["event"] == kind]


@pytest.fixture
def cluster(request, programs, port):
    """Nodes that are not yet started, with the arguments of the test's `cluster` mark."""
    with Cluster(programs, port, **request.node.get_closest_marker("cluster").kwargs) as cluster:
        yield cluster


def longest_sleep(process: int, is_over: threading.Event) -> float:
    """Return the longest time that the event loop slept. Its timer wakes it every 10 ms."""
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


@pytest.mark.cluster(size=1, partitions=None)
def test_drop(cluster, size):
    """After a drop, the whole data directory shrinks by 90 % of the keyspace in two minutes."""
    # Up to 16 MiB are still in memtables and free no space, so a tenth must be more than that.
    size = max(size, 256 * MIB)
    cluster.start_all()
    cluster.kvctl.run("put", "kept", "value")
    cluster.kvctl.run("keyspace", "create", "junk")
    load(cluster, "junk", map(str, range(size >> 16)), 64 << 10)
    time.sleep(3)
    before = cluster.disk_bytes(1)
    cluster.kvctl.run("keyspace", "drop", "junk", "--yes")
    began = time.monotonic()
    while (freed := before - cluster.disk_bytes(1)) < 0.9 * size:
        if time.monotonic() > began + DROP_SECONDS:
            break
        time.sleep(0.5)
    seconds = time.monotonic() - began
    print(f"{freed // MIB} MiB of a {before // MIB} MiB directory were free after {seconds:.0f} s")
    assert freed >= 0.9 * size
    assert cluster.kvctl.run("get", "kept").strip() == "value"


@pytest.mark.debian("strace")
@pytest.mark.cluster(size=1, partitions=4)
def test_reads(cluster, size):
    """After a restart, the event loop reads no file.

    The test reads and overwrites keys in the last level, whose index is not yet cached.
    """
    keys = [f"key-{number:07}" for number in range(min(size, 256 * MIB) >> 14)]
    cluster.start_all()
    cluster.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
    for keyspace in ["default", "ap"]:
        load(cluster, keyspace, keys, 4 << 10)
    cluster.kvctl.using(timeout="60s").run("compact")
    cluster.stop_node(1)
    # With -D the node remains the child process. With -ff each thread has its own file.
    calls = "trace=read,pread64,readv,preadv,preadv2,readahead"
    trace = cluster.folder / "trace"
    strace = ["strace", "-D", "-ff", "-y", "--seccomp-bpf", "-e", calls, "-o", str(trace)]
    cluster.start_node(1, wrapper=strace)
    cluster.wait_ready()
    tasks = Path(f"/proc/{cluster.running[1].pid}/task")
    names = {task.name: (task / "comm").read_text().strip() for task in tasks.iterdir()}
    for keyspace in ["default", "ap"]:
        for key in random.sample(keys, min(len(keys), 100)):
            cluster.kvctl.run("get", "-k", keyspace, key)
        load(cluster, keyspace, random.sample(keys, min(len(keys), 100)), 16)
    for key in random.sample(keys, min(len(keys), 20)):
        cluster.kvctl.run("append", key, "more")
    cluster.stop_node(1)

    def reads(name: str) -> int:
        files = [Path(f"{trace}.{thread}") for thread in names if names[thread] == name]
        pattern = re.compile(r"^\w+\(\d+</(?!proc/|sys/|dev/)", re.MULTILINE)
        return sum(len(pattern.findall(file.read_text(errors="replace"))) for file in files)

    assert "kv-loop" in names.values(), "the trace shows no event loop"
    assert reads("kv-read") > 0, "no read needed a file"
    assert reads("kv-loop") == 0


@pytest.fixture(scope="module")
def keys(programs, port):
    """Some keys of each of 8 partitions. A key has the same partition in every such cluster."""
    found: dict[int, list[str]] = {number: [] for number in range(8)}
    with Cluster(programs, port, size=1, partitions=8) as single:
        single.start_all()
        for key in map(str, range(320)):
            found[single.kvctl.json("where", key)[0]["partition"]].append(key)
    return found


@pytest.mark.parametrize("slow_paths", [b"", b"/state"], ids=["all", "state"])
@repeat_if_paused
def test_snapshot(programs, port, keys, size, slow_paths):
    """With slow syncs, a snapshot causes no election in other groups and does not block the loop.

    Node 3 misses the writes to one partition, and leads others while it gets the snapshot. If only
    the state's syncs are slow, writes arrive throughout the ingestion. If the log is slow too, it
    is slow on all nodes, because a node with a slower log would transfer its leaderships.
    """
    with Cluster(programs, port, partitions=8) as cluster:
        check_snapshot(cluster, keys, size, slow_paths)


def check_snapshot(cluster: Cluster, keys, size: int, slow_paths: bytes) -> None:
    disks = {node: DiskFaults(cluster, node) for node in cluster.ids}
    library = cluster.programs / "libjepsen-faults.so"
    wrappers = {node: disk.prepare(library, slow_paths) for node, disk in disks.items()}

    def start(node: int) -> None:
        flags = ["--log-keep", "1MiB", "--events", cluster.folder / f"{node}.events"]
        cluster.start_node(node, *flags, wrapper=wrappers[node])

    for node in cluster.ids:
        start(node)
    cluster.wait_ready()

    # The log is compacted after 32 MiB of writes.
    count = max(40, min(size // MIB // 8, 128))
    cluster.wait_balanced()
    # Group 0 is the meta group, and group N + 1 is partition N.
    (groups,) = cluster.kvctl.json("leader")
    preferred = {number for number, group in enumerate(groups) if group["preferred"] == 3} - {1}
    cluster.stop_node(3)
    for _ in range(0, count, len(keys[0])):
        load(cluster, "default", keys[0], MIB * 7 // 8)
    # The low rate leaves node 3 time to become the leader of other groups.
    cluster.kvctl.run("moves", "limit", "--rate", "1MiB")

    start(3)
    cluster.wait_ready()

    def is_installed() -> bool:
        return any(event["group"] == 1 for event in events(cluster, 3, "snapshot"))

    def terms() -> dict[int, int]:
        roles = [event for node in cluster.running for event in events(cluster, node, "role")]
        roles.sort(key=lambda event: event["term"])
        return {event["group"]: event["term"] for event in roles if event["group"] != 1}

    cluster.wait_balanced(ignored=[0])
    time.sleep(1)
    assert not is_installed() and preferred - {0}, "node 3 leads no group before the snapshot"

    def write_until_installed() -> bool:
        load(cluster, "default", keys[max(preferred) - 1] * (50 if slow_paths else 1), 16)
        return is_installed()

    is_over = threading.Event()
    with timed_trial(cluster):
        before = terms()
        for node in [3] if slow_paths else cluster.ids:
            disks[node].set("SYNC_DELAY_NS", SYNC_DELAY_SECONDS)
        cluster.kvctl.run("moves", "limit", "--rate", "64MiB")
        with ThreadPoolExecutor(1) as pool:
            stall = pool.submit(longest_sleep, cluster.running[3].pid, is_over)
            try:
                seconds_until(write_until_installed, "the snapshot", STEP_SECONDS)
            finally:
                is_over.set()
        time.sleep(2)
        delays = disks[3].count("DELAYS")
        slept = f"the event loop slept for {stall.result() * 1000:.0f} ms"
        print(f"{delays} delayed syncs; {slept}")
        assert delays > 0
        elected = [group for group, term in terms().items() if term != before.get(group)]
        require_timely(not elected, f"elections started in the groups {elected}")
        require_timely(stall.result() < SYNC_DELAY_SECONDS / 2, slept)
