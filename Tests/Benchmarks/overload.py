"""Measures the goodput of three real nodes at 0.5 to 10 times their capacity.

For puts and gets in both modes, the script finds the capacity with a closed loop. It then offers
multiples of that rate in an open loop, with a deadline of 1 s. Goodput counts the calls that
succeed in time. The column "Afterwards" has the mean latency of a light load 1 s later. A latency
is shown as the deadline if no call succeeded. The plot is .build-bench/overload.svg.

The speed of a shared machine can halve within a minute. Each open loop is therefore compared with
the closed loops directly before and after it, and the table shows the median of three such rounds.

The script repeats two of the multiples with links of 100 and 10 Mbit/s between the nodes. For gets,
the generator has one core, and the nodes share the others.

BIN must also contain flood-probe. Exits with 1 if the goodput is below its minimum, if a node
starts an election, if calls still fail afterwards, or if the generator cannot offer the load. A
leader steps down if its disk stalls, so a slow disk can cause elections. The nodes' log shows that.
"""

import os
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

from Benchmarks.plot import plot_goodput
from Benchmarks.tables import table
from System.cluster import Cluster
from System.flood import Counts, Flood, open_loop
from System.links import Links
from System.processes import CACHE, note, run

# The gets read the keys of the puts before them.
LOADS = (("cp", "put"), ("cp", "get"), ("ap", "put"), ("ap", "get"))
# The rates of the links in Mbit/s. With 0, the nodes connect directly.
MEGABITS: tuple[int, ...] = (0, 100, 10)
# The offered rate and the minimum goodput, as multiples of the capacity.
MINIMUM_GOODPUT: dict[float, float] = {0.5: 0.45, 1: 0.8, 2: 0.8, 5: 0.6, 10: 0.5}
# These replace them on slow links, and for ap gets, which need two nodes on the same core.
BASIC_GOODPUT: dict[float, float] = {2: 0.7, 10: 0.5}
MINIMUM_OFFERED: float = 0.9
# The share of its first capacity that a load must keep, although the machine's speed changes.
LASTING_CAPACITY: float = 0.4
ROUNDS: int = 3
CAPACITY_SECONDS: float = 0.6
WARMUP_SECONDS: float = 1.5
SECONDS: float = 2
RECOVERY_SECONDS: float = 1
LIGHT_RATE: float = 500
PLOT: Path = CACHE / "overload.svg"


def mean_latency(counts: Counts) -> str:
    nanoseconds = counts.latency_nanoseconds / counts.completed if counts.completed else 1e9
    return f"{nanoseconds / 1e6:,.1f} ms"


@dataclass
class Point:
    # The closed loops before and after the open one. The first determines the offered rate.
    capacities: tuple[float, float]
    factor: float
    during: Counts
    afterwards: Counts
    elections: int

    @property
    def capacity(self) -> float:
        """A machine that has become faster cannot serve more calls than were offered."""
        return min(fmean(self.capacities), max(1, self.factor) * self.capacities[0])

    @property
    def offered(self) -> float:
        return self.during.per_second(self.during.offered) / self.capacities[0]

    @property
    def goodput(self) -> float:
        return self.during.goodput / self.capacity

    @property
    def has_recovered(self) -> bool:
        after = self.afterwards
        return after.completed > 0 and after.refused + after.failed == 0

    def cells(self) -> dict[str, str]:
        calls = max(1, self.during.offered)
        return {
            "Capacity/s": f"{self.capacity:,.0f}",
            "Offered": f"{self.offered:.1f} ×",
            "Goodput": f"{self.goodput:.2f} ×",
            "Refused": f"{self.during.refused / calls:.0%}",
            "Not sent": f"{self.during.dropped / calls:.0%}",
            "Mean latency": mean_latency(self.during),
            "Afterwards": mean_latency(self.afterwards),
            "Elections": str(self.elections),
        }


@dataclass
class Row:
    """The rounds of one load at one multiple of the capacity."""

    rounds: list[Point]
    minimum: float
    # The capacity before the first overload of this load.
    first_capacity: float

    @property
    def median(self) -> Point:
        return sorted(self.rounds, key=lambda point: point.goodput)[len(self.rounds) // 2]

    def problems(self) -> list[str]:
        factor, rounds = self.median.factor, self.rounds
        lasting = max(point.capacities[1] for point in rounds[-2:]) / self.first_capacity
        checks = {
            f"goodput is below {self.minimum} ×": self.median.goodput >= self.minimum,
            "a round has less than half of the minimum goodput": all(
                point.goodput >= self.minimum / 2 for point in rounds
            ),
            "the capacity has fallen for good": lasting >= LASTING_CAPACITY,
            "the load generator offered too little": all(
                point.offered >= MINIMUM_OFFERED * factor for point in rounds
            ),
            "nodes started elections": not any(point.elections for point in rounds),
            "calls failed afterwards": all(point.has_recovered for point in rounds),
        }
        return [f"at {factor} ×: {problem}" for problem, holds in checks.items() if not holds]


def count_elections(cluster: Cluster) -> int:
    """Return the number of elections, including leadership transfers. Each raises a term."""
    return sum(int(cluster.http(n).metric("kv_raft_elections_total")) for n in cluster.running)


def assign_cores(cluster: Cluster, op: str) -> int | None:
    """Return the generator's own core. A get costs it almost as much as it costs a node."""
    cores = sorted(os.sched_getaffinity(0))
    own = cores.pop() if op == "get" and len(cores) > 1 else None
    for node in cluster.running.values():
        run("taskset", "--all-tasks", "--pid", "--cpu-list", ",".join(map(str, cores)), node.pid)
    return own


def measure(cluster: Cluster, mode: str, op: str, megabits: int) -> list[Row]:
    note(f"{mode} {op}")
    factors = [factor for factor in MINIMUM_GOODPUT if not megabits or factor in BASIC_GOODPUT]
    minimums = BASIC_GOODPUT if megabits or (mode, op) == ("ap", "get") else MINIMUM_GOODPUT
    flood = Flood(cluster, mode, op, core=assign_cores(cluster, op))
    cluster.wait_balanced()
    capacity = flood.capacity(CAPACITY_SECONDS)
    light = open_loop(LIGHT_RATE, RECOVERY_SECONDS)
    rows = [Row([], minimums.get(factor, 0), capacity) for factor in factors]
    for _ in range(ROUNDS):
        for factor, row in zip(factors, rows, strict=True):
            cluster.wait_balanced()
            before = count_elections(cluster)
            heavy = [open_loop(factor * capacity, time) for time in (WARMUP_SECONDS, SECONDS)]
            _, during, _, after = flood.run(*heavy, light, light)
            elections = count_elections(cluster) - before
            earlier, capacity = capacity, flood.capacity(CAPACITY_SECONDS)
            row.rounds.append(Point((earlier, capacity), factor, during, after, elections))
    return rows


def measure_all(programs: Path, port: int | None, megabits: int) -> dict[str, list[Row]]:
    with Cluster(programs, port, partitions=None, has_http=True) as cluster:
        (Links(cluster, megabits) if megabits else cluster).start_all()
        for mode in ("cp", "ap"):
            cluster.kvctl.run("keyspace", "create", mode, "--mode", mode)
        curves = {f"{mode} {op}": measure(cluster, mode, op, megabits) for mode, op in LOADS}
        if any(row.problems() for curve in curves.values() for row in curve):
            note(cluster.log_tail())
    return curves


def report(programs: Path, port: int | None) -> list[str]:
    """Print the table, write the plot, and return the limits that were exceeded."""
    results = {megabits: measure_all(programs, port, megabits) for megabits in MEGABITS}
    rows, problems = [], []
    for megabits, curves in results.items():
        links = f"{megabits} Mbit/s" if megabits else "loopback"
        for load, curve in curves.items():
            rows += [{"Load": f"{load}, {links}", **row.median.cells()} for row in curve]
            problems += [f"{load}, {links}, {text}" for r in curve for text in r.problems()]
    print(table(list(rows[0]), (list(row.values()) for row in rows)))
    shares = {
        load: [(row.median.offered, row.median.goodput) for row in curve]
        for load, curve in results[0].items()
    }
    PLOT.write_text(plot_goodput("Goodput in an overload", shares))
    return problems
