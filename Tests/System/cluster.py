"""The launcher of kvstore clusters on loopback."""

import json
import signal
import subprocess
from collections.abc import Collection, Iterable
from contextlib import closing
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any, Self

from System.credentials import PLAINTEXT, Credentials
from System.etcd_clients import EtcdClient, GatewayClient
from System.http_client import HTTPClient
from System.kvctl import Kvctl
from System.processes import (
    HOST,
    STEP_SECONDS,
    Command,
    Nodes,
    attempt,
    cpu_seconds,
    memory_mib,
    note,
    require,
    run,
)
from System.resp import RESPClient

# The distances of a node's other ports from its native port.
HTTP, REDIS, ETCD = 10, 20, 30


class Cluster(Nodes):
    """Nodes that can be stopped and restarted, each with any build.

    Node N listens on `port` + N, and optionally on ports that are HTTP, REDIS and ETCD higher.
    Without `port`, the system assigns the ports. With `partitions=None`, kvnode's default applies.
    A secure cluster requires TLS and authentication. Every node gets `flags`.
    """

    def __init__(
        self,
        programs: Path,
        port: int | None = None,
        size: int = 3,
        *,
        partitions: int | None = 4,
        is_secure: bool = False,
        has_http: bool = False,
        has_redis: bool = False,
        has_etcd: bool = False,
        etcd_keyspace: str = "",
        has_audit_log: bool = False,
        flags: Command = (),
    ) -> None:
        super().__init__()
        self.programs, self.first_port, self.partitions = programs, port, partitions
        self.is_secure, self.has_http, self.has_redis = is_secure, has_http, has_redis
        self.has_audit_log, self.flags = has_audit_log, flags
        self.has_etcd, self.etcd_keyspace = has_etcd, etcd_keyspace
        self.ids = range(1, size + 1)
        self.assigned_ports: dict[tuple[int, int], int] = {}
        self.peers = ",".join(f"{node}={self.address(node)}" for node in self.ids)
        self.running: dict[int, subprocess.Popen[bytes]] = {}

    def port(self, node: int, offset: int = 0) -> int:
        if self.first_port:
            return self.first_port + offset + node
        if (node, offset) not in self.assigned_ports:
            self.assigned_ports[node, offset] = self.reserve_port()
        return self.assigned_ports[node, offset]

    def address(self, node: int, offset: int = 0) -> str:
        return f"{HOST}:{self.port(node, offset)}"

    def data(self, node: int) -> Path:
        return self.folder / f"n{node}"

    # --- Nodes ---

    def command(self, node: int, programs: Path | None = None) -> list[object]:
        """A node that is not in `ids` gets no peers, so it can join or form its own cluster."""
        words: list[object] = [(programs or self.programs) / "kvnode", "--id", node]
        words += ["--listen", self.address(node), "--data-dir", self.data(node), *self.flags]
        if node in self.ids:
            words += ["--peers", self.peers]
            words += ["--partitions", self.partitions] if self.partitions else []
            words += ["--certs-dir", self.certs] if self.is_secure else []
        words += ["--http", self.address(node, HTTP)] if self.has_http else []
        words += ["--redis", self.address(node, REDIS)] if self.has_redis else []
        keyspace = self.etcd_keyspace and f"={self.etcd_keyspace}"
        words += ["--etcd", self.address(node, ETCD) + keyspace] if self.has_etcd else []
        words += ["--audit-log", self.folder / f"audit-{node}"] if self.has_audit_log else []
        return words

    def start_node(
        self, node: int, *flags: object, programs: Path | None = None, wrapper: Command = ()
    ) -> None:
        """Return when the node listens. `wrapper` is a command such as strace that runs it."""
        # Releases differ in the word before this text.
        line = f" on {self.address(node)}, data in "
        self.running[node] = self.start(*wrapper, *self.command(node, programs), *flags, ready=line)

    def start_all(self, *flags: object) -> Self:
        for node in self.ids:
            self.start_node(node, *flags)
        self.wait_ready()
        return self

    def wait_ready(self) -> None:
        self.wait_until(lambda: self.kvctl.run("health"))

    def wait_balanced(self, ignored: Collection[int] = ()) -> None:
        """Wait until every group but the `ignored` partitions has its preferred leader.

        Until then, the nodes transfer leadership on their own. A transfer counts as an election.
        """

        def probe() -> None:
            (groups,) = self.kvctl.json("leader")
            pending = [g for g in groups if g["leader"] != g["preferred"] or not g["leader"]]
            require(all(g["partition"] in ignored for g in pending), f"unbalanced: {pending}")

        self.wait_until(probe)

    def move_leader(self, keyspace: str, node: int) -> None:
        """Make a node the leader of a pinned keyspace, and its preferred leader."""
        (place,) = self.kvctl.json("where", "any", "--keyspace", keyspace)
        self.kvctl.run("leader", "move", place["partition"], node)

    def stop_node(self, node: int, how: signal.Signals = signal.SIGTERM) -> None:
        process = self.running.pop(node)
        process.send_signal(how)
        if process.wait(STEP_SECONDS) != (-how if how == signal.SIGKILL else 0):
            self.check()
        self.processes.remove(process)

    def memory_mib(self, node: int, field: str = "VmRSS") -> float:
        return memory_mib(self.running[node].pid, field)

    def disk_bytes(self, node: int, folder: str = "") -> int:
        # du tolerates files that disappear while it runs.
        return int(attempt("du", "-s", "-B1", self.data(node) / folder)[1].split()[0])

    def reset_peak_memory(self, node: int) -> None:
        Path(f"/proc/{self.running[node].pid}/clear_refs").write_text("5")

    def cpu_seconds(self, node: int) -> float:
        return cpu_seconds(self.running[node].pid)

    def audit_records(self) -> list[Any]:
        logs = [(self.folder / f"audit-{node}").read_text() for node in self.ids]
        return [json.loads(line) for log in logs for line in log.split("\n")[:-1]]

    # --- Clients ---

    @property
    def kvctl(self) -> Kvctl:
        """In a secure cluster, it runs as the admin."""
        return Kvctl(self.programs, self.peers, self.admin if self.is_secure else PLAINTEXT)

    def records_file(self, records: Iterable[tuple[str, str]]) -> Path:
        """Write pairs of a key and a value to a file for kvctl import."""
        path = self.folder / "records.jsonl"
        path.write_text("".join(json.dumps({"key": k, "value": v}) + "\n" for k, v in records))
        return path

    def http(self, node: int = 1, user: Credentials = PLAINTEXT) -> HTTPClient:
        return HTTPClient(self.port(node, HTTP), user)

    def redis(self, node: int = 1, user: Credentials = PLAINTEXT) -> RESPClient:
        return RESPClient(self.port(node, REDIS), user)

    def etcd(self, node: int = 1, user: Credentials = PLAINTEXT) -> EtcdClient:
        return self.enter_context(closing(EtcdClient(self.port(node, ETCD), user)))

    def gateway(self, node: int = 1, user: Credentials = PLAINTEXT) -> GatewayClient:
        return GatewayClient(self.port(node, ETCD), user)

    def kvbench(
        self,
        *flags: object,
        programs: Path | None = None,
        user: Credentials | None = None,
        seconds: float = STEP_SECONDS,
        may_fail: bool = False,
    ) -> Any:
        """Return the result of a load. With `may_fail`, it is returned despite an exit code.

        A cp load uses the keyspace `default` unless it names another, whatever the release.
        """
        if not {"-k", "--keyspace", "ap"} & set(map(str, flags)):
            flags = (*flags, "-k", "default")
        command = [(programs or self.programs) / "kvbench", "--endpoints", self.peers, *flags]
        code, output, errors = attempt(*command, *(user or self.kvctl.user).flags, seconds=seconds)
        require(output and (may_fail or not code), f"kvbench exited with {code}: {output}{errors}")
        result = json.loads(output)
        if result.get("failed"):
            note(errors.strip())
        return result

    # --- Certificates and users ---

    @cached_property
    def certs(self) -> Path:
        return self.create_authority("certs")

    @cached_property
    def anonymous(self) -> Credentials:
        return Credentials(self.certs / "ca.crt")

    @cached_property
    def admin(self) -> Credentials:
        return Credentials(self.certs / "ca.crt", self.certs / "user-admin.crt")

    def create_authority(self, name: str) -> Path:
        hosts = ",".join(f"{node}={HOST}" for node in self.ids)
        run(self.programs / "kvctl", "certs", "init", self.folder / name, "--nodes", hosts)
        return self.folder / name

    def add_user(self, name: str, *flags: object, by: Credentials | None = None) -> Credentials:
        """Return the token of a new user, who uses TLS if the user `by` does."""
        kvctl = self.kvctl.using(user=by) if by else self.kvctl
        token = self.folder / f"{name}.token"
        token.touch(0o600)
        token.write_text(kvctl.run("user", "add", name, *flags))
        return Credentials(kvctl.user.authority, token_file=token)

    def revoke_token(self, name: str, user: Credentials) -> None:
        self.kvctl.run("user", "revoke-token", name, sha256(user.token.encode()).hexdigest()[:16])
