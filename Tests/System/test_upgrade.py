#!/usr/bin/env python3
"""Upgrade three nodes from an earlier release to the working tree under load.

  deploy/check-upgrade 1ddabd9

The nodes are drained and restarted one at a time. They are upgraded under a hold, rolled back,
upgraded again and finalized. The earlier kvnode must then refuse a data directory and be unable to
join. A release that cannot drain a node is upgraded once, with all nodes and clients stopped.

The clients of both builds run at every stage, and none of their calls may fail. The histories of a
cp keyspace and of an ap keyspace at quorum must be linearizable. The accounts must match the saga
transfers, a counter must match the client sessions that added to it, and 'kvctl verify' must pass.

Builds and the nodes' data are kept in .build-bench. After a failure, the nodes' log and the
histories are copied to .build-bench/check-upgrade. The exit code is 1 if a check failed, and 2 for
a usage error.
"""

import argparse
import itertools
import json
import random
import shutil
import socket
import struct
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path

from common import (
    CACHE,
    PROGRAMS,
    ROOT,
    STEP_SECONDS,
    Cluster,
    Failure,
    attempt,
    build,
    build_commit,
    executable,
    note,
    require,
    run,
    run_script,
)

KEYSPACES = {"cp": "default", "ap": "registers-ap"}
REGISTERS = 2
ACCOUNTS = 4
OPENING_BALANCE = 100
# A partition keeps 4,096 client sessions, so this many cause evictions.
SESSIONS = 4200
SESSION_BATCH = 100
# Each client that runs kvctl completes this many calls in every state of the cluster.
CALLS_PER_STAGE = 5
PAUSE_SECONDS = 0.2
# Without a hold, the cluster version rises within a few seconds. A join also takes less than this.
OBSERVATION_SECONDS = 10


@cache
def offers(programs: Path, command: str) -> bool:
    return f"\n  {command} " in run(programs / "kvctl", "--help")


class Workload:
    """The clients, and the results that they have seen."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.histories: dict[str, list[dict[str, object]]] = {mode: [] for mode in KEYSPACES}
        self.transfers: list[tuple[int, int, int]] = []
        self.calls: Counter[str] = Counter()
        self.clients: dict[str, Future[None]] = {}
        self.numbers = itertools.count(1)
        # The clients of release 1ddabd9 accept no bounds on inputs.
        example = json.loads((ROOT / "examples/sagas/transfer.json").read_text())
        self.definition = cluster.folder / "transfer.json"
        self.definition.write_text(json.dumps({**example, "inputs": ["from", "to", "amount"]}))

    def prepare(self, programs: Path) -> None:
        """Create the keyspace and the accounts that only a release with sagas can use."""
        self.cluster.ask(programs, "keyspace", "create", KEYSPACES["ap"], "--mode", "ap")
        for account in range(ACCOUNTS):
            self.cluster.ask(programs, "put", f"account/{account}", OPENING_BALANCE)

    @contextmanager
    def running(self, builds: dict[str, Path]) -> Iterator[None]:
        calls: dict[str, Callable[[], None]] = {}
        for age, programs in builds.items():
            has_sagas = offers(programs, "saga run")
            for mode in KEYSPACES if has_sagas else ["cp"]:
                process = next(self.numbers)
                calls[f"{age} {mode} register"] = partial(self.register, programs, mode, process)
                calls[f"{age} {mode} kvbench"] = partial(self.bench, programs, mode)
            if has_sagas:
                calls[f"{age} saga"] = partial(self.transfer, programs)
        stopped = threading.Event()

        def repeat(name: str) -> None:
            while not stopped.wait(PAUSE_SECONDS):
                calls[name]()
                self.calls[name] += 1

        with ThreadPoolExecutor(len(calls)) as pool:
            self.clients = {name: pool.submit(repeat, name) for name in calls}
            try:
                self.advance()
                yield
            finally:
                stopped.set()
        self.raise_failure()

    def raise_failure(self) -> None:
        for name, client in self.clients.items():
            if client.done() and client.exception():
                raise Failure(f"a call of the client '{name}' failed: {client.exception()}")

    def advance(self) -> None:
        """Wait until the clients have used the cluster in its present state."""
        goals = {n: self.calls[n] + CALLS_PER_STAGE for n in self.clients if "kvbench" not in n}
        while any(self.calls[name] < goal for name, goal in goals.items()):
            self.raise_failure()
            self.cluster.check()
            time.sleep(PAUSE_SECONDS)

    def register(self, programs: Path, mode: str, process: int) -> None:
        key, value = f"register/{random.randrange(REGISTERS)}", str(next(self.numbers))
        op = random.choice(["read", "write", "cas"] if mode == "cp" else ["read", "write"])
        entry: dict[str, object] = {"process": process, "op": op, "key": key, "value": value}
        words: list[object] = ["get", key] if op == "read" else ["put", key, value]
        if op == "cas":
            seen = (e["value"] for e in reversed(self.histories[mode]) if e["key"] == key)
            entry["expected"] = next(seen, None) or "0"
            words = ["cas", key, entry["expected"], value]
        words += ["-k", KEYSPACES[mode], "-o", "json"]
        words += ["--consistency", "quorum"] if mode == "ap" else []
        entry["start_ns"] = time.monotonic_ns()
        code, output, errors = attempt(*self.cluster.kvctl(programs, *words))
        entry["end_ns"] = time.monotonic_ns()
        # An absent key and a failed comparison are results, not failures.
        is_result = code == 0 or (op, code) in (("read", 3), ("cas", 4))
        require(is_result, f"{op} exited with {code}: {errors}")
        if op == "read":
            entry["value"] = json.loads(output)["value"] if code == 0 else None
        self.histories[mode].append({**entry, "ok": code != 4})

    def transfer(self, programs: Path) -> None:
        source, target = random.sample(range(ACCOUNTS), 2)
        amount = random.randint(1, OPENING_BALANCE)
        words = ["saga", "run", self.definition]
        words += [f"from={source}", f"to={target}", f"amount={amount}"]
        code, output, errors = attempt(*self.cluster.kvctl(programs, *words))
        # The code 8 reports a transfer that was compensated for lack of funds.
        require(code in (0, 8), f"saga run exited with {code}: {output}{errors}")
        if code == 0:
            self.transfers.append((source, target, amount))

    def bench(self, programs: Path, mode: str) -> None:
        """Unlike kvctl, kvbench has open connections and calls in flight when a node stops."""
        flags = ["--op", "mixed", "--keys", 20, "--clients", 1, "--conns", 1, "--warmup", 0]
        flags += ["--seconds", 5, "--timeout", "30s", "-k", KEYSPACES[mode]]
        flags += ["--mode", mode, "--rate", 40] if offers(programs, "saga run") else []
        _, output, errors = attempt(programs / "kvbench", "--endpoints", self.cluster.peers, *flags)
        require(output and json.loads(output)["failed"] == 0, output + errors)

    def check(self, programs: Path) -> None:
        for mode, history in self.histories.items():
            file = self.cluster.folder / f"{mode}.jsonl"
            file.write_text("".join(json.dumps(entry) + "\n" for entry in history))
            run(programs / "jepsen-lite", "check", file, "--model", "register")
            print(f"{mode}: {len(history)} register operations are linearizable")
        expected = [OPENING_BALANCE] * ACCOUNTS
        for source, target, amount in self.transfers:
            expected[source] -= amount
            expected[target] += amount
        found = [int(line["value"]) for line in self.cluster.ask(programs, "scan", "account/")]
        require(found == expected, f"the balances are {found} instead of {expected}")
        print(f"sagas: {len(self.transfers)} transfers conserve the total of {sum(found)}")


class Sessions:
    """Client sessions that each add 1 to the same counter and are never ended.

    The requests are those of docs/reference/protocol.md, because starting kvctl for each session
    would take minutes, and kvctl ends its session.
    """

    KEY = b"sessions"

    def __init__(self, cluster: Cluster, programs: Path) -> None:
        self.cluster, self.programs = cluster, programs
        self.count = 0
        self.latest: list[bytes] = []

    def add(self, count: int) -> None:
        # A retry must have no effect, even if another build executed the first attempt.
        self.execute(self.latest)
        goal, deadline = self.count + count, time.monotonic() + STEP_SECONDS
        while self.count < goal:
            require(time.monotonic() < deadline, "the partition accepts no new client sessions")
            self.latest = [self.request() for _ in range(SESSION_BATCH)]
            self.count += self.execute(self.latest)
        found = int(self.cluster.ask(self.programs, "get", self.KEY.decode())[0]["value"])
        require(found == self.count, f"{self.count} client sessions added {found} to a counter")

    def request(self) -> bytes:
        session = struct.pack(">4Q", time.time_ns() // 1_000_000, random.getrandbits(64), 1, 1)
        key = struct.pack(">IH", 1, len(self.KEY)) + self.KEY
        return b"\x01\x04\x00\x01\x03" + session + key + struct.pack(">3q", 1, 0, 1 << 62)

    def execute(self, requests: list[bytes]) -> int:
        """Repeat the requests until one leader has evaluated all. Return how many took effect."""
        responses: list[bytes] = []

        def send_to_leader() -> None:
            leader = self.cluster.ask(self.programs, "where", self.KEY.decode())[0]["leader"]
            require(leader, "the partition has no leader")
            responses[:] = self.exchange(leader, requests)
            require(all(response[0] == 0 for response in responses), "a request failed")

        self.cluster.wait_until(send_to_leader)
        # The result follows the receipt. It is "added" or "session expired".
        results = Counter(response[30] for response in responses)
        require(results.keys() <= {3, 8}, f"unexpected kinds of result: {dict(results)}")
        return results[3]

    def exchange(self, node: int, requests: list[bytes]) -> list[bytes]:
        address = ("127.0.0.1", self.cluster.port + node)
        with socket.create_connection(address, 30) as link, link.makefile("rb") as frames:

            def send(kind: int, stream: int, payload: bytes) -> None:
                link.sendall(struct.pack(">IBBHI", len(payload) + 8, 1, kind, 0, stream) + payload)

            def receive(kind: int) -> bytes:
                frame = frames.read(int.from_bytes(frames.read(4), "big"))
                require(frame[1:2] == bytes([kind]), f"node {node} closed the connection")
                return frame[8:]

            send(1, 0, struct.pack(">BHH33xI4x", 0, 7, 7, 4 << 20))
            receive(1)
            for stream, request in enumerate(requests, 1):
                send(2, stream, request)
            return [receive(3) for _ in requests]


class Upgrade:
    def __init__(self, cluster: Cluster, old: Path, new: Path) -> None:
        self.cluster, self.old, self.new = cluster, old, new
        self.workload = Workload(cluster)
        self.sessions = Sessions(cluster, new)

    def run(self) -> None:
        for node in self.cluster.ids:
            self.cluster.start_node(node, self.old)
        self.cluster.wait_ready(self.old)
        is_rolling = offers(self.old, "members drain")
        if not is_rolling:
            self.upgrade_offline()
        self.workload.prepare(self.old if is_rolling else self.new)
        with self.workload.running({"old": self.old, "new": self.new}):
            self.sessions.add(SESSIONS)
            changes_formats = self.upgrade_and_roll_back() if is_rolling else True
            self.finalize()
            if changes_formats:
                self.expect_refusals()
            self.sessions.add(SESSIONS)
            self.workload.advance()
        self.cluster.ask(self.old, "health")
        self.workload.check(self.new)
        print(f"client sessions: each of {self.sessions.count} took effect once")
        print(run(*self.cluster.kvctl(self.new, "verify")), end="")
        print("no call failed")

    def upgrade_offline(self) -> None:
        note("upgrading with all nodes stopped")
        with self.workload.running({"old": self.old}):
            self.workload.advance()
        for node in self.cluster.ids:
            self.cluster.stop_node(node)
        for node in self.cluster.ids:
            self.cluster.start_node(node, self.new)
        self.cluster.wait_ready(self.new)

    def upgrade_and_roll_back(self) -> bool:
        """End with all nodes upgraded under a hold. Return whether the version is yet to rise."""
        before = self.status(self.old)["cluster_version"] if offers(self.old, "upgrade hold") else 1
        for node in self.cluster.ids:
            self.restart(node, self.new, "--upgrade-hold")
        self.expect_held(before)
        for node in self.cluster.ids:
            self.restart(node, self.old)
        self.restart(1, self.new)
        changes_formats = self.status(self.new)["newest_version"] != before
        if changes_formats:
            code = attempt(*self.cluster.kvctl(self.new, "upgrade", "finalize"))[0]
            require(code != 0, "finalize succeeded although two nodes run the earlier release")
        self.cluster.ask(self.new, "upgrade", "hold")
        for node in self.cluster.ids[1:]:
            self.restart(node, self.new)
        self.expect_held(before)
        return changes_formats

    def status(self, programs: Path) -> dict[str, object]:
        return dict(self.cluster.ask(programs, "upgrade", "status")[0])

    def expect_held(self, version: object) -> None:
        time.sleep(OBSERVATION_SECONDS)
        status = self.status(self.new)
        require(status["held"] and status["cluster_version"] == version, f"no hold: {status}")

    def finalize(self) -> None:
        note("finalizing")
        self.cluster.ask(self.new, "upgrade", "finalize")
        status = self.status(self.new)
        is_raised = status["cluster_version"] == status["newest_version"] and not status["held"]
        require(is_raised, f"finalize did not raise the cluster version: {status}")
        self.workload.advance()

    @contextmanager
    def stopped(self, node: int, programs: Path, *flags: object) -> Iterator[None]:
        """Drain and stop a node, and start it with `programs` when the context exits."""
        self.cluster.ask(self.new, "members", "drain", node, "--wait", "2m")
        self.cluster.stop_node(node)
        self.workload.advance()
        yield
        self.cluster.start_node(node, programs, *flags)
        self.cluster.wait_ready(self.new)
        self.cluster.ask(self.new, "members", "undrain", node)
        self.workload.advance()

    def restart(self, node: int, programs: Path, *flags: object) -> None:
        note(f"restarting node {node} with the {'new' if programs is self.new else 'old'} build")
        with self.stopped(node, programs, *flags):
            self.sessions.add(SESSION_BATCH)
        self.sessions.add(5 * SESSION_BATCH)

    def expect_refusals(self) -> None:
        note("starting the old build on an upgraded data directory")
        with self.stopped(3, self.new):
            code, _, errors = attempt(*self.cluster.command(3, self.old), seconds=60)
            require(code == 1, f"the old kvnode exited with {code} instead of 1: {errors}")
            print("data directory refused:", errors.splitlines()[-1])
        if "--join" not in run(self.old / "kvnode", "--help"):
            return
        note("joining with the old build")
        command = [*self.cluster.command(4, self.old), "--join", self.cluster.address(1)]
        try:
            errors = attempt(*command, seconds=OBSERVATION_SECONDS)[2]
        except subprocess.TimeoutExpired as expired:
            errors = (expired.stderr or b"").decode(errors="replace")
        refusals = [line for line in errors.splitlines() if "cluster version" in line]
        require(refusals, f"the old build was not refused for its version: {errors}")
        print("join refused:", refusals[0])
        # A join starts with the request of 'kvctl members add', which old clients may still send.
        # The ID can therefore be reserved, but no data directory may be registered for it.
        for member in self.cluster.ask(self.new, "members")[len(self.cluster.ids) :]:
            require(member["incarnation"] is None, f"the old build joined: {member}")
            self.cluster.ask(self.new, "members", "remove", member["id"])
        self.cluster.wait_ready(self.new)


def main() -> None:
    parser = argparse.ArgumentParser(
        "deploy/check-upgrade",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add, old = parser.add_argument, parser.add_mutually_exclusive_group(required=True).add_argument
    old("commit", nargs="?", metavar="COMMIT", help="the release to upgrade from")
    old("--old-bin", type=Path, metavar="DIR", help="upgrade from the programs in DIR")
    add("--bin", type=Path, metavar="DIR", help="use the programs in DIR instead of building them")
    add("--port", type=int, default=18800, metavar="N", help="use N+1 to N+4; default: 18800")
    options = parser.parse_args()
    needed = (*PROGRAMS, "jepsen-lite")
    for folder, names in ((options.bin, needed), (options.old_bin, PROGRAMS)):
        for name in names if folder else ():
            executable(folder / name)
    earlier = options.old_bin or build_commit(options.commit)
    current = options.bin or build(ROOT, "the working tree", needed)
    with Cluster(options.port) as cluster:
        try:
            Upgrade(cluster, earlier.absolute(), current.absolute()).run()
        except (Failure, subprocess.TimeoutExpired):
            kept = CACHE / "check-upgrade"
            shutil.rmtree(kept, ignore_errors=True)
            shutil.copytree(cluster.folder, kept, ignore=shutil.ignore_patterns("n[0-9]"))
            note(f"the nodes' log is in {kept}")
            raise


if __name__ == "__main__":
    run_script("deploy/check-upgrade", main)
