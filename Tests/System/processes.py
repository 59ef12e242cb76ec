"""Runs programs within time limits, and ends them when a check or a benchmark ends."""

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import TracebackType

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / ".build-bench"
HOST = "127.0.0.1"
# The time limits for a build, and for any other program in addition to the duration of its load.
BUILD_SECONDS = 3600
STEP_SECONDS = 300
# The time limit for a reply, and for a change that takes moments.
WAIT_SECONDS = 30
# Settings in the environment would apply to only one side, or redirect a load to another cluster.
SETTINGS = "KV(NODE|CTL|BENCH)_|ETCD(CTL)?_|PATRONI_|KUBE|TRACEPARENT|AWS_"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not re.match(SETTINGS, name)}

Command = Sequence[object]


class Failure(Exception):
    """An error that is reported without a traceback."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def expect(found: object, expected: object, what: str) -> None:
    require(found == expected, f"{what}: expected {expected!r:.300}, found {found!r:.300}")


def run_script(name: str, main: Callable[[], None], *expected: type[Exception]) -> None:
    # The exception unwinds the contexts, which kills the nodes and removes their data.
    for interrupt in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(interrupt, lambda number, _: sys.exit(128 + number))
    reported: tuple[type[Exception], ...]
    reported = (Failure, OSError, subprocess.TimeoutExpired, *expected)
    try:
        CACHE.mkdir(exist_ok=True)
        main()
    except reported as error:
        sys.exit(f"{name}: {error}")


@contextmanager
def started(command: Command, output: int, errors: int) -> Iterator["subprocess.Popen[bytes]"]:
    """Run a program in its own process group, and kill that group when the context exits."""
    process = subprocess.Popen(
        [str(word) for word in command],
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=errors,
        env=ENVIRONMENT,
        start_new_session=True,
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            # A build stops its compilers only on SIGINT.
            os.killpg(process.pid, signal.SIGINT)
            time.sleep(0.2)
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def attempt(*command: object, seconds: float = STEP_SECONDS) -> tuple[int, str, str]:
    """Run a program to its end, and return its exit code, standard output and standard error."""
    with started(command, subprocess.PIPE, subprocess.PIPE) as process:
        output, errors = (
            text.decode(errors="replace") for text in process.communicate(b"", seconds)
        )
    return process.returncode, output, errors


def run(*command: object, seconds: float = STEP_SECONDS) -> str:
    """Run a program that must succeed, and return its standard output."""
    code, output, errors = attempt(*command, seconds=seconds)
    if code != 0:
        tail = "\n".join((output + errors).splitlines()[-20:])
        raise Failure(f"{command[0]} exited with {code}:\n{tail}")
    return output


def shell(script: str, *arguments: object) -> None:
    """Run a script that can call the functions of deploy/install-dependencies."""
    prologue = 'set -euo pipefail; . "$0"; '
    helpers = ROOT / "deploy/install-dependencies"
    run("bash", "-c", prologue + script, helpers, *arguments, seconds=BUILD_SECONDS)


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def seconds_until(is_true: Callable[[], object], what: str, limit: float = WAIT_SECONDS) -> float:
    began = time.monotonic()
    while not is_true():
        require(time.monotonic() < began + limit, f"timed out waiting for {what}")
        time.sleep(0.01)
    return time.monotonic() - began


def cpu_seconds(process: int) -> float:
    # Linux derives the ID of a process's CPU clock from its process ID.
    return time.clock_gettime(~process << 3 | 2)


def memory_mib(process: int, field: str = "VmRSS") -> float:
    """Return the resident memory of a process, or its peak with the field VmHWM."""
    status = Path(f"/proc/{process}/status").read_text()
    return int(status.split(f"{field}:")[1].split()[0]) / 1024


class Nodes(ExitStack):
    """The processes and data of one cluster. Both are removed when the context exits."""

    wait_seconds = STEP_SECONDS

    def __init__(self) -> None:
        super().__init__()
        self.processes: list[subprocess.Popen[bytes]] = []
        CACHE.mkdir(exist_ok=True)
        # The system's temporary directory may be in memory, which would make syncs free.
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(None, "run-", CACHE)))
        self.log = self.folder / "log"
        self.log.touch()

    def reserve_port(self) -> int:
        """Return a free port that no client can take, and on which a server can still listen."""
        bound = self.enter_context(socket.socket())
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((HOST, 0))
        return int(bound.getsockname()[1])

    def start(self, *command: object, ready: str = "") -> "subprocess.Popen[bytes]":
        """Return when the program has logged `ready`, so that no client reaches another program."""
        offset = self.log.stat().st_size
        with open(self.log, "ab") as log:
            process = self.enter_context(started(command, log.fileno(), log.fileno()))
        self.processes.append(process)
        if ready:
            line = ready.encode()
            self.wait_until(lambda: require(line in self.log.read_bytes()[offset:], "not ready"))
        return process

    def log_tail(self) -> str:
        # A check can fail in its teardown, after the folder has been removed.
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return "\n".join(["the nodes' log ends with:", *lines[-30:]])

    def check(self) -> None:
        if any(process.poll() is not None for process in self.processes):
            raise Failure(f"a node exited; {self.log_tail()}")

    def wait_until(self, probe: Callable[[], object]) -> None:
        """Repeat `probe` until it returns without an error."""
        deadline = time.monotonic() + self.wait_seconds
        while True:
            self.check()
            try:
                probe()
                return
            except (Failure, OSError, AssertionError) as error:
                require(time.monotonic() < deadline, f"timed out: {error}")
            time.sleep(0.05)

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool:
        """Kill the processes at once, and show their log after an error."""
        if isinstance(error, Exception):
            note(self.log_tail())
        for process in self.processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        return bool(super().__exit__(kind, error, traceback))
