"""Transfers by sagas and by transactions across partitions make progress and keep the total.

These requirements apply at full size. 400 clients with opposing sagas make steady progress for 60
s, and the balances match. So do 64 clients with transactions on 10 accounts. Their total is exact
in 20 backups after three kinds of restore, beside Redis commands, and after a recovery. The status
shows a blocked transaction.
"""

import json
import random
import re
import shutil
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event

import pytest

from System.cluster import Cluster
from System.processes import STEP_SECONDS, run, seconds_until

ACCOUNTS = [f"account/{number}" for number in range(10)]
TRANSACT = "POST /v1/txn/default?timeout=10s"
INTERVAL_SECONDS = 5
# The time for which a client waits for one transfer.
TRANSFER_SECONDS = 60


def test_opposing_transfers(programs, port, is_short):
    """Each interval completes at least a quarter of the average number of sagas."""
    clients, seconds = (100, 10) if is_short else (400, 60)
    with Cluster(programs, port) as cluster:
        cluster.start_all()
        for number in (0, 1):
            cluster.kvctl.run("put", f"account-{number}", 0)
        load = ["--op", "transfer", "--clients", clients, "--seconds", seconds]
        load += ["--warmup", 0, "--timeout", TRANSFER_SECONDS]
        # kvbench also prints its result if no transfer completed, but then exits with an error.
        result = cluster.kvbench(*load, seconds=seconds + STEP_SECONDS, may_fail=True)
        cluster.check()
        transfers = result["transfers"]
        starts = range(0, seconds, INTERVAL_SECONDS)
        counts = [sum(transfers["completed_per_s"][at : at + INTERVAL_SECONDS]) for at in starts]
        print(f"completed in each {INTERVAL_SECONDS} s: {counts}")
        print(
            f"{sum(transfers['completed_per_s'])} completed, {transfers['compensated']} compensated"
        )
        print(f"median {result['p50_us'] / 1e6:.2f} s, slowest {result['max_us'] / 1e6:.2f} s")
        assert min(counts) > 0 and min(counts) >= sum(counts) / len(counts) / 4
        balances = [int(cluster.kvctl.run("get", f"account-{number}")) for number in (0, 1)]
        assert balances == [-transfers["net"], transfers["net"]]
        assert not transfers["unfinished"]
        assert not cluster.kvctl.json("saga", "ls", "--stuck")


# --- Transactions. Every account starts at 0. ---


@pytest.fixture
def bank(programs, port) -> Iterator[Cluster]:
    flags = ["--http-api", "--redis-keyspace", "default"]
    with Cluster(programs, port, has_http=True, has_redis=True, flags=flags) as cluster:
        cluster.start_all()
        assert cluster.http().send(TRANSACT, additions(dict.fromkeys(ACCOUNTS, 0))).status == 200
        yield cluster


def additions(deltas: dict[str, int]) -> dict[str, object]:
    return {"then": [{"add": {"key": key, "delta": delta}} for key, delta in deltas.items()]}


@contextmanager
def transferring(bank: Cluster, clients: int, may_time_out: bool = False) -> Iterator[list[int]]:
    """Yield each client's number of transfers so far."""
    counts, stopped = [0] * clients, Event()

    def repeat(client: int) -> None:
        while not stopped.is_set():
            (source, target), amount = random.sample(ACCOUNTS, 2), random.randint(1, 10**6)
            reply = bank.http().send(TRANSACT, additions({source: -amount, target: amount}))
            assert reply.status == 200 or (may_time_out and reply.json["retryable"]), reply.text
            counts[client] += reply.status == 200

    with ThreadPoolExecutor(clients) as pool:
        results = pool.map(repeat, range(clients))
        try:
            advance(counts)
            yield counts
        finally:
            stopped.set()
            list(results)


def advance(counts: list[int]) -> None:
    before = list(counts)
    seconds_until(lambda: all(map(int.__gt__, counts, before)), "a transfer by every client")


def total(cluster: Cluster, keyspace: str = "default") -> int:
    records = cluster.kvctl.json("get", *ACCOUNTS, "--atomic", "-k", keyspace)
    balances = [int(record["value"]) for record in records]
    assert len(balances) == len(ACCOUNTS) and any(balances)
    return sum(balances)


def restored_total(bank: Cluster, backup: Path, partitions: int = 4) -> int:
    with Cluster(bank.programs, bank.port(50), size=1, partitions=partitions) as target:
        target.start_all().kvctl.run("backup", "restore", backup)
        return total(target)


def wait_until_unlocked(cluster: Cluster) -> None:
    seconds_until(lambda: not cluster.kvctl.json("status")[0]["oldest_transaction"], "no locks")


def test_every_client_makes_progress(bank, is_short):
    with transferring(bank, 64) as counts:
        end = time.monotonic() + (3 if is_short else 60)
        while time.monotonic() < end:
            advance(counts)
            assert total(bank) == 0
    print(f"transfers per client: {min(counts)} to {max(counts)}")
    wait_until_unlocked(bank)


def test_backups_have_the_exact_total(bank, is_short):
    backups = [bank.folder / f"backup-{number}" for number in range(2 if is_short else 20)]
    with transferring(bank, 8) as counts:
        for backup in backups:
            bank.kvctl.run("backup", "create", backup)
            advance(counts)
    for backup in backups:
        bank.kvctl.run("backup", "restore", backup, "-k", "default", "--as", backup.name)
        assert total(bank, backup.name) == 0
        assert [restored_total(bank, backup, count) for count in (4, 8)] == [0, 0]


def test_redis_commands_wait_for_locks(bank, is_short):
    """A finish would overwrite an increment that has ignored its lock."""
    keys = ACCOUNTS * (3 if is_short else 100)
    with transferring(bank, 8), bank.redis(2) as redis:
        for key in keys:
            assert isinstance(redis.call("INCR", key), int)
            replies = redis.pipeline("MULTI", f"INCR {key}", f"RPUSH {{{key}}}log x", "EXEC")
            assert [type(reply) for reply in replies[-1]] == [int, int], replies
        assert redis.call("DBSIZE") == 2 * len(ACCOUNTS)
    assert total(bank) == 2 * len(keys)


def recover(backup: Path, programs: Path, *survivors: Path) -> list[list[str]]:
    """Return the rows of the torn transactions."""
    flags = [word for survivor in survivors for word in ("--from", survivor)]
    flags += ["--backup", backup, "--backup-only", "--yes"]
    report = run(programs / "kvnode", "recover", *flags)
    rows = [line.split() for line in report.splitlines() if re.match(r"\d+-\d+ ", line)]
    assert f"Transactions that may be torn: {len(rows)}\n" in report and "trimmed" not in report
    return rows


def test_a_recovery_is_exact_or_names_the_torn(bank, is_short):
    """The directories are copied while all nodes are paused, which resembles a crash."""
    crashes = [bank.folder / f"crash-{number}" for number in range(1 if is_short else 10)]
    with transferring(bank, 16, may_time_out=True) as counts:
        for crash in crashes:
            for process in bank.running.values():
                process.send_signal(signal.SIGSTOP)
            for node in (1, 2):
                shutil.copytree(bank.data(node), crash / str(node))
            for process in bank.running.values():
                process.send_signal(signal.SIGCONT)
            advance(counts)
    for crash in crashes:
        assert recover(crash / "both", bank.programs, crash / "1", crash / "2") == []
        assert restored_total(bank, crash / "both") == 0
        findings = [row[1] for row in recover(crash / "one", bank.programs, crash / "1")]
        print(f"findings with one survivor: {findings}")
        is_exact = restored_total(bank, crash / "one") == 0
        assert is_exact == ("incomplete" not in findings) or "uncertain" in findings


def test_a_coordinator_without_a_majority(programs, port):
    """Each partition has one replica. The last is down, so the second stays prepared."""
    flags = ["--http-api", "--replication", 1]
    with Cluster(programs, port, has_http=True, flags=flags) as cluster:
        kvctl = cluster.start_all().kvctl
        places = {key: kvctl.json("where", key)[0] for key in ACCOUNTS}
        by_node = {p["leader"]: (p["partition"], p["leader"], key) for key, p in places.items()}
        partitions, nodes, keys = zip(*sorted(by_node.values()))
        api, body = cluster.http(nodes[1]), additions(dict.fromkeys(keys, 1))
        metric = f'kv_transaction_age_seconds{{awaited_partition="{partitions[0]}"}}'
        assert api.send(TRANSACT, body).status == 200
        wait_until_unlocked(cluster)
        cluster.stop_node(nodes[2], signal.SIGKILL)
        with closing(cluster.http(nodes[0]).open(TRANSACT, body)):
            seconds_until(lambda: metric in api.get("/metrics").text, "a prepared part")
            cluster.stop_node(nodes[0], signal.SIGKILL)

        hasty = kvctl.using(timeout="3s")
        code, _, errors = hasty.attempt("get", keys[1])
        assert code == 5 and "'kvctl status'" in " ".join(errors.split()), errors
        assert int(hasty.run("get", keys[1], "--consistency", "stale")) == 1
        oldest = json.loads(hasty.attempt("status", "-o", "json")[1])["oldest_transaction"]
        assert (oldest["awaited_partition"], oldest["partition"]) == partitions[:2]
        assert oldest["age_ms"] >= 2000 and api.metric(metric) >= 2
        text = " ".join(hasty.attempt("status")[1].split())
        assert f"waits for the decision of partition {partitions[0]}." in text

        cluster.stop_node(nodes[1])
        torn = recover(cluster.folder / "saved", programs, *map(cluster.data, nodes[1:]))
        assert torn[0][1:3] == ["incomplete", str(partitions[0])] and len(torn) == 2
        assert torn[1][:3] == [oldest["id"], "aborted", str(partitions[1])]
        assert keys[1] in torn[1][3]

        cluster.start_all()
        assert [int(kvctl.run("get", key)) for key in keys] == [1, 1, 1]
        wait_until_unlocked(cluster)
        assert api.metric('kv_transaction_age_seconds{awaited_partition="none"}') == 0
