"""Detects pauses of the machine, which cause elections whatever the nodes do.

The host of a virtual machine can suspend a core for longer than the election timeout.
"""

import os
import time
from collections.abc import Callable
from multiprocessing import Pipe, Process
from multiprocessing.connection import Connection

from System.processes import Failure, note

# A shorter pause causes no election: the timeout is 300 ms, and heartbeats are 30 ms apart.
PAUSE_SECONDS = 0.25
TRIALS = 3


class PauseProbe:
    """Measures one core in a process of its own, which no thread of the check can delay."""

    def __init__(self, core: int) -> None:
        self.pipe, theirs = Pipe()
        self.process = Process(target=self.measure, args=(core, theirs), daemon=True)
        self.process.start()

    @staticmethod
    def measure(core: int, pipe: Connection) -> None:
        os.sched_setaffinity(0, {core})
        parent = os.getppid()
        longest, last, is_stopped = 0.0, time.monotonic(), False
        while not is_stopped and os.getppid() == parent:
            is_stopped = pipe.poll(0.005)
            now = time.monotonic()
            longest, last = max(longest, now - last), now
        pipe.send(longest)

    def stop(self) -> float:
        """Return the longest time for which the core did not run the probe."""
        self.pipe.send(None)
        longest: float = self.pipe.recv()
        self.process.join()
        return longest


def without_pauses(prepare: Callable[[], None], find_problem: Callable[[], str | None]) -> None:
    """Fail if a trial returns a problem. It is repeated only if the machine paused during it."""
    for _ in range(TRIALS):
        prepare()
        probes = [PauseProbe(core) for core in os.sched_getaffinity(0)]
        try:
            problem = find_problem()
        finally:
            pause = max(probe.stop() for probe in probes)
        if problem is None:
            return
        problem += f"; the machine's longest pause took {pause:.3f} s"
        if pause < PAUSE_SECONDS:
            break
        note(f"invalid trial: {problem}")
    raise Failure(problem)
