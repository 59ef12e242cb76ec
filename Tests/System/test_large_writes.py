"""A large write takes effect completely or not at all, and leaves no staged rows.

The write is a large Redis script, or an etcd delete of 1,000,000 keys at full size. A crash, a
change of leader, a full disk or a backup interrupts it. Without a fault, no election starts, other
partitions keep serving, and renewed leases survive. The benchmark `etcd-deletes` checks that a
delete takes linear time.
"""

import random
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any

import pytest

from System.cluster import Cluster
from System.disk_faults import ResizableDisk
from System.etcd_clients import prefix
from System.etcd_schema import methods
from System.pauses import repeat_if_paused, require_timely, without_elections
from System.processes import STEP_SECONDS, Failure, expect, require, seconds_until

pytestmark = pytest.mark.etcd

OPTIONS: dict[str, Any] = {"has_http": True, "has_redis": True, "has_etcd": True}
DATA = prefix(b"data/")
KEYS_PER_BATCH = 125
RESERVE_MIB = 200
# The memtables and caches need not be full before a write.
MEMORY_GROWTH_MIB = 160
# A trial is repeated if its write ends before the check has seen it run.
TRIALS = 5


class EtcdDelete:
    """A transaction that deletes a prefix between two puts."""

    keyspace = "etcd"

    def __init__(self, cluster: Cluster, is_short: bool) -> None:
        self.cluster, self.client = cluster, cluster.etcd()
        self.keys = 20_000 if is_short else 1_000_000
        self.before, self.after = [self.keys, 0], [0, 2]

    def call(self, method: str, **fields: Any) -> Any:
        path, request, response = methods()[method]
        encoded = request(**fields).SerializeToString()
        return response.FromString(self.client.call_raw(path, encoded, STEP_SECONDS))

    def prepare(self, lease: int = 0) -> None:
        def put(first: int) -> None:
            keys = (b"data/%07d" % n for n in range(first, first + KEYS_PER_BATCH))
            puts = [{"request_put": {"key": k, "value": k * 8, "lease": lease}} for k in keys]
            self.cluster.wait_until(partial(self.call, "Txn", success=puts))
            if lease:
                self.cluster.wait_until(partial(self.renew, lease))

        self.cluster.wait_until(partial(self.call, "DeleteRange", **prefix(b"mark/")))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(put, range(0, self.keys, KEYS_PER_BATCH)))

    def renew(self, lease: int) -> int:
        with closing(self.client.stream("LeaseKeepAlive")) as renewals:
            renewals.send(ID=lease)
            return renewals.receive().TTL

    def write(self) -> None:
        first, last = ({"request_put": {"key": key}} for key in (b"mark/1", b"mark/2"))
        reply = self.call("Txn", success=[first, {"request_delete_range": DATA}, last])
        assert reply.responses[1].response_delete_range.deleted == self.keys

    def read(self, **options: Any) -> list[int]:
        counts = [{**keys, "count_only": True, **options} for keys in (DATA, prefix(b"mark/"))]
        reply = self.call("Txn", success=[{"request_range": count} for count in counts])
        return [response.response_range.count for response in reply.responses]


class RedisScript:
    """A script that writes many values of 64 KiB."""

    keyspace = "redis"

    def __init__(self, cluster: Cluster, is_short: bool) -> None:
        self.cluster, self.keys = cluster, 400 if is_short else 1000
        self.before, self.after = [0], [self.keys]

    def call(self, *words: object) -> Any:
        with self.cluster.redis() as client:
            client.socket.settimeout(STEP_SECONDS)
            return client.call(*words)

    def prepare(self) -> None:
        self.cluster.wait_until(lambda: expect(self.call("SET", 1, ""), "OK", "SET"))
        self.cluster.wait_until(lambda: expect(self.call("FLUSHDB"), "OK", "FLUSHDB"))

    def write(self) -> None:
        script = "for n = 1, ARGV[1] do redis.call('SET', n, ARGV[2]) end return 1"
        value = random.Random(1).randbytes(64 << 10)
        expect(self.call("EVAL", script, 0, self.keys, value), 1, "the script's reply")

    def read(self) -> list[int]:
        count = self.call("EXISTS", *range(1, self.keys + 1))
        require(isinstance(count, int), count)
        return [count]


Workload = EtcdDelete | RedisScript
on_both_ports = pytest.mark.parametrize("kind", [EtcdDelete, RedisScript])


@pytest.fixture
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, **OPTIONS) as three:
        yield three.start_all()


def total(cluster: Cluster, metric: str) -> float:
    return sum(cluster.http(node).metric(metric) for node in cluster.ids)


def state(workload: Workload) -> list[int]:
    found: list[int] = []
    workload.cluster.wait_until(lambda: found.extend(workload.read()))
    assert found in (workload.before, workload.after)
    return found


def key_of_another_partition(workload: Workload) -> int:
    def partition(*words: object) -> int:
        return workload.cluster.kvctl.json("where", *words)[0]["partition"]

    own = partition("any", "--keyspace", workload.keyspace)
    return next(key for key in range(100) if partition(key) != own)


def require_clean_replicas(cluster: Cluster) -> None:
    cluster.wait_ready()
    seconds_until(lambda: not total(cluster, "kv_large_write_rows"), "no staged rows", STEP_SECONDS)
    cluster.wait_until(lambda: cluster.kvctl.run("verify"))


def interrupt(workload: Workload, fault: Callable[[], object]) -> None:
    """Run `fault` during a write, which the last node leads and the first one receives."""
    cluster, leader = workload.cluster, workload.cluster.ids[-1]

    def is_seen(write: Future[None]) -> bool:
        while not write.done():
            if cluster.http(leader).metric("kv_large_write_rows"):
                return True
            time.sleep(0.005)
        write.result()
        return False

    with ThreadPoolExecutor(1) as pool:
        for _ in range(TRIALS):
            workload.prepare()
            cluster.wait_until(partial(cluster.move_leader, workload.keyspace, leader))
            if is_seen(write := pool.submit(workload.write)):
                break
        else:
            raise Failure("no write was seen in progress")
        fault()
        state(workload)
    try:
        write.result()
    except (Failure, OSError) as error:
        print(f"the write failed with {error}, and left {state(workload)}")
    else:
        assert state(workload) == workload.after
    require_clean_replicas(cluster)


@on_both_ports
@pytest.mark.parametrize("nodes", [(3,), (3, 2, 1)], ids=["leader", "all"])
def test_crash(cluster, is_short, kind, nodes):
    def crash() -> None:
        for node in nodes:
            cluster.stop_node(node, signal.SIGKILL)
        for node in nodes:
            cluster.start_node(node)

    interrupt(kind(cluster, is_short), crash)


@on_both_ports
def test_change_of_leader(cluster, is_short, kind):
    """Unlike a transfer, a pause cannot wait for the end of the write."""

    def pause() -> None:
        changes = partial(cluster.http(1).metric, "kv_raft_leader_changes_total")
        before = changes()
        cluster.running[3].send_signal(signal.SIGSTOP)
        try:
            time.sleep(1)
            seconds_until(lambda: changes() > before, "another leader")
        finally:
            cluster.running[3].send_signal(signal.SIGCONT)

    interrupt(kind(cluster, is_short), pause)


@on_both_ports
def test_backup(cluster, port, is_short, kind):
    backup = cluster.folder / "backup"
    kvctl = cluster.kvctl.using(timeout=f"{STEP_SECONDS}s")
    interrupt(kind(cluster, is_short), lambda: kvctl.run("backup", "create", backup))
    with Cluster(cluster.programs, port + 50, size=1, **OPTIONS) as restored:
        restored.start_all().kvctl.run("backup", "restore", backup)
        state(kind(restored, is_short))
        require_clean_replicas(restored)


@on_both_ports
def test_full_disk(programs, port, is_short, kind):
    flags = ("--disk-reserve", f"{RESERVE_MIB}MiB")
    with Cluster(programs, port, size=1, flags=flags, **OPTIONS) as cluster:
        # On a smaller disk, the fault would meet a dry run and not the steps with effects.
        disk, workload = (ResizableDisk(cluster, 40 * RESERVE_MIB), kind(cluster, is_short))

        def is_critical() -> bool:
            # The node also counts its ballast of 32 MiB as free.
            disk.leave_free(RESERVE_MIB * 3 // 10)
            free = cluster.http(1).metric('kv_disk_free_bytes{volume="data"}')
            return free < (RESERVE_MIB << 20) / 2

        def fill() -> None:
            seconds_until(is_critical, "less than half of the reserve")
            time.sleep(2)
            _, _, errors = cluster.kvctl.attempt("get", key_of_another_partition(workload))
            disk.leave_free(10 * RESERVE_MIB)
            assert "not found" in errors

        interrupt(workload, fill)


@on_both_ports
@repeat_if_paused
def test_readers_and_other_partitions(cluster, is_short, kind):
    workload = kind(cluster, is_short)
    workload.prepare()

    def read_during(write: Future[None]) -> None:
        while not write.done():
            state(workload)

    key, kvctl = (key_of_another_partition(workload), cluster.kvctl.using(timeout="2s"))
    errors = ""
    with without_elections(cluster):
        with ThreadPoolExecutor(2) as pool:
            write = pool.submit(workload.write)
            reads = pool.submit(read_during, write)
            while not write.done():
                code, _, text = kvctl.attempt("put", key, "value")
                errors += text if code else ""
            write.result()
            reads.result()
        assert state(workload) == workload.after
        require_clean_replicas(cluster)
        require_timely(not errors, errors)


@pytest.mark.parametrize("way", ["revocation", "expiry"])
def test_a_lease_ends_in_one_revision_and_another_survives(cluster, is_short, way):
    workload = EtcdDelete(cluster, is_short)
    workload.call("LeaseGrant", ID=1, TTL=5 if way == "expiry" else 3600)
    workload.prepare(lease=1)
    revision = workload.call("LeaseGrant", ID=2, TTL=3).header.revision

    def end() -> None:
        if way == "revocation":
            workload.call("LeaseRevoke", ID=1)
        cluster.wait_until(lambda: expect(workload.read(), [0, 0], "the counts"))

    with ThreadPoolExecutor(1) as pool:
        ending = pool.submit(end)
        while not ending.done():
            cluster.wait_until(partial(workload.renew, 2))
            time.sleep(0.2)
        ending.result()
    assert workload.renew(2) == 3
    assert workload.read(revision=revision) == workload.before
    assert workload.read(revision=revision + 1) == [0, 0]
    require_clean_replicas(cluster)


@pytest.mark.full
def test_a_delete_takes_bounded_memory(programs, port):
    with Cluster(programs, port, size=1, **OPTIONS) as cluster:
        workload = EtcdDelete(cluster.start_all(), is_short=False)
        workload.prepare()
        cluster.kvctl.run("compact")
        cluster.reset_peak_memory(1)
        before = cluster.memory_mib(1)
        workload.write()
        growth = cluster.memory_mib(1, "VmHWM") - before
        print(f"{workload.keys} keys: {growth:.0f} MiB more memory")
        assert growth <= MEMORY_GROWTH_MIB


@pytest.mark.full
def test_a_long_trim_works_on_a_full_disk(programs, port):
    flags = ("--disk-reserve", f"{RESERVE_MIB}MiB")
    with Cluster(programs, port, size=1, flags=flags, **OPTIONS) as cluster:
        disk, redis = (ResizableDisk(cluster, 10 * RESERVE_MIB), RedisScript(cluster, True))
        redis.prepare()
        # Each element fills a page, and the deletion of this many pages is staged.
        script = "for n = 1, 70000 do redis.call('RPUSH', 'list', ARGV[1]) end return 1"
        assert redis.call("EVAL", script, 0, "e" * 400) == 1

        def fill() -> None:
            """Repeat this, because the node frees space when it trims its log."""
            disk.leave_free(RESERVE_MIB // 2)
            assert "disk full" in redis.call("SET", 1, "")

        cluster.wait_until(fill)
        assert redis.call("LTRIM", "list", -100, -1) == "OK"
        assert redis.call("LLEN", "list") == 100
