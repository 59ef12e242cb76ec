"""The sections of deploy/bench --report. docs/benchmarks.md describes the method of each."""

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from statistics import median

from bench_plot import plot
from bench_run import Run, System, cpu_shares, resident_mebibytes
from bench_systems import Load
from common import note
from front_end_loads import KEYS, Figures

PUT, GET = Load("put", 64, 8), Load("get", 64, 8)
ONE_PUT = Load("put", 1, 1)
FIGURES = ["ops/s", "p50 ms", "p99 ms"]
TIMES = ["User µs", "Kernel µs", "Idle µs"]

IDLE_PARTITIONS = 256
# Enough keys to write to every partition, so that each group has been active before it is idle.
IDLE_KEYS = 10_000
# The time for leaderships to reach their preferred nodes, and for the log to be sealed.
IDLE_DELAY_SECONDS = 3

# The numbers of clients and of connections with which the loads of the floors are repeated.
CLIENT_SHAPES = ((64, 8), (64, 1), (512, 8))

OPEN_LOOP_CLIENTS = 512
SHARES_OF_CAPACITY = (0.2, 0.5, 0.7, 0.9, 1.3)

# Ten times the 64 MiB of the block cache and the record cache together.
LARGE_KEYS, LARGE_VALUE_BYTES = 660_000, 1000
CACHED_KEYS = 8000

# The numbers of nodes and of partitions.
CLUSTER_SHAPES = ((3, 1), (3, 32), (3, 256), (5, 32), (5, 256))


@dataclass
class Output:
    markdown: str
    # The contents of files next to the page, by name.
    files: dict[str, str] = field(default_factory=dict)
    # Markdown for the README.
    headline: str = ""


def table(heading: Sequence[str], rows: Iterable[Sequence[str]], labels: int = 1) -> str:
    """The first `labels` columns are aligned to the left, and the others to the right."""
    rule = ["---"] * labels + ["---:"] * (len(heading) - labels)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (heading, rule, *rows))


def ratios(ours: list[float], theirs: list[float]) -> list[float]:
    return [one / other for one, other in zip(ours, theirs, strict=True)]


def spread(values: list[float]) -> str:
    return f"{min(values):.2f} to {max(values):.2f}"


def medians(results: list[Figures], rate: str = "ops_per_s") -> list[str]:
    """Return the cells of the columns FIGURES."""
    latencies = (median(result[name] for result in results) for name in ("p50_us", "p99_us"))
    throughput = median(result[rate] for result in results)
    return [f"{throughput:,.0f}", *(f"{latency / 1000:,.2f}" for latency in latencies)]


def core_times(results: list[Figures]) -> list[str]:
    """Return the cells of the columns TIMES."""
    return [f"{median(r[part] for r in results):,.0f}" for part in ("user", "kernel", "idle")]


def comparison(run: Run, ours: System, theirs: System, titles: dict[str, str]) -> str:
    """`titles` maps each of our loads to the load of the other system that it is compared with."""
    rows = []
    for title, other in titles.items():
        paired = ratios(run.values(ours, title), run.values(theirs, other))
        cells = medians(run.results[ours.name, title]) + medians(run.results[theirs.name, other])
        rows.append([title, *cells, f"{median(paired):.2f}", spread(paired)])
    columns = [f"{theirs.name} {FIGURES[0]}", *(f"Its {figure}" for figure in FIGURES[1:])]
    return table(["Load", *FIGURES, *columns, "Throughput ratio", "Range of the ratio"], rows)


# --- Floors and goals ---


@dataclass(frozen=True)
class Target:
    """One row of the table of floors. It has the values of all rounds for each of its measures."""

    title: str
    floor: float
    goal: float
    measures: list[list[float]]
    unit: str = "×"
    # The name and the values of another measure, if the goal applies to that one.
    goal_measures: tuple[str, list[list[float]]] | None = None
    is_cost: bool = False

    def cells(self) -> list[str]:
        def verdicts(bound: float, measures: list[list[float]]) -> str:
            met = (median(m) <= bound if self.is_cost else median(m) >= bound for m in measures)
            return " and ".join("met" if each else "**missed**" for each in met)

        def middle(measures: list[list[float]]) -> str:
            return " and ".join(f"{median(values):.2f} {self.unit}" for values in measures)

        base, for_goal = self.goal_measures or ("", self.measures)
        return [
            self.title,
            f"{self.floor:g} {self.unit}",
            f"{self.goal:g} {self.unit} {base}".strip(),
            middle(self.measures) + (f" ({middle(for_goal)} {base})" if base else ""),
            " and ".join(spread(values) for values in self.measures),
            verdicts(self.floor, self.measures),
            verdicts(self.goal, for_goal),
        ]


def idle_percent(run: Run, system: System, windows: int) -> list[float]:
    """Return the CPU use of the busiest node in consecutive windows, in percent of one core."""
    run.settle()
    time.sleep(IDLE_DELAY_SECONDS)
    return [100 * max(cpu_shares(run.clusters[system], run.seconds)) for _ in range(windows)]


def floors(run: Run) -> Output:
    one, put, get = "put, 1 client", "put", "linearizable get"
    steps, saga = "two additions", "two-step saga"
    ap_put, ap_get = "ap put at `quorum`", "ap get at `quorum`"
    store, etcd = run.store(), run.etcd()
    for system in run.turns([store, etcd]):
        with run.cluster(system, KEYS):
            run.record(system, {one: ONE_PUT, put: PUT, get: GET})
            if system is store:
                run.record(store, {steps: Load("steps", 64, 8), saga: Load("saga", 64, 8)})
                # An ap keyspace adds background work, so it is created after the cp loads.
                store.store_keys("ap", KEYS)
                run.record(store, {ap_put: Load("ap-put", 64, 8), ap_get: Load("ap-get", 64, 8)})
    note(f"idle CPU with {IDLE_PARTITIONS} partitions")
    with run.cluster(idle_store := run.store(partitions=IDLE_PARTITIONS), IDLE_KEYS):
        idle = idle_percent(run, idle_store, run.rounds)

    def over(title: str, system: System, other: str, figure: str = "ops_per_s") -> list[float]:
        return ratios(run.values(store, title, figure), run.values(system, other, figure))

    puts, gets, p50 = over(put, etcd, put), over(get, etcd, get), over(one, etcd, one, "p50_us")
    ap = [over(ap_put, etcd, put), over(ap_get, etcd, get)]
    ap_to_cp = [over(ap_put, store, put), over(ap_get, store, get)]
    saga_cost = over(steps, store, saga)
    targets = [
        Target("Puts, relative to etcd", 5, 10, [puts]),
        Target("Linearizable gets, relative to etcd", 7, 12, [gets]),
        Target("Put p50 with one client, relative to etcd", 0.5, 0.4, [p50], is_cost=True),
        Target("ap puts and gets, relative to etcd", 4, 1, ap, goal_measures=("cp", ap_to_cp)),
        Target("Cost of a two-step saga, relative to its writes", 4, 3, [saga_cost], is_cost=True),
        Target(
            f"Idle CPU of a node with {IDLE_PARTITIONS} partitions",
            2,
            0.5,
            [idle],
            "%",
            is_cost=True,
        ),
    ]
    heading = ["Measure", "Floor", "Goal", "Median", "Range", "Floor is", "Goal is"]
    summary = table(heading, (target.cells() for target in targets))
    rows = (
        [name, title, *medians(results), *core_times(results)]
        for (name, title), results in run.results.items()
    )
    headline = (
        f"With 64 clients, a cp keyspace served {median(puts):.1f} times the puts and"
        f" {median(gets):.1f} times the linearizable gets\nof {etcd.name}."
    )
    details = table(["System", "Load", *FIGURES, *TIMES], rows, labels=2)
    return Output(f"{summary}\n\n{details}", headline=headline)


def bounds(run: Run) -> Output:
    store, single, etcd = run.store(), run.store(partitions=1), run.etcd()
    single.name += " with one partition"
    shapes = {store: CLIENT_SHAPES, single: CLIENT_SHAPES[:1], etcd: CLIENT_SHAPES}
    modes = (("put", "get"), ("ap-put", "ap-get"))
    for system in run.turns([store, single, etcd]):
        with run.cluster(system, KEYS):
            for ops in modes[:1] if system is etcd else modes:
                if ops != modes[0]:
                    system.store_keys("ap", KEYS)
                loads = {f"{op} {s}": Load(op, *s) for op in ops for s in shapes[system]}
                run.record(system, loads)

    def row(op: str, system: System, shape: tuple[int, int]) -> list[str]:
        title, results = f"{op} {shape}", run.results[system.name, f"{op} {shape}"]
        paired = ratios(run.values(system, title), run.values(etcd, title.removeprefix("ap-")))
        setup = [op.replace("-", " "), "1" if system is single else "32", *map(str, shape)]
        relative = [f"{median(paired):.2f} ×", spread(paired)]
        return [*setup, medians(results)[0], *relative, *core_times(results)]

    ops_in_order = (op for ops in modes for op in ops)
    rows = [
        row(op, s, shape) for op in ops_in_order for s in (store, single) for shape in shapes[s]
    ]
    heading = ["Load", "Partitions", "Clients", "Connections", "ops/s", "Relative to etcd", "Range"]
    return Output(table([*heading, *TIMES], rows))


# --- The other sections ---


def valkey(run: Run) -> Output:
    loads = {"put, 1 client": ONE_PUT, "put": Load("put", 64, 64), "get": Load("get", 64, 64)}
    store, other = run.store(), run.valkey()
    with run.cluster(store, KEYS), run.cluster(other, KEYS):
        for system in run.turns([store, other]):
            run.record(system, loads)
    return Output(comparison(run, store, other, {title: title for title in loads}))


def ycsb(run: Run) -> Output:
    mixed = Load("mixed", 64, 8).using(distribution="zipfian")
    scans = Load("scan", 64, 8).using(distribution="zipfian", writes=5, min_scan=1)
    loads = {name: mixed.using(writes=n) for name, n in (("A", 50), ("B", 5), ("C", 0))}
    loads["E"] = scans
    pinned = {"E, pinned keyspace": replace(scans, pinned=True)}
    store, etcd = run.store(), run.etcd()
    with run.cluster(store, KEYS), run.cluster(etcd, KEYS):
        store.fill("pinned")
        store.store_keys("pinned", KEYS)
        for system in run.turns([store, etcd]):
            run.record(system, loads | pinned if system is store else loads)
    return Output(comparison(run, store, etcd, {title: title[0] for title in loads | pinned}))


def latency(run: Run) -> Output:
    systems: list[System] = [run.store(), run.etcd()]
    ops = {"put": "Puts", "get": "Linearizable gets"}
    # The closed-loop throughput with the same clients, which is measured in the first round.
    capacities: dict[tuple[str, str], float] = {}

    def rate(system: System, op: str, share: float) -> int:
        return max(1, round(capacities[system.name, op] * share))

    with run.cluster(systems[0], KEYS), run.cluster(systems[1], KEYS):
        for system in run.turns(systems):
            for op in ops:
                load = Load(op, OPEN_LOOP_CLIENTS, 8)
                if (system.name, op) not in capacities:
                    run.record(system, {op: load})
                    capacities[system.name, op] = run.values(system, op)[0]
                run.settle()
                for share in SHARES_OF_CAPACITY:
                    # Calls may fail in an overload. The table shows them.
                    result = run.measure(system, load.using(rate=rate(system, op, share)))
                    run.results[system.name, f"{op} {share}"].append(result)
                    run.failed += int(result["failed"]) if share < 1 else 0
    blocks, files = [], {}
    for op, title in ops.items():
        rows, curves = [], {}
        for system in systems:
            points = [run.results[system.name, f"{op} {share}"] for share in SHARES_OF_CAPACITY]
            curves[system.name] = [{k: median(r[k] for r in p) for k in p[0]} for p in points]
            for share, results in zip(SHARES_OF_CAPACITY, points):
                offered = [f"{share:.0%}", f"{rate(system, op, share):,}"]
                failed = f"{sum(result['failed'] for result in results):,.0f}"
                rows.append([system.name, *offered, *medians(results, "goodput_per_s"), failed])
        files[name := f"latency-{op}.svg"] = plot(f"{title} at a fixed rate", curves)
        heading = [title, "Share of capacity", "Offered/s", "Completed/s", *FIGURES[1:], "Failed"]
        blocks += [f"![{title}: latency against throughput]({name})", table(heading, rows)]
    return Output("\n\n".join(blocks), files)


def cache(run: Run) -> Output:
    large, cached = (f"all {LARGE_KEYS:,}", LARGE_KEYS), (f"the first {CACHED_KEYS:,}", CACHED_KEYS)
    cases = [(GET, cached, "uniform"), (GET, large, "zipfian"), (GET, large, "uniform")]
    cases += [(PUT, cached, "uniform"), (PUT, large, "uniform")]
    loads = {
        f"{load.op}, {name} keys, {distribution}": load.using(
            keys=keys, distribution=distribution, value_size=LARGE_VALUE_BYTES
        )
        for load, (name, keys), distribution in cases
    }
    with run.cluster(store := run.store(), keys=0) as nodes:
        note(f"storing {LARGE_KEYS:,} keys")
        store.store_keys("cp", LARGE_KEYS, LARGE_VALUE_BYTES)
        for _ in run.turns([store]):
            run.record(store, loads)
        memory = f"After the loads, the largest node had {resident_mebibytes(nodes):,.0f} MiB"
    rows = ([title, *medians(run.results[store.name, title])] for title in loads)
    return Output(f"{table(['Load', *FIGURES], rows)}\n\n{memory} of resident memory.")


def scaling(run: Run) -> Output:
    rows = []
    for size, partitions in CLUSTER_SHAPES:
        note(f"{size} nodes, --partitions {partitions}")
        loads = {f"{load.op} {size} {partitions}": load for load in (PUT, GET)}
        with run.cluster(store := run.store(size, partitions), KEYS) as nodes:
            [idle] = idle_percent(run, store, windows=1)
            for _ in range(run.rounds):
                run.record(store, loads)
            memory = resident_mebibytes(nodes)
        rates = (f"{median(run.values(store, title)):,.0f}" for title in loads)
        rows.append([str(size), str(partitions), *rates, f"{idle:.2f} %", f"{memory:,.0f} MiB"])
    heading = ["Nodes", "Partitions", "Puts/s", "Gets/s", "Idle CPU", "Resident memory"]
    return Output(table(heading, rows, labels=0))


@dataclass(frozen=True)
class Section:
    measure: Callable[[Run], Output]
    rounds: int
    seconds: float


SECTIONS = {
    "floors": Section(floors, rounds=5, seconds=3),
    "bounds": Section(bounds, rounds=3, seconds=2),
    "valkey": Section(valkey, rounds=3, seconds=2),
    "ycsb": Section(ycsb, rounds=3, seconds=2),
    "latency": Section(latency, rounds=3, seconds=2),
    "cache": Section(cache, rounds=3, seconds=2),
    "scaling": Section(scaling, rounds=3, seconds=2),
}
