"""The clusters and measurements of one section of deploy/bench --report."""

import os
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load
from Benchmarks.other_systems import Etcd, Valkey
from Benchmarks.store import Store
from Benchmarks.tables import ratios
from System.processes import Nodes, memory_mib, note

# The load with which a cluster's caches are filled before its first measurement of gets.
CACHE_WARMUP_CLIENTS = 256
CACHE_WARMUP_SECONDS = 3
# kvstore repeats that load until it has read this many times the keys, which reaches 95% of them.
CACHE_WARMUP_PASSES = 3
CACHE_WARMUP_LOADS = 10
# A cluster has settled when no node uses more than this share of a core during one window.
SETTLED_SHARE = 0.15
SETTLE_WINDOW_SECONDS = 0.25
SETTLE_LIMIT_SECONDS = 20

Side = Store | Etcd | Valkey
# The figures of each round, by the name of the system and the title of the load.
Results = dict[tuple[str, str], list[Figures]]

# With a repeated seed, a load would read exactly the keys that the previous one left in the caches.
SEEDS = count(2)


def thread_times(nodes: Nodes) -> list[dict[Path, int]]:
    """Return the nanoseconds of CPU time of each thread, for each node."""
    # /proc/PID/stat counts in ticks of 10 ms, which is too coarse for an idle node.
    threads = (Path(f"/proc/{p.pid}/task").glob("*/schedstat") for p in nodes.processes)
    return [{file: int(file.read_text().split()[0]) for file in files} for files in threads]


def cpu_shares(nodes: Nodes, seconds: float) -> list[float]:
    """Return the share of one core that each node uses during the next `seconds`."""
    began, before = time.monotonic_ns(), thread_times(nodes)
    time.sleep(seconds)
    elapsed, after = time.monotonic_ns() - began, thread_times(nodes)
    nodes.check()
    return [(sum(b.values()) - sum(a.values())) / elapsed for a, b in zip(before, after)]


def machine_ticks() -> dict[str, int]:
    """Return the time that all cores have spent in user space, in the kernel, and idle."""
    fields = Path("/proc/stat").read_text().split()[1:9]
    user, nice, system, idle, iowait, irq, softirq, steal = map(int, fields)
    return {"user": user + nice, "kernel": system + irq + softirq, "idle": idle + iowait + steal}


def resident_mebibytes(nodes: Nodes) -> float:
    """Return the resident memory of the largest node."""
    return max(memory_mib(process.pid) for process in nodes.processes)


@dataclass
class Run:
    programs: Path
    etcd: Callable[[], Etcd]
    valkey: Callable[[], Valkey]
    rounds: int
    seconds: float
    failed: int = 0
    results: Results = field(default_factory=lambda: defaultdict(list))
    clusters: dict[Side, Nodes] = field(default_factory=dict)
    # The clusters and modes whose caches have been filled.
    warmed: set[tuple[Nodes, str]] = field(default_factory=set)

    def store(self, size: int = 3, partitions: int | None = None) -> Store:
        return Store("kvstore", self.programs, size, partitions)

    @contextmanager
    def cluster(self, system: Side, keys: int) -> Iterator[Nodes]:
        """Start a system and store `keys` keys in it."""
        with system.started() as nodes:
            if keys:
                system.store_keys("cp", keys)
            self.clusters[system] = nodes
            yield nodes
            del self.clusters[system]

    def settle(self) -> None:
        """Wait for compactions and for the disk's write-back, which would slow the next load."""
        deadline = time.monotonic() + SETTLE_LIMIT_SECONDS
        for nodes in self.clusters.values():
            while max(cpu_shares(nodes, SETTLE_WINDOW_SECONDS)) > SETTLED_SHARE:
                if time.monotonic() > deadline:
                    note(f"warning: a node is still busy after {SETTLE_LIMIT_SECONDS} s of rest")
                    break
        os.sync()

    def fill_caches(self, system: Side, load: Load) -> None:
        # Valkey's clients cannot share connections.
        clients = load.clients if isinstance(system, Valkey) else CACHE_WARMUP_CLIENTS
        reads = 0.0
        for _ in range(CACHE_WARMUP_LOADS if isinstance(system, Store) else 1):
            warmup = replace(load, clients=clients).using(seed=next(SEEDS))
            result = system.measure(warmup, CACHE_WARMUP_SECONDS, sizes.REPORT_WARMUP_SECONDS)
            reads += result["ops_per_s"] * (CACHE_WARMUP_SECONDS + sizes.REPORT_WARMUP_SECONDS)
            if reads >= CACHE_WARMUP_PASSES * sizes.KEYS:
                return

    def measure(self, system: Side, load: Load) -> Figures:
        """Add the cores' microseconds per operation to the load's figures, as `machine_ticks`."""
        nodes = self.clusters[system]
        if load.op in ("get", "ap-get") and (nodes, load.mode) not in self.warmed:
            self.warmed.add((nodes, load.mode))
            self.fill_caches(system, load)
        before = machine_ticks()
        result = system.measure(
            load.using(seed=next(SEEDS)), self.seconds, sizes.REPORT_WARMUP_SECONDS
        )
        spent = {name: ticks - before[name] for name, ticks in machine_ticks().items()}
        nodes.check()
        microseconds = 1e6 * (os.cpu_count() or 1) / max(1, result["ops_per_s"])
        total = max(1, sum(spent.values()))
        return result | {name: microseconds * ticks / total for name, ticks in spent.items()}

    def record(self, system: Side, loads: dict[str, Load]) -> None:
        """Let the clusters settle, run each load once, and add its figures to `results`."""
        self.settle()
        for title, load in loads.items():
            result = self.measure(system, load)
            self.failed += int(result["failed"])
            self.results[system.name, title].append(result)

    def turns(self, systems: Sequence[Side]) -> Iterator[Side]:
        """Yield each system once per round, in alternating order."""
        for number in range(1, self.rounds + 1):
            for system in systems if number % 2 else reversed(systems):
                note(f"round {number} of {self.rounds}: {system.name}")
                yield system

    def values(self, system: Side, title: str, figure: str = "ops_per_s") -> list[float]:
        return [result[figure] for result in self.results[system.name, title]]

    def ratios(
        self, ours: tuple[Side, str], theirs: tuple[Side, str], figure: str = "ops_per_s"
    ) -> list[float]:
        """Divide the figures of each round. Both arguments are a system and a load's title."""
        return ratios(self.values(*ours, figure), self.values(*theirs, figure))
