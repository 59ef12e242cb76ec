"""The steps of the large-data benchmark that are the same for kvstore and etcd."""

import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from Benchmarks.loads import Figures, Load
from Benchmarks.section_run import SEEDS, settle
from System.processes import Nodes, memory_mib, require

KEY_BYTES, VALUE_BYTES = 16, 400
CLIENTS, CONNECTIONS = 512, 8
PUT_SECONDS, GET_SECONDS = 20.0, 5.0


def megabytes(count: float) -> str:
    return f"{count / 1e6:,.1f} MB"


def timed(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


class LargeSystem(ExitStack):
    """A system has one method for each step that it supports."""

    nodes: Nodes

    def __init__(self, name: str, records: int, limit: int) -> None:
        super().__init__()
        self.name, self.records, self.limit = name, records, limit
        self.step, self.capacity = "load", 0.0
        # The backup outlives the first cluster.
        self.archive: Path = self.enter_context(Nodes()).folder / "backup"

    def load(self) -> None:
        """Start the cluster, and store the records."""
        raise NotImplementedError

    def measure(self, load: Load, seconds: float) -> Figures:
        raise NotImplementedError

    def prepare(self) -> None:
        # Sustained puts include the compactions that the load has left. A restore has new nodes.
        if self.step not in ("puts", "restore"):
            settle(self.nodes)

    def show(self, *results: str) -> None:
        print(f"{self.name} {self.step}: {'; '.join(results)}", flush=True)

    def peak_memory(self) -> str:
        peak = max(memory_mib(process.pid, "VmHWM") for process in self.nodes.processes)
        return f"peak memory {peak:,.0f} MiB"

    def workload(self, op: str) -> Load:
        load = Load(op, CLIENTS, CONNECTIONS)
        return load.using(keys=self.records, value_size=VALUE_BYTES, seed=next(SEEDS))

    def show_speed(self, op: str, result: Figures) -> None:
        speed = f"{result['ops_per_s']:,.0f} {op}s/s; p99 {result['p99_us'] / 1000:,.1f} ms"
        self.show(speed, self.peak_memory())
        require(not result["failed"], f"{result['failed']:.0f} {op}s failed")

    def puts(self) -> None:
        result = self.measure(self.workload("put"), PUT_SECONDS)
        self.capacity = result["ops_per_s"]
        self.show_speed("put", result)

    def gets(self) -> None:
        self.show_speed("get", self.measure(self.workload("get"), GET_SECONDS))

    def check_sample(self) -> None:
        failed = self.measure(self.workload("get").using(rate=1000), GET_SECONDS / 5)["failed"]
        require(not failed, f"{failed:.0f} records of a sample could not be read")
