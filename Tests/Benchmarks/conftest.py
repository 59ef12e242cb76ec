"""Runs the benchmarks with tiny sizes. The tests check the form of each result, never a speed."""

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from Benchmarks import bench as command
from Benchmarks.other_systems import build_etcdload
from System.tools import installing, skip_outside_ci, valkey_server

SHORT_SIZES = {
    "sizes.KEYS": 200,
    "sizes.CACHED_KEYS": 20,
    "sizes.REPORT_ROUNDS": 1,
    "sizes.REPORT_SECONDS": 0.5,
    "sizes.WARMUP_SECONDS": 0,
    "sizes.REPORT_WARMUP_SECONDS": 0,
    "front_end_loads.WARMUP_REQUESTS": 200,
    "instructions.COUNTED_KEYS": 20,
    "instructions.COUNTED_OPERATIONS": 100,
    "instructions.COUNTED_SCRAPES": 1,
    "instructions.SEAL_SECONDS": 0,
    "instructions.IDLE_SECONDS": 0.3,
    "instructions.PUT_RATES": {"put:1": 1000},
    "section_run.CACHE_WARMUP_CLIENTS": 8,
    "section_run.CACHE_WARMUP_SECONDS": 0.2,
    "section_run.SETTLE_WINDOW_SECONDS": 0.01,
    "section_run.SETTLE_LIMIT_SECONDS": 0,
    "sections.IDLE_DELAY_SECONDS": 0,
    "sections.CLIENT_SHAPES": ((4, 1),),
    "sections.SHARES_OF_CAPACITY": (0.5, 1.3),
    "sections.LARGE_KEYS": 200,
    "sections.CLUSTER_SHAPES": ((3, 32), (5, 4)),
    "sections.WORKER_COUNTS": (1, 2),
    "sections.SATURATING_CLIENTS": 8,
    "backup.IDLE_SECONDS": 0.1,
    "backup.WRITE_SECONDS": 0.3,
    "etcd_api.CLIENTS": 2,
    "etcd_api.CONNECTIONS": 1,
    "etcd_api.LARGE_LIST_KEYS": 100,
    "failures.FAILOVER_RATE": 100,
    "large_store.REMOVED_RECORDS": 100,
    "large_store.STOP_SECONDS": 0.5,
    "large_store.WINDOW_SECONDS": 0.3,
    "large_store.EXPIRY_SECONDS": 0.6,
    "large_system.CLIENTS": 8,
    "large_system.PUT_SECONDS": 0.5,
    "large_system.GET_SECONDS": 0.5,
    "hints_under_load.CAPACITY_SECONDS": 0.3,
    "operation_rows.CLIENTS": 4,
    "operation_rows.FEW_CLIENTS": 2,
    "operation_rows.LONG_RANGE": 100,
    "operation_rows.COUNTED_RANGE": 100,
    "operation_rows.ELEMENTS": 200,
    "scripts.OPERATIONS": 50,
    "overload.MEGABITS": (0, 10),
    "overload.MINIMUM_GOODPUT": {0.5: 0, 2: 0},
    "overload.CAPACITY_SECONDS": 0.3,
    "overload.RECOVERY_SECONDS": 0.2,
    "overload.ROUNDS": 1,
    "overload.SECONDS": 0.3,
    "overload.WARMUP_SECONDS": 0,
    "redis_port.CLIENTS": 2,
    "redis_sizes.GROWTH": 10,
    "redis_sizes.JOBS_PER_ELEMENT": 50,
    "redis_sizes.ROUNDS": 1,
    "redis_sizes.BATCH": 3,
    "redis_sizes.RECLAIM_SECONDS": 0,
}


@pytest.fixture(autouse=True)
def short_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in SHORT_SIZES.items():
        monkeypatch.setattr(f"Benchmarks.{name}", value)


@pytest.fixture
def bench(
    programs: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Callable[..., str]:
    """Return a function that runs deploy/bench in this process, and returns its output."""

    def run(*words: object) -> str:
        monkeypatch.setattr(sys, "argv", [str(w) for w in ("bench", "--bin", programs, *words)])
        command.main()
        return capsys.readouterr().out

    return run


@pytest.fixture(scope="session")
def etcdload() -> Path:
    with installing():
        return build_etcdload()


@pytest.fixture(scope="session")
def valkey() -> Path:
    return valkey_server() or skip_outside_ci("put valkey-server or micromamba on the PATH")
