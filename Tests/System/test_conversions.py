"""Restores of one keyspace, into other partition counts and into used clusters, and aborts.

These requirements apply at full size. A backup of 32 partitions restores into 8 and 128, into a
used cluster and after an abort, with equal exports and times to live. Killed restores of one
keyspace leave the others unchanged.
"""

import json
import random
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from System.cluster import Cluster
from System.processes import require, seconds_until, started
from System.test_redis_tools import contents, fill, send

KEYSPACES = {
    "default": [],
    "carts": ["--mode", "ap"],
    "siblings": ["--mode", "ap", "--conflict", "siblings"],
    "jobs": ["--pinned"],
    "past": ["--history"],
}
STEP = {"name": "a", "add": {"keyspace": "default", "key": "sagas", "delta": 1}}
PUT = {"name": "b", "put": {"keyspace": "default", "key": "saga-put", "value": "v"}}
SAGA = {"definition": {"name": "s", "steps": [STEP, PUT]}}
PORTS: dict[str, Any] = {"has_http": True, "has_redis": True, "flags": ["--http-api"]}
# These keys have a time to live. The imported ones have absolute deadlines.
TIMED = [f"timed-{number}" for number in range(4)]

Export = list[tuple[str, str, int | None]]


@dataclass
class Source:
    cluster: Cluster
    backup: Path
    # The exports from just before the backup, and the seconds from then until its end.
    exports: dict[str, Export]
    seconds: float
    collections: dict[bytes, tuple]
    lease: str


def export(cluster: Cluster, keyspace: str) -> Export:
    """Return the keys, values and expiry times. Those are relative to now for TIMED keys."""
    is_ap = keyspace.startswith(("carts", "siblings"))
    output = cluster.kvctl.run("export", "-k", keyspace)
    now = 0 if is_ap else int(time.time() * 1000)
    records = map(json.loads, output.splitlines())
    return sorted(
        (
            r["key"],
            r["value"],
            r["expires_at_ms"] - now if r["key"] in TIMED else r.get("expires_at_ms"),
        )
        for r in records
    )


def check_equal(found: Export, expected: Export, seconds: float) -> None:
    """A time to live may differ by the `seconds` for which the test has let it run."""
    assert [row[:2] for row in found] == [row[:2] for row in expected]
    for (key, _, new), (_, _, old) in zip(found, expected):
        assert (new is None) == (old is None), key
        assert abs((new or 0) - (old or 0)) <= (seconds * 1000 if key in TIMED else 0), key


def repeat_requests(cluster: Cluster) -> list[bool]:
    """Send idempotent requests, and return whether each saga had run before."""
    api, keys = cluster.http(), [{"Idempotency-Key": f"once-{n}"} for n in range(6)]
    for number, key in enumerate(keys):
        assert api.send(f"POST /v1/counters/default/counter-{number}", None, key).status == 200
    return [api.send("POST /v1/sagas", SAGA, key).json["existed"] for key in keys]


def load(cluster: Cluster, keyspace: str, count: int, size: int) -> None:
    file, now = cluster.folder / "records.jsonl", int(time.time() * 1000)
    with open(file, "w") as lines:
        for number in range(count):
            record: dict[str, object] = {"key": f"k{number}", "value": str(number).zfill(size)}
            record |= {"expires_at_ms": now + 3_600_000 + number * 60_000} if number % 3 else {}
            print(json.dumps(record), file=lines)
    cluster.kvctl.run("import", file, "-k", keyspace)


@pytest.fixture(scope="module")
def source(programs, port, is_short) -> Iterator[Source]:
    with Cluster(programs, port, size=1, partitions=32, **PORTS) as cluster:
        kvctl = cluster.start_all().kvctl
        for name, flags in KEYSPACES.items():
            if name != "default":
                kvctl.run("keyspace", "create", name, *flags)
            load(cluster, name, 200 if is_short else 20_000, 500)
            for hours, key in enumerate(TIMED, 1):
                kvctl.run("put", key, "v", "--ttl", f"{hours}h", "-k", name)
            if name != "siblings":
                kvctl.run("del", "k1", "-k", name)
        kvctl.run("put", "k0", "sibling", "-k", "siblings")
        kvctl.run("keyspace", "create", "redis")
        redis = cluster.enter_context(cluster.redis())
        # Each partition of this sharded database numbers its collections from the same start.
        send(redis, *(("RPUSH", f"list-{n}", *range(n, n + 900)) for n in range(40)))
        send(redis, ("SELECT", 1))
        fill(redis, 700)
        collections = contents(redis)
        assert repeat_requests(cluster) == [False] * 6
        kvctl.run("user", "add", "ann")
        kvctl.run("grant", "ann", "read", "carts")
        lease = kvctl.run("lease", "grant", "owner", "--ttl", "1h", "-k", "jobs").strip()
        began = time.monotonic()
        exports = {name: export(cluster, name) for name in KEYSPACES}
        kvctl.run("backup", "create", backup := cluster.folder / "backup")
        yield Source(cluster, backup, exports, time.monotonic() - began, collections, lease)


def check_lists(redis) -> None:
    # A new collection must not get the pages of a restored one.
    send(redis, *(("RPUSH", f"new-{n}", *range(-900, 0)) for n in range(20)))
    lists = send(redis, *(("LRANGE", f"list-{n}", 0, -1) for n in range(40)))
    assert lists == [[*map(str, range(n, n + 900))] for n in range(40)]
    assert redis.call("DBSIZE") == 60


def check_full_restore(source: Source, target: Cluster) -> None:
    began = time.monotonic()
    target.kvctl.run("backup", "restore", source.backup)
    assert repeat_requests(target) == [True] * 6
    for name, expected in source.exports.items():
        found = export(target, name)
        check_equal(found, expected, source.seconds + time.monotonic() - began)
    redis = target.enter_context(target.redis())
    check_lists(redis)
    send(redis, ("SELECT", 1))
    assert contents(redis) == source.collections
    target.kvctl.run("lease", "ttl", source.lease, "-k", "jobs")
    assert "carts" in target.kvctl.run("user", "show", "ann")
    target.kvctl.run("verify")


@pytest.mark.parametrize("partitions", [8, pytest.param(128, marks=pytest.mark.full)])
def test_other_partition_count(source, programs, port, partitions):
    with Cluster(programs, port + 50, size=1, partitions=partitions, **PORTS) as target:
        check_full_restore(source, target.start_all())


def test_absolute_deadlines_pass_during_an_outage(programs, port):
    with Cluster(programs, port + 50, size=1, partitions=2, **PORTS) as cluster:
        kvctl, backup = cluster.start_all().kvctl, cluster.folder / "backup"
        kvctl.run("keyspace", "create", "redis-1", "--history")
        now, file = int(time.time() * 1000), cluster.folder / "record.jsonl"
        soon, late = now + 5000, now + 3_600_000
        file.write_text(json.dumps({"key": "imported", "value": "v", "expires_at_ms": soon}))
        kvctl.run("import", file)
        with cluster.redis() as redis:
            send(redis, ("RPUSH", "list", *range(900)), ("PEXPIREAT", "list", soon))
            for database in (0, 1):
                send(redis, ("SELECT", database), ("SET", "soon", "v", "PXAT", soon))
                send(redis, ("SET", "timed", "v", "PX", 3_600_000), ("SET", "old", "v"))
                send(redis, ("GETEX", "old", "PXAT", late), ("RENAME", "old", "late"))
                assert redis.call("PEXPIREAT", "late", late, "GT") == 0
                assert redis.call("PEXPIRETIME", "soon") == soon
        kvctl.run("backup", "create", backup)
        cluster.stop_node(1)
        time.sleep(max(0, soon / 1000 - time.time()))

        def check(target: Cluster) -> None:
            assert target.kvctl.attempt("get", "imported", "--consistency", "stale")[0] == 3
            assert target.kvctl.run("export") == ""
            with target.redis() as redis:
                for database in (0, 1):
                    send(redis, ("SELECT", database))
                    assert sorted(redis.call("KEYS", "*")) == ["late", "timed"]
                    assert redis.call("PEXPIRETIME", "late") == late
                    target.wait_until(lambda: require(redis.call("DBSIZE") == 2, "not deleted"))

        check(cluster.start_all())
        cluster.stop_node(1)
        with Cluster(programs, port + 50, size=1, partitions=4, **PORTS) as target:
            target.start_all().kvctl.run("backup", "restore", backup)
            check(target)


def test_used_cluster(source, programs, port):
    with Cluster(programs, port + 50, size=1, partitions=32, **PORTS) as target:
        kvctl = target.start_all("--mode", "ap").kvctl
        kvctl.run("keyspace", "create", "smoke", "--history")
        kvctl.run("keyspace", "create", "jobs")
        step = {"name": "a", "put": {"keyspace": "jobs", "key": "k", "value": "v"}}
        (file := target.folder / "saga.json").write_text(json.dumps({"name": "s", "steps": [step]}))
        kvctl.run("saga", "run", file)
        kvctl.run("del", "k", "-k", "jobs")
        redis = target.enter_context(target.redis())
        send(redis, ("RPUSH", "list", *range(900)), ("DEL", "list"))
        for name in ("default", "smoke"):
            kvctl.run("put", "k0", "smoke", "-k", name)
            code, _, errors = kvctl.attempt("backup", "restore", source.backup)
            assert code == 4 and "not empty" in errors
            kvctl.run("del", "k0", "-k", name)
        code, _, errors = kvctl.attempt("backup", "restore", source.backup)
        assert code == 4 and "keyspace drop smoke" in errors
        kvctl.run("keyspace", "drop", "smoke", "--yes")
        check_full_restore(source, target)


def interrupt(cluster: Cluster, *words: object, when) -> None:
    command = cluster.kvctl.command("backup", "restore", *words)
    with started(command, subprocess.DEVNULL, subprocess.DEVNULL) as process:
        when()
        process.kill()


@pytest.mark.parametrize("partitions", [32, pytest.param(2, marks=pytest.mark.full)])
def test_abort(source, programs, port, partitions):
    """The restore waits for a stopped node, because every ap replica needs the rows."""
    with Cluster(programs, port + 50, partitions=partitions, **PORTS) as target:
        kvctl = target.start_all().kvctl
        target.stop_node(3)

        def has_loaded() -> None:
            target.wait_until(lambda: require(len(kvctl.json("keyspace", "ls")) > 1, "too early"))
            time.sleep(1)

        interrupt(target, source.backup, when=has_loaded)
        # Alone, node 3 has a map from before the restore, and must not report that none exists.
        for node in (1, 2):
            target.running[node].send_signal(signal.SIGSTOP)
        target.start_node(3)
        alone = kvctl.using(endpoints=target.address(3), timeout="1s")
        code, output, _ = alone.attempt("backup", "restore", "--abort")
        for node in (1, 2):
            target.running[node].send_signal(signal.SIGCONT)
        assert code == 5, output
        assert kvctl.json("backup", "restore", "--abort") == [{"done": True, "aborted": True}]
        target.wait_ready()
        assert [keyspace["name"] for keyspace in kvctl.json("keyspace", "ls")] == ["default"]
        assert not kvctl.json("scan") and "ann" not in kvctl.run("user", "list")
        assert kvctl.json("backup", "restore", "--abort") == [{"done": True, "aborted": False}]
        check_full_restore(source, target)
        assert "did not take part" not in target.log.read_text()


def test_unfinished_work_is_named(programs, port):
    with Cluster(programs, port + 40, size=1, partitions=4) as old:
        kvctl, backup = old.start_all().kvctl, old.folder / "backup"
        kvctl.run("put", "sagas", "text")
        lease = kvctl.run("lease", "grant", "owner", "--ttl", "1h").strip()
        kvctl.run("put", "owner", "me", "--lease", lease)
        # A step that fails after the pivot leaves the saga stuck.
        pivot = {
            "name": "p",
            "pivot": True,
            "put": {"keyspace": "default", "key": "p", "value": "1"},
        }
        late = {"name": "b", "add": STEP["add"]}
        first = {"name": "a", "put": {"keyspace": "default", "key": "sagas", "value": "text"}}
        (file := old.folder / "saga.json").write_text(
            json.dumps({"name": "s", "steps": [first, pivot, late]})
        )
        kvctl.run("saga", "start", file, "--id", "left-open")
        old.wait_until(lambda: require(kvctl.json("saga", "ls", "--stuck"), "not stuck"))
        kvctl.run("backup", "create", backup)
        code, _, errors = kvctl.attempt("backup", "restore", backup, "-k", "default", "--as", "b")
        assert code == 4 and "left-open" in errors and "of key" not in errors
        with Cluster(programs, port + 50, size=1, partitions=2) as new:
            code, _, errors = new.start_all().kvctl.attempt("backup", "restore", backup)
            assert code == 4 and "left-open" in errors and lease.split("@")[0] in errors
            new.kvctl.run("backup", "restore", backup, "--discard-unfinished")
            assert [record["key"] for record in new.kvctl.json("scan")] == ["p", "sagas"]


def test_one_keyspace(source):
    cluster, kvctl = source.cluster, source.cluster.kvctl
    restore = ("backup", "restore", source.backup, "--keyspace")
    assert kvctl.attempt(*restore, "jobs")[0] == 4
    assert kvctl.attempt(*restore, "missing")[0] == 3
    kvctl.run("put", "k0", "later", "-k", "jobs")
    (later,) = kvctl.json("get", "k0", "-k", "jobs")
    for name in ("jobs", "redis", "redis-1"):
        kvctl.run("keyspace", "drop", name, "--yes")
        began = time.monotonic()
        kvctl.run(*restore, name)
        if name == "jobs":
            found = export(cluster, name)
            check_equal(found, source.exports[name], source.seconds + time.monotonic() - began)
    (restored,) = kvctl.json("get", "k0", "-k", "jobs")
    assert restored["version"] > later["version"]
    kvctl.run("put", "k0", "last", "-k", "jobs")
    assert kvctl.json("get", "k0", "-k", "jobs")[0]["version"] > restored["version"]
    kvctl.run("lease", "ttl", source.lease, "-k", "jobs")
    redis = cluster.enter_context(cluster.redis())
    check_lists(redis)
    send(redis, ("SELECT", 1))
    assert contents(redis) == source.collections


def test_a_full_disk_ends_a_keyspace_restore(source, programs, port):
    with Cluster(programs, port + 50, size=1, partitions=2) as target:
        target.start_all().stop_node(1)
        target.start_node(1, "--disk-reserve", "900000GiB")
        kvctl = target.kvctl.using(timeout="10m")
        code, _, errors = kvctl.attempt("backup", "restore", source.backup, "-k", "jobs")
        assert code == 5 and "disk full" in errors
        assert kvctl.json("backup", "restore", "--abort") == [{"done": True, "aborted": False}]


def test_killed_restores(source, programs, port, is_short, seed):
    """The command or a node is killed while another keyspace is written."""
    choices = random.Random(seed)
    with Cluster(programs, port + 50, partitions=4) as target:
        kvctl = target.start_all().kvctl
        kvctl.run("keyspace", "create", "others", "--mode", "ap")
        for name in ("default", "others"):
            load(target, name, 100, 10)
        before = {name: kvctl.json("scan", "k", "-k", name) for name in ("default", "others")}
        stop, counts = threading.Event(), []

        def count() -> None:
            while not stop.is_set():
                counts.append(kvctl.attempt("incr", "counter")[:2])

        writer = threading.Thread(target=count)
        writer.start()
        target.callback(writer.join)
        target.callback(stop.set)
        names = ["default", "carts", "siblings", "past"] * (1 if is_short else 8)
        duration = 0.0
        for number, name in enumerate(names):
            words, new = (source.backup, "-k", name, "--as"), f"{name}-{number}"
            began = time.monotonic()
            if number < 4:
                kvctl.run("backup", "restore", *words, f"{new}-timed")
                duration, began = time.monotonic() - began, time.monotonic()

            def pause(number: int = number, seconds: float = duration) -> None:
                time.sleep(choices.uniform(0, seconds))
                if number % 3 == 1:
                    target.stop_node(node := choices.choice(target.ids), signal.SIGKILL)
                    target.start_node(node)

            interrupt(target, *words, new, when=pause)
            if number % 2:
                kvctl.run("backup", "restore", "--abort")
            # A keyspace that is listed must be whole, and any other must be restorable.
            code, _, errors = kvctl.attempt("backup", "restore", *words, new)
            assert code == 0 or "already exists" in errors, errors
            found = export(target, new)
            check_equal(found, source.exports[name], source.seconds + time.monotonic() - began)
        stop.set()
        writer.join()
        assert counts == [(0, f"{number + 1}\n") for number in range(len(counts))]
        for name, records in before.items():
            found = kvctl.json("scan", "k", "-k", name)
            assert [(r["key"], r["value"], r["version"]) for r in found] == [
                (r["key"], r["value"], r["version"]) for r in records
            ]
        kvctl.run("verify")
        seconds_until(lambda: kvctl.attempt("repair", "--dry-run", "-k", "carts-1")[0] == 0, "ap")
        kvctl.run("backup", "create", target.folder / "again")
        assert "data loss" not in target.log.read_text()
