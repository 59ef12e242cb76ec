"""Loads three nodes with much data, and measures the steps of operating them.

Each result is printed at once, and a failed step does not end the run. The steps run in this order:

  puts             overwrite random records as fast as possible, which gives the capacity
  gets             read random records
  cold-gets      * the same, while the SST files are continually evicted from the page cache
  restart          kill a node, and start it again
  backup           back up all data
  expiry         * let further records expire together, during puts and scans
  delete         * import further records, and remove them with del --prefix
  rolling        * stop each node for 30 s, during puts at a third of the capacity
  replace        * replace a node's disk, during puts at half of the capacity
  busy-join      * add a node, during puts at half of the capacity
  join             add a node to the idle cluster
  restore          restore the backup into a new cluster

etcd skips the steps with a *. If a new node gets no partition, as with --partitions 1, the
replication factor is raised to move a replica to it. Exits with 1 if a step fails. The restarts
under writes and the moves need ss, from the package iproute2.
"""

import argparse
import traceback
from collections.abc import Sequence
from pathlib import Path

from Benchmarks.large_etcd import LargeEtcd
from Benchmarks.large_store import LargeStore
from Benchmarks.large_system import LargeSystem
from System.processes import note

STEPS = (
    *("puts", "gets", "cold-gets", "restart", "backup", "expiry", "delete"),
    *("rolling", "replace", "busy-join", "join", "restore"),
)
DEFAULT_STEPS = "puts,gets,cold-gets,restart,backup,join,restore"


def parse_steps(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(STEPS):
        raise argparse.ArgumentTypeError(f"unknown step '{min(unknown)}'; use {', '.join(STEPS)}")
    return text.split(",")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--system", choices=("cp", "ap", "etcd"), default="cp", help="default: cp")
    add("--steps", type=parse_steps, default=DEFAULT_STEPS, help=f"default: {DEFAULT_STEPS}")
    for flag, default, text in (
        ("--records", 5_000_000, "records with values of 400 bytes"),
        ("--bulk-megabytes", 0, "further data in large values, which load faster; not for etcd"),
        ("--partitions", 32, "partitions of the cluster; not for etcd"),
        ("--move-rate", 0, "limit of a join in MiB/s, or 0 for that of kvnode; not for etcd"),
        ("--limit", 900, "seconds after which a load, a command or a wait fails"),
    ):
        add(flag, type=int, default=default, metavar="N", help=f"{text}; default: {default}")


def run_steps(system: LargeSystem, steps: Sequence[str]) -> list[str]:
    problems = []
    system.load()
    for step in sorted(set(steps), key=STEPS.index):
        measure = getattr(system, step.replace("-", "_"), None)
        if not measure:
            note(f"{system.name} skips the step {step}")
            continue
        system.step = step
        try:
            system.prepare()
            measure()
        # The load is too expensive to lose the remaining steps to any error.
        except Exception:  # noqa: BLE001
            note(f"{traceback.format_exc()}{system.nodes.log_tail()}")
            system.show("FAILED")
            problems.append(f"the step {step} failed")
    return problems


def report(
    programs: Path,
    port: int | None,
    *,
    system: str,
    steps: Sequence[str],
    records: int,
    bulk_megabytes: int,
    partitions: int,
    limit: int,
    move_rate: int = 0,
) -> list[str]:
    with (
        LargeEtcd(records, limit)
        if system == "etcd"
        else LargeStore(
            system, records, limit, programs, port, partitions, bulk_megabytes, move_rate
        )
    ) as measured:
        return run_steps(measured, steps)
