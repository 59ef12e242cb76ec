#!/usr/bin/env python3
"""Checks backups that are taken during saga transfers and leader kills, by restoring each one.

Each round starts three nodes, takes a backup under load, and restores it into 1, 3 or 5 new nodes.
The restored cluster must have the exact total once its sagas end, must not run a repeated saga ID
again, and must keep or raise every version. Each round first offers a truncated or damaged copy,
which must be refused. With three target nodes, the first restore is interrupted. Exits with 0 if
the check passes, and with 1 otherwise.
"""

import argparse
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

from common import Cluster, attempt, executable, require, run, run_script, started

ACCOUNTS = [f"account/{number}" for number in range(8)]
BALANCE = 1000
CLIENTS = 4
TARGET_SIZES = (1, 3, 5)
ENDED = ("completed", "compensated")

# A saga's ID, and the words of the kvctl command that runs it.
Transfers = dict[str, list[object]]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    parser.add_argument("--backups", type=int, default=50, help="number of rounds (default: 50)")
    parser.add_argument(
        "--port", type=int, default=17700, help="first of eight loopback ports (default: 17700)"
    )
    options = parser.parse_args()
    if options.backups < 1:
        parser.error("--backups must be at least 1")
    return options


def start(cluster: Cluster, programs: Path) -> None:
    for node in cluster.ids:
        cluster.start_node(node, programs)
    cluster.wait_ready(programs)


def scan(cluster: Cluster, programs: Path, keyspace: str = "default") -> dict[str, Any]:
    return {record["key"]: record for record in cluster.ask(programs, "scan", "-k", keyspace)}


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


def transfer(source: Cluster, programs: Path, sent: Transfers, stop: threading.Event) -> None:
    while not stop.is_set():
        kind = random.choice(("cp", "ap"))
        name = f"{kind}-{random.getrandbits(64):x}"
        payer, payee = random.sample(ACCOUNTS, 2)
        inputs = [f"from={payer}", f"to={payee}", f"amount={random.randint(1, 50)}"]
        inputs += [f"id={name}"] if kind == "ap" else []
        sent[name] = [source.folder / f"{kind}.json", *inputs, "--id", name]
        # The outcome does not matter. The restored cluster shows which sagas the backup has.
        attempt(*source.kvctl(programs, "saga", "start", *sent[name]))


def back_up(source: Cluster, programs: Path, backup: Path) -> tuple[Transfers, dict[str, Any]]:
    """Take a backup under load. Return the transfers, and the accounts from before the backup."""
    source.ask(programs, "keyspace", "create", "receipts", "--mode", "ap")
    source.ask(programs, "put", "first", 0, "-k", "receipts")
    for key in [*ACCOUNTS, "unchanged"]:
        source.ask(programs, "put", key, BALANCE)
    write_definitions(source.folder)
    sent: Transfers = {}
    stop = threading.Event()
    with ThreadPoolExecutor(CLIENTS + 1) as pool:
        clients = [pool.submit(transfer, source, programs, sent, stop) for _ in range(CLIENTS)]
        try:
            time.sleep(0.5)
            before = scan(source, programs)
            # Each of the three nodes leads at least one of the four partitions.
            victim = random.choice(source.ids)
            delay = random.uniform(-0.3, 0.1)
            command = source.kvctl(programs, "backup", "create", backup)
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


def check_damaged_copy(target: Cluster, programs: Path, backup: Path, truncates: bool) -> None:
    copy = target.folder / "damaged"
    shutil.copytree(backup, copy)
    file = random.choice([file for file in copy.iterdir() if file.stat().st_size > 0])
    content = bytearray(file.read_bytes())
    offset = random.randrange(len(content))
    content[offset] ^= 1 << random.randrange(8)
    file.write_bytes(content[:offset] if truncates else content)
    code, _, errors = attempt(*target.kvctl(programs, "backup", "restore", copy))
    require(code == 1, f"damage at offset {offset} of {file.name} gave exit code {code}: {errors}")
    is_new = len(target.ask(programs, "keyspace", "ls")) == 1 and not scan(target, programs)
    require(is_new, "a damaged backup changed the cluster")
    target.ask(programs, "health")


def interrupt_restore(target: Cluster, programs: Path, backup: Path) -> None:
    """Kill a restore that waits for a stopped node, because every ap replica needs the rows."""
    target.stop_node(1, signal.SIGKILL)
    command = target.kvctl(programs, "backup", "restore", backup)
    with started(command, subprocess.DEVNULL, subprocess.DEVNULL):
        target.wait_until(lambda: require(len(target.ask(programs, "keyspace", "ls")) > 1, "early"))
        time.sleep(0.3)
    get = [programs / "kvctl", "get", "unchanged", "--endpoints", target.peers, "--timeout", "1s"]
    code, _, errors = attempt(*get)
    require(code == 5 and "being restored" in errors, f"a read gave exit code {code}: {errors}")
    target.start_node(1, programs)


def check_restored(target: Cluster, programs: Path, sent: Transfers, before: dict[str, Any]) -> int:
    """Check the restored cluster, and return its number of sagas."""

    def states() -> dict[str, str]:
        sagas = target.ask(programs, "saga", "ls", "--limit", len(sent) + 1)
        return {saga["id"]: saga["state"] for saga in sagas}

    target.wait_until(lambda: require(not set(states().values()) - {*ENDED, "stuck"}, "running"))
    sagas, records = states(), scan(target, programs)
    require(sagas and "stuck" not in sagas.values(), f"sagas are missing or stuck: {sagas}")
    total = sum(int(records[key]["value"]) for key in ACCOUNTS)
    require(total == BALANCE * len(ACCOUNTS), f"the balances add up to {total}")
    completed = {name for name, state in sagas.items() if state == "completed"}
    expected = {"first", *(name for name in completed if name.startswith("ap-"))}
    receipts = scan(target, programs, "receipts")
    require(set(receipts) == expected, f"wrong receipts: {set(receipts) ^ expected}")

    for name in itertools.islice(sagas, 5):
        code, _, errors = attempt(*target.kvctl(programs, "saga", "run", *sent[name]))
        require(code == (0 if name in completed else 8), f"repeating {name} gave {code}: {errors}")
    require(scan(target, programs) == records, "a repeated saga ID ran again")

    require(records["unchanged"] == before["unchanged"], "a record's version was not kept")
    for key in ACCOUNTS:
        require(records[key]["version"] >= before[key]["version"], f"{key} has an older version")
        target.ask(programs, "put", key, 0, "--if-version", records[key]["version"])
    highest = max(record["version"] for record in before.values())
    for key, record in scan(target, programs).items():
        is_newer = record["version"] > max(highest, records[key]["version"])
        require(is_newer or key == "unchanged", f"a write to {key} got an old version")
    return len(sagas)


def check_round(number: int, programs: Path, port: int) -> None:
    size = TARGET_SIZES[number % len(TARGET_SIZES)]
    with Cluster(port - 1) as source, Cluster(port + 2, size) as target:
        backup = source.folder / "backup"
        start(source, programs)
        sent, before = back_up(source, programs, backup)
        for node in list(source.running):
            source.stop_node(node, signal.SIGKILL)
        start(target, programs)
        check_damaged_copy(target, programs, backup, truncates=number % 2 == 0)
        if size == 3:
            interrupt_restore(target, programs, backup)
        target.ask(programs, "backup", "restore", backup)
        sagas = check_restored(target, programs, sent, before)
        code, _, errors = attempt(*target.kvctl(programs, "backup", "restore", backup))
        require(code == 4, f"a restore into a cluster with data gave exit code {code}: {errors}")
        target.check()
    print(f"backup {number + 1}: {sagas} sagas, target size {size}", flush=True)


def main() -> None:
    options = parse_arguments()
    programs = options.bin.resolve()
    for name in ("kvnode", "kvctl"):
        executable(programs / name)
    for number in range(options.backups):
        check_round(number, programs, options.port)
    print("PASS")


if __name__ == "__main__":
    run_script("deploy/check-backups", main)
