"""Compare the etcd port with etcd, using etcd's Go client for both.

This runs the section etcd-port of deploy/bench --report with two more loads, and only prints it.
"""

from pathlib import Path
from statistics import median

from Benchmarks import sizes
from Benchmarks.loads import Load
from Benchmarks.other_systems import Etcd, build_etcdload
from Benchmarks.section_run import CURRENT, Output, Run, Side
from Benchmarks.store import PortStore
from Benchmarks.tables import median_and_range
from System.cluster import ETCD

CLIENTS, CONNECTIONS = 64, 8
# Every client finishes its list, so 64 lists of all keys would take far longer than a round.
LARGE_LIST_KEYS = 20_000
GETS, UPDATES, WATCH = "linearizable get", "guarded update", "watch, 1 client"
SMALL_PAGES, LARGE_PAGES = "list in pages of 500, 1 client", "list in pages of 10,000"
FLOORS: dict[str, float] = {GETS: 3, SMALL_PAGES: 1, LARGE_PAGES: 1, UPDATES: 2}


class EtcdPort(PortStore):
    has_etcd = True

    def connect(self) -> None:
        self.cluster.wait_until(lambda: self.cluster.gateway().call("kv/range", key=b"ready"))
        self.client.ports = [self.cluster.port(node, ETCD) for node in self.cluster.ids]


def section(run: Run, etcd: Etcd, port: int | None = None, is_full: bool = False) -> Output:
    update = Load("update", CLIENTS, CONNECTIONS)
    loads = {
        GETS: Load("get", CLIENTS, CONNECTIONS),
        SMALL_PAGES: Load("list", 1, 1).using(page=500),
        LARGE_PAGES: Load("list", CLIENTS, CONNECTIONS).using(page=10_000, keys=LARGE_LIST_KEYS),
    }
    watches = {WATCH: Load("watch", 1, 1)}
    if is_full:
        # This precedes the other writes, so that it does not compact their history too.
        loads[f"{UPDATES}, compacted"] = update.using(compact=run.seconds / 6)
        watches["watch"] = Load("watch", CLIENTS, CONNECTIONS)
    loads[UPDATES] = update
    systems: list[Side] = [*(EtcdPort(*build, etcd, port) for build in run.builds.items()), etcd]
    with run.started(systems, sizes.KEYS):
        run.compare(systems, loads | watches)
    delay, spread = median_and_range(run.ratios(CURRENT, etcd.name, WATCH, "p50_us"))
    watch = f"The median delay from a put to its watch event is {delay} times etcd's ({spread})."
    return Output(f"{run.table(loads, etcd)}\n\n{watch}")


def report(programs: Path, port: int | None) -> list[str]:
    # `tools` imports pytest, and deploy/bench must run without it.
    from System import tools

    with tools.installing():
        etcd = Etcd(tools.etcd_programs() / "etcd", build_etcdload())
    run = Run({CURRENT: programs}, sizes.REPORT_ROUNDS, sizes.REPORT_SECONDS)
    problems = run.print_and_check(section(run, etcd, port, is_full=True), etcd, FLOORS)
    for title in (WATCH, "watch"):
        if median(run.ratios(etcd.name, CURRENT, title, "p50_us")) < 1:
            problems.append(f"{title}: the factor is below 1")
    return problems
