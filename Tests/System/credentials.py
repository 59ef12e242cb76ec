"""The certificates and the token with which a client connects."""

import socket
import ssl
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from System.processes import HOST, WAIT_SECONDS


@dataclass(frozen=True)
class Credentials:
    """The files that a client uses. Without `authority`, it connects in plaintext."""

    authority: Path | None = None
    # The path of the certificate. The key is next to it.
    certificate: Path | None = None
    token_file: Path | None = None
    # The address to which the Python clients connect. The node's certificate must name it.
    host: str = HOST

    @property
    def flags(self) -> list[object]:
        files = {
            "--ca-file": self.authority,
            "--cert-file": self.certificate,
            "--key-file": self.certificate and self.certificate.with_suffix(".key"),
            "--token-file": self.token_file,
        }
        return [word for flag, path in files.items() if path for word in (flag, path)]

    @property
    def token(self) -> str:
        return self.token_file.read_text().strip() if self.token_file else ""

    @cached_property
    def context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority)
        if self.certificate:
            context.load_cert_chain(self.certificate, self.certificate.with_suffix(".key"))
        return context

    def connect(self, port: int, seconds: float = WAIT_SECONDS) -> socket.socket:
        """Connect to a port of `host`. `seconds` limits each operation on the socket."""
        raw = socket.create_connection((self.host, port), seconds)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.context.wrap_socket(raw, server_hostname=self.host) if self.authority else raw


PLAINTEXT = Credentials()
