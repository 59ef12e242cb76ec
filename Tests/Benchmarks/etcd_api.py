"""Compare the etcd port with etcd, using etcd's Go client for both.

Each system has three nodes, and they take turns in each round. The second table has the CPU time
per operation. For servers, it includes the background work that follows a load.
"""

import re
import resource
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from pathlib import Path
from statistics import median
from typing import NamedTuple

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load
from Benchmarks.other_systems import Etcd, OtherSystem, build_etcdload
from Benchmarks.tables import median_and_range, ratios, table
from System import tools
from System.cluster import ETCD, Cluster
from System.processes import Nodes, note

ROUNDS, SECONDS = 3, 3.0
# Servers are idle when they use less than this share of a core.
IDLE_SHARE, SETTLE_WINDOW_SECONDS, SETTLE_WINDOWS = 0.2, 0.2, 15


class Case(NamedTuple):
    title: str
    load: Load
    # The lowest acceptable factor by which kvstore is faster.
    floor: float = 0
    has_one_round: bool = False


CASES = (
    Case("Linearizable gets", Load("get", 64, 8), 3),
    Case("Lists in pages of 500", Load("list", 1, 1).using(page=500), 1),
    Case("Lists in pages of 10,000", Load("list", 64, 8).using(page=10_000), 1, has_one_round=True),
    # This precedes the other writes, so that it does not compact their history too.
    Case("Guarded updates, compacted", Load("update", 64, 8).using(compact=0.5)),
    Case("Guarded updates", Load("update", 64, 8), 2),
    Case("Watch delay", Load("watch", 1, 1), 1),
    Case("Watch delay", Load("watch", 64, 8), 1),
)


def thread_microseconds(nodes: Nodes) -> Counter[str]:
    """Return the CPU time of all nodes by the name of the thread, without its number."""
    times: Counter[str] = Counter()
    for process in nodes.processes:
        for task in Path(f"/proc/{process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                name = re.sub(r"[-:\d\s]+$", "", (task / "comm").read_text())
                # Linux derives these two times from ticks of 10 ms.
                user, system = (task / "stat").read_text().rpartition(")")[2].split()[11:13]
                times[name] += (int(user) + int(system)) * 10_000
    return times


def settle(nodes: Nodes) -> None:
    for _ in range(SETTLE_WINDOWS):
        before = thread_microseconds(nodes).total()
        time.sleep(SETTLE_WINDOW_SECONDS)
        if thread_microseconds(nodes).total() - before < IDLE_SHARE * SETTLE_WINDOW_SECONDS * 1e6:
            return


def client_microseconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (usage.ru_utime + usage.ru_stime) * 1e6


class Rounds:
    """The measurements of one load on one system."""

    def __init__(self, client: OtherSystem, nodes: Nodes) -> None:
        self.client, self.nodes = client, nodes
        self.figures: list[Figures] = []
        self.threads: Counter[str] = Counter()
        self.client_time = 0.0

    def add(self, load: Load) -> None:
        threads, client_time = thread_microseconds(self.nodes), client_microseconds()
        self.figures.append(self.client.measure(load, SECONDS, warmup=0))
        settle(self.nodes)
        self.client_time += client_microseconds() - client_time
        self.threads += thread_microseconds(self.nodes) - threads

    def values(self, name: str) -> list[float]:
        return [figures[name] for figures in self.figures]

    def speed_cells(self) -> list[str]:
        rate, p50, p99 = (median(self.values(name)) for name in ("ops_per_s", "p50_us", "p99_us"))
        return [f"{rate:,.{0 if rate >= 100 else 2}f}", f"{p50 / 1000:,.2f}, {p99 / 1000:,.2f}"]

    def cost_cells(self) -> list[str]:
        count = sum(self.values("ops"))
        threads = ", ".join(f"{name} {t / count:,.1f}" for name, t in self.threads.most_common(6))
        totals = (f"{total / count:,.1f}" for total in (self.client_time, self.threads.total()))
        return [self.client.name, threads, *totals]


def compare(cases: Iterable[Case], *sides: tuple[OtherSystem, Nodes]) -> list[str]:
    speeds, costs, problems = [], [], []
    for case in cases:
        labels = [case.title, str(case.load.clients)]
        name = f"{case.title} ({case.load.clients})"
        ours, theirs = both = [Rounds(*side) for side in sides]
        for number in range(1 if case.has_one_round else ROUNDS):
            for rounds in both[:: -1 if number % 2 else 1]:
                rounds.add(case.load)
        if case.load.op == "watch":
            factors = ratios(theirs.values("p50_us"), ours.values("p50_us"))
        else:
            factors = ratios(ours.values("ops_per_s"), theirs.values("ops_per_s"))
        note(f"{name}: factor {median(factors):.2f}")
        speeds += [labels + ours.speed_cells() + theirs.speed_cells() + median_and_range(factors)]
        costs += [labels + rounds.cost_cells() for rounds in both]
        problems += [
            f"{name}: calls to {r.client.name} failed" for r in both if any(r.values("failed"))
        ]
        if median(factors) < case.floor:
            problems.append(f"{name}: the factor is below {case.floor}")
    columns = [side.name + unit for side, _ in sides for unit in ("/s", " p50, p99 ms")]
    print(table(["Load", "Callers", *columns, "Factor", "Range"], speeds), end="\n\n")
    heading = ["Load", "Callers", "System", "µs by thread", "Client µs", "Servers µs"]
    print(table(heading, costs, labels=4), end="\n\n")
    return problems


def report(programs: Path, port: int | None) -> list[str]:
    with tools.installing():
        theirs = Etcd(tools.etcd_programs() / "etcd", build_etcdload())
    with (
        Cluster(programs, port, partitions=None, has_etcd=True) as cluster,
        theirs.started() as etcd,
    ):
        cluster.start_all().wait_balanced()
        cluster.wait_until(lambda: cluster.gateway().call("kv/range", key=b"ready"))
        ours = copy(theirs)
        ours.name, ours.ports = "kvstore", [cluster.port(node, ETCD) for node in cluster.ids]
        sides = ((ours, cluster), (theirs, etcd))
        for client, nodes in sides:
            client.store_keys("cp", sizes.KEYS)
            # This warms the caches.
            Rounds(client, nodes).add(CASES[0].load)
        problems = compare(CASES, *sides)
    return problems
