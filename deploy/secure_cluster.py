"""A cluster with certificates, and minimal clients for the two ports of its nodes."""

import http.client
import io
import json
import re
import socket
import ssl
import struct
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from common import Cluster, Failure, attempt, require, run

HOST = "127.0.0.1"
HTTP_OFFSET = 10
WAIT_SECONDS = 30
# The frame types of docs/reference/protocol.md.
HELLO, REQUEST, RESPONSE, GOAWAY = 1, 2, 3, 10


@dataclass(frozen=True)
class Credentials:
    """The files that a client uses. Without `authority`, it connects in plaintext."""

    authority: Path | None = None
    # The path of the certificate. The key is next to it.
    certificate: Path | None = None
    token_file: Path | None = None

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

    def context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority)
        if self.certificate:
            context.load_cert_chain(self.certificate, self.certificate.with_suffix(".key"))
        return context


class Link:
    """A connection to a node's port that has sent its HELLO, as a client or as the node `peer`."""

    def __init__(self, port: int, credentials: Credentials, peer: int = 0) -> None:
        self.socket = socket.create_connection((HOST, port), WAIT_SECONDS)
        if credentials.authority:
            self.socket = credentials.context().wrap_socket(self.socket, server_hostname=HOST)
        self.frames = self.socket.makefile("rb")
        token = credentials.token.encode()
        features = 1 << 10 if token else 0
        hello = struct.pack(">BHHI16xI9xI4x", bool(peer), 7, 8, features, peer, 4 << 20)
        self.send(HELLO, hello + (struct.pack(">H", len(token)) + token if token else b""))

    def send(self, kind: int, payload: bytes) -> None:
        header = struct.pack(">IBBHI", len(payload) + 8, 1, kind, 0, kind == REQUEST)
        self.socket.sendall(header + payload)

    def expect(self, kind: int) -> bytes:
        """Return the payload of the next frame, which must have this type."""
        frame = self.frames.read(int.from_bytes(self.frames.read(4), "big"))
        require(frame[1:2] == bytes([kind]), f"expected a frame of type {kind}, found {frame!r}")
        return frame[8:]

    def liveness(self, peer: int) -> str:
        """Return the state of `peer` in the node report. kvctl would wait for a paused node."""
        self.send(REQUEST, b"\x02\x02\x00")
        response = self.expect(RESPONSE)
        require(response[:3] == b"\x00\x00\x06", f"no node report: {response!r}")
        report = io.BytesIO(response[3:])

        def read(size: int, skip: int = 0) -> int:
            return int.from_bytes(report.read(skip + size)[skip:], "big")

        version = read(1)
        report.read(read(2, skip=28) + 30)
        for _ in range(read(4)):
            report.read(57)
            report.read(8 * read(4) if version == 6 else 0)
        states = dict(struct.unpack(">I9xB24x", report.read(38)) for _ in range(read(4)))
        return str(("unknown", "up", "suspect", "down", "stopped")[states[peer]])

    def close(self) -> None:
        self.frames.close()
        self.socket.close()


def get(connection: http.client.HTTPConnection, path: str, token: str) -> tuple[int, str]:
    connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
    response = connection.getresponse()
    return response.status, response.read().decode()


def seconds_until(is_true: Callable[[], object], what: str) -> float:
    began = time.monotonic()
    while not is_true():
        require(time.monotonic() < began + WAIT_SECONDS, f"timed out waiting for {what}")
        time.sleep(0.01)
    return time.monotonic() - began


class SecureCluster(Cluster):
    """Three nodes with HTTP ports. Their certificates exist, but a node uses them only if asked."""

    def __init__(self, programs: Path, port: int) -> None:
        super().__init__(port)
        self.programs = programs
        self.certs = self.create_authority("certs")
        self.anonymous = Credentials(self.certs / "ca.crt")
        self.admin = Credentials(self.certs / "ca.crt", self.certs / "user-admin.crt")

    def create_authority(self, name: str) -> Path:
        hosts = ",".join(f"{node}={HOST}" for node in self.ids)
        run(self.programs / "kvctl", "certs", "init", self.folder / name, "--nodes", hosts)
        return self.folder / name

    def sign(self, name: str, subject: str, days: int, host: str = HOST) -> Path:
        """Issue a certificate as an existing PKI would. With 0 days, it has expired."""
        key, request, certificate = (self.folder / f"{name}.{end}" for end in ("key", "csr", "crt"))
        run(
            *("openssl", "req", "-new", "-newkey", "rsa:2048", "-nodes", "-keyout", key),
            *("-subj", f"/O=Example/CN={subject}", "-addext", f"subjectAltName=IP:{host}"),
            *("-addext", "extendedKeyUsage=serverAuth,clientAuth", "-out", request),
        )
        run(
            *("openssl", "x509", "-req", "-in", request, "-copy_extensions", "copy"),
            *("-CA", self.certs / "ca.crt", "-CAkey", self.certs / "ca.key"),
            *("-days", days, "-out", certificate),
        )
        return certificate

    def launch(self, node: int, *flags: object) -> None:
        flags += ("--http", f"{HOST}:{self.http_port(node)}")
        self.start_node(node, self.programs, "--audit-log", self.folder / f"audit-{node}", *flags)

    def launch_all(self, is_secure: bool = True) -> None:
        for node in self.ids:
            self.launch(node, *(["--certs-dir", self.certs] if is_secure else []))
        self.manage("health", "--wait", "1m", user=self.admin if is_secure else Credentials())

    def http_port(self, node: int) -> int:
        return self.port + HTTP_OFFSET + node

    def call(self, user: Credentials, *words: object) -> tuple[int, str]:
        """Run kvctl, and return its exit code and all of its output."""
        code, output, errors = attempt(*self.kvctl(self.programs, *words), *user.flags)
        return code, output + errors

    def manage(self, *words: object, user: Credentials | None = None) -> str:
        """Run a kvctl command that must succeed, by default as the admin."""
        return run(*self.kvctl(self.programs, *words), *(user or self.admin).flags)

    def add_user(self, name: str, *flags: object, user: Credentials | None = None) -> Credentials:
        token = self.folder / f"{name}.token"
        token.touch(0o600)
        token.write_text(self.manage("user", "add", name, *flags, user=user))
        return Credentials(self.admin.authority, token_file=token)

    def revoke_token(self, name: str, user: Credentials) -> None:
        self.manage("user", "revoke-token", name, sha256(user.token.encode()).hexdigest()[:16])

    def http(self, node: int, user: Credentials) -> http.client.HTTPConnection:
        port = self.http_port(node)
        if not user.authority:
            return http.client.HTTPConnection(HOST, port, WAIT_SECONDS)
        return http.client.HTTPSConnection(HOST, port, timeout=WAIT_SECONDS, context=user.context())

    def fetch(self, node: int, path: str, user: Credentials) -> tuple[int, str]:
        with closing(self.http(node, user)) as connection:
            return get(connection, path, user.token)

    def await_status(self, node: int, user: Credentials, status: int) -> None:
        seconds_until(lambda: self.fetch(node, "/", user)[0] == status, f"status {status}")

    def metric(self, node: int, name: str, user: Credentials) -> float:
        status, page = self.fetch(node, "/metrics", user)
        match = re.search(f"^{name} (.+)", page, re.MULTILINE)
        if not match:
            raise Failure(f"node {node} responded with status {status} and without {name}")
        return float(match[1])

    def audit_records(self) -> list[Any]:
        logs = [(self.folder / f"audit-{node}").read_text() for node in self.ids]
        return [json.loads(line) for log in logs for line in log.split("\n")[:-1]]

    def udp_sockets(self) -> int:
        """Count the UDP sockets that the nodes have open."""
        owned = set()
        for process in self.running.values():
            for descriptor in Path(f"/proc/{process.pid}/fd").iterdir():
                with suppress(FileNotFoundError):
                    owned.add(str(descriptor.readlink()))
        tables = [path.read_text().splitlines()[1:] for path in Path("/proc/net").glob("udp*")]
        return sum(f"socket:[{row.split()[9]}]" in owned for table in tables for row in table)
