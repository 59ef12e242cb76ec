"""A minimal client for the Redis protocol. It returns errors as values, and never retries."""

from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import Any

from System.credentials import PLAINTEXT, Credentials
from System.processes import Failure, require

# A reply as it was sent: the type byte with the payload or the list of elements, or else no type
# byte with the whole line.
RawReply = tuple[bytes, Any]


class ErrorReply(str):
    @property
    def code(self) -> str:
        return self.split()[0]


def encode(*words: object) -> bytes:
    arguments = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(a), a) for a in arguments)


def decode(reply: RawReply) -> Any:
    """Convert a RESP2 reply or a RESP3 push to a Python value."""
    kind, payload = reply
    if kind in (b"*", b">"):
        return [decode(element) for element in payload]
    text = payload.decode("latin-1")
    if kind == b"$":
        return text
    match kind, text[:1]:
        case b"", "+":
            return text[1:]
        case b"", "-":
            return ErrorReply(text[1:])
        case b"", ":":
            return int(text[1:])
        case b"", "$" | "*" | "_":
            return None
    raise Failure(f"invalid reply {reply!r}")


class RESPClient(ExitStack):
    """One connection, which authenticates if `user` has a token."""

    def __init__(self, port: int, user: Credentials = PLAINTEXT) -> None:
        super().__init__()
        self.socket = self.enter_context(user.connect(port))
        self.replies = self.enter_context(self.socket.makefile("rb"))
        if user.token:
            reply = self.call("AUTH", user.token)
            require(reply == "OK", f"AUTH failed: {reply}")

    def call(self, *words: object) -> Any:
        return decode(self.exchange([words])[0])

    def pipeline(self, *commands: str) -> list[Any]:
        return [decode(reply) for reply in self.exchange([line.split() for line in commands])]

    def exchange(self, requests: Sequence[Sequence[object]]) -> list[RawReply]:
        """Send the requests in one write, and return their replies in RESP2 or RESP3."""
        self.socket.sendall(b"".join(encode(*request) for request in requests))
        return [self.read_raw() for _ in requests]

    def read(self) -> Any:
        return decode(self.read_raw())

    def read_raw(self) -> RawReply:
        line = self.replies.readline()
        require(line.endswith(b"\r\n"), f"the connection closed after {line!r}")
        kind, text = line[:1], line[1:-2]
        if kind in b"$=" and text != b"-1":
            return kind, self.replies.read(int(text) + 2)[:-2]
        if kind in b"*~%>" and text != b"-1":
            return kind, [self.read_raw() for _ in range(int(text) * (2 if kind == b"%" else 1))]
        return b"", line[:-2]

    def read_until_closed(self) -> bytes:
        received = b""
        with suppress(ConnectionResetError):
            while chunk := self.replies.read1():
                received += chunk
        return received
