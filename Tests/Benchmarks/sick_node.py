"""Compares the service beside a sick node with the service beside a dead one.

Each fault gets a new cluster of three nodes, and affects node 3 or its link to node 2. Clients on
node 1's host run puts and gets, with kvbench and through the HTTP port. They start before the
fault, and are measured from 15 s after its start. Exits with 1 if a call fails, if a p99 exceeds 3
times that with a dead node, or if a leader moves while all disks are equally slow. It needs root
for network namespaces.
"""

import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPException
from itertools import count
from pathlib import Path
from typing import NamedTuple

from Benchmarks.tables import table
from System.http_client import read_reply
from System.processes import note
from System.uneven_cluster import UnevenCluster

MOST_RATIO = 3
HEALTHY, SICK = 1, 3
# The duration of the load before the fault, and of the fault before the measurement.
LEAD_SECONDS, GRACE_SECONDS = 2, 15
KEYS, CALLS_PER_SECOND, TIMEOUT = 100, 100, "2s"
DEAD = "Dead node"
FAULTS: dict[str, Callable[[UnevenCluster, int], None]] = {
    DEAD: lambda cluster, node: cluster.stop_node(node, signal.SIGKILL),
    "Hung disk": UnevenCluster.hang_disk,
    "Syncs of 200 ms": UnevenCluster.slow_disk,
    "Delay of 200 ms": UnevenCluster.slow_network,
    "Broken link": UnevenCluster.break_link,
}
# The keyspace and the level of each load.
LOADS = {
    "cp": ("default", "linearizable"),
    "ap, one": ("ap", "one"),
    "ap, quorum": ("ap", "quorum"),
}


class Result(NamedTuple):
    calls: int
    failed: int
    p99_ms: float


def kvbench_flags(keyspace: str, level: str) -> list[object]:
    mode = ["--mode", "ap", "--level", level] if keyspace == "ap" else []
    return ["--keyspace", keyspace, "--keys", KEYS, "--conns", 1, *mode]


def native_load(cluster: UnevenCluster, keyspace: str, level: str, seconds: int) -> Result:
    flags = [*kvbench_flags(keyspace, level), "--op", "mixed", "--no-load", "--timeout", TIMEOUT]
    flags += ["--warmup", LEAD_SECONDS + GRACE_SECONDS, "--seconds", seconds]
    result = cluster.kvbench(*flags, "--rate", CALLS_PER_SECOND, may_fail=True)
    return Result(result["ops"] + result["failed"], result["failed"], result["p99_us"] / 1000)


def http_load(cluster: UnevenCluster, keyspace: str, level: str, seconds: int) -> Result:
    client, latencies, failed = cluster.http(HEALTHY), [], 0
    start = time.monotonic() + LEAD_SECONDS + GRACE_SECONDS
    with closing(client.connect()) as connection:
        for number in count():
            if (began := time.monotonic()) > start + seconds:
                break
            method, body = ("GET", None) if number % 2 else ("PUT", bytes(256))
            path = f"/v1/kv/{keyspace}/key-{number // 2 % KEYS:012}"
            line = f"{method} {path}?consistency={level}&timeout={TIMEOUT}"
            try:
                is_served = read_reply(client.open(line, body, None, connection)).status < 300
            except (OSError, HTTPException):
                connection.close()
                is_served = False
            latency = time.monotonic() - began
            if began >= start:
                latencies.append(latency)
                failed += not is_served
            time.sleep(max(0, 1 / CALLS_PER_SECOND - latency))
    p99 = sorted(latencies)[len(latencies) * 99 // 100] if latencies else 0
    return Result(len(latencies), failed, 1000 * p99)


@contextmanager
def filled_cluster(programs: Path) -> Iterator[UnevenCluster]:
    with UnevenCluster(programs) as cluster, cluster.at(HEALTHY):
        cluster.start_all().kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        for keyspace in ("default", "ap"):
            cluster.kvbench(*kvbench_flags(keyspace, "all"), "--op", "fill")
        cluster.wait_balanced()
        yield cluster


def measure(
    cluster: UnevenCluster, fault: Callable[[UnevenCluster, int], None], seconds: int
) -> dict[tuple[str, str], Result]:
    """Return the result of each client and load. All of them run at the same time."""
    running: dict[tuple[str, str], Future[Result]] = {}
    with ThreadPoolExecutor(2 * len(LOADS)) as pool:
        for client, run in (("Native", native_load), ("HTTP", http_load)):
            for load, (keyspace, level) in LOADS.items():
                running[client, load] = pool.submit(run, cluster, keyspace, level, seconds)
        time.sleep(LEAD_SECONDS)
        fault(cluster, SICK)
    cluster.check()
    return {name: result.result() for name, result in running.items()}


def slow_all_disks(cluster: UnevenCluster, _: int) -> None:
    for node in cluster.ids:
        cluster.slow_disk(node)


def report(programs: Path, port: int | None, seconds: int) -> list[str]:
    """Print the table, and return the limits that were exceeded. Each fault is measured for
    `seconds`. The namespaces need no free ports."""
    rows, problems, results = [], [], {}
    for name, fault in FAULTS.items():
        with filled_cluster(programs) as cluster:
            results[name] = measure(cluster, fault, seconds)
        for load, (calls, failed, p99) in results[name].items():
            # The p99 is 0 if no call succeeded, which is a problem of its own.
            ratio = p99 / (results[DEAD][load].p99_ms or 1)
            rows.append([name, *load, f"{calls:,}", f"{failed:,}", f"{p99:.1f}", f"{ratio:.2f} ×"])
            note(" | ".join(rows[-1]))
            if failed or not calls or ratio > MOST_RATIO:
                what = ", ".join([name, *load])
                problems.append(f"{what}: {failed} of {calls} calls failed, p99 is {ratio:.2f} ×")
    print(table(["Fault", "Client", "Load", "Calls", "Failed", "p99, ms", "Ratio"], rows, labels=3))
    with filled_cluster(programs) as cluster:
        before = cluster.elections()
        measure(cluster, slow_all_disks, 1)
        elections = cluster.elections() - before
    print(f"\nElections with all disks equally slow: {elections:.0f}")
    if elections:
        problems.append("a leader moved although all disks were equally slow")
    return problems
