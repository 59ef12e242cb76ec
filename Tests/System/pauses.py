"""Tells a slow node from a slow machine, for checks of time limits and of the absence of elections.

A busy machine can keep a node from running for longer than the election timeout, and so can the
host of a virtual machine. A test with `repeat_if_paused` calls `require_timely` within a
`timed_trial`. If that requirement fails, the pauses during the trial decide:

- If a node's event loop was busy, the test fails.
- Otherwise, if a loop waited for a CPU or the machine paused, the test is repeated.
- Otherwise, the test fails.

No other failure causes a repetition.
"""

import os
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from multiprocessing import Pipe, Process
from multiprocessing.connection import Connection
from typing import ParamSpec

from System.cluster import Cluster
from System.credentials import PLAINTEXT, Credentials
from System.processes import Failure, Nodes, note

# A shorter pause causes no election: the timeout is 300 ms, and heartbeats are 30 ms apart.
PAUSE_SECONDS = 0.25
TRIALS = 3
# The warning of `PauseMonitor` for a loop that runs Raft groups, which excludes those of the ports.
LOOP_PAUSE = re.compile(r"event loop paused for (\d+) ms(?: on worker \d+)?: it was ([^(]+) \(")
# A node logs a pause only after its end, and from another thread.
LOG_DELAY_SECONDS = 1

Arguments = ParamSpec("Arguments")


class TimingFailure(Failure):
    """A failure that a pause could have caused."""


class InvalidTrial(Failure):
    """A trial that proves nothing, because the machine kept a node from running."""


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


def require_timely(condition: object, problem: str) -> None:
    if not condition:
        raise TimingFailure(problem)


def diagnose(problem: str, log: str, machine_pause: float) -> Failure:
    """Return the error for a trial, given the nodes' log and the longest pause of a core."""
    pauses = {cause: 0.0 for cause in ("busy", "waiting for a CPU")}
    for milliseconds, cause in LOOP_PAUSE.findall(log):
        pauses[cause] = max(pauses.get(cause, 0), int(milliseconds) / 1000)
    for cause, seconds in pauses.items():
        problem += f"; an event loop paused for {seconds} s: it was {cause}" if seconds else ""
    problem += f"; the machine's longest pause took {machine_pause:.3f} s"
    suspended = machine_pause if machine_pause >= PAUSE_SECONDS else 0
    # The kernel can count the suspension of a core as CPU time of the thread that was running.
    was_busy = pauses["busy"] - suspended >= PAUSE_SECONDS
    is_invalid = not was_busy and (suspended or pauses["waiting for a CPU"])
    return InvalidTrial(problem) if is_invalid else Failure(problem)


@contextmanager
def timed_trial(nodes: Nodes) -> Iterator[None]:
    """The probes are forked, so a socket that is open on entry stays open until the exit."""
    offset = nodes.log.stat().st_size
    probes = [PauseProbe(core) for core in os.sched_getaffinity(0)]
    try:
        try:
            yield
        finally:
            machine_pause = max(probe.stop() for probe in probes)
    except TimingFailure as failure:
        time.sleep(LOG_DELAY_SECONDS)
        log = nodes.log.read_bytes()[offset:].decode(errors="replace")
        raise diagnose(str(failure), log, machine_pause) from failure


@contextmanager
def without_elections(cluster: Cluster, monitor: Credentials = PLAINTEXT) -> Iterator[None]:
    """A timed trial in which no election may start. It first waits for the preferred leaders."""

    def elections() -> float:
        return sum(cluster.http(n, monitor).metric("kv_raft_elections_total") for n in cluster.ids)

    cluster.wait_balanced()
    with timed_trial(cluster):
        before = elections()
        yield
        started = elections() - before
        require_timely(not started, f"{started:.0f} elections started")


def repeat_if_paused(test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    """Run a test up to TRIALS times, with the same fixtures. It fails if no trial is valid."""

    @wraps(test)
    def repeat(*arguments: Arguments.args, **fixtures: Arguments.kwargs) -> None:
        for _ in range(TRIALS):
            try:
                return test(*arguments, **fixtures)
            except InvalidTrial as error:
                problem = str(error)
                note(f"invalid trial: {problem}")
        raise Failure(f"the machine was too busy in all {TRIALS} trials; in the last: {problem}")

    return repeat
