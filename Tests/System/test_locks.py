"""`kvctl lock` on a terminal, and the waiters of a node that stops."""

import os
import pty
import select
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from System.cluster import Cluster
from System.processes import WAIT_SECONDS, seconds_until


@pytest.fixture
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, size=1, has_http=True, flags=["--http-api"]) as one:
        yield one.start_all()


class Terminal:
    """A script that runs in the foreground of a new terminal. `$LOCK` runs a locked command."""

    def __init__(self, cluster: Cluster, script: str) -> None:
        self.folder = cluster.folder
        self.keyboard, device = pty.openpty()
        lock = " ".join(map(str, cluster.kvctl.command("lock", "job"))) + " --"
        # A background job of a script ignores SIGINT, and so would its children.
        command = ["env", "--default-signal", "setsid", "--ctty", "bash", "-c", script]
        streams = {"stdin": device, "stdout": device, "stderr": device}
        environment = {**os.environ, "LOCK": lock}
        self.shell = subprocess.Popen(command, cwd=self.folder, env=environment, **streams)
        os.close(device)

    def type_after(self, file: str, keys: bytes) -> None:
        seconds_until((self.folder / file).exists, f"the file {file}")
        os.write(self.keyboard, keys)

    def wait(self) -> int:
        try:
            return self.shell.wait(WAIT_SECONDS)
        finally:
            with suppress(OSError):
                if select.select([self.keyboard], [], [], 0)[0]:
                    print(os.read(self.keyboard, 4096))
                os.killpg(self.shell.pid, signal.SIGKILL)
            os.close(self.keyboard)


REDIRECTIONS = ["", ">out", "| cat", "</dev/null"]


@pytest.mark.parametrize("redirection", REDIRECTIONS)
def test_command_reads_the_terminal(cluster, redirection):
    command = "touch started; read answer </dev/tty; echo $answer >answer"
    terminal = Terminal(cluster, f"$LOCK sh -c '{command}' {redirection}; exit")
    terminal.type_after("started", b"yes\n")
    assert terminal.wait() == 0
    assert (cluster.folder / "answer").read_text() == "yes\n"


@pytest.mark.parametrize("redirection", REDIRECTIONS)
def test_ctrl_c_ends_the_script_and_frees_the_lock(cluster, redirection):
    command = "echo >started; exec sleep 60"
    terminal = Terminal(cluster, f"$LOCK sh -c '{command}' {redirection}; touch next")
    terminal.type_after("started", b"\x03")
    assert terminal.wait() == -signal.SIGINT
    assert not (cluster.folder / "next").exists()
    assert cluster.http().send("POST /v1/locks/default/job?wait=2s").status == 200


def test_signal_to_kvctl_spares_the_script(cluster):
    terminal = Terminal(cluster, "$LOCK sh -c 'kill -INT $PPID; exec sleep 60'; exit $(($? - 100))")
    assert terminal.wait() == 30


def test_pipeline_shares_the_terminal(cluster):
    first = "touch first; read a </dev/tty; echo $a; until [ -e done ]; do sleep 0.1; done"
    second = "read a; touch second; read b </dev/tty; echo $a $b >done"
    script = f"$LOCK sh -c '{first}' | sh -c '{second}'"
    # With job control, the pipeline's group can be stopped and continued, as in a login shell.
    terminal = Terminal(cluster, f"set -m; {script}; exit")
    terminal.type_after("first", b"1\n")
    terminal.type_after("second", b"2\n")
    assert terminal.wait() == 0
    assert (cluster.folder / "done").read_text() == "1 2\n"


def test_stopping_node_answers_its_waiters(cluster):
    path = "/v1/locks/default/job"
    token = cluster.http().send(f"POST {path}?ttl=5m").json["token"]
    with ThreadPoolExecutor() as pool:
        watch = cluster.http().open("GET /v1/watch/default?key=k").getresponse()
        waiter = pool.submit(cluster.http().send, f"POST {path}?ttl=5m&wait=15s")
        queue = "/v1/kv/default?prefix=locks/"
        seconds_until(lambda: len(cluster.http().get(queue).json["records"]) == 2, "the waiter")
        cluster.stop_node(1)
        assert (waiter.result().status, waiter.result().json["retryable"]) == (503, True)
        assert b"the node is shutting down" in watch.read()
    cluster.start_all()
    assert cluster.http().send(f"DELETE {path}?token={token}").status == 200
    assert cluster.http().send(f"POST {path}").status == 200
