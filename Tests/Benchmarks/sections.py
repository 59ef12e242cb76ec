"""The sections of deploy/bench --report that use the native protocol on healthy clusters."""

import time
from dataclasses import replace
from pathlib import Path
from statistics import mean, median

from Benchmarks import sizes
from Benchmarks.loads import GET, PUT, Load
from Benchmarks.other_systems import Etcd, Valkey
from Benchmarks.plot import plot
from Benchmarks.section_run import CURRENT, FIGURES, Output, Run, Side, busiest_share, settle
from Benchmarks.store import GatheredStore, Store
from Benchmarks.tables import median_and_range, ratios, table
from System.processes import CACHE, Nodes, note

ONE_PUT = Load("put", 1, 1)
AP_PUT, AP_GET = Load("ap-put", 64, 8), Load("ap-get", 64, 8)
SCANS = Load("scan", 64, 8).using(distribution="zipfian", writes=5, min_scan=1)

PUTS_ALONE = "put, alone"
COLD_GETS, WARM_GETS = "get, right after the puts", "get, with filled caches"

# The time in which a cluster seals its logs and becomes quiescent.
IDLE_DELAY_SECONDS = 3

# The numbers of clients and of connections with which `bounds` repeats the loads.
CLIENT_SHAPES = ((64, 8), (64, 1), (512, 8))

SATURATING_CLIENTS = 512
SHARES_OF_CAPACITY = (0.2, 0.5, 0.7, 0.9, 1.3)
PLOT_FOLDER = CACHE

# Ten times the 64 MiB of the block cache and the record cache together.
LARGE_KEYS, LARGE_VALUE_BYTES = 660_000, 1000

# The numbers of nodes and of partitions. The first shape is the default.
CLUSTER_SHAPES = ((3, 32), (3, 1), (3, 256), (5, 32))
WORKER_COUNTS = (1, 2, 4)


def measure_alone(run: Run, etcd: Etcd) -> str:
    """Repeat the puts and gets on new clusters that run one at a time."""
    for system in run.turns([run.stores()[0], etcd]):
        with run.started([system], sizes.KEYS):
            run.record(system, PUTS_ALONE, PUT, prepares=False)
            run.record(system, COLD_GETS, GET, prepares=False)
            run.record(system, WARM_GETS, GET)
    return run.table((PUTS_ALONE, COLD_GETS, WARM_GETS), etcd)


def throughput(run: Run, etcd: Etcd) -> Output:
    one, cp = {"put, 1 client": ONE_PUT}, {"put": PUT, "linearizable get": GET}
    ap = {"ap put at `quorum`": AP_PUT, "ap get at `quorum`": AP_GET}
    sagas = {"two additions": Load("steps", 64, 8), "two-step saga": Load("saga", 64, 8)}
    variants = {
        "transaction on two partitions": Load("cross", 64, 8),
        "ap put at `one`": AP_PUT.using(level="one"),
        "ap get at `one`": AP_GET.using(level="one"),
    }
    stores, gathered = run.stores(), GatheredStore(run.builds[CURRENT])
    with run.started([*stores, etcd], sizes.KEYS):
        with run.started([gathered], sizes.KEYS):
            run.compare([*stores, etcd, gathered], cp)
        run.compare([*stores, etcd], one)
        for store in run.turns(stores):
            for title, load in sagas.items():
                run.record(store, title, load)
        # An ap keyspace adds background work, so it is created late.
        for store in stores:
            store.store_keys("ap", sizes.KEYS)
        run.compare([*stores, etcd], ap)
        # These come last, so that both builds have the same history while they are compared.
        run.compare(stores[:1], variants)
    alone = measure_alone(run, etcd)
    cost, spread = median_and_range(ratios(*(run.values(CURRENT, title) for title in sagas)))
    parts = [
        run.table(one | cp | ap, etcd),
        "On new clusters that run [one at a time](#why-the-ratios-vary):",
        alone,
        "With 8 partitions and [gathered leaders](#nodes-and-partitions):",
        run.table(cp, etcd, gathered.name),
        f"In the default layout, a two-step saga costs {cost} times its writes ({spread}):",
        run.table(sagas | variants),
    ]

    puts, gets = (
        [median(run.ratios(CURRENT, etcd.name, title)) for title in titles]
        for titles in (("put", PUTS_ALONE), ("linearizable get", COLD_GETS, WARM_GETS))
    )
    headline = (
        f"With 64 clients, a cp keyspace served {min(puts):.1f} times the puts of {etcd.name}."
        f" It served {min(gets):.1f} to {max(gets):.1f} times\nthe linearizable gets,"
        " depending on [the conditions](docs/benchmarks.md#why-the-ratios-vary)."
    )
    return Output("\n\n".join(parts), headline)


def ycsb(run: Run, etcd: Etcd) -> Output:
    mixed = Load("mixed", 64, 8).using(distribution="zipfian")
    loads = {"A": mixed.using(writes=50), "B": mixed.using(writes=5), "E": SCANS}
    pinned = {"E, pinned keyspace": replace(SCANS, pinned=True)}
    stores = run.stores()
    with run.started([*stores, etcd], sizes.KEYS):
        run.compare([*stores, etcd], loads)
        for store in stores:
            store.fill("pinned", keys=0)
            store.store_keys("pinned", sizes.KEYS)
        run.compare([*stores, etcd], pinned)
    spread, single = (median(run.ratios(CURRENT, etcd.name, title)) for title in ("E", *pinned))
    headline = (
        f"Short scans (YCSB E) query every partition, and reached {spread:.2f} times the throughput"
        f" of\n{etcd.name}. In a keyspace that is pinned to one partition, they reached"
        f" {single:.1f} times."
    )
    return Output(run.table(loads | pinned, etcd), headline)


def valkey(run: Run, peer: Valkey) -> Output:
    loads = {"put, 1 client": ONE_PUT, "put": Load("put", 64, 64)}
    systems: list[Side] = [*run.stores(), peer]
    with run.started(systems, sizes.KEYS):
        run.compare(systems, loads)
    return Output(run.table(loads, peer))


def cache(run: Run) -> Output:
    loads = {
        "get, cached": GET.using(keys=sizes.CACHED_KEYS),
        "get, zipfian": GET.using(keys=LARGE_KEYS, distribution="zipfian"),
        "get, uniform": GET.using(keys=LARGE_KEYS),
    }
    stores = run.stores()
    for store in stores:
        store.flags = [*store.flags, "--cache", "32MiB", "--record-cache", "32MiB"]
    with run.started(stores, keys=0):
        for store in stores:
            note(f"storing {LARGE_KEYS:,} keys in {store.name}")
            store.store_keys("cp", LARGE_KEYS, LARGE_VALUE_BYTES)
        run.compare(stores, loads)
        memory = f"After the loads, the largest node had {stores[0].memory()} of resident memory."
    return Output(f"{run.table(loads)}\n\n{memory}")


def scaling(run: Run) -> Output:
    programs, keys = run.builds[CURRENT], sizes.CACHED_KEYS
    stores = [Store(str(shape), programs, *shape) for shape in CLUSTER_SHAPES]
    stores.insert(1, GatheredStore(programs))
    loads = {"Puts": PUT, "Gets": GET, "YCSB E": SCANS}
    rows = []
    with run.started(stores, keys):
        run.compare(stores, {title: load.using(keys=keys) for title, load in loads.items()})
        time.sleep(IDLE_DELAY_SECONDS)
        for store in stores:
            leaders = "gathered" if isinstance(store, GatheredStore) else "default"
            row = [str(store.size), str(store.partitions), leaders]
            row += [f"{median(run.ratios(store.name, stores[0].name, t)):.2f}" for t in loads]
            rows.append([*row, f"{busiest_share(store.cluster, run.seconds):.2%}", store.memory()])
    heading = ["Nodes", "Partitions", "Leaders", *loads, "Idle CPU", "Resident memory"]
    return Output(table(heading, rows, labels=3))


def bounds(run: Run, etcd: Etcd) -> Output:
    """Repeat the loads of `throughput` with other numbers of clients and connections."""
    stores, titles = run.stores(), list[str]()
    with run.started([*stores, etcd], sizes.KEYS):
        for ops in (("put", "get"), ("ap-put", "ap-get")):
            if "ap-put" in ops:
                for store in stores:
                    store.store_keys("ap", sizes.KEYS)
            loads = {f"{op}:{n}:{c}": Load(op, n, c) for op in ops for n, c in CLIENT_SHAPES}
            run.compare([*stores, etcd], loads)
            titles += loads
    return Output(run.table(titles, etcd))


def latency(run: Run, etcd: Etcd) -> Output:
    """Offer each system shares of its closed-loop throughput, in an open loop."""
    systems: list[Side] = [run.stores()[0], etcd]
    tables = []
    with run.started(systems, sizes.KEYS):
        for op, heading in {"put": "Puts", "get": "Linearizable gets"}.items():
            load = Load(op, SATURATING_CLIENTS, 8)
            shares = {f"{op} at {share:.0%}": share for share in SHARES_OF_CAPACITY}
            run.compare(systems, {op: load})
            for system in run.turns(systems):
                for title, share in shares.items():
                    rate = max(1, round(median(run.values(system.name, op)) * share))
                    run.record(system, title, load.using(rate=rate), may_fail=share > 1)
            rows, curves = [], {}
            for name in (system.name for system in systems):
                points = [run.results[name, title] for title in shares]
                curves[name] = [{k: median(r[k] for r in p) for k in p[0]} for p in points]
                for title in shares:
                    failed = f"{sum(run.values(name, title, 'failed')):,.0f}"
                    rows.append([name, title, *run.cells(name, title, "goodput_per_s"), failed])
            picture = plot(f"{heading} at a fixed rate", curves)
            (PLOT_FOLDER / f"latency-{op}.svg").write_text(picture)
            tables.append(table(["System", "Load", *FIGURES, "Failed"], rows, labels=2))
    return Output("\n\n".join(tables))


def thread_times(nodes: Nodes) -> list[dict[Path, int]]:
    """Return the nanoseconds of CPU time of each thread, for each node."""
    threads = (Path(f"/proc/{p.pid}/task").glob("*/schedstat") for p in nodes.processes)
    return [{file: int(file.read_text().split()[0]) for file in files} for files in threads]


def workers(run: Run) -> Output:
    """Compare the CPU time per operation with that of one worker."""
    ops, keys = ("put", "get", "ap-put", "ap-get"), sizes.CACHED_KEYS
    stores = [Store(str(n), run.builds[CURRENT], flags=["--workers", n]) for n in WORKER_COUNTS]
    # Nodes with workers never sleep, so only one cluster runs at a time.
    for store in run.turns(stores):
        with run.started([store], keys):
            for op in ops:
                if op == "ap-put":
                    store.store_keys("ap", keys)
                settle(nodes := run.clusters[store])
                before = thread_times(nodes)
                run.record(store, op, Load(op, SATURATING_CLIENTS, 8).using(keys=keys))
                used = [
                    [b[t] - a.get(t, 0) for t in b] for a, b in zip(before, thread_times(nodes))
                ]
                result = run.results[store.name, op][-1]
                result["busiest"] = result["cpu_us"] * mean(map(max, used)) / sum(map(sum, used))

    def row(op: str, name: str) -> list[str]:
        busiest, total = (run.ratios(name, stores[0].name, op, k) for k in ("busiest", "cpu_us"))
        return [op, name, *median_and_range(busiest), *median_and_range(total)]

    heading = ["Load", "Workers", "Busiest thread", "Range", "All threads", "Range"]
    return Output(table(heading, (row(op, store.name) for op in ops for store in stores[1:])))
