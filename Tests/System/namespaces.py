"""Runs programs in a root folder the way a container engine would, with Linux namespaces."""

import ctypes
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from System.processes import Nodes, require, run

CLONE_NEWNET = 0x40000000
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"

# The arguments are the root, the host name, ro or rw, pairs of a source and a mount point, and
# the command after "--". The mounts end with the namespace.
ENTER = """
    root=$1 access=$3
    hostname "$2"
    shift 3
    mount --bind "$root" "$root"
    mount -t proc proc "$root/proc"
    while [ "$1" != -- ]; do
      mkdir -p "$root$2"
      mount --bind "$1" "$root$2"
      shift 2
    done
    shift
    mount -o "remount,bind,$access" "$root"
    exec "$@"
"""


@dataclass
class Container:
    """The settings of a program that has its own mounts, host name and process IDs."""

    root: Path
    name: str = "localhost"
    user: str = "0:0"
    is_read_only: bool = False
    environment: dict[str, str] = field(default_factory=dict)
    # The source of each mount point.
    mounts: dict[str, Path] = field(default_factory=dict)
    # The process that holds the network namespace. Without one, that of this script is used.
    network: int | None = None
    address: str = ""

    def command(self, *words: object) -> list[object]:
        network = ["nsenter", f"--net=/proc/{self.network}/ns/net"] if self.network else []
        unshare = ["unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child"]
        setup = ["sh", "-ec", ENTER, "sh", self.root, self.name]
        setup += ["ro" if self.is_read_only else "rw"]
        for point, source in self.mounts.items():
            setup += [source, point]
        enter = ["setpriv", "--no-new-privs", "chroot", f"--userspec={self.user}", self.root]
        return [*network, *unshare, *setup, "--", *enter, *self.variables(), *words]

    def variables(self) -> list[str]:
        """Return the prefix that gives a command exactly the container's environment."""
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return ["/usr/bin/env", "-i", f"PATH={PATH}", *variables]

    def run(self, *words: object) -> str:
        return run(*self.command(*words))


@contextmanager
def isolated_thread() -> Iterator[None]:
    """Move this thread to a network namespace that has only a loopback interface."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/self/ns/net") as original:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            if libc.setns(original.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "cannot return to the original network namespace")


@contextmanager
def network_of(process: int) -> Iterator[None]:
    """Move this thread to the network namespace of a process. New threads and programs follow."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as original, open(f"/proc/{process}/ns/net") as other:
        if libc.setns(other.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
        try:
            yield
        finally:
            if libc.setns(original.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "cannot return to the original network namespace")


@contextmanager
def private_network() -> Iterator[None]:
    """Like `isolated_thread`, with a bridge for `Hosts`."""
    with isolated_thread():
        run("ip", "link", "add", "name", "switch", "up", "type", "bridge")
        run("ip", "address", "add", "192.0.2.254/24", "dev", "switch")
        yield


class Hosts(Nodes):
    """Containers on the bridge of `private_network`, which find each other through /etc/hosts."""

    # An address is never reused, so that a restarted container gets a new one.
    last_address = 0
    is_ipv6_only: bool = False

    def __init__(self, root: Path) -> None:
        super().__init__()
        self.root = root
        self.names: dict[str, str] = {}
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        (root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")

    def use_only_ipv6(self) -> None:
        """Call this before the first `connect`."""
        self.is_ipv6_only = True
        run("ip", "address", "add", "2001:db8::ffff/64", "dev", "switch", "nodad")

    def volume(self, name: str, user: str) -> Path:
        path = self.folder / name
        path.mkdir(exist_ok=True)
        run("chown", user, path)
        return path

    def connect(self, container: Container, *names: str) -> None:
        """Give a container a new network namespace, and an address to which `names` resolve."""
        Hosts.last_address += 1
        prefix, suffix = ("2001:db8::", "/64 nodad") if self.is_ipv6_only else ("192.0.2.", "/24")
        container.address = f"{prefix}{Hosts.last_address}"
        self.start("unshare", "--net", "sleep", "infinity")
        container.network = holder = self.processes[-1].pid
        namespace, own = f"/proc/{holder}/ns/net", os.readlink("/proc/self/ns/net")
        self.wait_until(lambda: require(os.readlink(namespace) != own, "no namespace yet"))
        port = ("name", f"port{Hosts.last_address}", "master", "switch", "up")
        run("ip", "link", "add", *port, "type", "veth", "peer", "name", "eth0", "netns", holder)
        script = f"ip link set lo up; ip link set eth0 up; ip address add $0{suffix} dev eth0"
        run("nsenter", f"--net={namespace}", "sh", "-ec", script, container.address)
        self.publish(self.names | dict.fromkeys(names, container.address))

    def publish(self, names: dict[str, str]) -> None:
        """Make exactly these names resolve. A concurrent lookup sees the old or the new ones."""
        self.names = names
        lines = [f"{address} {name}\n" for name, address in names.items()]
        (self.root / "etc/hosts.new").write_text("".join(["127.0.0.1 localhost\n", *lines]))
        (self.root / "etc/hosts.new").replace(self.root / "etc/hosts")

    def launch(self, container: Container, *words: object) -> None:
        self.start(*container.command(*words))
        self.running[container.name] = self.processes[-1]

    def process_id(self, container: Container) -> int:
        """Return the ID of the container's program, which is the only child of `unshare`."""
        parent = self.running[container.name].pid
        return int(run("pgrep", "--parent", parent))

    def stop(self, container: Container, seconds: float) -> None:
        """Send SIGTERM, and require exit code 0 within the grace period."""
        os.kill(self.process_id(container), signal.SIGTERM)
        process = self.running.pop(container.name)
        if process.wait(seconds) != 0:
            self.check()
        self.processes.remove(process)
