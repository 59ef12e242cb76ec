"""The clusters, measurements and tables of one section of deploy/bench --report."""

import os
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from statistics import median

from Benchmarks import sizes
from Benchmarks.loads import DISTINCT_VALUES, Figures, Load, offers_distinct_values
from Benchmarks.other_systems import Etcd, Valkey
from Benchmarks.store import Store
from Benchmarks.tables import median_and_range, ratios, table
from System.processes import Nodes, cpu_seconds, note

# The load with which a cluster's caches are filled before its first measurement of gets.
CACHE_WARMUP_CLIENTS = 256
CACHE_WARMUP_SECONDS = 2
# The load repeats until it has read this many times the keys, which reaches 95% of them.
CACHE_WARMUP_PASSES = 3
# A cluster has settled when no node uses more than this share of a core during one window.
SETTLED_SHARE = 0.15
SETTLE_WINDOW_SECONDS = 0.1
SETTLE_LIMIT_SECONDS = 20
# The files from which the nodes of kvstore and of etcd serve reads.
DATA_FILES = ("*/state/*.sst", "*/member/snap/db")

# The names of the measured build and of the build of --against.
CURRENT, BASELINE = "kvstore", "baseline"
FIGURES = ["ops/s", "p50 ms", "p99 ms", "CPU µs"]

Side = Store | Etcd | Valkey
# The figures of each round, by the name of the system and the title of the load.
Results = dict[tuple[str, str], list[Figures]]

# With a repeated seed, a load would read exactly the keys that the previous one left in the caches.
SEEDS = count(2)


@dataclass
class Output:
    markdown: str
    # Markdown for the README.
    headline: str = ""


def cpu_meter(nodes: Nodes) -> Callable[[], list[float]]:
    """Return a function that gives the CPU seconds of each running node since this call."""
    before = {process.pid: cpu_seconds(process.pid) for process in nodes.processes}
    return lambda: [cpu_seconds(process.pid) - before[process.pid] for process in nodes.processes]


def busiest_share(nodes: Nodes, seconds: float) -> float:
    """Return the share of one core that the busiest node uses during the next `seconds`."""
    began, used = time.monotonic(), cpu_meter(nodes)
    time.sleep(seconds)
    nodes.check()
    return max(used()) / (time.monotonic() - began)


def settle(nodes: Nodes) -> None:
    """Wait for compactions and for the disk's write-back, which would slow the next load."""
    deadline = time.monotonic() + SETTLE_LIMIT_SECONDS
    while busiest_share(nodes, SETTLE_WINDOW_SECONDS) > SETTLED_SHARE:
        if time.monotonic() > deadline:
            note(f"warning: a node is still busy after {SETTLE_LIMIT_SECONDS} s of rest")
            break
    os.sync()


def fill_page_cache(nodes: Nodes) -> None:
    """Read the data files, because some virtual machines evict pages that have been idle.

    The cluster that was loaded first would otherwise read more from the disk than the others.
    """
    for path in [path for pattern in DATA_FILES for path in nodes.folder.glob(pattern)]:
        # A compaction can remove the file.
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            while file.read(1 << 20):
                pass


def fill_caches(system: Side, load: Load) -> None:
    # Redis clients cannot share connections.
    if load.clients > load.connections:
        load = replace(load, clients=CACHE_WARMUP_CLIENTS)
    remaining = CACHE_WARMUP_PASSES * float(str(dict(load.settings).get("keys", sizes.KEYS)))
    for _ in range(system.cache_warmup_loads):
        remaining -= system.measure(load.using(seed=next(SEEDS)), CACHE_WARMUP_SECONDS, 0)["ops"]
        if remaining <= 0:
            return


@dataclass
class Run:
    # The folders of the programs, by the names CURRENT and optionally BASELINE.
    builds: dict[str, Path]
    rounds: int
    seconds: float
    failed: int = 0
    # If one generator is too old for distinct values, all sides write equal ones.
    has_distinct_values: bool = True
    results: Results = field(default_factory=lambda: defaultdict(list))
    clusters: dict[Side, Nodes] = field(default_factory=dict)
    # The clusters and modes whose caches have been filled.
    warmed: set[tuple[Nodes, str]] = field(default_factory=set)

    def stores(self) -> list[Store]:
        return [Store(*build) for build in self.builds.items()]

    @contextmanager
    def started(self, systems: Sequence[Side], keys: int) -> Iterator[None]:
        """Start the systems, and store `keys` keys in each."""
        self.has_distinct_values &= all(offers_distinct_values(s.generator) for s in systems)
        with ExitStack() as stack:
            for system in systems:
                system.value_flags = [DISTINCT_VALUES] if self.has_distinct_values else []
                note(f"starting {system.name}")
                self.clusters[system] = stack.enter_context(system.started())
                if keys:
                    system.store_keys("cp", keys)
            for system in systems:
                if isinstance(system, Store):
                    system.place_leaders()
            yield

    def prepare(self, system: Side, load: Load) -> None:
        nodes = self.clusters[system]
        if load.op in ("get", "ap-get") and (nodes, load.mode) not in self.warmed:
            self.warmed.add((nodes, load.mode))
            fill_caches(system, load)
        fill_page_cache(nodes)

    def record(
        self, system: Side, title: str, load: Load, may_fail: bool = False, prepares: bool = True
    ) -> None:
        """Run a load once. Its CPU time includes the background work that follows it.

        Without `prepares`, the caches are not filled first, and the next load follows at once.
        """
        nodes = self.clusters[system]
        if prepares:
            self.prepare(system, load)
        warmup = 0 if load.op == "list" else sizes.REPORT_WARMUP_SECONDS
        used = cpu_meter(nodes)
        result = system.measure(load.using(seed=next(SEEDS)), self.seconds, warmup)
        if prepares:
            settle(nodes)
        # The generators do not count the warm-up, so it is assumed to have had the same rate.
        result["cpu_us"] = 1e6 * sum(used()) / (result["ops"] * (1 + warmup / self.seconds))
        if result["failed"] and not may_fail:
            note(f"warning: {result['failed']:.0f} calls of {title} failed in {system.name}")
            self.failed += int(result["failed"])
        self.results[system.name, title].append(result)

    def turns(self, systems: Sequence[Side]) -> Iterator[Side]:
        """Yield each system once per round, in alternating order."""
        for number in range(self.rounds):
            yield from reversed(systems) if number % 2 else systems

    def compare(self, systems: Sequence[Side], loads: dict[str, Load]) -> None:
        """Finish each load's rounds before the next, so that paired figures are close in time."""
        for system in systems:
            settle(self.clusters[system])
        for title, load in loads.items():
            note(f"measuring {title}")
            for system in self.turns(systems):
                self.record(system, title, load)

    def values(self, name: str, title: str, figure: str = "ops_per_s") -> list[float]:
        return [result[figure] for result in self.results[name, title]]

    def ratios(self, ours: str, theirs: str, title: str, figure: str = "ops_per_s") -> list[float]:
        return ratios(self.values(ours, title, figure), self.values(theirs, title, figure))

    def cells(self, name: str, title: str, rate: str = "ops_per_s") -> list[str]:
        """Return the cells of the columns FIGURES."""
        figures = (rate, "p50_us", "p99_us", "cpu_us")
        speed, p50, p99, cpu = (median(self.values(name, title, each)) for each in figures)
        latencies = [f"{latency / 1000:,.2f}" for latency in (p50, p99)]
        return [f"{speed:,.{0 if speed >= 100 else 1}f}", *latencies, f"{cpu:,.0f}"]

    def table(self, titles: Iterable[str], peer: Side | None = None, name: str = CURRENT) -> str:
        """Return the figures of one system, and its throughput relative to a peer."""
        heading, rows = ["Load", *FIGURES], [[title, *self.cells(name, title)] for title in titles]
        if peer:
            heading += [f"Relative to {peer.name}", "Range"]
            rows = [row + median_and_range(self.ratios(name, peer.name, row[0])) for row in rows]
        return table(heading, rows)

    def details(self) -> list[str]:
        """Return the figures of all systems, and the ratios to the baseline if it was measured."""
        figures = ([title, name, *self.cells(name, title)] for name, title in self.results)
        tables = [table(["Load", "System", *FIGURES], figures, labels=2)]
        heading = ["Relative to the baseline"]
        rows = [[title] for name, title in self.results if name == BASELINE]
        columns = {"ops/s": "ops_per_s", "p99": "p99_us", "CPU": "cpu_us", "Slowest call": "max_us"}
        for column, figure in columns.items():
            heading += [column, "Range"]
            for row in rows:
                row += median_and_range(self.ratios(CURRENT, BASELINE, row[0], figure))
        return [*tables, table(heading, rows)] if rows else tables

    def print_and_check(self, output: Output, peer: Side, floors: dict[str, float]) -> list[str]:
        """Return the problems for Tests/Benchmarks/run. A floor is a ratio of throughputs."""
        print(output.markdown, *self.details(), sep="\n\n")
        problems = [f"{self.failed} calls failed"] if self.failed else []
        for title, floor in floors.items():
            if median(self.ratios(CURRENT, peer.name, title)) < floor:
                problems.append(f"{title}: the factor is below {floor}")
        return problems
