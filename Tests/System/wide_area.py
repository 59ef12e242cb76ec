"""A cluster whose nodes are in separate network namespaces, joined by slow links."""

import fcntl
import json
import os
import re
import struct
import subprocess
import sys
import urllib.request
from collections.abc import Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from System.cluster import HTTP, Cluster
from System.namespaces import isolated_thread
from System.processes import WAIT_SECONDS, require, run

TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
# The router is a Python program, so fast links get large packets.
FAST_MEGABITS, SMALL_PACKET, LARGE_PACKET = 50, 1500, 9000


class Network(NamedTuple):
    """The round trip between any two hosts, and the rate into each host (0 for any)."""

    milliseconds: int
    megabits: int = 0

    def __str__(self) -> str:
        rate = f", {self.megabits} Mbit/s" if self.megabits else ""
        return f"{self.milliseconds} ms{rate}"


FAST = Network(0)
THIN, LONG, DISTANT = Network(30, 10), Network(80, 100), Network(500)
# Two hosts and their round trip in ms, or None if their link is broken.
Route = tuple[int, int, int | None]


def host_address(host: int) -> str:
    return f"192.0.2.{host}"


class WideAreaCluster(Cluster):
    """A host for each node, one for a further node, and one for the caller's thread.

    It requires TLS by default. Nothing can leave these namespaces.
    """

    def __init__(self, programs: Path, network: Network, **options: Any) -> None:
        defaults: dict[str, Any] = {"partitions": 8, "is_secure": True, "has_http": True}
        super().__init__(programs, 7400, **defaults | options)
        self.client_host = len(self.ids) + 2
        self.hosts = range(1, self.client_host + 1)
        self.holders: dict[int, int] = {}
        self.devices: list[int] = []
        self.router = self.enter_context(ExitStack())
        try:
            self.enter_context(isolated_thread())
            for host in self.hosts:
                self.create_host(host)
            self.set_network(network)
        except BaseException:
            self.close()
            raise

    def create_host(self, host: int) -> None:
        device = os.open("/dev/net/tun", os.O_RDWR)
        self.callback(os.close, device)
        self.devices.append(device)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", TUN_WITHOUT_HEADER))
        if host != self.client_host:
            self.holders[host] = holder = self.start("unshare", "--net", "sleep", "infinity").pid
            namespace, own = f"/proc/{holder}/ns/net", os.readlink("/proc/thread-self/ns/net")
            self.wait_until(lambda: require(os.readlink(namespace) != own, "no namespace yet"))
            run("ip", "link", "set", "wan", "netns", holder)
        script = 'ip link set lo up; ip address add "$0/24" dev wan; ip link set wan up qlen 5000'
        run(*self.on(host), "sh", "-ec", script, host_address(host))

    def on(self, host: int) -> list[str]:
        """Return the prefix that runs a command on a host."""
        if host not in self.holders:
            return []
        return ["nsenter", f"--net=/proc/{self.holders[host]}/ns/net"]

    def set_network(self, network: Network, exceptions: Sequence[Route] = ()) -> None:
        """The packets in flight are lost. The exceptions have no limit on their rate."""
        size = SMALL_PACKET if 0 < network.megabits < FAST_MEGABITS else LARGE_PACKET
        for host in self.hosts:
            run(*self.on(host), "ip", "link", "set", "wan", "mtu", size)
        script = Path(__file__).with_name("packet_router.py")
        arguments = [script, json.dumps(exceptions), *network, *self.devices]
        command = [sys.executable, "-IS", *map(str, arguments)]
        self.router.close()
        router: AbstractContextManager[subprocess.Popen[bytes]]
        router = subprocess.Popen(command, pass_fds=self.devices, start_new_session=True)
        self.router.callback(self.router.enter_context(router).kill)

    def traffic(self, host: int) -> tuple[int, int]:
        """Return the bytes that a host has received and sent, with all headers."""
        table = Path(f"/proc/{self.holders.get(host, 'thread-self')}/net/dev").read_text()
        counters = table.split("wan:")[1].split()
        return int(counters[0]), int(counters[8])

    def address(self, node: int, offset: int = 0) -> str:
        return f"{host_address(node)}:{self.port(node, offset)}"

    def command(self, node: int, programs: Path | None = None) -> list[object]:
        words = [*self.on(node), *super().command(node, programs)]
        if node not in self.ids:
            words += ["--certs-dir", self.certs, "--join", self.address(1)]
        return words

    def create_authority(self, name: str) -> Path:
        hosts = ",".join(f"{node}={host_address(node)}" for node in self.holders)
        run(self.programs / "kvctl", "certs", "init", self.folder / name, "--nodes", hosts)
        return self.folder / name

    @cached_property
    def token(self) -> str:
        return self.kvctl.run("user", "token", "admin").strip()

    def metrics(self, node: int) -> str:
        handler = urllib.request.HTTPSHandler(context=self.anonymous.context)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), handler)
        opener.addheaders = [("Authorization", f"Bearer {self.token}")]
        url = f"https://{self.address(node, HTTP)}/metrics"
        with opener.open(url, timeout=WAIT_SECONDS) as response:
            return str(response.read().decode())

    def metric(self, node: int, name: str) -> float:
        """Return the sum of the metric's samples."""
        text = self.metrics(node)
        return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", text, re.MULTILINE)))

    def elections(self) -> float:
        return sum(self.metric(node, "kv_raft_elections_total") for node in self.running)
