"""Many sagas that wait for a signal.

These requirements apply at full size. 100,000 waiting sagas add at most 50 MiB to a restarted node,
survive a backup and a restore, and time out together without an election.
"""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from System.cluster import Cluster
from System.http_client import read_reply
from System.processes import STEP_SECONDS, seconds_until

MEMORY_MIB = 50
THREADS = 25
COUNTERS = 1000
PORTS = {"partitions": None, "has_http": True, "flags": ["--http-api"]}


@pytest.fixture
def count(is_short):
    return 2000 if is_short else 100_000


def park(cluster, numbers, deadline):
    """Start sagas that each add to a counter, and then wait until `deadline`."""

    def start(first):
        api = cluster.http(1 + first % 3)
        with closing(api.connect()) as connection:
            for number in numbers[first::THREADS]:
                timeout = max(10, int(1000 * (deadline - time.monotonic())))
                add = {"name": "reserve", "add": {"key": f"n/{number % COUNTERS}", "delta": 1}}
                wait = {"name": "approve", "signal": {}, "timeout_ms": timeout}
                body = {"definition": {"name": "a", "keyspace": "default", "steps": [add, wait]}}
                headers = {"Idempotency-Key": f"order-{number}"}
                reply = read_reply(api.open("POST /v1/sagas", body, headers, connection))
                assert reply.status < 300, reply.body

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(start, range(THREADS)))


def waiting(cluster):
    return sum(queue["sagas"] for queue in cluster.kvctl.json("task", "ls"))


def reserved(cluster):
    return sum(int(record["value"]) for record in cluster.kvctl.json("scan", "n/"))


def restart(cluster):
    """Return the seconds that the start takes, and the memory of a node afterwards."""
    for node in cluster.ids:
        cluster.stop_node(node, signal.SIGTERM)
    began = time.monotonic()
    cluster.start_all()
    return time.monotonic() - began, max(map(cluster.memory_mib, cluster.ids))


def test_waiting_sagas_stay_on_disk_and_survive_a_restore(programs, port, count):
    with Cluster(programs, port, **PORTS) as cluster:
        empty = restart(cluster.start_all())
        park(cluster, range(count), time.monotonic() + 86_400)
        seconds_until(lambda: waiting(cluster) == count, "all sagas wait")
        running = max(map(cluster.memory_mib, cluster.ids))
        full = restart(cluster)
        print(f"Seconds and MiB of a start: {empty}, then {full}; {running:.0f} MiB before it")
        assert full[1] - empty[1] <= MEMORY_MIB
        backup = cluster.folder / "backup"
        cluster.kvctl.run("backup", "create", backup)
        with Cluster(programs, port and port + 3, size=1, **PORTS) as copy:
            copy.start_all().kvctl.run("backup", "restore", backup, seconds=5 * STEP_SECONDS)
            seconds_until(lambda: waiting(copy) == count, "all restored sagas wait")
            copy.kvctl.run("saga", "signal", "order-7", "approve")
            assert copy.kvctl.run("saga", "get", "order-7").startswith("order-7 completed")


def test_waiting_sagas_time_out_together_without_an_election(programs, port, count, is_short):
    def elections():
        return sum(cluster.http(node).metric("kv_raft_elections_total") for node in cluster.ids)

    def has_rolled_back():
        # Without the pause, kvctl would take a core from the nodes.
        time.sleep(1)
        return waiting(cluster) == 0 and reserved(cluster) == 0

    with Cluster(programs, port, **PORTS) as cluster:
        cluster.start_all().wait_balanced()
        before = elections()
        # These sagas time out at once, and show how long it takes to start the others.
        began = time.monotonic()
        park(cluster, range(count, count + count // 50), began)
        deadline = time.monotonic() + 50 * (time.monotonic() - began)
        park(cluster, range(count), deadline)
        print(f"{waiting(cluster):,} sagas wait, for {deadline - time.monotonic():.0f} s more")
        time.sleep(max(0, deadline - time.monotonic()))
        seconds = seconds_until(has_rolled_back, "all sagas roll back", 300)
        peak = max(cluster.memory_mib(node, "VmHWM") for node in cluster.ids)
        print(f"{count:,} sagas rolled back in {seconds:.0f} s, with at most {peak:.0f} MiB")
        assert is_short or elections() == before
