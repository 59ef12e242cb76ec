"""kvstore's steps in the large-data benchmark."""

import json
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from pathlib import Path

from Benchmarks.backup import evict
from Benchmarks.costs import measure_kvctl
from Benchmarks.large_system import KEY_BYTES, VALUE_BYTES, LargeSystem, megabytes, timed
from Benchmarks.loads import DISTINCT_VALUES, Figures, Load, distinct_value, figures
from Benchmarks.node_counters import acknowledged_puts, received_bytes, scrubbed_records
from System.cluster import Cluster
from System.processes import Command, expect, require, started

RECORD_BYTES = KEY_BYTES + VALUE_BYTES
BULK_VALUE_BYTES = 32_000
# The records that are deleted or expire.
REMOVED_RECORDS = 100_000
STOP_SECONDS = 30.0
# The period over which the traffic of new writes is sampled.
WINDOW_SECONDS = 3.0
# The period covers the deletion of the expired records, and the start of their compaction.
EXPIRY_SECONDS, EXPIRY_SCANS, EXPIRY_PUT_RATE = 60.0, 6, 500
POLL_SECONDS, EVICTION_SECONDS = 0.25, 0.1


class LargeStore(LargeSystem):
    """Its name is the mode of its keyspaces."""

    nodes: Cluster

    def __init__(
        self,
        mode: str,
        records: int,
        limit: int,
        programs: Path,
        port: int | None,
        partitions: int,
        bulk_megabytes: int,
        move_rate: int,
    ) -> None:
        super().__init__(mode, records, limit)
        self.programs, self.port, self.partitions = programs, port, partitions
        self.bulk_records = bulk_megabytes * 10**6 // BULK_VALUE_BYTES
        self.bytes = records * RECORD_BYTES + self.bulk_records * (KEY_BYTES + BULK_VALUE_BYTES)
        self.move_rate = move_rate
        self.members = [1, 2, 3]

    def start_cluster(self) -> None:
        cluster = Cluster(self.programs, self.port, partitions=self.partitions, has_http=True)
        self.nodes = self.enter_context(cluster)
        self.nodes.wait_seconds = self.limit
        self.nodes.start_all().wait_balanced()

    def join_node(self, node: int) -> None:
        seeds = ",".join(self.nodes.address(other) for other in self.members if other != node)
        self.nodes.start_node(node, "--join", seeds)

    def prepare(self) -> None:
        """Restart the nodes that a failed step has left down."""
        self.nodes.processes = [each for each in self.nodes.processes if each.poll() is None]
        for node in self.members:
            if self.nodes.running.get(node) not in self.nodes.processes:
                self.join_node(node)
        # These steps run under writes, so compactions need not end first.
        if self.step not in ("rolling", "replace", "busy-join"):
            super().prepare()

    def kvctl(self, *words: object) -> str:
        return self.nodes.kvctl.run(*words, seconds=self.limit)

    def metric(self, node: int, name: str) -> float:
        return self.nodes.http(node).metric(f"kv_{name}")

    def flags(self, load: Load, seconds: float, keyspace: str = "data") -> Command:
        shared = ["--mode", self.name, "-k", keyspace, "--timeout", "2m", DISTINCT_VALUES]
        return [*shared, *load.flags("--", seconds, 0), *(["--no-load"] * (load.op == "get"))]

    def measure(self, load: Load, seconds: float, keyspace: str = "data") -> Figures:
        return figures(self.nodes.kvbench(*self.flags(load, seconds, keyspace), seconds=self.limit))

    def load(self) -> None:
        self.start_cluster()
        for keyspace in ("data", "bulk"):
            self.kvctl("keyspace", "create", keyspace, "--mode", self.name)
        began = time.monotonic()
        self.show_speed("put", self.measure(self.workload("fill"), self.limit))
        if self.bulk_records:
            # kvbench stores the keys in order before a read workload, which saves compactions.
            bulk = Load("mixed", 8, 8).using(keys=self.bulk_records, value_size=BULK_VALUE_BYTES)
            self.measure(bulk.using(rate=100), 0.1, "bulk")
        self.show(
            f"{megabytes(self.bytes)} of keys and values in {time.monotonic() - began:.1f} s",
            f"state {megabytes(self.nodes.disk_bytes(1, 'state'))}",
        )

    def cold_gets(self) -> None:
        def evict_files() -> None:
            for path in self.nodes.folder.glob("n*/state/**/*"):
                # A compaction can remove the file.
                with suppress(FileNotFoundError):
                    evict([path] if path.suffix in (".sst", ".blob") else [])

        evict_files()
        with ThreadPoolExecutor() as pool:
            gets = pool.submit(self.gets)
            while not wait([gets], EVICTION_SECONDS).done:
                evict_files()
        gets.result()

    def backup(self) -> None:
        cost = measure_kvctl(self.nodes, "backup", "create", self.archive, "--rate", 0)
        size = sum(file.stat().st_size for file in self.archive.iterdir())
        self.show(f"{megabytes(size)} backed up in {cost} for kvctl", self.peak_memory())

    def restore(self) -> None:
        if not self.archive.exists():
            self.backup()
        self.nodes.close()
        self.start_cluster()
        cost = measure_kvctl(self.nodes, "backup", "restore", self.archive)
        self.show(f"{cost} for kvctl", self.peak_memory())
        self.check_sample()

    # --- Removing many records ---

    def import_records(self, prefix: str, **fields: int) -> float:
        """Return the duration of the import in seconds."""
        with open(path := self.nodes.folder / "import.jsonl", "w") as file:
            for n in range(REMOVED_RECORDS):
                record = {"key": f"{prefix}{n:09}", "value": distinct_value(VALUE_BYTES), **fields}
                print(json.dumps(record), file=file)
        return timed(lambda: self.kvctl("import", path, "-k", "data"))

    def delete(self) -> None:
        import_seconds = self.import_records("delete/")
        began = time.monotonic()
        count = int(self.kvctl("del", "--prefix", "delete/", "-k", "data"))
        deletes, imports = count / (time.monotonic() - began), count / import_seconds
        expect(count, REMOVED_RECORDS, "deleted records")
        self.show(f"{deletes:,.0f} keys/s, {deletes / imports:.2f} × the import's {imports:,.0f}")

    def put_latency(self) -> tuple[float, str]:
        """Return the p99 in milliseconds, and a description."""
        puts = self.workload("put").using(keys=min(self.records, 10_000), rate=EXPIRY_PUT_RATE)
        result = self.measure(puts, EXPIRY_SECONDS)
        require(not result["failed"], f"{result['failed']:.0f} puts failed")
        p50, p99, slowest = (result[f"{name}_us"] / 1000 for name in ("p50", "p99", "max"))
        return p99, f"p50 {p50:.1f} ms, p99 {p99:.1f} ms, slowest {slowest:.0f} ms"

    def expiry(self) -> None:
        before, description = self.put_latency()
        self.show(f"puts before: {description}")
        delay, deadline = EXPIRY_SECONDS / 2, 0.0
        # An import that outlasts the deadline is repeated.
        while (remaining := deadline - time.time()) < 0:
            deadline = time.time() + delay
            self.import_records("expire/", expires_at_ms=int(deadline * 1000))
            delay *= 2
        time.sleep(remaining)
        # The scans have kvctl's default timeout.
        kvctl, scans = self.nodes.kvctl.using(timeout="5s"), []
        with ThreadPoolExecutor() as pool:
            puts = pool.submit(self.put_latency)
            while True:
                scans.append(timed(lambda: kvctl.run("scan", "expire/", "--count", "-k", "data")))
                if wait([puts], EXPIRY_SECONDS / EXPIRY_SCANS).done:
                    break
        during, description = puts.result()
        self.show(
            f"puts meanwhile: {description}",
            f"{during / before:.2f} × the p99",
            f"the slowest of {len(scans)} scans took {max(scans):.2f} s",
        )

    # --- Restarts and moves ---

    @contextmanager
    def writing(self, share: float) -> Iterator[None]:
        """Overwrite random records at a share of the capacity."""
        if not self.capacity:
            self.puts()
        rate = max(1, round(share * self.capacity))
        self.show(f"offering {rate:,} puts/s")
        flags = self.flags(self.workload("put").using(rate=rate), 10 * self.limit)
        command = [self.programs / "kvbench", "--endpoints", self.nodes.peers, *flags]
        before = acknowledged_puts(self.nodes)
        with started(command, subprocess.DEVNULL, subprocess.DEVNULL) as writer:
            self.nodes.wait_until(lambda: require(acknowledged_puts(self.nodes) > before, "no put"))
            yield
            require(writer.poll() is None, "kvbench ended before the step")

    def wait_caught_up(self, node: int, restarted: float) -> None:
        def probe() -> None:
            time.sleep(POLL_SECONDS)
            elapsed = time.monotonic() - restarted
            lag = max(self.metric(n, "ap_stable_time_lag_seconds") for n in self.members)
            require(lag < elapsed, f"the stable time is {lag} s old")
            self.kvctl("health")
            self.kvctl("health", "--safe-to-stop", node % 3 + 1)

        self.nodes.wait_until(probe)

    def restart(self) -> None:
        self.nodes.stop_node(3, signal.SIGKILL)
        seconds = timed(lambda: self.nodes.start_node(3)) + timed(self.nodes.wait_ready)
        self.show(f"{seconds:.1f} s")

    def put_counter(self) -> Callable[[], int]:
        """The counter is valid until a node stops."""
        before = acknowledged_puts(self.nodes)
        return lambda: acknowledged_puts(self.nodes) - before

    def rolling(self) -> None:
        with self.writing(1 / 3):
            puts, before = self.put_counter(), [received_bytes(self.nodes, n) for n in self.members]
            time.sleep(WINDOW_SECONDS)
            traffic = sum(received_bytes(self.nodes, n) for n in self.members) - sum(before)
            bytes_per_put = traffic / len(before) / max(1, puts())
            for node in self.members:
                self.stop_and_catch_up(node, bytes_per_put)

    def stop_and_catch_up(self, node: int, bytes_per_put: float) -> None:
        self.nodes.stop_node(node)
        puts = self.put_counter()
        scrubbed = scrubbed_records(self.nodes)
        time.sleep(STOP_SECONDS)
        began = time.monotonic()
        self.nodes.start_node(node)
        missed, listening = puts(), time.monotonic()
        try:
            self.wait_caught_up(node, listening)
        finally:
            new, received, now = puts() - missed, received_bytes(self.nodes, node), time.monotonic()
            cost = (received - new * bytes_per_put) / max(1, missed * RECORD_BYTES)
            self.show(
                f"node {node}: {now - began:.1f} s at {new / (now - listening):,.0f} puts/s",
                f"{self.metric(node, 'raft_snapshots_installed_total'):.0f} snapshots",
                f"{scrubbed_records(self.nodes) - scrubbed:,.0f} records in full scans",
                f"missed {megabytes(missed * RECORD_BYTES)}",
                f"received {megabytes(received)} ({megabytes(new * bytes_per_put)} for new writes)",
                f"{cost:.2f} bytes per byte missed",
            )

    def share(self, node: int) -> float:
        (ring,) = self.nodes.kvctl.json("ring")
        return sum(node in partition["replicas"] for partition in ring) / len(ring)

    def fill_node(self, node: int) -> None:
        began, puts = time.monotonic(), self.put_counter()
        self.join_node(node)
        try:
            self.kvctl("moves", "--wait", self.limit)
            if not self.share(node):
                self.kvctl("replication", "set", len(self.members))
                self.kvctl("moves", "--wait", self.limit)
        finally:
            seconds = time.monotonic() - began
            copied = self.metric(node, "replica_received_bytes_total")
            data = self.share(node) * self.bytes
            self.show(
                f"node {node}: {seconds:.1f} s at {puts() / seconds:,.0f} puts/s",
                f"{megabytes(copied)} of snapshots for {megabytes(data)} of data",
                f"{copied / data:.2f} bytes per byte" if data else "no partition has arrived",
                f"received {megabytes(received_bytes(self.nodes, node))} in total",
                f"state {megabytes(self.nodes.disk_bytes(node, 'state'))}",
            )

    def replace(self) -> None:
        with self.writing(1 / 2):
            self.nodes.stop_node(3, signal.SIGKILL)
            self.nodes.wait_until(lambda: self.kvctl("members", "replace", 3))
            shutil.rmtree(self.nodes.data(3))
            self.fill_node(3)

    def busy_join(self) -> None:
        with self.writing(1 / 2):
            self.join()

    def join(self) -> None:
        node = max(self.members) + 1
        if self.move_rate:
            self.kvctl("moves", "limit", "--rate", f"{self.move_rate}MiB")
        self.kvctl("members", "add", node, self.nodes.address(node))
        self.members.append(node)
        self.fill_node(node)
