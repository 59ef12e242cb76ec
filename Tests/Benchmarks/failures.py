"""The section of deploy/bench --report that kills a leader and stalls the followers' disks."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from statistics import median

from Benchmarks import sizes
from Benchmarks.loads import PUT, Figures, Load
from Benchmarks.section_run import CURRENT, Output, Run
from Benchmarks.store import Store
from System.builds import build_fault_library
from System.disk_faults import DiskFaults
from System.processes import CACHE, Command, require

LIBRARY = CACHE / "libjepsen-faults.so"
# At a fixed rate, kvbench also measures the calls that outlast the load.
FAILOVER_RATE = 1000
# The stalls are so frequent that they would delay more than 1% of the calls.
STALL_SECONDS, STALL_PERIOD_SECONDS = 0.05, 0.1
LEADER, FOLLOWERS = 1, (2, 3)


class CrashingStore(Store):
    """Loses a node, which leads a third of the partitions, in the middle of the load."""

    def measure(self, load: Load, seconds: float, warmup: float) -> Figures:
        with ThreadPoolExecutor() as pool:
            result = pool.submit(super().measure, load, seconds, warmup)
            time.sleep(warmup + seconds / 2)
            self.cluster.stop_node(LEADER, signal.SIGKILL)
            return result.result()


class StallingStore(Store):
    """Stalls the followers in turn, because a leader could otherwise just prefer the other one."""

    stalls = False

    def wrapper(self, node: int) -> Command:
        return DiskFaults(self.cluster, node).prepare(LIBRARY) if node in FOLLOWERS else ()

    def place_leaders(self) -> None:
        self.cluster.move_leader("default", LEADER)

    def measure(self, load: Load, seconds: float, warmup: float) -> Figures:
        disks = cycle(DiskFaults(self.cluster, node) for node in FOLLOWERS)
        with ThreadPoolExecutor() as pool:
            result = pool.submit(super().measure, load, seconds, warmup)
            while self.stalls and not result.done():
                next(disks).set("SYNC_STALL_UNTIL", time.monotonic() + STALL_SECONDS)
                time.sleep(STALL_PERIOD_SECONDS)
            return result.result()


def section(run: Run) -> Output:
    killed, healthy, stalled = "put, a leader is killed", "put", "put, a follower's disk stalls"
    put = PUT.using(keys=sizes.CACHED_KEYS)
    build_fault_library(LIBRARY)
    stores = [StallingStore(*build, partitions=1) for build in run.builds.items()]
    with run.started(stores, sizes.CACHED_KEYS):
        run.compare(stores, {healthy: put})
        for store in stores:
            store.stalls = True
        run.compare(stores, {stalled: put})
        for store in stores:
            stalls = sum(DiskFaults(store.cluster, node).count("STALLS") for node in FOLLOWERS)
            require(stalls, f"no sync of {store.name} stalled; is {LIBRARY} loaded?")
    for system in run.turns([CrashingStore(*build) for build in run.builds.items()]):
        with run.started([system], sizes.CACHED_KEYS):
            run.record(system, killed, put.using(rate=FAILOVER_RATE))
    outages = [longest / 1000 for longest in run.values(CURRENT, killed, "max_us")]
    failover = (
        f"After `kill -9` of a leader, the slowest put took {median(outages):,.0f} ms"
        f" ({min(outages):,.0f} to {max(outages):,.0f} ms over the rounds)."
    )
    return Output(f"{failover}\n\n{run.table([healthy, stalled])}", failover)
