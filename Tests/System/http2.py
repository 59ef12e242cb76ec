"""A client that writes HTTP/2 frames, for requests that no gRPC library sends."""

import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from System.credentials import PLAINTEXT

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
END_STREAM, END_HEADERS = 1, 4
FRAME_BYTES = 16_384


class Frame(NamedTuple):
    kind: int
    flags: int
    stream: int
    payload: bytes


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


def headers(
    stream: int, path: str, *extra: tuple[str, str], flags: int = END_HEADERS, authority: str = "n"
) -> bytes:
    """Start a gRPC call. Each name and value must be shorter than 127 bytes."""
    fields = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", authority)]
    fields += [("content-type", "application/grpc"), *extra]
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields)
    return frame(HEADERS, flags, stream, block.encode())


def message(stream: int, body: bytes, declared: int | None = None) -> bytes:
    """Return the frames of a gRPC message, which is incomplete if more bytes are `declared`."""
    data = struct.pack(">BI", 0, declared or len(body)) + body
    starts = range(0, len(data), FRAME_BYTES)
    return b"".join(frame(DATA, 0, stream, data[at : at + FRAME_BYTES]) for at in starts)


def reset(stream: int) -> bytes:
    return frame(RESET, 0, stream, (8).to_bytes(4))


class HTTP2Client:
    """A plaintext connection on loopback. It never enlarges its receive windows."""

    def __init__(self, port: int) -> None:
        self.socket = PLAINTEXT.connect(port, seconds=30)
        self.reader = self.socket.makefile("rb")
        self.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", frame(SETTINGS, 0, 0))
        self.wait_for(SETTINGS)
        self.send(frame(SETTINGS, 1, 0))

    def send(self, *frames: bytes) -> None:
        """If the node has closed the connection, the next read shows it."""
        with suppress(ConnectionError):
            self.socket.sendall(b"".join(frames))

    def frames(self) -> Iterator[Frame]:
        """Yield the received frames until the connection closes."""
        with suppress(ConnectionError):
            while len(head := self.reader.read(9)) == 9:
                payload = self.reader.read(int.from_bytes(head[:3]))
                yield Frame(head[3], head[4], int.from_bytes(head[5:]), payload)

    def wait_for(self, kind: int) -> Frame | None:
        return next((received for received in self.frames() if received.kind == kind), None)

    def ping(self) -> bool:
        """Return whether the node has read all earlier frames and kept the connection."""
        self.send(frame(PING, 0, 0, bytes(8)))
        return self.wait_for(PING) is not None

    def close(self) -> None:
        self.reader.close()
        self.socket.close()
