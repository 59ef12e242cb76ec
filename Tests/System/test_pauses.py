"""A timed trial is repeated only if the machine is to blame, and never passes for that reason."""

import pytest

from System.pauses import TRIALS, InvalidTrial, diagnose, repeat_if_paused
from System.processes import Failure


def warning(cause: str, loop: str = "") -> str:
    return f"warning: the event loop paused for 400 ms{loop}: it was {cause} (1 ms of CPU time)\n"


BUSY, WAITING = warning("busy"), warning("waiting for a CPU")
BLOCKED = warning("blocked, or the process or machine was suspended")
CASES = {
    "no pause": ("", 0.1, Failure),
    "blocked loop": (BLOCKED, 0.1, Failure),
    "busy loop": (BUSY + WAITING, 0.2, Failure),
    "busy worker": (warning("busy", " on worker 1") + WAITING, 0, Failure),
    "busy beyond a pause": (BUSY.replace("400", "900"), 0.4, Failure),
    "waiting port": (warning("waiting for a CPU", " on the Redis port"), 0, Failure),
    "waiting loop": (WAITING, 0, InvalidTrial),
    "paused machine": (BLOCKED, 0.4, InvalidTrial),
    "pause counted as CPU time": (BUSY, 0.39, InvalidTrial),
}


@pytest.mark.parametrize(("log", "machine_pause", "expected"), CASES.values(), ids=list(CASES))
def test_diagnosis(log, machine_pause, expected):
    trials = []

    @repeat_if_paused
    def trial() -> None:
        trials.append(diagnose("an election started", log, machine_pause))
        raise trials[-1]

    with pytest.raises(Failure, match="an election started"):
        trial()
    assert len(trials) == (TRIALS if expected is InvalidTrial else 1)
