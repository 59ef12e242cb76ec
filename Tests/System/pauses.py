"""Detects pauses of the machine, which cause elections whatever the nodes do.

The host of a virtual machine can suspend a core for longer than the election timeout.
"""

import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from System.processes import Failure, note

# Half of the election timeout.
PAUSE_SECONDS = 0.15
TRIALS = 3


def longest_pause(core: int, stop: threading.Event) -> float:
    """Return the longest time for which `core` did not run this thread."""
    os.sched_setaffinity(0, {core})
    longest, last, is_stopped = 0.0, time.monotonic(), False
    while not is_stopped:
        is_stopped = stop.wait(0.005)
        now = time.monotonic()
        longest, last = max(longest, now - last), now
    return longest


def without_pauses(find_problem: Callable[[], str | None]) -> None:
    """Fail if a trial returns a problem. It is repeated only if the machine paused during it."""
    cores = os.sched_getaffinity(0)
    for _ in range(TRIALS):
        stop = threading.Event()
        with ThreadPoolExecutor(len(cores)) as pool:
            pauses = [pool.submit(longest_pause, core, stop) for core in cores]
            try:
                problem = find_problem()
            finally:
                stop.set()
        if problem is None:
            return
        pause = max(future.result() for future in pauses)
        problem += f"; the machine's longest pause took {pause:.3f} s"
        if pause < PAUSE_SECONDS:
            break
        note(f"invalid trial: {problem}")
    raise Failure(problem)
