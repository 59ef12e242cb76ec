"""The systems that deploy/bench measures: how to install, start, fill and load each."""

import argparse
import base64
import http.client
import json
import re
import shutil
import socket
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from common import (
    CACHE,
    PROGRAMS,
    ROOT,
    STEP_SECONDS,
    Command,
    Failure,
    Nodes,
    executable,
    note,
    require,
    run,
    shell,
)
from front_end_loads import (
    KEYS,
    VALUE_BYTES,
    Figures,
)

COORDINATION_OPS = ("txn", "watch", "lock")
COORDINATION_LOADS = "txn:64,watch:1,lock:1"
PINNED_KEYSPACE = "bench-pinned"
ETCD_OPS = ("put", "get", "get-lease", *COORDINATION_OPS)
OPS = (*ETCD_OPS, "ap-put", "ap-get", "scan")
VALKEY_DURABILITY = ("--appendonly", "yes", "--appendfsync", "always", "--save", "")


@dataclass(frozen=True)
class Load:
    op: str
    clients: int
    connections: int
    # Further flags without their dashes, and the values of these flags.
    settings: tuple[tuple[str, object], ...] = ()
    pinned: bool = False

    def using(self, **settings: object) -> "Load":
        added = tuple((name.replace("_", "-"), value) for name, value in settings.items())
        return replace(self, settings=self.settings + added)

    @staticmethod
    def parse(text: str) -> "Load":
        match = re.fullmatch(r"([a-z-]+)(?::([1-9]\d{0,3})(?::([1-9]\d{0,2}))?)?", text)
        if not match or match[1] not in OPS:
            raise argparse.ArgumentTypeError(
                f"invalid load '{text}'; expected OP[:CLIENTS[:CONNECTIONS]], with at most 9999"
                f" clients and 999 connections, and one of the operations {', '.join(OPS)}"
            )
        clients = int(match[2] or 64)
        return Load(match[1], clients, min(clients, int(match[3] or 8)))

    @property
    def mode(self) -> str:
        if self.pinned or self.op in COORDINATION_OPS:
            return "pinned"
        return "ap" if self.op.startswith("ap-") else "cp"

    @property
    def reads(self) -> str:
        return "lease" if self.op.endswith("-lease") else "read-index"

    def flags(self, dashes: str, seconds: object, warmup: float) -> list[object]:
        """Return the flags that both load generators accept."""
        op = self.op.removeprefix("ap-").removesuffix("-lease")
        names = ("op", "clients", "conns", "seconds", "warmup")
        values = (op, self.clients, self.connections, seconds, warmup)
        pairs = [*zip(names, values), *self.settings]
        return [word for name, value in pairs for word in (dashes + name, value)]


# --- Processes ---


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [f"127.0.0.1:{bound.getsockname()[1]}" for bound in sockets]


def reserve_address(stack: ExitStack) -> str:
    """Return an address that `free_addresses` avoids, and on which a server can still listen."""
    bound = stack.enter_context(socket.socket())
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    bound.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{bound.getsockname()[1]}"


def in_folder(path: Path, name: str) -> Path:
    """Return the program `path`, or the program `name` if `path` is a folder."""
    return executable(path / name if path.is_dir() else path)


def figures(line: str) -> Figures:
    try:
        result = json.loads(line)
        names = ["ops_per_s", "p50_us", "p99_us", "failed"]
        names += ["goodput_per_s"] if "goodput_per_s" in result else []
        return {name: float(result[name]) for name in names}
    except (ValueError, KeyError, TypeError):
        raise Failure(f"the load generator printed '{line.strip()}' instead of a result") from None


# --- The systems ---


class Store:
    """A build of kvstore, which is loaded by its own kvbench."""

    def __init__(self, name: str, folder: Path, size: int = 3) -> None:
        self.name, self.size = name, size
        self.kvnode, self.kvctl, self.kvbench = (executable(folder / name) for name in PROGRAMS)
        self.endpoints = self.http = ""
        self.bench_flags: list[object] = []
        self.certificates: Command = ()
        self.node_flags: dict[int, Command] = {}

    def start(
        self, nodes: Nodes, reads: str, valgrind: Command = (), scraped: bool = False
    ) -> None:
        """Start the nodes, or one node with one partition under valgrind."""
        self.nodes = nodes
        self.http, *addresses = free_addresses(2 if valgrind else self.size + 1)
        self.endpoints = ",".join(addresses)
        peers = ",".join(f"{n}={address}" for n, address in enumerate(addresses, 1))
        self.certificates = self.create_certificates(nodes, len(addresses))
        command = [*valgrind, self.kvnode, "--peers", peers, "--linearizable-reads", reads]
        command += self.certificates
        if valgrind:
            command += ["--partitions", 1, *(["--http", self.http] if scraped else [])]
        for n in range(1, len(addresses) + 1):
            own = ["--id", n, "--data-dir", nodes.folder / str(n), *self.node_flags.get(n, [])]
            nodes.start(*command, *own)
        nodes.wait_until(partial(self.ask, "health"))
        self.bench_flags = self.create_user(nodes, self.ask)

    def ask(self, *words: object) -> str:
        return run(self.kvctl, *words, "--endpoints", self.endpoints, *self.certificates)

    def create_certificates(self, nodes: Nodes, count: int) -> list[object]:
        """Return the flags with which the nodes and the admin find their certificates."""
        return []

    def create_user(self, nodes: Nodes, kvctl: Callable[..., str]) -> list[object]:
        """Return the flags with which the load authenticates."""
        return []

    def bench(self, mode: str, *flags: object, seconds: float = 0) -> str:
        keyspace = ["--keyspace", PINNED_KEYSPACE] if mode == "pinned" else ["--mode", mode]
        command = [self.kvbench, "--endpoints", self.endpoints, *keyspace, *flags]
        return run(*command, *self.bench_flags, seconds=seconds + STEP_SECONDS)

    def scrape(self) -> None:
        with closing(http.client.HTTPConnection(self.http, timeout=30)) as connection:
            connection.request("GET", "/metrics")
            page = connection.getresponse().read()
        require(b"\nkv_event_loop_responsive 1" in page, "a scrape lacks the event loop's metrics")

    def fill(self, mode: str, keys: int = KEYS) -> None:
        if mode == "pinned":
            # A new cluster refuses the keyspace until it has reached the newest cluster version.
            self.nodes.wait_until(
                partial(self.ask, "keyspace", "create", PINNED_KEYSPACE, "--pinned")
            )
        else:
            self.store_keys(mode, keys)

    def store_keys(self, mode: str, keys: int, value_bytes: int = VALUE_BYTES) -> None:
        # kvbench stores every key before a read workload.
        flags = ["--keys", keys, "--seconds", "100ms", "--warmup", 0, "--rate", 100]
        self.bench(mode, "--op", "get", "--value-size", value_bytes, "--timeout", "1m", *flags)

    def measure(self, load: Load, seconds: float, warmup: float = 1) -> Figures:
        flags = load.flags("--", f"{seconds:g}", warmup)
        return figures(self.bench(load.mode, "--no-load", *flags, seconds=seconds))


class SecureStore(Store):
    """A build of kvstore that requires TLS, and is loaded by a user with a token and a role."""

    def create_certificates(self, nodes: Nodes, count: int) -> list[object]:
        hosts = ",".join(f"{n}=127.0.0.1" for n in range(1, count + 1))
        run(self.kvctl, "certs", "init", nodes.folder / "certs", "--nodes", hosts)
        return ["--certs-dir", nodes.folder / "certs"]

    def create_user(self, nodes: Nodes, kvctl: Callable[..., str]) -> list[object]:
        kvctl("role", "add", "load")
        kvctl("grant", "load", "readwrite", "default")
        token = nodes.folder / "token"
        token.touch(0o600)
        token.write_text(kvctl("user", "add", "bench", "--role", "load"))
        return ["--ca-file", nodes.folder / "certs/ca.crt", "--token-file", token]

    def fill(self, mode: str, keys: int = KEYS) -> None:
        # The user may not create the keyspace. Like the other side, this side has it only for ap
        # loads, because ap replicas do background work.
        if mode == "ap":
            self.ask("keyspace", "create", "bench-ap", "--mode", "ap")
            self.ask("grant", "load", "readwrite", "bench-ap")
        super().fill(mode, keys)


class OtherSystem:
    """A system that is loaded by deploy/etcdload."""

    name: str
    generator_flags: Command = ()

    def __init__(self, program: Path, generator: Path | None) -> None:
        self.program, self.generator = executable(program), generator and executable(generator)
        self.endpoints: list[str] = []

    def generate(self, *flags: object, seconds: float = 0) -> str:
        command = [self.generator, *self.generator_flags, "-endpoints", ",".join(self.endpoints)]
        return run(*command, *flags, seconds=seconds + STEP_SECONDS)

    def store_keys(self, mode: str, keys: int) -> None:
        self.generate(*Load("fill", 8, 8).using(keys=keys).flags("-", STEP_SECONDS, warmup=0))

    def measure(self, load: Load, seconds: float, warmup: float = 1) -> Figures:
        return figures(self.generate(*load.flags("-", f"{seconds:g}", warmup), seconds=seconds))


class Valkey(OtherSystem):
    """A primary and two replicas, which all sync every write."""

    generator_flags = ("-system", "valkey")

    def __init__(self, program: Path, generator: Path) -> None:
        super().__init__(program, generator)
        version = re.search(r" v=(\S+)", run(self.program, "--version"))
        if not version:
            raise Failure(f"{program} is not Valkey: its --version prints no Valkey version")
        self.name = f"Valkey {version[1]}"

    def start(self, nodes: Nodes, reads: str) -> None:
        addresses = [address.split(":") for address in free_addresses(3)]
        self.endpoints = [":".join(addresses[0])]
        for n, (host, port) in enumerate(addresses):
            (folder := nodes.folder / str(n)).mkdir()
            role = ["--replicaof", *addresses[0]] if n else ["--repl-diskless-sync-delay", "0"]
            own = ["--bind", host, "--port", port, "--dir", folder]
            nodes.start(self.program, *own, *VALKEY_DURABILITY, *role)
        nodes.wait_until(self.require_replicas)

    def require_replicas(self) -> None:
        host, port = self.endpoints[0].split(":")
        with socket.create_connection((host, int(port)), timeout=30) as connection:
            connection.sendall(b"SET ready 1\r\nWAITAOF 1 2 500\r\n")
            with connection.makefile() as replies:
                for line in ("+OK", "*2", ":1", ":2"):
                    require(replies.readline().strip() == line, "a replica has not synced a write")


class Etcd(OtherSystem):
    def __init__(self, program: Path, generator: Path | None) -> None:
        super().__init__(program, generator)
        version = re.search(r"etcd Version: (\S+)", run(self.program, "--version"))
        if not version:
            raise Failure(f"{program} is not etcd: its --version prints no etcd version")
        self.name = f"etcd {version[1]}"

    def start(self, nodes: Nodes, reads: str) -> None:
        addresses = free_addresses(6)
        self.endpoints, peers = addresses[:3], addresses[3:]
        cluster = ",".join(f"e{n}=http://{peer}" for n, peer in enumerate(peers))
        for n, (client, peer) in enumerate(zip(self.endpoints, peers)):
            nodes.start(
                *(self.program, f"--name=e{n}", f"--data-dir={nodes.folder / str(n)}"),
                *(f"--{use}-client-urls=http://{client}" for use in ("listen", "advertise")),
                *(f"--{use}-peer-urls=http://{peer}" for use in ("listen", "initial-advertise")),
                *(f"--initial-cluster={cluster}", "--logger=zap", "--log-level=error"),
            )
        for endpoint in self.endpoints:
            nodes.wait_until(partial(self.post, endpoint, "range", {"key": "AA=="}))

    def post(self, endpoint: str, method: str, body: object, api: str = "kv") -> Any:
        connection = http.client.HTTPConnection(endpoint, timeout=30)
        connection.request("POST", f"/v3/{api}/{method}", json.dumps(body))
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()
        if response.status != 200:
            raise Failure(f"etcd rejected a {method} request: {text}")
        return json.loads(text)

    def leader(self) -> str:
        for endpoint in self.endpoints:
            status = self.post(endpoint, "status", {}, "maintenance")
            if status.get("leader") == status["header"]["member_id"]:
                return endpoint
        raise Failure("etcd has no leader")

    def fill(self, mode: str) -> None:
        """Use the JSON gateway, because --front-ends has no generator and --etcdload can be any."""
        if mode == "pinned":
            return
        value = base64.b64encode(b"v" * VALUE_BYTES).decode()
        keys = [base64.b64encode(b"key-%012d" % n).decode() for n in range(KEYS)]
        # etcd accepts at most 128 operations in a transaction.
        for first in range(0, KEYS, 128):
            puts = [
                {"requestPut": {"key": key, "value": value}} for key in keys[first : first + 128]
            ]
            self.post(self.endpoints[0], "txn", {"success": puts})


# --- Building and installing ---


def debian_etcd() -> Path:
    """Unpack Debian's package. Installing it on the system would also start an etcd service."""
    program = CACHE / "etcd"
    if not program.exists():
        note("unpacking Debian's package etcd-server")
        with tempfile.TemporaryDirectory(None, "package-", CACHE) as folder:
            script = """cd "$1"
                apt-get download etcd-server || { apt_get update && apt-get download etcd-server; }
                dpkg-deb --extract ./*.deb ."""
            shell(script, folder)
            Path(folder, "usr/bin/etcd").rename(program)
    return program


def find_valkey(path: Path | None) -> Path:
    found = path or shutil.which("valkey-server")
    if not found:
        raise Failure("valkey-server not found: install it from conda-forge, or use --valkey")
    return in_folder(Path(found), "valkey-server")


def build_etcdload() -> Path:
    note("building deploy/etcdload")
    script = """install_packages "golang-go builds etcdload" "golang-etcd-server-dev etcd's client"
        GO111MODULE=off GOPATH=/usr/share/gocode /usr/bin/go build -o "$1" "$2"/*.go """
    shell(script, CACHE / "etcdload", ROOT / "deploy/etcdload")
    return CACHE / "etcdload"
