"""The section `operations` of deploy/bench --report, which compares each interface with a peer."""

import textwrap
from copy import copy
from pathlib import Path
from statistics import median

from Benchmarks import operation_commands, operation_rows, sizes
from Benchmarks.loads import Figures, Load
from Benchmarks.operation_rows import Row
from Benchmarks.other_systems import Etcd, OtherSystem, Valkey
from Benchmarks.redis_port import redis_leader_port
from Benchmarks.redis_sizes import ADDING, fill
from Benchmarks.scripts import Operation, write_script
from Benchmarks.section_run import CURRENT, Output, Run, Side
from Benchmarks.store import Store
from Benchmarks.tables import median_and_range, table
from System.cluster import ETCD, HTTP
from System.etcd_clients import gateway_json, prefix
from System.processes import note, require
from System.resp import RESPClient


class EveryPort(Store):
    """A build whose ports are loaded by the generator of the peers."""

    has_http = has_redis = has_etcd = True

    def __init__(self, name: str, programs: Path, etcd: Etcd, valkey: Valkey) -> None:
        super().__init__(name, programs, flags=["--http-api"])
        self.http, self.etcd, self.redis = copy(etcd), copy(etcd), copy(valkey)

    def fill_ports(self) -> None:
        cluster = self.cluster
        cluster.wait_until(lambda: cluster.gateway().call("kv/range", key=b"ready"))
        self.http.ports = [cluster.port(node, HTTP) for node in cluster.ids]
        self.etcd.ports = [cluster.port(node, ETCD) for node in cluster.ids]
        self.redis.ports = [redis_leader_port(cluster)]
        self.redis.generator_flags = ("-system", "redis")
        for client in (self.etcd, self.redis):
            client.value_flags = self.value_flags
            client.store_keys("cp", sizes.KEYS)

    def measure(self, load: Load, seconds: float, warmup: float) -> Figures:
        clients: dict[object, OtherSystem] = {
            "http": self.http,
            "grpc": self.etcd,
            "resp": self.redis,
        }
        if client := clients.get(dict(load.settings).get("protocol")):
            return client.measure(load, seconds, warmup)
        return super().measure(load, seconds, warmup)


def add_leases_and_collections(etcd: Etcd, redis: Valkey) -> None:
    for number in range(operation_rows.CLIENTS):
        lease = {"TTL": 86_400, "ID": operation_rows.FIRST_LEASE + number}
        etcd.post(etcd.ports[0], "lease/grant", lease)
    # The size of a reply does not show whether a count is right.
    keys = prefix(b"key-") | {"count_only": True}
    counted = etcd.post(etcd.ports[0], "kv/range", gateway_json(keys))
    require(int(counted["count"]) == sizes.KEYS, f"wrong count: {counted}")
    with RESPClient(redis.ports[0]) as client:
        for kind, name in [*zip(ADDING, ADDING), ("set", "other set")]:
            fill(client, kind, name, operation_rows.ELEMENTS, value_bytes=32)


def compare(run: Run, title: str, row: Row, stores: list[EveryPort], peer: Side) -> None:
    def load(name: str, given: Load | Operation) -> Load:
        path = run.clusters[peer].folder / f"{name}.json"
        if isinstance(given, Load):
            return given
        return write_script(path, given, row.clients, row.least_bytes, row.watchers)

    note(f"measuring {title}")
    ours = load("ours", row.ours)
    theirs = load("theirs", row.theirs) if row.theirs else ours
    for system in run.turns([*stores, peer]):
        run.record(system, title, theirs if system is peer else ours)


def headline(slower: dict[str, list[str]]) -> str:
    """Return the README's list. Each key names an interface and its peer."""
    items = (f"- {name}: {', '.join(titles)}." for name, titles in slower.items() if titles)
    lines = (textwrap.fill(item, 100, subsequent_indent="  ") for item in items)
    link = "[these operations](docs/benchmarks.md#operations-of-every-interface)"
    return "\n".join([f"A peer is faster at {link}:", "", *lines])


def section(run: Run, etcd: Etcd, valkey: Valkey) -> Output:
    # The etcd port has its own keyspace, so its peer must not have served the other loads either.
    etcd, unused_etcd = copy(etcd), copy(etcd)
    etcd.flags = unused_etcd.flags = [f"--quota-backend-bytes={8 << 30}"]
    stores = [EveryPort(*build, etcd, valkey) for build in run.builds.items()]
    interfaces: dict[str, tuple[list[Row], Side]] = {
        "Native": (list(operation_rows.native()), etcd),
        "HTTP API": (list(operation_rows.http_api()), etcd),
        "Redis port": (list(operation_rows.redis_port()), valkey),
        "etcd port": (list(operation_rows.etcd_port()), unused_etcd),
    }
    results: list[tuple[float, str, Side]] = []
    slower: dict[str, list[str]] = {}

    def rank(interface: str, name: str, peer: Side) -> None:
        ratio = median(run.ratios(CURRENT, peer.name, title := f"{interface}: {name}"))
        results.append((ratio, title, peer))
        slower.setdefault(f"{interface}, against {peer.name}", []).extend([name] * (ratio < 1))

    with run.started([*stores, etcd, unused_etcd, valkey], sizes.KEYS):
        add_leases_and_collections(unused_etcd, valkey)
        for store in stores:
            store.store_keys("ap", sizes.KEYS)
            store.fill_ports()
            add_leases_and_collections(store.etcd, store.redis)
        for interface, (rows, peer) in interfaces.items():
            for row in rows:
                compare(run, f"{interface}: {row.title}", row, stores, peer)
                rank(interface, row.title, peer)
        operation_commands.compare(run, "kvctl", list(stores), etcd)
        for name in operation_commands.TITLES:
            rank("kvctl", name, etcd)
    results.sort(key=lambda result: result[0])

    def cells(title: str, peer: Side) -> list[str]:
        speed, *_, cpu = run.cells(CURRENT, title)
        ratio = median_and_range(run.ratios(CURRENT, peer.name, title))
        return [title, *ratio, speed, cpu, run.cells(peer.name, title)[-1]]

    heading = ["Operation", "Ratio", "Range", "ops/s", "CPU µs", "Peer's CPU µs"]
    return Output(table(heading, (cells(t, peer) for _, t, peer in results)), headline(slower))
