"""Saga IDs and idempotency keys under load.

These requirements apply at full size. A saga's ID holds after 1,000,000 later sagas with chosen
IDs, after a restart, and after a restore with and without a conversion. The node stays within 400
MiB. During a minute of full load, keys with a lifetime of 2 s are deleted within 5 s of its end.
"""

import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from System.cluster import Cluster
from System.processes import STEP_SECONDS, seconds_until

# The number of ended sagas whose records a partition retains.
KEPT_SAGAS = 10_000
MEMORY_MIB = 400
KEY_SECONDS, LAG_SECONDS = 2, 5
# A request has a claim and a result, and each of them has a row in the deadline index.
ROWS_PER_KEY = 4
COUNTERS = 1000
ADD = {"keyspace": "default", "key": "paid", "delta": "${amount}"}
PAY = {"name": "pay", "inputs": ["amount"], "steps": [{"name": "a", "add": ADD}]}
PORTS = {"has_http": True, "flags": ["--http-api"]}


def pay(cluster, amount=30):
    body = {"definition": PAY, "inputs": {"amount": amount}}
    return cluster.http().send("POST /v1/sagas?wait=10s", body, {"Idempotency-Key": "rent"})


def check_paid_once(cluster):
    reply = pay(cluster)
    assert reply.status == 200, reply.body
    saga = reply.json
    assert (saga["state"], saga["existed"], saga["purged"]) == ("completed", True, True)
    assert saga["steps"] == [] and saga["started_ms"] <= saga["ended_ms"]
    assert pay(cluster, amount=31).status == 409
    file = cluster.folder / "pay.json"
    file.write_text(json.dumps(PAY))
    cluster.kvctl.run("saga", "run", file, "amount=30", "--id", "rent")
    assert cluster.kvctl.run("saga", "get", "rent").startswith("rent completed")
    assert cluster.kvctl.run("get", "paid").strip() == "30"


@pytest.fixture(scope="module")
def loaded(programs, port, pytestconfig):
    """A node whose only partition has purged the payment, and the number of later sagas."""
    wanted = KEPT_SAGAS + 500 if pytestconfig.option.short else 1_000_000
    with Cluster(programs, port, size=1, partitions=1, **PORTS) as cluster:
        assert pay(cluster.start_all()).json["state"] == "completed"
        count = 0
        while count < wanted:
            flags = ["--op", "saga", "--steps", 1, "--ids", "--keys", COUNTERS, "--clients", 256]
            flags += ["--conns", 1, "--warmup", 0, "--seconds", 2 if wanted < 100_000 else 10]
            result = cluster.kvbench(*flags)
            assert result["failed"] == 0
            count += result["ops"]
        yield cluster, count


@pytest.fixture(scope="module")
def backup(loaded):
    cluster, _ = loaded
    cluster.kvctl.run("backup", "create", cluster.folder / "backup")
    return cluster.folder / "backup"


def test_an_id_holds_after_later_sagas_and_a_crash(loaded, is_short):
    cluster, count = loaded
    check_paid_once(cluster)
    peak = cluster.memory_mib(1, "VmHWM")
    cluster.stop_node(1, signal.SIGKILL)
    check_paid_once(cluster.start_all())
    print(f"{count:,} sagas: at most {peak:.0f} MiB, {cluster.memory_mib(1):.0f} after a restart")
    assert peak < MEMORY_MIB
    # The retained records would dominate the size of a short run.
    if not is_short:
        cluster.kvctl.run("compact", 1)
        print(f"{cluster.disk_bytes(1, 'state') / (count - KEPT_SAGAS):.0f} bytes per receipt")


@pytest.mark.parametrize("partitions", [1, 4])
def test_an_id_holds_after_a_restore(programs, port, backup, partitions):
    with Cluster(programs, port + 3, size=1, partitions=partitions, **PORTS) as cluster:
        cluster.start_all().kvctl.run("backup", "restore", backup, seconds=5 * STEP_SECONDS)
        check_paid_once(cluster)


def test_the_sweep_keeps_pace(programs, port, is_short, tmp_path_factory):
    seconds = 12 if is_short else 60
    with Cluster(programs, port + 3, size=1) as cluster, ThreadPoolExecutor() as pool:

        def rows():
            folder = tmp_path_factory.mktemp("sweep") / "backup"
            return cluster.kvctl.json("backup", "create", folder)[-1]["records"]

        flags = ["--op", "steps", "--steps", 1, "--idempotent", f"{KEY_SECONDS}s", "--warmup", 0]
        flags += ["--keys", COUNTERS, "--clients", 256, "--conns", 1, "--seconds", seconds]
        load = pool.submit(cluster.start_all().kvbench, *flags, seconds=seconds + STEP_SECONDS)
        # The sweep would soon catch up without the load, so the rows are counted before its end.
        time.sleep(seconds - 2)
        stored = rows() - COUNTERS
        result = load.result()
        backlog = stored / ROWS_PER_KEY / result["ops_per_s"]
        print(f"{result['ops_per_s']:,.0f} requests/s; the keys of {backlog:.1f} s are stored")
        assert result["failed"] == 0 and 0 < backlog < KEY_SECONDS + LAG_SECONDS
        seconds_until(lambda: rows() <= COUNTERS, "the deletion of the last keys")
