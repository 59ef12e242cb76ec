"""The sections of deploy/bench --report. docs/benchmarks.md describes the method of each."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from statistics import mean, median

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load
from Benchmarks.plot import plot
from Benchmarks.section_run import Run, Side, cpu_shares, resident_mebibytes, thread_times
from Benchmarks.store import Store
from Benchmarks.tables import median_and_range, ratios, table
from Benchmarks.targets import Target, targets_table
from System.processes import note

PUT, GET = Load("put", 64, 8), Load("get", 64, 8)
ONE_PUT = Load("put", 1, 1)
FIGURES = ["ops/s", "p50 ms", "p99 ms"]
TIMES = ["User µs", "Kernel µs", "Idle µs"]

IDLE_PARTITIONS = 256
# Enough keys to write to every partition, so that each group has been active before it is idle.
IDLE_KEYS = 10_000
# The time for leaderships to reach their preferred nodes, and for the log to be sealed.
IDLE_DELAY_SECONDS = 3

# The numbers of clients and of connections with which `bounds` repeats the loads.
CLIENT_SHAPES = ((64, 8), (64, 1), (512, 8))

OPEN_LOOP_CLIENTS = 512
SHARES_OF_CAPACITY = (0.2, 0.5, 0.7, 0.9, 1.3)

# Ten times the 64 MiB of the block cache and the record cache together.
LARGE_KEYS, LARGE_VALUE_BYTES = 660_000, 1000
CACHED_KEYS = 8000

# The numbers of nodes and of partitions.
CLUSTER_SHAPES = ((3, 1), (3, 32), (3, 256), (5, 32), (5, 256))
DEFAULT_SHAPE = (3, 32)

WORKER_COUNTS = (1, 2, 4)
SATURATING_CLIENTS = 512
COSTS = ("busiest", "all")


@dataclass
class Output:
    markdown: str
    # Markdown that is printed, but not written into the page.
    details: str = ""
    # The contents of files next to the page, by name.
    files: dict[str, str] = field(default_factory=dict)
    # Markdown for the README.
    headline: str = ""


def medians(results: list[Figures], rate: str = "ops_per_s") -> list[str]:
    """Return the cells of the columns FIGURES."""
    latencies = (median(result[name] for result in results) for name in ("p50_us", "p99_us"))
    throughput = median(result[rate] for result in results)
    return [f"{throughput:,.0f}", *(f"{latency / 1000:,.2f}" for latency in latencies)]


def core_times(results: list[Figures]) -> list[str]:
    """Return the cells of the columns TIMES."""
    return [f"{median(r[part] for r in results):,.0f}" for part in ("user", "kernel", "idle")]


def all_figures(run: Run) -> str:
    rows = (
        [name, title, *medians(results), *core_times(results)]
        for (name, title), results in run.results.items()
    )
    return table(["System", "Load", *FIGURES, *TIMES], rows, labels=2)


def idle_percent(run: Run, system: Side, windows: int) -> list[float]:
    """Return the CPU use of the busiest node in consecutive windows, in percent of one core."""
    run.settle()
    time.sleep(IDLE_DELAY_SECONDS)
    return [100 * max(cpu_shares(run.clusters[system], run.seconds)) for _ in range(windows)]


def throughput(run: Run) -> Output:
    one, put, get = "put, 1 client", "put", "linearizable get"
    steps, saga = "two additions", "two-step saga"
    ap_put, ap_get = "ap put at `quorum`", "ap get at `quorum`"
    store, etcd = run.store(), run.etcd()
    for system in run.turns([store, etcd]):
        with run.cluster(system, sizes.KEYS):
            run.record(system, {one: ONE_PUT, put: PUT, get: GET})
            if system is store:
                run.record(store, {steps: Load("steps", 64, 8), saga: Load("saga", 64, 8)})
                # An ap keyspace adds background work, so it is created after the cp loads.
                store.store_keys("ap", sizes.KEYS)
                run.record(store, {ap_put: Load("ap-put", 64, 8), ap_get: Load("ap-get", 64, 8)})
    note(f"idle CPU with {IDLE_PARTITIONS} partitions")
    with run.cluster(idle_store := run.store(partitions=IDLE_PARTITIONS), IDLE_KEYS):
        idle = idle_percent(run, idle_store, run.rounds)

    puts, gets = run.ratios((store, put), (etcd, put)), run.ratios((store, get), (etcd, get))
    p50 = run.ratios((store, one), (etcd, one), "p50_us")
    ap = [run.ratios((store, ap_put), (etcd, put)), run.ratios((store, ap_get), (etcd, get))]
    saga_cost = run.ratios((store, steps), (store, saga))
    compared = {
        "Puts, relative to etcd": puts,
        "Linearizable gets, relative to etcd": gets,
        "Put p50 with one client, relative to etcd": p50,
        "ap puts, relative to etcd": ap[0],
        "ap gets, relative to etcd": ap[1],
        "Cost of a two-step saga, relative to its writes": saga_cost,
    }
    targets = [
        Target("Puts, relative to etcd", 4.5, 10, [puts]),
        Target("Linearizable gets, relative to etcd", 7, 12, [gets]),
        Target("Put p50 with one client, relative to etcd", 0.5, 0.4, [p50], is_cost=True),
        Target("ap puts and gets, relative to etcd", 3.5, 6, ap),
        Target("Cost of a two-step saga, relative to its writes", 4, 3, [saga_cost], is_cost=True),
        Target(f"Idle CPU with {IDLE_PARTITIONS} partitions", 1.5, 0.3, [idle], "%", is_cost=True),
    ]
    rates = ([name, title, *medians(results)] for (name, title), results in run.results.items())
    paired = ([title, *median_and_range(values)] for title, values in compared.items())
    tables = [
        table(["System", "Load", *FIGURES], rates, labels=2),
        table(["Comparison", "Ratio", "Range"], paired),
    ]
    headline = (
        f"With 64 clients, a cp keyspace served {median(puts):.1f} times the puts and"
        f" {median(gets):.1f} times the linearizable gets\nof {etcd.name}."
    )
    details = f"{targets_table(targets)}\n\n{all_figures(run)}"
    return Output("\n\n".join(tables), details, headline=headline)


def bounds(run: Run) -> Output:
    """Repeat the loads of `throughput`, and change one condition at a time."""
    store, single, etcd = run.store(), run.store(partitions=1), run.etcd()
    single.name += " with one partition"
    shapes = {store: CLIENT_SHAPES, single: CLIENT_SHAPES[:1], etcd: CLIENT_SHAPES}
    cp_ops, ap_ops = ("put", "get"), ("ap-put", "ap-get")

    def loads(system: Side, ops: tuple[str, str]) -> dict[str, Load]:
        return {f"{op} {shape}": Load(op, *shape) for op in ops for shape in shapes[system]}

    for system in run.turns([store, single, etcd]):
        with run.cluster(system, sizes.KEYS):
            run.record(system, loads(system, cp_ops))
            if system is not etcd:
                system.store_keys("ap", sizes.KEYS)
                run.record(system, loads(system, ap_ops))

    def row(op: str, system: Side, shape: tuple[int, int]) -> list[str]:
        title, results = f"{op} {shape}", run.results[system.name, f"{op} {shape}"]
        paired = run.ratios((system, title), (etcd, title.removeprefix("ap-")))
        setup = [op.replace("-", " "), "1" if system is single else "32", *map(str, shape)]
        return [*setup, medians(results)[0], *median_and_range(paired), *core_times(results)]

    rows = [
        row(op, s, shape) for op in cp_ops + ap_ops for s in (store, single) for shape in shapes[s]
    ]
    heading = ["Load", "Partitions", "Clients", "Connections", "ops/s", "Relative to etcd", "Range"]
    return Output(table([*heading, *TIMES], rows))


def valkey(run: Run) -> Output:
    loads = {"put, 1 client": ONE_PUT, "put": Load("put", 64, 64), "get": Load("get", 64, 64)}
    store, other = run.store(), run.valkey()
    with run.cluster(store, sizes.KEYS), run.cluster(other, sizes.KEYS):
        for system in run.turns([store, other]):
            run.record(system, loads)
    rows = ([name, *median_and_range(run.ratios((store, name), (other, name)))] for name in loads)
    heading = ["Load", f"Throughput relative to {other.name}", "Range"]
    return Output(table(heading, rows), all_figures(run))


def ycsb(run: Run) -> Output:
    mixed = Load("mixed", 64, 8).using(distribution="zipfian")
    scans = Load("scan", 64, 8).using(distribution="zipfian", writes=5, min_scan=1)
    loads = {name: mixed.using(writes=n) for name, n in (("A", 50), ("B", 5), ("C", 0))}
    loads["E"] = scans
    pinned = {"E, pinned keyspace": replace(scans, pinned=True)}
    store, etcd = run.store(), run.etcd()
    with run.cluster(store, sizes.KEYS), run.cluster(etcd, sizes.KEYS):
        store.fill("pinned", keys=0)
        store.store_keys("pinned", sizes.KEYS)
        for system in run.turns([store, etcd]):
            run.record(system, loads | pinned if system is store else loads)
    rows = []
    for title in loads | pinned:
        paired = run.ratios((store, title), (etcd, title[0]))
        rows.append([title, f"{median(run.values(store, title)):,.0f}", *median_and_range(paired)])
    heading = ["Load", "ops/s", f"Throughput relative to {etcd.name}", "Range"]
    spread, single = (median(run.ratios((store, t), (etcd, "E"))) for t in ("E", *pinned))
    headline = (
        f"Short scans (YCSB E) query every partition, and reached {spread:.2f} times the throughput"
        f" of\n{etcd.name}. In a keyspace that is pinned to one partition, they reached"
        f" {single:.1f} times."
    )
    return Output(table(heading, rows), all_figures(run), headline=headline)


def latency(run: Run) -> Output:
    systems: list[Side] = [run.store(), run.etcd()]
    ops = {"put": "Puts", "get": "Linearizable gets"}
    # The closed-loop throughput with the same clients, which is measured in the first round.
    capacities: dict[tuple[str, str], float] = {}

    def rate(system: Side, op: str, share: float) -> int:
        return max(1, round(capacities[system.name, op] * share))

    with run.cluster(systems[0], sizes.KEYS), run.cluster(systems[1], sizes.KEYS):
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
    pictures, tables, files = [], [], {}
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
        pictures.append(f"![{title}: latency against throughput]({name})")
        tables.append(table(heading, rows))
    return Output("\n\n".join(pictures), "\n\n".join(tables), files)


def cache(run: Run) -> Output:
    def over(load: Load, keys: int, distribution: str = "uniform") -> Load:
        return load.using(keys=keys, distribution=distribution, value_size=LARGE_VALUE_BYTES)

    loads = {
        "get, cached": over(GET, CACHED_KEYS),
        "get, zipfian": over(GET, LARGE_KEYS, "zipfian"),
        "get, uniform": over(GET, LARGE_KEYS),
        "put, cached": over(PUT, CACHED_KEYS),
        "put, uniform": over(PUT, LARGE_KEYS),
    }
    with run.cluster(store := run.store(), keys=0) as nodes:
        note(f"storing {LARGE_KEYS:,} keys")
        store.store_keys("cp", LARGE_KEYS, LARGE_VALUE_BYTES)
        for _ in run.turns([store]):
            run.record(store, loads)
        memory = f"After the loads, the largest node had {resident_mebibytes(nodes):,.0f} MiB"
    rates = {title: median(run.values(store, title)) for title in loads}
    rows = (
        [title, f"{rates[title] / rates[f'{load.op}, cached']:.2f}"]
        for title, load in loads.items()
        if not title.endswith("cached")
    )
    relative = table(["Load", "Throughput relative to cached keys"], rows)
    return Output(f"{relative}\n\n{memory} of resident memory.", all_figures(run))


def scaling(run: Run) -> Output:
    rates, costs = {}, {}
    for shape in CLUSTER_SHAPES:
        note("{} nodes, --partitions {}".format(*shape))
        loads = {f"{load.op} {shape}": load for load in (PUT, GET)}
        with run.cluster(store := run.store(*shape), sizes.KEYS) as nodes:
            [idle] = idle_percent(run, store, windows=1)
            for _ in range(run.rounds):
                run.record(store, loads)
            costs[shape] = [f"{idle:.2f}%", f"{resident_mebibytes(nodes):,.0f} MiB"]
        rates[shape] = [median(run.values(store, title)) for title in loads]
    rows = []
    for shape in CLUSTER_SHAPES:
        relative = (f"{ratio:.2f}" for ratio in ratios(rates[shape], rates[DEFAULT_SHAPE]))
        rows.append([*map(str, shape), *relative, *costs[shape]])
    heading = ["Nodes", "Partitions", "Puts", "Gets", "Idle CPU", "Resident memory"]
    return Output(table(heading, rows, labels=0), all_figures(run))


def thread_costs(run: Run, store: Store, load: Load) -> Figures:
    """Return the microseconds per operation of a node's busiest thread, and of all its threads."""
    nodes = run.clusters[store]
    run.settle()
    before = thread_times(nodes)
    # Without a warm-up, the load's operations are all that the threads have worked for.
    result = store.measure(load, run.seconds, warmup=0)
    used = [[b[t] - a.get(t, 0) for t in b] for a, b in zip(before, thread_times(nodes))]
    run.failed += int(result["failed"])
    scale = 1e-3 / max(1, result["ops_per_s"] * run.seconds)
    return result | {"busiest": scale * mean(map(max, used)), "all": scale * mean(map(sum, used))}


def workers(run: Run) -> Output:
    ops = ("put", "get", "ap-put", "ap-get")
    stores = [Store(str(n), run.programs, flags=["--workers", n]) for n in WORKER_COUNTS]
    for store in run.turns(stores):
        assert isinstance(store, Store)
        with run.cluster(store, CACHED_KEYS):
            for op in ops:
                load = Load(op, SATURATING_CLIENTS, 8).using(keys=CACHED_KEYS)
                # An ap keyspace adds background work, so it is created after the cp loads.
                if op == "ap-put":
                    store.store_keys("ap", CACHED_KEYS)
                run.results[store.name, op].append(thread_costs(run, store, load))

    def row(op: str, store: Store) -> list[str]:
        paired = (run.ratios((store, op), (stores[0], op), name) for name in COSTS)
        cells = (cell for values in paired for cell in median_and_range(values))
        return [op.replace("-", " "), store.name, *cells]

    heading = ["Load", "Workers", "Busiest thread", "Range", "All threads", "Range"]
    details = (
        [name, op, medians(results)[0], *(f"{median(r[k] for r in results):.1f}" for k in COSTS)]
        for (name, op), results in run.results.items()
    )
    return Output(
        table(heading, (row(op, store) for op in ops for store in stores[1:])),
        table(["Workers", "Load", "ops/s", "Busiest µs", "All µs"], details, labels=2),
    )


@dataclass(frozen=True)
class Section:
    measure: Callable[[Run], Output]
    rounds: int
    seconds: float
    is_published: bool = True


SECTIONS = {
    "throughput": Section(throughput, rounds=5, seconds=3),
    "bounds": Section(bounds, rounds=3, seconds=2, is_published=False),
    "valkey": Section(valkey, rounds=3, seconds=2),
    "ycsb": Section(ycsb, rounds=5, seconds=2),
    "latency": Section(latency, rounds=3, seconds=2),
    "cache": Section(cache, rounds=3, seconds=2),
    "scaling": Section(scaling, rounds=3, seconds=2),
    "workers": Section(workers, rounds=5, seconds=2),
}
# The names that release 0.3.0 accepts.
FORMER_NAMES = {"floors": "throughput"}
