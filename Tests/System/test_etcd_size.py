"""A large history keyspace needs neither more memory nor an operator who frees its space."""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from System.cluster import Cluster
from System.etcd_clients import prefix
from System.processes import require

pytestmark = pytest.mark.etcd

# A batch has 1 MiB of values that cannot be compressed.
KEYS_PER_BATCH, VALUE_BYTES = 64, 16 << 10
# The memtables and caches need not be full at the first measurement.
MEMORY_GROWTH_MIB = 128
# The last deletions can still be in a memtable.
LEFTOVER_MIB = 32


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
        assert (count(full), count()) == (size * KEYS_PER_BATCH, 0)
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
