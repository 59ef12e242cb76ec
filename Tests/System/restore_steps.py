"""Relays kvctl's connections, so that a test can stop a restore at an exact step."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from queue import SimpleQueue
from threading import Event, Thread

from System.cluster import Cluster
from System.processes import HOST, WAIT_SECONDS
from System.wire import REQUEST, RESPONSE, Reader

RESTORE_METHOD, ENTRY_REQUEST = 0x0209, 1
# The entries of a replacement in their order, with their numbers in RestoreEntry.swift.
STEPS = {
    "stage": 17,
    "inspect": 18,
    "open": 14,
    "rows": 7,
    "begin": 19,
    "fence": 20,
    "seal": 15,
    "publish": 16,
}


def frames(source: socket.socket) -> Iterator[tuple[int, int, Reader]]:
    """Yield the type and the stream of each frame, and the frame with its header already read."""
    with source.makefile("rb") as file:
        while len(length := file.read(4)) == 4:
            if len(rest := file.read(int.from_bytes(length))) < int.from_bytes(length):
                return
            reader = Reader(length + rest)
            kind, stream = reader.take("5xB2xI")
            yield kind, stream, reader


def step_of(request: Reader) -> int | None:
    method, tags = request.take("HB")
    if method != RESTORE_METHOD:
        return None
    for _ in range(tags):
        request.take("B")
        request.blob("H")
    kind, step = request.take("B8xB")
    return int(step) if kind == ENTRY_REQUEST else STEPS["rows"]


class Breakpoint(ExitStack):
    """Discards the successful responses to one step, so that kvctl cannot pass it."""

    def __init__(self, cluster: Cluster, step: str) -> None:
        super().__init__()
        self.cluster, self.step = cluster, STEPS[step]
        self.responders: SimpleQueue[int] = SimpleQueue()
        self.is_released = Event()
        self.callback(self.is_released.set)
        endpoints = []
        for node in cluster.ids:
            listener = self.enter_context(socket.create_server((HOST, 0)))
            self.callback(listener.shutdown, socket.SHUT_RDWR)
            Thread(target=self.accept, args=(listener, node), daemon=True).start()
            endpoints.append(f"{node}={HOST}:{listener.getsockname()[1]}")
        self.kvctl = cluster.kvctl.using(endpoints=",".join(endpoints))

    def wait(self) -> int:
        """Return the first node that has completed the step. For an entry, that is the leader."""
        return self.responders.get(timeout=WAIT_SECONDS)

    def release(self) -> None:
        """Close the connections that have lost a response, and let kvctl repeat the step."""
        self.is_released.set()

    def accept(self, listener: socket.socket, node: int) -> None:
        with suppress(OSError):
            while True:
                Thread(target=self.relay, args=(listener.accept()[0], node), daemon=True).start()

    def relay(self, near: socket.socket, node: int) -> None:
        address = (HOST, self.cluster.port(node))
        steps: dict[int, int | None] = {}
        with near, suppress(OSError), socket.create_connection(address) as far, ExitStack() as end:
            end.callback(near.shutdown, socket.SHUT_RDWR)
            Thread(target=self.copy_requests, args=(near, far, steps), daemon=True).start()
            for kind, stream, frame in frames(far):
                has_succeeded = kind == RESPONSE and frame.take("B") == (0,)
                if has_succeeded and steps[stream] == self.step and not self.is_released.is_set():
                    self.responders.put(node)
                    self.is_released.wait()
                    return
                near.sendall(frame.data)

    @staticmethod
    def copy_requests(
        near: socket.socket, far: socket.socket, steps: dict[int, int | None]
    ) -> None:
        with suppress(OSError):
            for kind, stream, frame in frames(near):
                if kind == REQUEST:
                    steps[stream] = step_of(frame)
                far.sendall(frame.data)
            far.shutdown(socket.SHUT_RDWR)
