"""Clients and nodes use every address of a host name, in a private network namespace.

The name has three addresses, and only the last one leads to a node. The others hang, either before
or after they accept the connection.
"""

import os
import socket
from pathlib import Path

import pytest

from System.namespaces import isolated_thread
from System.processes import Nodes, attempt, run, seconds_until
from System.tools import skip_outside_ci

pytestmark = pytest.mark.debian("iproute2")

PORT = 7401
NAME = f"all.test:{PORT}"


class NamedNodes(Nodes):
    """Node 1 is `n1.test` and the last address of `NAME`. Its certificate has only these names."""

    def __init__(self, programs: Path, is_secure: bool) -> None:
        super().__init__()
        self.programs = programs
        self.hosts = self.folder / "hosts"
        self.hosts.write_text("".join(f"127.0.0.{n} all.test other.test\n" for n in (11, 12, 13)))
        # The resolver sorts the addresses.
        lines = run(*self.resolving("getent", "ahosts", "all.test")).splitlines()
        *self.hung, own = (line.split()[0] for line in lines if "STREAM" in line)
        self.hosts.write_text(self.hosts.read_text() + f"{own} n1.test\n127.0.0.1 localhost\n")
        self.flags: list[object] = []
        if is_secure:
            names = "1=n1.test,1=all.test,2=localhost"
            run(programs / "kvctl", "certs", "init", self.folder / "certs", "--nodes", names)
            self.flags = ["--certs-dir", self.folder / "certs"]

    def resolving(self, *command: object) -> list[object]:
        script = 'mount --bind "$0" /etc/hosts; RESOLV_MULTI=on exec "$@"'
        return ["unshare", "--mount", "sh", "-ec", script, self.hosts, *command]

    def hang(self, accepts: bool) -> None:
        """The kernel ignores connection requests while a listener's queue is full."""
        for host in self.hung:
            self.enter_context(socket.create_server((host, PORT), backlog=64 if accepts else 0))
            self.enter_context(socket.create_connection((host, PORT)))

    def start_node(self, node: int, *flags: object) -> None:
        words = [self.programs / "kvnode", "--id", node, "--data-dir", self.folder / f"n{node}"]
        self.start(*self.resolving(*words, *self.flags, *flags), ready=", data in ")

    def kvctl(self, endpoints: str, *words: object) -> tuple[int, str, str]:
        command = [self.programs / "kvctl", *words, "--endpoints", endpoints, *self.flags]
        return attempt(*self.resolving(*command))


@pytest.fixture(params=["connect", "hello", "tls"])
def nodes(programs, request):
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    with isolated_thread(), NamedNodes(programs, is_secure=request.param == "tls") as nodes:
        nodes.hang(accepts=request.param != "connect")
        nodes.start_node(1, "--listen", f"n1.test:{PORT}", "--partitions", 1)
        assert nodes.kvctl(f"n1.test:{PORT}", "health", "--wait", "30s")[0] == 0
        yield nodes


def test_a_client_finds_the_node(nodes):
    for command in (["put", "k", "v"], ["status"]):
        code, _, errors = nodes.kvctl(NAME, *command)
        assert code == 0, errors
    code, _, errors = nodes.kvctl(f"1={NAME}", "get", "k", "--timeout", "10s")
    assert code == 0, errors
    if nodes.flags:
        code, _, errors = nodes.kvctl(f"other.test:{PORT}", "get", "k")
        assert code != 0
        assert "TLS failed" in errors


def test_a_node_joins_and_finds_its_peer(nodes):
    own = f"localhost:{PORT + 1}"
    nodes.start_node(2, "--listen", own, "--join", NAME, "--peer-address", f"1={NAME}")
    seconds_until(lambda: nodes.kvctl(own, "health")[0] == 0, "node 2 to become ready")
