"""Measures each kind of bulk transfer between nodes, over thin and long links with TLS.

A node misses random values, and then receives them over a slow link. A plain TCP stream of the
same size runs over that link first. Exits with 1 if a transfer sends more than 1.3 times its data,
reaches less than 60% of the stream's rate, or a step fails. It needs root for network namespaces.
"""

import base64
import os
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from Benchmarks.tables import table
from System.processes import note, require, seconds_until
from System.wide_area import FAST, LONG, THIN, Network, WideAreaCluster, host_address

MOST_BYTES, LEAST_RATE = 1.3, 0.6
VALUE_BYTES = 4096
LIMIT_SECONDS = 300
POLL_SECONDS, IDLE_SECONDS = 0.2, 2
NETWORKS = (THIN, LONG)
RECEIVER = """import socket
connection, _ = socket.create_server(("", 9000)).accept()
while connection.recv(1 << 20): pass"""


class Kind(NamedTuple):
    name: str
    keyspace: str
    flags: tuple[str, ...] = ()
    # Whether the node returns with an empty disk.
    is_replaced: bool = False


KINDS = (
    Kind("Log entries", "default"),
    Kind("Snapshots", "default", is_replaced=True),
    Kind("Hints", "ap"),
    Kind("Anti-entropy", "ap", ("--hint-keep", "0")),
    Kind("Copies of ap replicas", "ap", is_replaced=True),
)


def stream_seconds(cluster: WideAreaCluster, size: int) -> float:
    receiver = cluster.start(*cluster.on(3), sys.executable, "-c", RECEIVER)
    with socket.socket() as sender:
        seconds_until(lambda: sender.connect_ex((host_address(3), 9000)) == 0, "the receiver")
        began = time.monotonic()
        sender.sendall(bytes(size))
    receiver.wait(LIMIT_SECONDS)
    cluster.processes.remove(receiver)
    return time.monotonic() - began


def load(cluster: WideAreaCluster, keyspace: str, size: int) -> None:
    file = cluster.folder / "import.jsonl"
    with file.open("w") as lines:
        for number in range(size // VALUE_BYTES):
            value = base64.b64encode(os.urandom(VALUE_BYTES * 3 // 4)).decode()
            lines.write(f'{{"key":"key-{number}","value":"{value}"}}\n')
    cluster.kvctl.run("import", file, "--keyspace", keyspace)


def completion(cluster: WideAreaCluster, kind: Kind) -> Callable[[], bool]:
    if kind.is_replaced:
        return lambda: cluster.kvctl.attempt("moves", "--wait", "1s")[0] == 0
    if kind.keyspace == "ap":
        return lambda: not any(cluster.metric(n, "kv_ap_stable_time_lag_seconds") for n in (1, 2))
    return lambda: not any(cluster.metric(n, "kv_raft_replication_lag_entries") for n in (1, 2))


def transfer(cluster: WideAreaCluster, kind: Kind, size: int) -> tuple[float, int]:
    """Return the seconds in which the node receives its data, and the bytes that all nodes send.

    The bytes exclude the responses to this script, and the traffic of the idle cluster afterwards.
    """

    def sent() -> int:
        responses = cluster.traffic(cluster.client_host)[0]
        return sum(cluster.traffic(n)[1] for n in cluster.ids) - responses

    before = sent()
    received = cluster.traffic(3)[0]
    joins = ("--join", cluster.address(1)) if kind.is_replaced else ()
    cluster.start_node(3, *kind.flags, *joins)
    began = time.monotonic()
    seconds_until(lambda: cluster.traffic(3)[0] - received >= size, "the data", LIMIT_SECONDS)
    seconds = time.monotonic() - began
    is_complete = completion(cluster, kind)
    while not is_complete():
        require(time.monotonic() < began + LIMIT_SECONDS, f"{kind.name}: the transfer did not end")
        time.sleep(POLL_SECONDS)
    after, total_seconds = sent(), time.monotonic() - began
    time.sleep(IDLE_SECONDS)
    return seconds, after - before - round((sent() - after) * total_seconds / IDLE_SECONDS)


def measure(programs: Path, network: Network, kind: Kind, size: int) -> tuple[float, float]:
    """Return the sent bytes as a share of the data, and the rate as a share of a stream's."""
    note(f"{kind.name} at {network}")
    with WideAreaCluster(programs, FAST) as cluster:
        cluster.start_all(*kind.flags)
        if kind.keyspace == "ap":
            cluster.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        cluster.stop_node(3)
        load(cluster, kind.keyspace, size)
        if kind.is_replaced:
            cluster.data(3).rename(cluster.folder / "lost")
            cluster.kvctl.run("members", "replace", 3)
        cluster.set_network(network)
        plain = stream_seconds(cluster, size)
        seconds, sent = transfer(cluster, kind, size)
    return sent / size, plain / seconds


def report(programs: Path, port: int | None, seconds: int) -> list[str]:
    """Print the table, and return the limits that were exceeded. The data fills the link for
    `seconds`. The namespaces need no free ports."""
    rows, problems = [], []
    for network in NETWORKS:
        for kind in KINDS:
            sent, rate = measure(programs, network, kind, network.megabits * 125_000 * seconds)
            rows.append([str(network), kind.name, f"{sent:.2f} ×", f"{rate:.2f} ×"])
            note(" ".join(rows[-1]))
            if sent > MOST_BYTES or rate < LEAST_RATE:
                problems.append(f"{kind.name} at {network}: {sent:.2f} × the data, at {rate:.2f} ×")
    print(table(["Link", "Transfer", "Bytes sent", "Rate of a TCP stream"], rows, labels=2))
    return problems
