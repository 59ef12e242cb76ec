"""Processes, builds and clusters for the Python scripts in this folder."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
CACHE = ROOT / ".build-bench"
PROGRAMS = ("kvnode", "kvctl", "kvbench")
# The time limits for a build, and for any other program in addition to the duration of its load.
BUILD_SECONDS = 3600
STEP_SECONDS = 300
# Settings in the environment would apply to only one side, or redirect a load to another cluster.
ENVIRONMENT = {k: v for k, v in os.environ.items() if not re.match("KV(NODE|CTL|BENCH)_|ETCD_", k)}

Command = Sequence[object]


class Failure(Exception):
    """An error that is reported without a traceback."""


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


# --- Processes ---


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


class Nodes(ExitStack):
    """The processes and data of one cluster. Both are removed when the context exits."""

    def __init__(self) -> None:
        super().__init__()
        self.processes: list[subprocess.Popen[bytes]] = []
        # The system's temporary directory may be in memory, which would make syncs free.
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(None, "run-", CACHE)))

    def start(self, *command: object) -> None:
        with open(self.folder / "log", "ab") as log:
            self.processes.append(self.enter_context(started(command, log.fileno(), log.fileno())))

    def check(self) -> None:
        if any(process.poll() is not None for process in self.processes):
            tail = (self.folder / "log").read_text(errors="replace").splitlines()[-20:]
            raise Failure("\n".join(["a node exited; the nodes' log ends with:", *tail]))

    def wait_until(self, probe: Callable[[], object]) -> None:
        """Repeat `probe` until it returns without an error."""
        deadline = time.monotonic() + STEP_SECONDS
        while time.monotonic() < deadline:
            self.check()
            with suppress(Failure, OSError):
                probe()
                return
            time.sleep(0.2)
        raise Failure(f"the nodes were not ready after {STEP_SECONDS} s")


class Cluster(Nodes):
    """Nodes with four partitions that can be restarted, each with any build.

    Node N listens on `port` + N. A port that the system assigns could be taken by a client while
    its node is down.
    """

    def __init__(self, port: int, size: int = 3) -> None:
        super().__init__()
        self.port = port
        self.ids = range(1, size + 1)
        self.peers = ",".join(f"{node}={self.address(node)}" for node in self.ids)
        self.running: dict[int, subprocess.Popen[bytes]] = {}

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.port + node}"

    def command(self, node: int, programs: Path) -> list[object]:
        own = ["--id", node, "--listen", self.address(node), "--data-dir", self.folder / f"n{node}"]
        formation = ["--peers", self.peers, "--partitions", 4]
        return [programs / "kvnode", *own, *(formation if node in self.ids else [])]

    def start_node(self, node: int, programs: Path, *flags: object) -> None:
        """Return when the node listens, so that no client reaches another program on its port."""
        log = self.folder / "log"
        offset = log.stat().st_size if log.exists() else 0
        self.start(*self.command(node, programs), *flags)
        self.running[node] = self.processes[-1]
        # Releases differ in the word before this text.
        line = f" on {self.address(node)}, data in ".encode()
        self.wait_until(lambda: require(line in log.read_bytes()[offset:], "no listener"))

    def stop_node(self, node: int, how: signal.Signals = signal.SIGTERM) -> None:
        process = self.running.pop(node)
        process.send_signal(how)
        if process.wait(STEP_SECONDS) != (-how if how == signal.SIGKILL else 0):
            self.check()
        self.processes.remove(process)

    def kvctl(self, programs: Path, *words: object) -> list[object]:
        return [programs / "kvctl", *words, "--endpoints", self.peers, "--timeout", "30s"]

    def ask(self, programs: Path, *words: object) -> list[Any]:
        """Run a kvctl command that must succeed, and return its lines of JSON."""
        output = run(*self.kvctl(programs, *words, "--output", "json"))
        return [json.loads(line) for line in output.splitlines()]

    def wait_ready(self, programs: Path) -> None:
        self.wait_until(lambda: self.ask(programs, "health"))


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


@contextmanager
def log_after_failure(cluster: Nodes) -> Iterator[None]:
    try:
        yield
    except Exception:
        lines = (cluster.folder / "log").read_text(errors="replace").splitlines()
        note("\n".join(["the nodes' log ends with:", *lines[-30:]]))
        raise


def timed(name: str, part: Callable[[], None]) -> None:
    began = time.monotonic()
    print(f"== {name}", flush=True)
    part()
    print(f"-- {name}: {time.monotonic() - began:.1f} s", flush=True)


# --- Building ---


def enter_environment(name: str, *packages: str) -> None:
    """Restart this script in the virtual environment ROOT/name, which has these PyPI packages."""
    folder = ROOT / name
    if Path(sys.prefix) == folder:
        return
    marker = folder / "installed"
    if not marker.exists() or marker.read_text() != " ".join(packages):
        run(sys.executable, "-m", "venv", "--clear", folder)
        options = ("--quiet", "--disable-pip-version-check", "--no-compile")
        run(folder / "bin/pip", "install", *options, *packages)
        marker.write_text(" ".join(packages))
    os.execv(folder / "bin/python", [str(folder / "bin/python"), *sys.argv])


def executable(path: Path) -> Path:
    if not path.is_file() or not os.access(path, os.X_OK):
        raise Failure(f"there is no program {path}")
    return path.absolute()


def build(source: Path, name: str, programs: Sequence[str] = PROGRAMS) -> Path:
    note(f"building {name}; the first build takes several minutes")
    script = 'install_dependencies; cd "$1"; for p in "${@:2}"; do'
    shell(script + ' swift build -c release --product "$p"; done', source, *programs)
    return source / ".build/release"


def build_commit(name: str) -> Path:
    """Return the folder with the programs of a commit. The folder's name is the full hash."""
    try:
        commit = run("git", "-C", ROOT, "rev-parse", "--verify", f"{name}^{{commit}}").strip()
    except Failure:
        raise Failure(f"'{name}' is not a commit of this repository; fetch it first") from None
    folder = CACHE / commit
    if not folder.exists():
        with tempfile.TemporaryDirectory(None, "source-", CACHE) as source:
            shell('git -C "$1" archive "$2" | tar -x -C "$3"', ROOT, commit, source)
            built = build(Path(source), name)
            programs = Path(tempfile.mkdtemp(dir=source))
            for program in PROGRAMS:
                shutil.copy(built / program, programs)
            programs.rename(folder)
    return folder
