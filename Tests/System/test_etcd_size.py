"""A large history keyspace needs neither more memory nor an operator who frees its space.

These requirements apply at full size. From 1 to 10 GiB (`--keyspace-mib`), a node's peak memory
grows by at most 128 MiB. Deletes and a compaction free 90 % of the space, apart from the log, in
five minutes. Expiry cannot stop a node on a full disk. A delete or a revocation that exceeds the
free space is refused, and such a lease expires in several revisions.
"""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from System.cluster import Cluster
from System.disk_faults import ResizableDisk
from System.etcd_clients import EtcdError, prefix
from System.processes import require, seconds_until

pytestmark = pytest.mark.etcd

# A batch has 1 MiB of values that cannot be compressed.
KEYS_PER_BATCH, VALUE_BYTES = 64, 16 << 10
# The memtables and caches need not be full at the first measurement.
MEMORY_GROWTH_MIB = 128
# The last deletions can still be in a memtable.
LEFTOVER_MIB = 32
RESERVE_MIB = 75


def test_expiry_on_a_full_disk(programs, port, is_short):
    """An expiry copies its value into the history, so it must wait for space and not outrun it."""
    keys = 130 if is_short else 600
    flags = ("--disk-reserve", f"{RESERVE_MIB}MiB")
    with Cluster(programs, port + 50, size=1, has_etcd=True, flags=flags) as cluster:
        leave_free = ResizableDisk(cluster, 2 * keys + 3 * RESERVE_MIB).leave_free
        client, values = cluster.etcd(), random.Random(1)

        def count() -> int:
            return client.call("Range", **prefix(b"data/"), count_only=True).count

        client.call("LeaseGrant", ID=1, TTL=5)
        with closing(client.stream("LeaseKeepAlive")) as renewals:
            for number in range(keys):
                renewals.send(ID=1)
                put = {"key": b"data/%d" % number, "value": values.randbytes(1 << 20), "lease": 1}
                cluster.wait_until(partial(client.call, "Put", **put))

        def has_lease_ended() -> bool:
            # The node can still free space by trimming its log.
            leave_free(RESERVE_MIB // 2)
            return client.call("LeaseTimeToLive", ID=1).TTL == -1

        seconds_until(has_lease_ended, "the lease's end")
        # The leader looks for overdue leases once per second.
        time.sleep(1.5)
        assert count() == keys
        full = client.call("Range", key=b"k").header.revision
        # The node resumes at 1.25 times its reserve, and must stop again before the disk is full.
        for _ in range(keys):
            leave_free(RESERVE_MIB * 13 // 10)
            before = count()
            if not before:
                break
            seconds_until(lambda left=before: count() < left, "further expiries")
            time.sleep(1)
        assert count() == 0
        # With this reserve, an entry copies at most 2 MiB.
        assert client.call("Range", key=b"k").header.revision - full >= keys // 2


def test_deletes_that_exceed_the_free_space(programs, port):
    """A delete and a revocation are refused whole, so that the partition keeps serving."""
    keys, reserve, ballast = 46, 512, 32
    flags = ("--disk-reserve", f"{reserve}MiB")
    with Cluster(programs, port + 50, size=1, has_etcd=True, has_http=True, flags=flags) as cluster:
        disk, client = ResizableDisk(cluster, 2 * reserve), cluster.etcd()

        def read() -> tuple[int, int]:
            reply = client.call("Range", **prefix(b"data/"), count_only=True)
            return reply.count, reply.header.revision

        def fill(lease: int) -> int:
            # Zeros are compressed, so flushes hardly change the free space.
            for number in range(keys):
                put = {"key": b"data/%d" % number, "value": bytes(1 << 20), "lease": lease}
                cluster.wait_until(partial(client.call, "Put", **put))
            return read()[1]

        def leave_free(mib: int) -> None:
            def is_measured() -> bool:
                disk.leave_free(mib)
                free = cluster.http(1).metric('kv_disk_free_bytes{volume="data"}')
                return abs(free / (1 << 20) - ballast - mib) < 4

            seconds_until(is_measured, "the measurement of the disk")

        client.call("LeaseGrant", ID=1, TTL=3600)
        leased = fill(lease=1)
        leave_free(reserve)
        with pytest.raises(EtcdError, match="database space exceeded"):
            client.call("DeleteRange", **prefix(b"data/"))
        seconds_until(lambda: "refused a delete" in cluster.log_tail(), "the cause in the log")
        with pytest.raises(EtcdError, match="database space exceeded"):
            client.call("LeaseRevoke", ID=1)
        assert read() == (keys, leased)
        leave_free(2 * reserve)
        client.call("LeaseRevoke", ID=1)
        assert read() == (0, leased + 1)
        plain = fill(lease=0)
        assert client.call("DeleteRange", **prefix(b"data/")).deleted == keys
        assert read() == (0, plain + 1)


def test_large_keyspace(programs, port, is_short, pytestconfig):
    size = pytestconfig.option.keyspace_mib or (96 if is_short else 10_240)
    with Cluster(programs, port, size=1, has_etcd=True) as cluster:
        client = cluster.start_all().etcd()

        def records(batch: int) -> list[dict[str, bytes]]:
            values = random.Random(batch)
            keys = (b"data/%06d/%02d" % (batch, number) for number in range(KEYS_PER_BATCH))
            return [{"key": key, "value": values.randbytes(VALUE_BYTES)} for key in keys]

        def write(batch: int) -> None:
            client.call("Txn", success=[{"request_put": record} for record in records(batch)])

        def delete(batch: int) -> None:
            client.call("DeleteRange", **prefix(b"data/%06d/" % batch))

        def apply(action: Callable[[int], None], batches: range) -> float:
            """Return the node's peak memory. A call is repeated if the disk cannot keep up."""
            began = time.monotonic()
            with ThreadPoolExecutor(3) as pool:
                list(pool.map(cluster.wait_until, (partial(action, batch) for batch in batches)))
            seconds, peak = time.monotonic() - began, cluster.memory_mib(1, "VmHWM")
            usage = f"{peak:.0f} MiB of memory, {cluster.disk_bytes(1) >> 20} MiB on disk"
            print(f"{action.__name__} up to {batches.stop} MiB: {seconds:.0f} s, {usage}")
            return peak

        def count(revision: int = 0) -> int:
            return client.call(
                "Range", **prefix(b"data/"), count_only=True, revision=revision
            ).count

        small, large = apply(write, range(size // 10)), apply(write, range(size // 10, size))
        full = client.call("Put", key=b"kept", value=b"value").header.revision
        apply(delete, range(size))
        assert cluster.disk_bytes(1, "state") >> 20 > 0.75 * size
        # Reads wait for the applies, which pause while the disk catches up.
        counts: list[int] = []
        for revision in (full, 0):
            cluster.wait_until(lambda at=revision: counts.append(count(at)))
        assert counts == [size * KEYS_PER_BATCH, 0]
        old = client.call("Range", **prefix(b"data/000000/"), revision=full).kvs
        assert [{"key": record.key, "value": record.value} for record in old] == records(0)

        began = time.monotonic()
        client.call("Compact", revision=client.call("Put", key=b"last").header.revision)

        def require_free_space() -> None:
            used = cluster.disk_bytes(1, "state") >> 20
            require(used <= size // 10 + LEFTOVER_MIB, f"{used} MiB are still in use")
            print(f"{used} MiB of state {time.monotonic() - began:.0f} s after the compaction")

        cluster.wait_until(require_free_space)
        assert client.call("Range", key=b"kept").kvs[0].value == b"value"
        assert large <= small + MEMORY_GROWTH_MIB
