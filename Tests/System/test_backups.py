"""Backups that are taken during saga transfers and leader kills can be restored.

Each round starts three nodes, takes a backup under load, and restores it into 1, 3 or 5 new nodes.
The restored cluster must have the exact total once its sagas end, must not run a repeated saga ID
again, and must keep or raise every version. Each round first offers a truncated or damaged copy,
which must be refused. With three target nodes, the first restore is interrupted.

At full size, there are 50 rounds.
"""

import itertools
import json
import random
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from System.cluster import Cluster
from System.processes import (
    require,
    run,
    started,
)

ACCOUNTS = [f"account/{number}" for number in range(8)]
BALANCE = 1000
CLIENTS = 4
TARGET_SIZES = (1, 3, 5)
ENDED = ("completed", "compensated")

# A saga's ID, and the words of the kvctl command that runs it.
Transfers = dict[str, list[object]]


def scan(cluster: Cluster, keyspace: str = "default") -> dict[str, Any]:
    return {record["key"]: record for record in cluster.kvctl.json("scan", "-k", keyspace)}


def write_definitions(folder: Path) -> None:
    """Write a plain transfer, and one that also stores a receipt in an ap keyspace."""
    debit = {"keyspace": "default", "key": "${from}", "delta": "-${amount}", "minimum": 0}
    credit = {"keyspace": "default", "key": "${to}", "delta": "${amount}"}
    receipt = {"keyspace": "receipts", "key": "${id}", "value": "${amount}"}
    first = {"name": "debit", "add": debit}
    pivot = {"name": "credit", "pivot": True, "add": credit}
    kinds: dict[str, list[object]] = {
        "cp": [first, {"name": "credit", "add": credit}],
        "ap": [first, pivot, {"name": "receipt", "put": receipt}],
    }
    for kind, steps in kinds.items():
        inputs = ["from", "to", "amount", *(["id"] if kind == "ap" else [])]
        definition = {"name": kind, "inputs": inputs, "steps": steps}
        (folder / f"{kind}.json").write_text(json.dumps(definition))


def transfer(source: Cluster, sent: Transfers, stop: threading.Event) -> None:
    while not stop.is_set():
        kind = random.choice(("cp", "ap"))
        name = f"{kind}-{random.getrandbits(64):x}"
        payer, payee = random.sample(ACCOUNTS, 2)
        inputs = [f"from={payer}", f"to={payee}", f"amount={random.randint(1, 50)}"]
        inputs += [f"id={name}"] if kind == "ap" else []
        sent[name] = [source.folder / f"{kind}.json", *inputs, "--id", name]
        # The outcome does not matter. The restored cluster shows which sagas the backup has.
        source.kvctl.attempt("saga", "start", *sent[name])


def back_up(source: Cluster, backup: Path) -> tuple[Transfers, dict[str, Any]]:
    """Take a backup under load. Return the transfers, and the accounts from before the backup."""
    source.kvctl.json("keyspace", "create", "receipts", "--mode", "ap")
    source.kvctl.json("put", "first", 0, "-k", "receipts")
    for key in [*ACCOUNTS, "unchanged"]:
        source.kvctl.json("put", key, BALANCE)
    write_definitions(source.folder)
    sent: Transfers = {}
    stop = threading.Event()
    with ThreadPoolExecutor(CLIENTS + 1) as pool:
        clients = [pool.submit(transfer, source, sent, stop) for _ in range(CLIENTS)]
        try:
            time.sleep(0.5)
            source.wait_until(lambda: require(source.kvctl.json("saga", "ls"), "no saga"))
            # Each of the three nodes then leads at least one of the four partitions.
            source.wait_balanced()
            before = scan(source)
            victim = random.choice(source.ids)
            delay = random.uniform(-0.3, 0.1)
            command = source.kvctl.command("backup", "create", backup)
            created = pool.submit(run_after, max(0, -delay), command)
            time.sleep(max(0, delay))
            source.stop_node(victim, signal.SIGKILL)
            created.result()
        finally:
            stop.set()
        for client in clients:
            client.result()
    return sent, before


def run_after(seconds: float, command: list[object]) -> None:
    time.sleep(seconds)
    run(*command)


def check_damaged_copy(target: Cluster, backup: Path, truncates: bool) -> None:
    copy = target.folder / "damaged"
    shutil.copytree(backup, copy)
    file = random.choice([file for file in copy.iterdir() if file.stat().st_size > 0])
    content = bytearray(file.read_bytes())
    offset = random.randrange(len(content))
    content[offset] ^= 1 << random.randrange(8)
    file.write_bytes(content[:offset] if truncates else content)
    code, _, errors = target.kvctl.attempt("backup", "restore", copy)
    assert code == 1, f"damage at offset {offset} of {file.name} gave exit code {code}: {errors}"
    is_new = len(target.kvctl.json("keyspace", "ls")) == 1 and not scan(target)
    assert is_new, "a damaged backup changed the cluster"
    target.kvctl.json("health")


def interrupt_restore(target: Cluster, backup: Path) -> None:
    """Kill a restore that waits for a stopped node, because every ap replica needs the rows."""
    target.wait_balanced()
    target.stop_node(1, signal.SIGKILL)
    # This scan waits for the elections, so that the short read below does not have to.
    assert not scan(target), "the target has records before the restore"
    command = target.kvctl.command("backup", "restore", backup)
    with started(command, subprocess.DEVNULL, subprocess.DEVNULL):
        target.wait_until(lambda: require(len(target.kvctl.json("keyspace", "ls")) > 1, "early"))
        time.sleep(0.3)
    code, _, errors = target.kvctl.using(timeout="1s").attempt("get", "unchanged")
    assert code == 5 and "being restored" in errors, f"a read gave exit code {code}: {errors}"
    target.start_node(1)


def check_restored(target: Cluster, sent: Transfers, before: dict[str, Any]) -> int:
    """Check the restored cluster, and return its number of sagas."""

    def states() -> dict[str, str]:
        sagas = target.kvctl.json("saga", "ls", "--limit", len(sent) + 1)
        return {saga["id"]: saga["state"] for saga in sagas}

    target.wait_until(lambda: require(not set(states().values()) - {*ENDED, "stuck"}, "running"))
    sagas, records = states(), scan(target)
    assert sagas and "stuck" not in sagas.values(), f"sagas are missing or stuck: {sagas}"
    total = sum(int(records[key]["value"]) for key in ACCOUNTS)
    assert total == BALANCE * len(ACCOUNTS), f"the balances add up to {total}"
    completed = {name for name, state in sagas.items() if state == "completed"}
    expected = {"first", *(name for name in completed if name.startswith("ap-"))}
    receipts = scan(target, "receipts")
    assert set(receipts) == expected, f"wrong receipts: {set(receipts) ^ expected}"

    for name in itertools.islice(sagas, 5):
        code, _, errors = target.kvctl.attempt("saga", "run", *sent[name])
        assert code == (0 if name in completed else 8), f"repeating {name} gave {code}: {errors}"
    assert scan(target) == records, "a repeated saga ID ran again"

    assert records["unchanged"] == before["unchanged"], "a record's version was not kept"
    for key in ACCOUNTS:
        assert records[key]["version"] >= before[key]["version"], f"{key} has an older version"
        target.kvctl.json("put", key, 0, "--if-version", records[key]["version"])
    highest = max(record["version"] for record in before.values())
    for key, record in scan(target).items():
        is_newer = record["version"] > max(highest, records[key]["version"])
        assert is_newer or key == "unchanged", f"a write to {key} got an old version"
    return len(sagas)


@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=[pytest.mark.full] if n >= 3 else []) for n in range(50)]
)
def test_restore(programs, port, number):
    size = TARGET_SIZES[number % len(TARGET_SIZES)]
    with Cluster(programs, port) as source, Cluster(programs, port + 3, size) as target:
        backup = source.folder / "backup"
        source.start_all()
        sent, before = back_up(source, backup)
        for node in list(source.running):
            source.stop_node(node, signal.SIGKILL)
        target.start_all()
        check_damaged_copy(target, backup, truncates=number % 2 == 0)
        if size == 3:
            interrupt_restore(target, backup)
        target.kvctl.json("backup", "restore", backup)
        sagas = check_restored(target, sent, before)
        code, _, errors = target.kvctl.attempt("backup", "restore", backup)
        assert code == 4, f"a restore into a cluster with data gave exit code {code}: {errors}"
        target.check()
    print(f"{sagas} sagas, target size {size}")
