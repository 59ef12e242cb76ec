"""Runs flood-probe, the load generator of Jepsen-lite's fault `flood`.

Its calls have a deadline of 1 s. It has no concurrency limit, never backs off and never retries.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from System.builds import executable
from System.cluster import Cluster
from System.credentials import PLAINTEXT, Credentials
from System.processes import require, run, started


def closed_loop(calls: int, seconds: float) -> str:
    return f"window:{calls}:{seconds * 1000:.0f}"


def open_loop(rate: float, seconds: float) -> str:
    return f"rate:{rate:.0f}:{seconds * 1000:.0f}"


@dataclass(frozen=True)
class Counts:
    """The calls of one step. FloodCounts.swift defines the fields."""

    nanoseconds: int
    offered: int
    dropped: int
    completed: int
    latency_nanoseconds: int
    refused: int
    failed: int

    def per_second(self, calls: int) -> float:
        return calls * 1e9 / self.nanoseconds

    @property
    def goodput(self) -> float:
        return self.per_second(self.completed)


@dataclass(frozen=True)
class Flood:
    """A step comes from `closed_loop` or `open_loop`. The steps of a run share its connections."""

    cluster: Cluster
    keyspace: str
    op: str = "put"
    user: Credentials = PLAINTEXT
    # The only core on which the generator runs.
    core: int | None = None

    def command(self, *steps: str) -> list[object]:
        program = executable(self.cluster.programs / "flood-probe")
        ports = ",".join(str(self.cluster.port(node)) for node in self.cluster.ids)
        pin = [] if self.core is None else ["taskset", "--cpu-list", self.core]
        return [*pin, program, ports, self.keyspace, self.op, self.user.token, *steps]

    def run(self, *steps: str) -> list[Counts]:
        return [Counts(**json.loads(line)) for line in run(*self.command(*steps)).splitlines()]

    @contextmanager
    def running(self, *steps: str) -> Iterator[Iterator[Counts]]:
        """Yield an iterator that waits for the end of each step. The exit ends the flood."""
        with started(self.command(*steps), subprocess.PIPE, subprocess.STDOUT) as process:
            yield (Counts(**json.loads(line)) for line in process.stdout or ())

    def capacity(self, seconds: float) -> float:
        """Return the goodput of the better of two closed loops, each after a warm-up."""
        steps = [closed_loop(n, time) for n in (512, 2048) for time in (seconds / 3, seconds)]
        best = max(counts.goodput for counts in self.run(*steps)[1::2])
        require(best > 0, f"no {self.op} in the keyspace {self.keyspace} succeeded")
        return best
