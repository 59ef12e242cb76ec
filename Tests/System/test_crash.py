"""Every scenario of `jepsen-lite crash` passes."""

import re
import tempfile

import pytest

from System.processes import BUILD_SECONDS, CACHE, attempt, run

SCENARIOS = ("leader-kill", "term", "kill-all", "two-down", "wipe", "bad-input", "sessions")


def test_no_scenario_is_missing(programs):
    text = " ".join(run(programs / "jepsen-lite", "crash", "--help").split())
    listed = re.search(r"comma-separated list of ([a-z, -]+?) \(", text)
    assert listed and set(listed[1].split(", ")) == set(SCENARIOS)


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario(programs, port, is_short, scenario):
    flags = ["--scenario", scenario, "--base-port", port, *(["--rounds", 1] if is_short else [])]
    with tempfile.TemporaryDirectory(None, "run-", CACHE) as folder:
        command = [programs / "jepsen-lite", "crash", "--dir", folder, *flags]
        code, output, errors = attempt(*command, seconds=BUILD_SECONDS)
        print(errors + output)
        if code != 0:
            print(run("sh", "-c", 'tail -n 20 "$0"/*/node-*.log', folder))
    assert code == 0
