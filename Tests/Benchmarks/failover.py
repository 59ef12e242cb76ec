"""Compares the failover of two builds on loopback, after a kill and after a silent cut.

Each round starts a new cluster, and one of its three nodes fails during a steady load of puts. The
slowest put includes the elections and the client's retries. A cut holds back all bytes between the
node and its peers. Exits with 1 if a median exceeds 1.1 times that of the other build.
"""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from Benchmarks.tables import median_and_range, table
from System.builds import build_commit
from System.cluster import Cluster
from System.links import Links
from System.processes import note, require

LONGEST_RATIO = 1.1
KILL, CUT = "Kill", "Silent cut"
PARTITIONS, FAILING_NODE = 8, 1
# At a fixed rate, kvbench also measures the calls that outlast the load.
LOAD = ("--no-load", "--rate", 300, "--clients", 1000, "--warmup", 0, "--seconds", 2)
HEALTHY_SECONDS = 1


def slowest_put(programs: Path, port: int | None, fault: str) -> float:
    """Return its time in milliseconds."""
    with Cluster(programs, port, partitions=PARTITIONS) as cluster:
        links = Links(cluster)
        for node in cluster.ids:
            # A relay would accept the connections that a killed node's machine refuses.
            (links if fault == CUT else cluster).start_node(node)
        cluster.wait_ready()
        cluster.wait_balanced()
        with ThreadPoolExecutor() as pool, ExitStack() as faults:
            result = pool.submit(cluster.kvbench, *LOAD)
            time.sleep(HEALTHY_SECONDS)
            if fault == CUT:
                faults.enter_context(links.isolated(FAILING_NODE))
            else:
                cluster.stop_node(FAILING_NODE, signal.SIGKILL)
            figures = result.result()
    # The latencies leave out the calls that failed.
    require(not figures["failed"], f"{fault}: {figures['failed']} puts failed with {programs}")
    return float(figures["max_us"]) / 1000


def report(programs: Path, port: int | None, rounds: int, against: str) -> list[str]:
    other = Path(against).absolute() if Path(against).is_dir() else build_commit(against)
    rows, problems = [], []
    for fault in (KILL, CUT):
        ours: list[float] = []
        theirs: list[float] = []
        for number in range(rounds):
            note(f"{fault}, round {number + 1} of {rounds}")
            ours.append(slowest_put(programs, port, fault))
            theirs.append(slowest_put(other, port, fault))
        ratio = median(ours) / median(theirs)
        times = [*median_and_range(ours, 0), *median_and_range(theirs, 0)]
        rows.append([fault, *times, f"{ratio:.2f} ×"])
        if ratio > LONGEST_RATIO:
            problems.append(f"{fault}: the failover takes {ratio:.2f} times as long")
    print(table(["Failure", "ms", "Range", "Other build, ms", "Range", "Ratio"], rows))
    return problems
