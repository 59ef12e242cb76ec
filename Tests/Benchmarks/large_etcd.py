"""etcd's steps in the large-data benchmark."""

import time

from Benchmarks.large_system import VALUE_BYTES, LargeSystem, megabytes, timed
from Benchmarks.loads import DISTINCT_VALUES, Figures, Load
from Benchmarks.other_systems import Etcd, build_etcdload
from System.processes import HOST, Nodes, run

# The default quota is 2 GiB. The default snapshot count would keep the whole load in memory.
FLAGS = (f"--quota-backend-bytes={16 << 30}", "--snapshot-count=5000")


class LargeEtcd(LargeSystem):
    def __init__(self, records: int, limit: int) -> None:
        # `tools` imports pytest, and the other systems must run without it.
        from System import tools

        with tools.installing():
            self.programs = tools.etcd_programs()
            self.etcd = Etcd(self.programs / "etcd", build_etcdload())
        self.etcd.flags, self.etcd.value_flags = FLAGS, [DISTINCT_VALUES]
        super().__init__(self.etcd.name, records, limit)

    def measure(self, load: Load, seconds: float) -> Figures:
        return self.etcd.measure(load, seconds, warmup=0)

    def load(self) -> None:
        self.nodes = self.enter_context(self.etcd.started())
        self.nodes.wait_seconds = self.limit
        fill = Load("fill", 8, 8).using(keys=self.records, value_size=VALUE_BYTES)
        flags = fill.flags("-", self.limit, warmup=0)
        seconds = timed(lambda: self.etcd.generate(*flags, seconds=self.limit))
        size = (self.nodes.folder / "0/member/snap/db").stat().st_size
        speed = f"{self.records / seconds:,.0f} records/s in ordered transactions"
        self.show(speed, self.peak_memory(), f"state {megabytes(size)}")

    def show_time_until_ready(self, began: float) -> None:
        self.etcd.wait_ready(self.nodes)
        self.show(f"{time.monotonic() - began:.1f} s", self.peak_memory())

    def restart(self) -> None:
        process = self.nodes.processes.pop(2)
        process.kill()
        process.wait()
        self.etcd.start_member(self.nodes, 2)
        self.show_time_until_ready(time.monotonic())

    def join(self) -> None:
        member = self.etcd.reserve_member(self.nodes)
        port, body = self.etcd.ports[0], {"peerURLs": [self.etcd.peers[member]]}
        # etcd refuses the change until its members have been connected for 5 s.
        self.nodes.wait_until(lambda: self.etcd.post(port, "cluster/member/add", body))
        # The new member exits if it asks one that has not applied the change.
        for port in self.etcd.ports[:member]:
            self.etcd.post(port, "kv/range", {"key": "AA=="})
        self.etcd.start_member(self.nodes, member, "--initial-cluster-state=existing")
        self.show_time_until_ready(time.monotonic())

    def backup(self) -> None:
        etcdctl = (self.programs / "etcdctl", f"--endpoints={HOST}:{self.etcd.ports[0]}")
        seconds = timed(lambda: run(*etcdctl, "snapshot", "save", self.archive, seconds=self.limit))
        self.show(f"{megabytes(self.archive.stat().st_size)} backed up in {seconds:.1f} s")

    def restore(self) -> None:
        if not self.archive.exists():
            self.backup()
        self.nodes.close()
        self.nodes = self.enter_context(Nodes())
        self.nodes.wait_seconds = self.limit
        self.etcd.ports, self.etcd.peers = [], []
        members = [self.etcd.reserve_member(self.nodes) for _ in range(3)]
        restore = (self.programs / "etcdutl", "snapshot", "restore", self.archive)
        began = time.monotonic()
        for member in members:
            run(*restore, *self.etcd.identity(self.nodes, member), seconds=self.limit)
            self.etcd.start_member(self.nodes, member)
        self.show_time_until_ready(began)
        self.check_sample()
