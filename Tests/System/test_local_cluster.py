"""`deploy/cluster stop` keeps the data, a start resumes it, and only `destroy` deletes it."""

import pytest

from System.processes import ROOT, attempt, run


@pytest.fixture
def script(tmp_path):
    command = [ROOT / "deploy/cluster", "--dir", tmp_path / "cluster"]
    yield command
    run(*command, "destroy")


@pytest.mark.parametrize("flags", [[], ["--secure"]], ids=["plaintext", "secure"])
def test_a_stopped_cluster_continues(programs, port, tmp_path, script, flags):
    create = [*script, 3, "--bin", programs, "--port", port + 1, *flags]
    kvctl = [tmp_path / "cluster/kvctl", "--timeout", "30s"]
    run(*create)
    for number, start in enumerate(([*script, "start"], create, [*script, 3]), 1):
        assert run(*kvctl, "incr", "starts") == f"{number}\n"
        run(*script, "stop")
        assert attempt(kvctl[0], "health", "--timeout", "1s")[0] != 0
        run(*start)
    assert run(*kvctl, "get", "starts") == "3\n"
    run(*script, "destroy")
    assert not (tmp_path / "cluster").exists()


def test_other_settings_are_refused(programs, port, tmp_path, script):
    run(*script, 1, "--bin", programs, "--port", port + 1)
    run(*script, "stop")
    for words in ([3], [1, "--secure"], [1, "--port", port + 2]):
        code, _, errors = attempt(*script, *words)
        assert code == 1 and "destroy" in errors, errors
    assert (tmp_path / "cluster/node-1/identity").exists()
