"""Measures the time and memory of kvctl commands, and checks how they grow with the data."""

import re
import time
from pathlib import Path
from typing import NamedTuple

from System.cluster import Cluster
from System.processes import require, started

MAXIMUM_TIME_GROWTH = 13
MAXIMUM_MEMORY_GROWTH = 1.5
LIMIT_SECONDS = 3600
POLL_SECONDS = 0.005


class Cost(NamedTuple):
    """The elapsed time and the peak resident memory of one kvctl process."""

    seconds: float
    mebibytes: float

    def __str__(self) -> str:
        return f"{self.seconds:.1f} s, {self.mebibytes:.0f} MiB"


def single_node(programs: Path, port: int | None) -> Cluster:
    """The node has the default number of partitions, on which the memory of a scan depends."""
    return Cluster(programs, port, size=1, partitions=None)


def measure_kvctl(node: Cluster, *words: object) -> Cost:
    messages = node.folder / "messages"
    kibibytes = 0
    began = time.monotonic()
    with (
        open(messages, "wb") as log,
        started(node.kvctl.command(*words), log.fileno(), log.fileno()) as process,
    ):
        while process.poll() is None:
            # The peak in getrusage would include this script's memory from before the exec.
            status = Path(f"/proc/{process.pid}/status").read_text()
            if peak := re.search(r"VmHWM:\s*(\d+)", status):
                kibibytes = int(peak[1])
            require(time.monotonic() - began < LIMIT_SECONDS, f"{words[0]} timed out")
            time.sleep(POLL_SECONDS)
    seconds = time.monotonic() - began
    node.check()
    require(process.returncode == 0, f"{words[0]} failed:\n{messages.read_text(errors='replace')}")
    require(kibibytes > 0, f"{words[0]} ended too soon to be measured; use more records")
    return Cost(seconds, kibibytes / 1024)


def growth_problems(small: dict[str, Cost], large: dict[str, Cost]) -> list[str]:
    """Compare the costs of each command with those for ten times as much data."""
    problems = []
    for name, cost in small.items():
        duration = large[name].seconds / cost.seconds
        memory = large[name].mebibytes / cost.mebibytes
        print(f"The {name} grows {duration:.1f} times in time and {memory:.2f} times in memory.")
        if duration > MAXIMUM_TIME_GROWTH:
            problems.append(f"the {name} time grows more than {MAXIMUM_TIME_GROWTH} times")
        if memory > MAXIMUM_MEMORY_GROWTH:
            problems.append(f"the {name} memory grows more than {MAXIMUM_MEMORY_GROWTH} times")
    return problems
