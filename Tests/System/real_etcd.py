"""Runs etcd and etcdctl, which need the mark `etcd`."""

from contextlib import closing
from typing import Self

from System import tools
from System.credentials import PLAINTEXT, Credentials
from System.etcd_clients import EtcdClient, GatewayClient
from System.processes import HOST, WAIT_SECONDS, Nodes


class RealEtcd(Nodes):
    """One etcd member on loopback."""

    def __init__(self) -> None:
        super().__init__()
        self.port = self.reserve_port()
        self.url = f"http://{HOST}:{self.port}"

    def start_all(self, *flags: object) -> Self:
        peer = f"http://{HOST}:{self.reserve_port()}"
        self.start(
            *(tools.etcd_programs() / "etcd", "--name=only", f"--data-dir={self.folder / 'data'}"),
            *(f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
            *(f"--initial-cluster=only={peer}", "--log-level=error", *flags),
        )
        self.wait_until(lambda: self.gateway().call("kv/range", key=b"ready"))
        return self

    def etcd(self) -> EtcdClient:
        return self.enter_context(closing(EtcdClient(self.port)))

    def gateway(self) -> GatewayClient:
        return GatewayClient(self.port)


def etcdctl(port: int, user: Credentials = PLAINTEXT) -> list[object]:
    """Return the start of an etcdctl command. It uses the certificates of `user`, but no token."""
    url = f"{'https' if user.authority else 'http'}://{HOST}:{port}"
    words: list[object] = [tools.etcd_programs() / "etcdctl", f"--endpoints={url}"]
    words += [f"--{phase}-timeout={WAIT_SECONDS}s" for phase in ("dial", "command")]
    words += ["--cacert", user.authority] if user.authority else []
    if user.certificate:
        words += ["--cert", user.certificate, "--key", user.certificate.with_suffix(".key")]
    return words
