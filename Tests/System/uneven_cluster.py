"""A cluster in network namespaces whose disks and links can differ from node to node."""

import signal
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from threading import Event, Thread
from typing import Any, Self

from System.cluster import Cluster
from System.disk_faults import DiskFaults
from System.namespaces import network_of
from System.processes import STEP_SECONDS, run
from System.wide_area import FAST, WideAreaCluster

DELAY_MILLISECONDS = 200


class UnevenCluster(WideAreaCluster):
    """It has no TLS. A node's HTTP, Redis and etcd ports are on its host's loopback; see `at`."""

    def __init__(self, programs: Path, **options: Any) -> None:
        super().__init__(programs, FAST, is_secure=False, **options)
        self.disks = {node: DiskFaults(self, node) for node in self.ids}

    def address(self, node: int, offset: int = 0) -> str:
        return Cluster.address(self, node, offset) if offset else super().address(node)

    def at(self, node: int) -> AbstractContextManager[None]:
        """Run the clients of this context on a node's host."""
        return network_of(self.holders[node])

    def start_all(self, *flags: object) -> Self:
        # Earlier releases serve plaintext on any address, and lack the flag.
        if "--insecure" in run(self.programs / "kvnode", "--help"):
            flags = ("--insecure", *flags)
        for node, disk in self.disks.items():
            wrapper = disk.prepare(self.programs / "libjepsen-faults.so")
            self.start_node(node, "--http-api", *flags, wrapper=wrapper)
        self.wait_ready()
        return self

    def metrics(self, node: int) -> str:
        with self.at(node):
            return self.http(node).get("/metrics").text

    # --- Faults ---

    def hang_disk(self, node: int) -> None:
        self.disks[node].set("SYNC_STALL_UNTIL", time.monotonic() + STEP_SECONDS)

    def slow_disk(self, node: int) -> None:
        self.disks[node].set("SYNC_DELAY_NS", DELAY_MILLISECONDS / 1000)

    @contextmanager
    def throttled(self, node: int) -> Iterator[None]:
        """Stop a node for 80 ms of every 100 ms, as a CPU quota does."""
        process, done = self.running[node], Event()

        def throttle() -> None:
            while not done.wait(0.02):
                process.send_signal(signal.SIGSTOP)
                done.wait(0.08)
                process.send_signal(signal.SIGCONT)

        thread = Thread(target=throttle)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def slow_network(self, node: int) -> None:
        others = [host for host in self.hosts if host != node]
        self.set_network(FAST, [(node, host, DELAY_MILLISECONDS) for host in others])

    def break_link(self, node: int, peer: int = 2) -> None:
        self.set_network(FAST, [(node, peer, None)])

    def heal(self) -> None:
        self.set_network(FAST)
        for disk in self.disks.values():
            disk.set("SYNC_STALL_UNTIL", 0)
            disk.set("SYNC_DELAY_NS", 0)
