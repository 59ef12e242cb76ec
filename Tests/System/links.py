"""Relays the connections between the nodes of a cluster, to isolate a node or limit their rate."""

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread

from System.cluster import Cluster
from System.processes import HOST

# A link that has been idle for this long can send that much at once.
BURST_SECONDS = 0.005


class Links:
    """The relays end with the cluster. `megabits` limits each direction of a link, unless 0."""

    def __init__(self, cluster: Cluster, megabits: int = 0) -> None:
        self.cluster, self.bytes_per_second = cluster, megabits * 125_000
        self.is_connected = {node: Event() for node in cluster.ids}
        for event in self.is_connected.values():
            event.set()

    def start_node(self, node: int, *flags: object) -> None:
        routes = []
        for peer in set(self.cluster.ids) - {node}:
            listener = self.cluster.enter_context(socket.create_server((HOST, 0)))
            self.cluster.callback(listener.shutdown, socket.SHUT_RDWR)
            Thread(target=self.accept, args=(listener, node, peer), daemon=True).start()
            routes.append(f"{peer}={HOST}:{listener.getsockname()[1]}")
        self.cluster.start_node(node, "--peer-address", ",".join(routes), *flags)

    def start_all(self) -> None:
        for node in self.cluster.ids:
            self.start_node(node)
        self.cluster.wait_ready()

    @contextmanager
    def isolated(self, node: int) -> Iterator[None]:
        """Hold back all bytes between a node and its peers. Clients still reach it."""
        self.is_connected[node].clear()
        try:
            yield
        finally:
            self.is_connected[node].set()

    def accept(self, listener: socket.socket, node: int, peer: int) -> None:
        with suppress(OSError):
            while True:
                Thread(
                    target=self.relay, args=(listener.accept()[0], node, peer), daemon=True
                ).start()

    def relay(self, near: socket.socket, node: int, peer: int) -> None:
        address = (HOST, self.cluster.port(peer))
        with near, suppress(OSError), socket.create_connection(address) as far:
            replies = Thread(target=self.copy, args=(far, near, node, peer), daemon=True)
            replies.start()
            self.copy(near, far, node, peer)
            replies.join()

    def copy(self, source: socket.socket, target: socket.socket, *nodes: int) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            size, idle_at = int(self.bytes_per_second * BURST_SECONDS) or 1 << 16, 0.0
            while data := source.recv(size):
                if self.bytes_per_second:
                    now = time.monotonic()
                    idle_at = max(idle_at, now - BURST_SECONDS) + len(data) / self.bytes_per_second
                    time.sleep(max(0, idle_at - now))
                for node in nodes:
                    self.is_connected[node].wait()
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
