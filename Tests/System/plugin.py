"""The options, fixtures and hooks that pytest.ini adds to pytest."""

import os
import signal
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from System import tools
from System.builds import PROGRAMS, build_commit, executable
from System.processes import CACHE, ENVIRONMENT, Failure, Nodes

# The commits of the releases, newest first. The short form upgrades only from the first two.
RELEASES = ("6f696813", "5b965be7", "898219cf", "b4924f01", "1ddabd9", "e36daf3")
PORTS_PER_MODULE = 100
INTERRUPTS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def caller_path(text: str) -> Path:
    """Resolve a path in the directory from which the script `run` was called."""
    return Path(os.environ.get("CALLER_DIRECTORY", ""), text).resolve()


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("kvstore").addoption
    add("--bin", type=caller_path, metavar="DIR", help="the programs to check")
    add("--short", action="store_true", help="run the short form of each check, as CI does")
    add("--prepare", action="store_true", help="only install tools and build earlier releases")
    add("--old", metavar="COMMIT|DIR", help="upgrade only from this commit or from these programs")
    add("--workers", type=int, metavar="N", help="the workers of each node; not for upgrades")
    add("--seed", type=int, default=1, help="seed of bit flips and of random requests")
    add("--port", type=int, default=20000, help="first of 9,000 loopback ports (default: 20000)")
    add("--keyspace-mib", type=int, metavar="N", help="the size for test_etcd_size.py")
    add("--packages", type=caller_path, metavar="DIR", help="the output of deploy/package")
    add(
        "--debian-root",
        type=caller_path,
        default=CACHE / "debian",
        metavar="DIR",
        help="the system for --packages, which is created if it is missing and is never changed",
    )


def pytest_configure(config: pytest.Config) -> None:
    def interrupt(*_: object) -> None:
        """End the run once, so that a second signal cannot keep the nodes from being killed."""
        for number in INTERRUPTS:
            signal.signal(number, lambda *_: None)
        raise KeyboardInterrupt

    CACHE.mkdir(exist_ok=True)
    # The checks of memory must not depend on the size of this machine.
    ENVIRONMENT["KVNODE_CACHE_PERCENT"] = "0"
    if config.option.workers:
        ENVIRONMENT["KVNODE_WORKERS"] = str(config.option.workers)
    for number in INTERRUPTS:
        signal.signal(number, interrupt)


# --- Selection and preparation ---


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    option = metafunc.config.option
    if "old_programs" in metafunc.fixturenames:
        mark = metafunc.definition.get_closest_marker("release")
        known = mark.args if mark else RELEASES[: 2 if option.short else None]
        releases = [option.old] if option.old else known
        metafunc.parametrize("old_programs", releases, indirect=True)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    excluded = {"full"} if config.option.short else set()
    excluded |= set() if config.option.packages else {"needs_packages"}
    deselected = [item for item in items if any(map(item.get_closest_marker, excluded))]
    config.hook.pytest_deselected(items=deselected)
    items[:] = [item for item in items if item not in deselected]


def earlier_build(config: pytest.Config, release: str) -> Path:
    if caller_path(release).is_dir():
        return caller_path(release)
    return build_commit(release, is_optimized=not config.option.short)


def prepare(config: pytest.Config, items: list[pytest.Item]) -> None:
    marks = [mark for item in items for mark in item.iter_markers()]
    names = {mark.name for mark in marks}
    with tools.installing():
        if packages := {name for mark in marks if mark.name == "debian" for name in mark.args}:
            tools.install_debian(sorted(packages))
        for package in {mark.args[0] for mark in marks if mark.name == "unpacked"}:
            tools.unpacked(package)
        for name in {mark.args[0] for mark in marks if mark.name == "conda"}:
            tools.conda_programs(name)
        if "etcd" in names:
            tools.etcd_programs()
        if names & {"etcd", "pypi"}:
            tools.use_virtual_environment(config.option.short)
        if "valkey" in names:
            tools.valkey_server()
    for item in items:
        if hasattr(item, "callspec") and "old_programs" in item.callspec.params:
            earlier_build(config, item.callspec.params["old_programs"])


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Prepare before the first test, so that no installation competes with a timed check."""
    if not session.config.option.collectonly and not session.testsfailed:
        try:
            prepare(session.config, session.items)
        except Failure as failure:
            pytest.exit(str(failure), returncode=1)
    return True if session.config.option.prepare else None


# --- Clusters that a fixture owns ---


def clusters(item: pytest.Item) -> list[Nodes]:
    return [value for value in getattr(item, "funcargs", {}).values() if isinstance(value, Nodes)]


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a test that has otherwise passed if a node has exited."""
    for cluster in clusters(item):
        cluster.check()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    report = (yield).get_result()
    if report.failed:
        report.sections += [("Nodes", cluster.log_tail()) for cluster in clusters(item)]


# --- Fixtures ---


@pytest.fixture(scope="session")
def programs(pytestconfig: pytest.Config) -> Path:
    return executable(pytestconfig.option.bin / "kvnode").parent


@pytest.fixture
def old_programs(request: pytest.FixtureRequest) -> Path:
    folder = earlier_build(request.config, request.param)
    for name in PROGRAMS:
        executable(folder / name)
    return folder


@pytest.fixture(scope="session")
def is_short(pytestconfig: pytest.Config) -> bool:
    return bool(pytestconfig.option.short)


@pytest.fixture(scope="session")
def seed(pytestconfig: pytest.Config) -> int:
    return int(pytestconfig.option.seed)


@pytest.fixture(scope="module")
def port(request: pytest.FixtureRequest) -> int:
    """The first of the module's own ports, so that different modules can run at the same time.

    A port that the system assigns could be taken by a client while its node is down.
    """
    modules = sorted(request.path.parent.glob("test_*.py"))
    return int(request.config.option.port) + PORTS_PER_MODULE * modules.index(request.path)
