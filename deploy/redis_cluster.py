"""A cluster that serves the Redis protocol, and a minimal client that hides nothing."""

import re
import socket
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from common import Failure, require
from secure_cluster import HOST, WAIT_SECONDS, Credentials, SecureCluster

REDIS_OFFSET = 20
PLAINTEXT = Credentials()


def expect(found: object, expected: object, what: str) -> None:
    require(found == expected, f"{what}: expected {expected!r:.300}, found {found!r:.300}")


class ErrorReply(str):
    @property
    def code(self) -> str:
        return self.split()[0]


def encode(*words: object) -> bytes:
    arguments = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(a), a) for a in arguments)


class Connection(ExitStack):
    """A RESP2 connection that returns errors as values, and never retries."""

    def __init__(self, port: int, user: Credentials) -> None:
        super().__init__()
        self.socket = socket.create_connection((HOST, port), WAIT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if user.authority:
            self.socket = user.context().wrap_socket(self.socket, server_hostname=HOST)
        self.callback(self.socket.close)
        self.replies = self.enter_context(self.socket.makefile("rb"))
        if user.token:
            expect(self.call("AUTH", user.token), "OK", "AUTH")

    def call(self, *words: object) -> Any:
        self.socket.sendall(encode(*words))
        return self.read()

    def pipeline(self, *commands: str) -> list[Any]:
        """Send the commands in one write, and return their replies."""
        self.socket.sendall(b"".join(encode(*command.split()) for command in commands))
        return [self.read() for _ in commands]

    def read(self) -> Any:
        line = self.replies.readline().decode("latin-1")
        kind, text = line[:1], line[1:-2]
        match kind:
            case "+":
                return text
            case "-":
                return ErrorReply(text)
            case ":":
                return int(text)
            case "$" | "*" if text == "-1":
                return None
            case "$":
                return self.replies.read(int(text) + 2)[:-2].decode("latin-1")
            case "*":
                return [self.read() for _ in range(int(text))]
        raise Failure(f"invalid reply {line!r}" if line else "the node closed the connection")

    def read_until_closed(self) -> bytes:
        received = b""
        try:
            while chunk := self.replies.read1():
                received += chunk
        except ConnectionResetError:
            pass
        return received


class RedisCluster(SecureCluster):
    def __init__(self, programs: Path, port: int, is_secure: bool) -> None:
        super().__init__(programs, port)
        self.is_secure = is_secure
        self.operator = self.admin if is_secure else PLAINTEXT

    def launch(self, node: int, *flags: object) -> None:
        super().launch(node, *flags, "--http-api", "--redis", f"{HOST}:{self.redis_port(node)}")

    def redis_port(self, node: int) -> int:
        return self.port + REDIS_OFFSET + node

    def connect(self, user: Credentials = PLAINTEXT, node: int = 1) -> Connection:
        return Connection(self.redis_port(node), user)

    def url(self, user: Credentials = PLAINTEXT, node: int = 1, database: int = 0) -> str:
        address = f"{HOST}:{self.redis_port(node)}/{database}"
        if not user.authority:
            return f"redis://{address}"
        return f"rediss://:{user.token}@{address}?ssl_ca_certs={user.authority}"

    def resident_mib(self, node: int) -> int:
        status = Path(f"/proc/{self.running[node].pid}/status").read_text()
        return int(re.findall(r"VmRSS:\s*(\d+)", status)[0]) >> 10
