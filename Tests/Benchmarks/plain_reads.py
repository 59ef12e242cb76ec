"""Measures what whole transactions cost plain scans and multi-gets.

It counts their round trips between nodes that are 80 ms apart, and compares their speed with
another build in a keyspace without transactions. Then 64 writers move money between 10 accounts,
alone and beside 8 plain scanners of these accounts. Two further loads separate the scanners' use of
the CPU from any waiting that they cause: one scans another keyspace, and one has slow links. Exits
with 1 if a limit is exceeded, a total is wrong or a read fails. It needs root for namespaces.
"""

import random
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from itertools import combinations
from pathlib import Path
from statistics import median

from Benchmarks.round_trips import MILLISECONDS, key, median_milliseconds
from Benchmarks.tables import median_and_range, ratios, table
from Benchmarks.transactions import ACCOUNTS, Load, successes, transfer
from System.builds import build_commit
from System.cluster import Cluster
from System.http_client import HTTPClient, Reply, read_reply
from System.processes import note, require
from System.uneven_cluster import UnevenCluster
from System.wide_area import FAST

PARTITIONS, KEYS, WRITERS, READERS = 32, 10_000, 64, 8
SECONDS: float = 2
# This keyspace never has a transaction.
QUIET, BATCHES = "quiet", (16, 128)
SCANS = "Short scans (YCSB E)"
ALONE, BESIDE = "Transfers alone", "Transfers beside scanners"
UNRELATED = "Transfers beside scanners of another keyspace"
READ_LIMIT, TRANSFER_LIMIT = 0.97, 0.8
# With this round trip, the transfers wait for the network and not for the CPU.
LINK_MILLISECONDS = 20

# A load's operations per second, and the nodes' CPU microseconds for each.
Figures = tuple[float, float]


def succeeded(reply: Reply) -> Reply:
    require(reply.status == 200, f"a read has failed: {reply.text}")
    return reply


def batch_get(count: int, connection: HTTPConnection | None, api: HTTPClient) -> Reply:
    keys = [key(number) for number in random.sample(range(KEYS), count)]
    line = f"POST /v1/batch-get/{QUIET}"
    return succeeded(read_reply(api.open(line, {"keys": keys}, connection=connection)))


def scan_accounts(is_whole: bool, api: HTTPClient, keyspace: str = "default") -> Reply:
    reply = succeeded(api.get(f"/v1/kv/{keyspace}?prefix=account/"))
    total = sum(int(record["value"]) for record in reply.json["records"])
    require(total == 0 or not is_whole, f"wrong total: {reply.text}")
    return reply


def prepare(cluster: Cluster) -> None:
    cluster.wait_balanced()
    cluster.kvctl.run("keyspace", "create", QUIET)
    cluster.kvbench("--op", "fill", "--keys", KEYS, "-k", QUIET)
    for account in ACCOUNTS:
        for keyspace in ("default", QUIET):
            cluster.kvctl.run("put", account, "0", "-k", keyspace)


def timed(cluster: Cluster, load: Callable[[], tuple[int, float]]) -> Figures:
    """`load` returns its number of operations and its seconds."""
    before = sum(map(cluster.cpu_seconds, cluster.ids))
    count, seconds = load()
    return count / seconds, (sum(map(cluster.cpu_seconds, cluster.ids)) - before) / count * 1e6


def short_scans(cluster: Cluster) -> tuple[int, float]:
    flags = ("--op", "scan", "--writes", 5, "--min-scan", 1, "--distribution", "zipfian")
    sizes = ("--keys", KEYS, "--seconds", SECONDS, "--warmup", 0)
    return cluster.kvbench(*flags, *sizes, "--no-load", "-k", QUIET)["ops"], SECONDS


def http_load(cluster: Cluster, counted: list[Load], others: list[Load]) -> tuple[int, float]:
    began = time.monotonic()
    counts = successes(cluster, counted + others, SECONDS)
    require(all(counts[len(counted) :]), "a scanner made no progress")
    return sum(counts[: len(counted)]), time.monotonic() - began


def batch_gets(cluster: Cluster, count: int) -> tuple[int, float]:
    """The connections stay open, because opening one costs more than a small batch."""
    with ExitStack() as stack:
        links = [cluster.http(1 + number % 3).connect() for number in range(READERS)]
        loads: list[Load] = [
            partial(batch_get, count, stack.enter_context(closing(link))) for link in links
        ]
        result = http_load(cluster, loads, [])
    return result


def measure(
    ours: Cluster, theirs: Cluster, is_reversed: bool
) -> Iterator[tuple[str, int, Figures]]:
    """Run each load on both clusters in direct succession. Our cluster has the number 0."""
    writers: list[Load] = [transfer] * WRITERS

    def transfers(scanners: int, keyspace: str, cluster: Cluster) -> tuple[int, float]:
        scanner: Load = partial(scan_accounts, cluster is ours, keyspace=keyspace)
        return http_load(cluster, writers, [scanner] * scanners)

    loads: dict[str, Callable[[Cluster], tuple[int, float]]] = {SCANS: short_scans}
    loads |= {f"Batches of {count} keys": partial(batch_gets, count=count) for count in BATCHES}
    loads[ALONE] = partial(transfers, 0, "default")
    loads[BESIDE] = partial(transfers, READERS, "default")
    runs = [(name, side, load) for name, load in loads.items() for side in (1, 0)]
    runs.append((UNRELATED, 0, partial(transfers, READERS, QUIET)))
    for name, side, load in reversed(runs) if is_reversed else runs:
        cluster = (ours, theirs)[side]
        yield name, side, timed(cluster, partial(load, cluster))


def count_round_trips(programs: Path) -> dict[str, float]:
    with UnevenCluster(programs, partitions=PARTITIONS) as cluster, cluster.at(1):
        prepare(cluster.start_all())
        cluster.set_network(FAST, [(a, b, MILLISECONDS) for a, b in combinations(cluster.ids, 2)])
        api, path = cluster.http(), f"/v1/kv/{QUIET}?limit=100"
        token = succeeded(api.get(path)).json["next"]
        calls: dict[str, Callable[[], Reply]] = {
            "First page of a scan": partial(api.get, path),
            "Later page of a scan": partial(api.get, f"{path}&token={token}"),
        }
        calls |= {f"Batch of {n} keys": partial(batch_get, n, None, api) for n in BATCHES}

        def repeat(call: Callable[[], Reply], _: int) -> None:
            succeeded(call())

        times = {name: median_milliseconds(partial(repeat, call)) for name, call in calls.items()}
    return {name: milliseconds / MILLISECONDS for name, milliseconds in times.items()}


def compare_on_slow_links(programs: Path, rounds: int) -> list[str]:
    with UnevenCluster(programs, partitions=PARTITIONS) as cluster, cluster.at(1):
        prepare(cluster.start_all())
        routes = [(a, b, LINK_MILLISECONDS) for a, b in combinations(cluster.ids, 2)]
        cluster.set_network(FAST, routes)
        # Only this node's HTTP port is reachable from its host.
        api = cluster.http()
        writers: list[Load] = [lambda _: transfer(api)] * WRITERS
        scanners: list[Load] = [lambda _: scan_accounts(True, api)] * READERS
        rates: dict[bool, list[float]] = {False: [], True: []}
        for number in range(rounds):
            for has_scanners in (number % 2 == 1, number % 2 == 0):
                count, seconds = http_load(cluster, writers, scanners if has_scanners else [])
                rates[has_scanners].append(count / seconds)
    speed = ratios(rates[True], rates[False])
    name = f"{BESIDE}, with round trips of {LINK_MILLISECONDS} ms"
    row = [name, f"{median(rates[True]):,.0f}", *median_and_range(speed)]
    print(table(["Load", "ops/s", "Relative to transfers alone", "Range"], [row]), end="\n\n")
    return [f"{name}: {median(speed):.3f}"] if median(speed) < TRANSFER_LIMIT else []


def compare(programs: Path, other: Path, port: int | None, rounds: int) -> list[str]:
    results: dict[tuple[str, int], list[Figures]] = defaultdict(list)
    with ExitStack() as stack:
        ours, theirs = (
            stack.enter_context(Cluster(build, first, partitions=PARTITIONS, has_http=True))
            for build, first in ((programs, port), (other, port and port + 4))
        )
        for cluster in (ours, theirs):
            prepare(cluster.start_all("--http-api"))
        for number in range(rounds):
            note(f"Round {number + 1} of {rounds}")
            for name, side, figures in measure(ours, theirs, number % 2 == 1):
                results[name, side].append(figures)
    reads = [name for name, side in results if side and name not in (ALONE, BESIDE)]
    pairs = [(name, "the other build", (name, 1), READ_LIMIT) for name in reads]
    pairs += [
        (ALONE, "the other build", (ALONE, 1), 0),
        (BESIDE, "the other build", (BESIDE, 1), 0),
        (BESIDE, "transfers alone", (ALONE, 0), TRANSFER_LIMIT),
        (UNRELATED, "transfers alone", (ALONE, 0), 0),
    ]
    rows, problems = [], []
    for name, base, others, limit in pairs:
        rates, costs = ([run[at] for run in results[name, 0]] for at in (0, 1))
        speed = ratios(rates, [rate for rate, _ in results[others]])
        cost = ratios(costs, [cost for _, cost in results[others]])
        cells = [f"{median(rates):,.0f}", *median_and_range(speed), *median_and_range(cost)]
        rows.append([name, base, *cells])
        problems += [f"{name}: {median(speed):.3f} of {base}"] if median(speed) < limit else []
    heading = ["Load", "Compared with", "ops/s", "Speed", "Range", "CPU per operation", "Range"]
    print(table(heading, rows, labels=2))
    return problems


def report(programs: Path, port: int | None, rounds: int, against: str) -> list[str]:
    other = Path(against).absolute() if Path(against).is_dir() else build_commit(against)
    ours, theirs = count_round_trips(programs), count_round_trips(other)
    rows = [[name, f"{trips:.2f}", f"{theirs[name]:.2f}"] for name, trips in ours.items()]
    print(table(["Operation", "Round trips", "Other build"], rows), end="\n\n")
    problems = [
        f"{name}: {trips:.2f} round trips"
        for name, trips in ours.items()
        if trips > theirs[name] + 0.5
    ]
    problems += compare_on_slow_links(programs, rounds)
    return problems + compare(programs, other, port, rounds)
