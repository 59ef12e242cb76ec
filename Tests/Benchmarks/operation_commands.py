"""The rows of the section `operations` that compare a command of kvctl with one of etcdctl."""

import json
import random
import time
from collections.abc import Callable
from functools import partial

from Benchmarks import sizes
from Benchmarks.loads import distinct_value
from Benchmarks.operation_rows import key
from Benchmarks.other_systems import Etcd
from Benchmarks.section_run import Run, Side, cpu_meter, settle
from Benchmarks.store import Store
from System.processes import HOST, require
from System.processes import run as run_program

# Each round runs the commands in this order, so that it leaves the keys as it has found them.
TITLES = ("`del --prefix`", "`import`", "`scan --count`", "`export`")
Commands = list[Callable[[], object]]


def kvctl_commands(store: Store) -> Commands:
    kvctl, path = store.cluster.kvctl, store.cluster.folder / "import.jsonl"
    with path.open("w") as file:
        for number in random.Random(0).sample(range(sizes.KEYS), sizes.KEYS):
            record = {"key": key(number), "value": distinct_value(sizes.VALUE_BYTES)}
            print(json.dumps(record), file=file)

    def counting(*words: str) -> None:
        count = kvctl.run(*words)
        require(int(count) == sizes.KEYS, f"kvctl {words[0]} has counted {count}")

    return [
        partial(counting, "del", "--prefix", "key-"),
        partial(kvctl.run, "import", path),
        partial(counting, "scan", "key-", "--count"),
        partial(kvctl.run, "export", "--prefix", "key-"),
    ]


def etcdctl_commands(etcd: Etcd) -> Commands:
    """etcdctl has no import, so the load generator stores the keys."""
    program = etcd.program.with_name("etcdctl")
    flags = (f"--endpoints={HOST}:{etcd.ports[0]}", "--command-timeout=1m")
    etcdctl = partial(run_program, program, *flags)
    return [
        partial(etcdctl, "del", "key-", "--prefix"),
        partial(etcd.store_keys, "cp", sizes.KEYS),
        # etcdctl 3.4 has no --count-only, but every reply has the count of the whole range.
        partial(etcdctl, "get", "key-", "--prefix", "--keys-only", "--limit=1", "--write-out=json"),
        partial(etcdctl, "get", "key-", "--prefix", "--write-out=json"),
    ]


def compare(run: Run, interface: str, stores: list[Store], etcd: Etcd) -> None:
    """Record each command as one operation for each key."""
    commands: dict[Side, Commands] = {store: kvctl_commands(store) for store in stores}
    commands[etcd] = etcdctl_commands(etcd)
    for system in run.turns(list(commands)):
        for title, command in zip(TITLES, commands[system]):
            began, used = time.monotonic(), cpu_meter(run.clusters[system])
            command()
            seconds = time.monotonic() - began
            settle(run.clusters[system])
            figures = dict.fromkeys(("p50_us", "p99_us", "max_us"), 1e6 * seconds)
            figures |= {"ops_per_s": sizes.KEYS / seconds, "cpu_us": 1e6 * sum(used()) / sizes.KEYS}
            run.results[system.name, f"{interface}: {title}"].append(figures)
