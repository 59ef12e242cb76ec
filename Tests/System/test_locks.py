"""`kvctl lock` on a terminal, the waiters of the HTTP API, and the recipes in examples/.

`kvctl lock` shares a terminal under every redirection, and a stopping node leaves no waiter.
Waiters cannot block a renewal, and the Python recipes survive a killed node.
"""

import os
import pty
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import pytest

from System.cluster import HTTP, Cluster
from System.http_client import read_reply
from System.processes import ROOT, WAIT_SECONDS, Nodes, run, seconds_until
from System.resp import encode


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


SLEEP = "sh -c 'echo >started; exec sleep 60'"
TRAP = """sh -c 'trap "exit 5" INT; echo >started; while :; do sleep 0.1; done'"""


@pytest.mark.parametrize(
    "command",
    [
        *(f"{SLEEP} {redirection}" for redirection in REDIRECTIONS),
        f"timeout 60 {SLEEP}",
        f"${{LOCK/ job / inner }} {SLEEP}",
    ],
)
def test_ctrl_c_ends_the_script_and_frees_the_lock(cluster, command):
    terminal = Terminal(cluster, f"$LOCK {command}; touch next")
    terminal.type_after("started", b"\x03")
    assert terminal.wait() == -signal.SIGINT
    assert not (cluster.folder / "next").exists()
    assert cluster.http().send("POST /v1/locks/default/job?wait=2s").status == 200


@pytest.mark.parametrize("script", ["exec $LOCK {}", "$LOCK {}; exit", "$LOCK {} >out; exit"])
def test_handled_ctrl_c_keeps_the_exit_code(cluster, script):
    terminal = Terminal(cluster, script.format(TRAP))
    terminal.type_after("started", b"\x03")
    assert terminal.wait() == 5


@pytest.mark.parametrize("target", ["$PPID", "$$"])
def test_signal_to_one_process_spares_the_script(cluster, target):
    script = f"$LOCK sh -c 'kill -INT {target}; exec sleep 60'; exit $(($? - 100))"
    assert Terminal(cluster, script).wait() == 30


@pytest.mark.parametrize("name", ["INT", "WINCH", "ALRM", "QUIT", "ABRT"])
def test_signal_reaches_the_command(cluster, name):
    command = f'trap "exit 5" {name}; kill -{name} $PPID; while :; do sleep 0.1; done'
    assert Terminal(cluster, f"$LOCK sh -c '{command}'; exit").wait() == 5


def test_ctrl_z_does_not_hang_a_pipeline(cluster):
    reader = 'trap "exit 5" CONT; read a; echo >started; while read a; do :; done'
    terminal = Terminal(cluster, f"set -m; $LOCK yes | sh -c '{reader}'; exit")
    terminal.type_after("started", b"\x1a")
    assert terminal.wait() == 5


def test_terminal_stays_with_the_shell_that_has_taken_it(cluster):
    """The command kills the calling script, so the shell with job control resumes."""
    command = "echo $PPID >pid; kill -KILL $0; until [ -e resumed ]; do sleep 0.1; done"
    (cluster.folder / "script").write_text(f"$LOCK sh -c '{command}' $$; exit")
    # Only builtins follow, because the shell takes the terminal again after any other command.
    wait = "read pid <pid; while [ -e /proc/$pid/fd/0 ]; do :; done"
    check = "read -a stat </proc/$$/stat; [ ${stat[7]} = $$ ]"
    assert Terminal(cluster, f"set -m; bash script; : >resumed; {wait}; {check}").wait() == 0


def test_error_in_the_background_with_tostop(cluster):
    lock = "${LOCK% --} --ttl 3s --"
    script = f"set -m; stty tostop; {lock} {SLEEP} & wait $!"
    terminal = Terminal(cluster, script)
    seconds_until((cluster.folder / "started").exists, "the command")
    token = cluster.http().get("/v1/locks/default/job").json["token"]
    assert cluster.http().send(f"DELETE /v1/locks/default/job?token={token}").status == 200
    assert terminal.wait() == 6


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


def test_waiters_leave_room_for_the_holder(cluster):
    api, path = cluster.http(), "/v1/locks/default/job"
    token = api.send(f"POST {path}?ttl=5m").json["token"]
    ticket = api.send(f"POST {path}?ttl=5m&queue=true").json["ticket"]

    def entries() -> int:
        return len(cluster.kvctl.json("scan", "locks/"))

    with ExitStack() as stack:
        for _ in range(512):
            stack.enter_context(closing(api.open(f"POST {path}?ttl=5m&wait=15s")))
        seconds_until(lambda: entries() == 2 + 512, "all waiters")
        assert api.send(f"PUT {path}?token={token}").status == 200
        assert "too many requests are waiting" in api.send(f"POST {path}?wait=15s").text
        poll = api.send(f"POST {path}?ticket={ticket}&wait=15s")
        assert (poll.status, poll.json["ticket"]) == (202, ticket)
        assert entries() == 2 + 512, "the poll outlasted the other waits"
        assert api.send(f"DELETE {path}?token={token}").status == 200


@pytest.mark.parametrize("method", ["POST", "PUT"])
def test_a_restored_ticket_does_not_lower_the_token(cluster, method):
    api, path, backup = cluster.http(), "/v1/locks/default/job", cluster.folder / "backup"
    token = api.send(f"POST {path}?ttl=5m").json["token"]
    ticket = api.send(f"POST {path}?ttl=5m&queue=true").json["ticket"]
    cluster.kvctl.run("backup", "create", backup)
    for entry in (f"ticket={ticket}", f"token={token}"):
        api.send(f"DELETE {path}?{entry}")
    later = api.send(f"POST {path}?ttl=5m").json["token"]
    cluster.kvctl.run("backup", "restore", backup, "--keyspace", "default", "--replace")
    assert api.send(f"DELETE {path}?token={token}").status == 200
    assert api.send(f"{method} {path}?ticket={ticket}").status == 404

    again = api.send(f"POST {path}?ttl=5m&queue=true").json["ticket"]
    assert api.send(f"DELETE {path}?ticket={ticket}").status == 204
    assert api.send(f"{method} {path}?ticket={again}").json["token"] > later


# The responses come from a script. The renewal gets none.
SLOW_RENEWAL = """
import threading, time, lock

def call(line, *_, **__):
    if line.startswith("PUT"):
        threading.Event().wait()
    return {"token": 1, "ttl_ms": 100}

lock.call = call
before = time.monotonic()
assert before < lock.acquire("locks/a/b", None)[1] <= time.monotonic() + 0.1
with lock.holding("locks/a/b") as (_, lost):
    lost.wait()
"""
PYTHON = ["env", "--default-signal", "-C", ROOT / "examples/recipes", "no_proxy=*"]


def test_recipe_reports_a_loss_during_a_slow_renewal(cluster):
    urls = f"KV_URLS=http://{cluster.address(1, HTTP)}"
    run(*PYTHON, urls, sys.executable, "-B", "-c", SLOW_RENEWAL)


def test_recipe_queues_again_after_a_revocation(cluster):
    api, path = cluster.http(), "/v1/locks/default/invoices"
    token = api.send(f"POST {path}?ttl=5m").json["token"]
    urls = f"KV_URLS=http://{cluster.address(1, HTTP)}"
    with ThreadPoolExecutor() as pool:
        number = pool.submit(run, *PYTHON, urls, sys.executable, "-B", "lock.py")
        seconds_until(lambda: len(cluster.kvctl.json("scan", "locks/")) == 2, "the waiter")
        entry = int(cluster.kvctl.json("scan", "locks/")[1]["key"][-16:], 16)
        revocation = api.send(f"DELETE {path}?ticket=t{entry}")
        api.send(f"DELETE {path}?token={token}")
        assert (revocation.status, number.result()) == (204, "1\n")


def test_recipes(programs, port):
    """The recipes start on node 1, which is killed."""
    with Cluster(programs, port, has_http=True, flags=["--http-api"]) as three, Nodes() as recipes:
        kvctl = three.start_all().kvctl
        urls = ",".join(f"http://{three.address(node, HTTP)}" for node in three.ids)
        python = [*PYTHON, f"KV_URLS={urls}", sys.executable, "-B"]

        def printed(text: str) -> None:
            seconds_until(lambda: text in recipes.log.read_text(), text)

        with ThreadPoolExecutor() as pool:
            numbers = pool.map(lambda _: int(run(*python, "lock.py")), range(3))
        assert sorted(numbers) == [1, 2, 3]

        kvctl.run("put", "w/0", "old")
        recipes.start(*python, "watch.py", "w/", ready="existing 'w/0' 'old'")
        first = recipes.start(*python, "election.py", "boss", "a", ready="leading")
        recipes.start(*python, "election.py", "boss", ready="leader 'a'")
        recipes.start(*python, "election.py", "boss", "b")
        seconds_until(lambda: len(kvctl.json("scan", "locks/")) == 2, "the second candidate")
        kvctl.run("put", "w/1", "before")
        printed("put 'w/1' 'before'")
        three.stop_node(1, signal.SIGKILL)
        kvctl.run("put", "w/2", "during")
        printed("put 'w/2' 'during'")
        first.send_signal(signal.SIGINT)
        printed("leader 'b'")
        assert first.wait(WAIT_SECONDS) == 0
        assert recipes.log.read_text().count("'w/") == 3, "the watch repeated an event"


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


def test_stopping_node_reports_a_running_saga(cluster):
    add = {"keyspace": "default", "key": "k", "delta": -1, "minimum": 0}
    step = {"name": "s", "add": add, "retry": {"times": 9, "pause_ms": 60_000}}
    body = {"definition": {"name": "n", "steps": [step]}}
    waiter = cluster.http().open("POST /v1/sagas?wait=15s", body, {"Idempotency-Key": "a"})
    seconds_until(lambda: cluster.http().get("/v1/sagas/a").status == 200, "the saga")
    cluster.stop_node(1)
    reply = read_reply(waiter)
    assert (reply.status, reply.json) == (202, {"id": "a", "existed": False})


@pytest.fixture
def pair(programs, port) -> Iterator[Cluster]:
    """Two nodes, so that requests wait while node 2 is paused."""
    options = {"has_http": True, "has_redis": True, "flags": ["--http-api"]}
    with Cluster(programs, port, size=2, **options) as two:
        yield two.start_all()
        two.stop_node(2, signal.SIGKILL)


def test_stopping_node_answers_slow_requests_despite_a_duplicate_signal(pair):
    lines = ["PUT /v1/kv/default/k", "POST /v1/locks/default/job", *["GET /v1/kv/default"] * 8]
    assert pair.http().send(lines[0]).status == 200
    pair.running[2].send_signal(signal.SIGSTOP)
    waiters = [pair.http().open(f"{line}?timeout=10s") for line in lines]
    pair.http().get("/livez")
    pair.running[1].terminate()
    # Two pending signals would be merged.
    time.sleep(0.05)
    pair.stop_node(1)
    assert "second stop signal" not in pair.log.read_text()
    outcomes = {(reply.status, reply.json["outcome"]) for reply in map(read_reply, waiters)}
    assert outcomes <= {(503, "rejected"), (504, "unknown")}


def test_stopping_node_reports_a_waiter_that_it_cannot_remove(pair):
    assert pair.http().send("POST /v1/locks/default/job?ttl=1m").status == 200
    waiter = pair.http().open("POST /v1/locks/default/job?ttl=1m&wait=15s")
    queue = "/v1/kv/default?prefix=locks/"
    seconds_until(lambda: len(pair.http().get(queue).json["records"]) == 2, "the waiter")
    pair.running[2].send_signal(signal.SIGSTOP)
    pair.stop_node(1)
    assert read_reply(waiter).json["outcome"] == "unknown"


def test_stopping_node_finishes_a_large_reply(programs, port):
    with Cluster(programs, port, size=1, has_redis=True) as node, node.start_all().redis() as redis:
        value = "v" * (1 << 20)
        seconds_until(lambda: redis.call("SET", "k", value) == "OK", "a successful write")
        redis.socket.sendall(encode("MGET", *"k" * 8))
        select.select([redis.socket], [], [])
        node.running[1].terminate()
        with pytest.raises(subprocess.TimeoutExpired):
            node.running[1].wait(0.5)
        assert redis.read() == [value] * 8


def test_stopping_node_answers_slow_redis_commands(pair):
    with pair.redis() as redis, pair.redis() as other:
        seconds_until(lambda: redis.call("SET", "k", "v") == "OK", "a successful write")
        pair.running[2].send_signal(signal.SIGSTOP)
        redis.socket.sendall(encode("INCR", "n") + encode("DBSIZE"))
        other.call("PING")
        pair.stop_node(1)
        assert {redis.read().code for _ in range(2)} <= {"UNKNOWN", "TRYAGAIN", "LOADING"}
