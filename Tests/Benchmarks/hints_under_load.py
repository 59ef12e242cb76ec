"""Measures the puts that three real nodes serve while one of them receives its hints.

Node 3 misses N writes of 20 bytes. It then returns, while 512 clients overwrite these keys at a
third of the cluster's capacity. The measurement ends when the replicas have converged. Exits with 1
if less than 80% of the offered puts are served, or if an election starts. The transfers that return
the leaderships of node 3 do not count as elections.
"""

import re
import signal
import subprocess
import time
from pathlib import Path

from Benchmarks.node_counters import acknowledged_puts
from Benchmarks.overload import count_elections
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import note, require, started

MINIMUM_SERVED: float = 0.8
CAPACITY_SECONDS: float = 10
LIMIT_SECONDS: int = 900
POLL_SECONDS: float = 0.5


def samples(cluster: Cluster, metric: str) -> list[float]:
    """Return the samples of all running nodes. A node without hints has none for them."""
    pages = "".join(cluster.http(node).get("/metrics").text for node in cluster.running)
    return [float(n) for n in re.findall(rf"^kv_{metric}(?:{{.*}})? (\S+)$", pages, re.MULTILINE)]


def catch_up(cluster: Cluster, rate: int) -> dict[str, float]:
    hints, elections = sum(samples(cluster, "ap_hints")), count_elections(cluster)
    cluster.start_node(3)
    puts, began, delivered = acknowledged_puts(cluster), time.monotonic(), 0.0
    while True:
        time.sleep(POLL_SECONDS)
        seconds = time.monotonic() - began
        require(seconds < LIMIT_SECONDS, f"the replicas did not converge in {LIMIT_SECONDS} s")
        if not delivered and sum(samples(cluster, "ap_hints")) <= hints / 1000:
            delivered = seconds
            served = (acknowledged_puts(cluster) - puts) / (rate * seconds)
        if delivered and max(samples(cluster, "ap_stable_time_lag_seconds")) < seconds:
            break
    overall = (acknowledged_puts(cluster) - puts) / (rate * seconds)
    cluster.wait_balanced()
    returned = cluster.http(3).metric("kv_raft_groups_led")
    return {
        "Hints": hints,
        "Offered puts/s": rate,
        "Delivered after s": delivered,
        "Served until then, %": 100 * served,
        "Converged after s": seconds,
        "Served in all, %": 100 * overall,
        "Elections": count_elections(cluster) - elections - returned,
    }


def report(programs: Path, port: int | None, keys: int) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    load = ["--mode", "ap", "-k", "ap", "--keys", keys, "--value-size", 20, "--warmup", 0]
    puts = [*load, "--op", "put", "--clients", 512]
    with Cluster(programs, port, partitions=None, has_http=True) as cluster:
        cluster.start_all().wait_balanced()
        cluster.kvctl.run("keyspace", "create", "ap", "--mode", "ap")
        rate = round(cluster.kvbench(*puts, "--seconds", CAPACITY_SECONDS)["ops_per_s"] / 3)
        cluster.stop_node(3, signal.SIGKILL)
        cluster.wait_until(
            lambda: require(not any(samples(cluster, "raft_groups_without_leader")), "")
        )
        cluster.kvbench(*load, "--op", "fill", "--clients", 2048, seconds=LIMIT_SECONDS)
        command = [programs / "kvbench", "--endpoints", cluster.peers, *puts, "--rate", rate]
        with started(
            [*command, "--seconds", LIMIT_SECONDS], subprocess.DEVNULL, subprocess.DEVNULL
        ):
            time.sleep(2)
            result = catch_up(cluster, rate)
        lowest = min(result["Served until then, %"], result["Served in all, %"]) / 100
        checks = {
            f"only {lowest:.0%} of the puts were served": lowest >= MINIMUM_SERVED,
            "nodes started elections": result["Elections"] <= 0,
        }
        if not all(checks.values()):
            note(cluster.log_tail())
    print(table(list(result), [[f"{value:,.0f}" for value in result.values()]], labels=0))
    return [problem for problem, holds in checks.items() if not holds]
