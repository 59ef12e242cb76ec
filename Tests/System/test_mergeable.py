"""kvctl with the counters and sets of ap keyspaces: commands, transfers, backups and repair."""

import json
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from System.cluster import Cluster
from System.kvctl import Kvctl
from System.processes import ROOT, attempt, require, run

# This set needs two pages of a scan.
LARGE = [f"m{number:04}" for number in range(1100)]
COUNTERS = {"down": "-7", "least": str(-(2**63)), "up": "12", "zero": "0"}
SETS = {"a": ["", "x", "y"], "a/b": ["x"], "large": LARGE, "timed": ["t"], "{a}c": ["z"]}


def create(kvctl: Kvctl, name: str, conflict: str) -> tuple[str, str]:
    kvctl.run("keyspace", "create", name, "--mode", "ap", "--conflict", conflict)
    return "-k", name


def refused(kvctl: Kvctl, code: int, text: str, *words: object) -> None:
    found, output, errors = kvctl.attempt(*words)
    assert (found, output) == (code, "") and text in errors, f"{words}: {found} {output}{errors}"


def export(kvctl: Kvctl, keyspace: str, *flags: object) -> list[dict[str, object]]:
    return kvctl.json("export", "-k", keyspace, *flags)


def pairs(records: list[dict[str, object]]) -> list[tuple[object, object]]:
    return [(record["key"], record["value"]) for record in records]


def members(*keys: str) -> list[tuple[str, str]]:
    return [(key, member) for key in keys for member in SETS[key]]


def check_contents(kvctl: Kvctl, likes: str = "likes", carts: str = "carts") -> None:
    """Also reads each key, because an export would not show a row in the wrong partition."""
    assert pairs(export(kvctl, likes)) == list(COUNTERS.items())
    assert pairs(kvctl.json("get", *COUNTERS, "-k", likes)) == list(COUNTERS.items())
    records = export(kvctl, carts)
    assert pairs(records) == members(*SETS)
    assert [record["key"] for record in records if "expires_at_ms" in record] == ["timed"]
    for key, expected in SETS.items():
        assert kvctl.run("set", "ls", key, "-k", carts).splitlines() == expected


def check_writes(kvctl: Kvctl, likes: str = "likes", carts: str = "carts") -> None:
    """Restored counters and members can be changed and deleted."""
    assert kvctl.run("incr", "up", "-k", likes) == "13\n"
    kvctl.run("del", "down", "-k", likes)
    assert kvctl.run("incr", "down", "-k", likes) == "1\n"
    assert kvctl.run("set", "remove", "a", "x", "-k", carts) == "1\n"
    assert kvctl.run("set", "add", "a", "y", "z", "-k", carts) == "1\n"
    assert kvctl.run("set", "ls", "a", "-k", carts) == "\ny\nz\n"


@pytest.fixture(scope="module")
def cluster(programs: Path, port: int) -> Iterator[Cluster]:
    """The tests do not change the keyspaces `likes` and `carts`."""
    with Cluster(programs, port) as cluster:
        kvctl = cluster.start_all().kvctl
        likes, carts = create(kvctl, "likes", "counter"), create(kvctl, "carts", "set")
        kvctl.run("incr", "gone", *likes)
        kvctl.run("del", "gone", *likes)
        for key, value in COUNTERS.items():
            kvctl.run("incr", key, value, *likes)
        kvctl.run("import", cluster.records_file(members(*SETS)), *carts)
        kvctl.run("set", "add", "timed", "t", "--ttl", "1h", *carts)
        kvctl.run("set", "add", "a", "gone", *carts)
        kvctl.run("set", "remove", "a", "gone", *carts)
        yield cluster


@pytest.fixture(scope="module")
def backup(cluster: Cluster) -> Path:
    cluster.kvctl.run("backup", "create", cluster.folder / "backup")
    return cluster.folder / "backup"


def test_counter_commands(cluster):
    kvctl = cluster.kvctl
    own = create(kvctl, "counting", "counter")
    assert kvctl.run("incr", "a", 5, "--consistency", "all", *own) == "5\n"
    assert kvctl.json("incr", "a", -7, "--consistency", "all", *own)[0]["value"] == -2
    assert kvctl.run("get", "a", "--consistency", "one", *own) == "-2\n"
    replicas = kvctl.json("get", "a", "--replicas", *own)
    assert [replica["values"][0]["value"] for replica in replicas] == ["-2"] * 3
    assert [line["existed"] for line in kvctl.json("del", "a", "b", *own)] == [True, False]
    refused(kvctl, 3, "not found", "get", "a", *own)
    assert kvctl.run("incr", "a", 2**63 - 1, "--consistency", "all", *own) == f"{2**63 - 1}\n"
    assert kvctl.attempt("incr", "a", *own)[0] == 4
    kvctl.run("incr", "ab", *own)
    assert kvctl.run("scan", *own) == f"a\t{2**63 - 1}\nab\t1\n"
    assert kvctl.run("del", "--prefix", "a", *own) == "2\n"
    assert kvctl.run("scan", "--count", *own) == "0\n"


def test_set_commands(cluster):
    kvctl = cluster.kvctl
    own = create(kvctl, "collecting", "set")
    assert kvctl.run("set", "add", "s", "b", "a", "b", *own) == "2\n"
    assert kvctl.json("set", "add", "s", "c", "--ttl", "1h", *own) == [{"key": "s", "added": 1}]
    assert kvctl.json("set", "remove", "s", "b", "x", *own) == [{"key": "s", "removed": 1}]
    listed = kvctl.json("set", "ls", "s", *own)
    assert [(m["member"], "expires_at_ms" in m) for m in listed] == [("a", False), ("c", True)]
    assert kvctl.attempt("set", "has", "s", "a", "b", *own)[:2] == (3, "true\nfalse\n")
    assert kvctl.json("set", "has", "s", "a", *own)[0]["present"] is True
    kvctl.run("set", "add", "73", "00ff", "--hex", *own)
    assert kvctl.run("set", "ls", "73", "--hex", *own) == "00ff\n61\n63\n"
    kvctl.run("set", "add", "s", "c", "--ttl", "1ms", *own)
    cluster.wait_until(
        lambda: require(kvctl.run("set", "count", "s", *own) == "2\n", "not expired")
    )

    kvctl.run("import", cluster.records_file(members(*SETS)), *own)
    assert kvctl.json("del", "a", *own) == [{"key": "a", "existed": True, "removed": 3}]
    assert "did not exist" in kvctl.attempt("del", "a", *own)[2]
    assert kvctl.run("del", "--prefix", "l", *own) == "1\n"
    assert kvctl.run("scan", "--keys-only", *own).split() == ["a/b", "s", "timed", "{a}c"]


def test_other_commands_show_sets_by_their_keys(cluster):
    kvctl, carts = cluster.kvctl, ("-k", "carts")
    assert kvctl.run("scan", "a", *carts) == "a\t\na\tx\na\ty\na/b\tx\n"
    assert kvctl.run("scan", "--keys-only", *carts).split() == list(SETS)
    assert kvctl.run("scan", "--count", *carts) == f"{len(SETS)}\n"
    (place,) = kvctl.json("where", "set-3", *carts)
    cluster.kvbench("--mode", "ap", "--op", "sadd", "--keys", 3, "--seconds", 2, "--warmup", 0)

    def probe() -> None:
        keys = [key for key in kvctl.json("top")[0]["keys"] if key["keyspace"] == "bench-set"]
        assert [(key["key"], key["partition"]) for key in keys] == [("set-3", place["partition"])]

    cluster.wait_until(probe)


def test_refusals(cluster):
    kvctl, likes, carts = cluster.kvctl, ("-k", "likes"), ("-k", "carts")
    for name, conflict in (("likes", "counter"), ("carts", "set")):
        new = ("keyspace", "create", "new", "--mode", "ap", "--conflict", conflict)
        refused(kvctl, 2, "cannot be sloppy", *new, "--sloppy")
        refused(kvctl, 2, "'periodic' requires", *new, "--durability", "periodic")
        refused(kvctl, 2, "cannot be sloppy", "keyspace", "set", name, "--sloppy")
        step = {"name": "a", "put": {"keyspace": name, "key": "k", "value": ""}}
        (file := cluster.folder / "saga.json").write_text(
            json.dumps({"name": "s", "steps": [step]})
        )
        refused(kvctl, 2, conflict, "saga", "run", file)
    refused(kvctl, 2, "no bounds", "incr", "up", "--max", 99, *likes)
    refused(kvctl, 2, "no time to live", "incr", "up", "--ttl", "1h", *likes)
    refused(kvctl, 2, "does not support put", "put", "up", 1, *likes)
    refused(kvctl, 2, "level session", "get", "up", "--session", cluster.folder / "token", *likes)
    refused(kvctl, 2, "not a set keyspace", "set", "add", "a", "x", *likes)
    refused(kvctl, 2, "not a set keyspace", "set", "ls", "a")
    refused(kvctl, 2, "zero byte", "set", "add", "6100", "78", "--hex", *carts)
    refused(kvctl, 2, "not supported", "del", "a", "--if-version", 1, *carts)
    for words in (("get", "a"), ("put", "a", "x"), ("incr", "a")):
        refused(kvctl, 2, "no plain values", *words, *carts)
    refused(kvctl, 2, "could add twice", "repair", "--restore", *likes)
    check_contents(kvctl)


def test_export_and_import(cluster):
    kvctl = cluster.kvctl
    for name, conflict in (("likes", "counter"), ("carts", "set")):
        kvctl.run("export", cluster.folder / name, "-k", name)
        kvctl.run("import", cluster.folder / name, *create(kvctl, f"{name}-2", conflict))
    kvctl.run("import", cluster.folder / "carts", "-k", "carts-2")
    refused(kvctl, 4, "is not empty", "import", cluster.folder / "likes", "-k", "likes-2")
    check_contents(kvctl, "likes-2", "carts-2")
    assert pairs(export(kvctl, "carts", "--key", "large", "--key", "a")) == members("a", "large")
    refused(kvctl, 3, "not found", "export", "-k", "carts", "--key", "a", "--key", "larg")

    file = cluster.records_file([("a", "1"), ("a", "1"), ("b", "x")])
    own = create(kvctl, "retried", "counter")
    refused(kvctl, 2, "is the input", "import", file, "--failures", file, *own)
    refused(kvctl, 1, "--add", "import", file, *own)
    failed = Path(f"{file}.failed")
    failed.write_text(failed.read_text().replace("x", "3"))
    kvctl.run("import", failed, "--add", *own)
    assert kvctl.run("scan", *own) == "a\t2\nb\t3\n"


def test_reads_from_a_backup(cluster, backup):
    kvctl, source = cluster.kvctl, ("--from-backup", backup)
    for name in ("likes", "carts"):
        assert export(kvctl, name, *source) == export(kvctl, name)
    for keys in (["a"], ["a", "timed"]):
        flags = [word for key in keys for word in ("--key", key)]
        assert pairs(export(kvctl, "carts", *flags, *source)) == members(*keys)
    assert kvctl.run("scan", "--count", "-k", "carts", *source) == f"{len(SETS)}\n"
    assert kvctl.run("get", "up", "-k", "likes", *source) == "12\n"
    refused(kvctl, 2, "no plain values", "get", "a", "-k", "carts", *source)


@pytest.mark.parametrize("partitions", [4, 16], ids=["unchanged", "converted"])
def test_full_restore(programs, port, backup, partitions):
    with Cluster(programs, port + 50, size=1, partitions=partitions) as target:
        target.start_all().kvctl.run("backup", "restore", backup)
        check_contents(target.kvctl)
        check_writes(target.kvctl)


def test_restore_of_one_keyspace(cluster, backup):
    for flags in ([], ["--replace"]):
        for name in ("likes", "carts"):
            words = ("backup", "restore", backup, "--keyspace", name, "--as", f"old-{name}")
            cluster.kvctl.run(*words, *flags)
        check_contents(cluster.kvctl, "old-likes", "old-carts")
        check_writes(cluster.kvctl, "old-likes", "old-carts")


def test_a_crash_of_all_nodes(cluster):
    kvctl = cluster.kvctl
    own = create(kvctl, "crashing", "counter")
    kvctl.run("incr", "a", 5, *own)
    for node in cluster.ids:
        cluster.stop_node(node, signal.SIGKILL)
    cluster.start_all()
    check_contents(kvctl)
    kvctl.run("incr", "a", 2, *own)
    assert kvctl.run("get", "a", *own) == "7\n"


def test_repair_and_salvage(programs, port):
    with Cluster(programs, port + 50, partitions=1) as cluster:
        kvctl = cluster.start_all().kvctl
        likes, carts = create(kvctl, "likes", "counter"), create(kvctl, "carts", "set")
        kvctl.run("incr", "up", 5, "--consistency", "all", *likes)
        kvctl.run("set", "add", "cart", "tea", "--consistency", "all", *carts)

        def is_stable() -> None:
            assert kvctl.run("status", "-o", "json").count('"stable_lag_ms":0') == 3

        cluster.wait_until(is_stable)
        cluster.stop_node(3)
        run(
            sys.executable,
            ROOT / "Tests/Advice/lose_records.py",
            cluster.data(3),
            r"cart\0tea",
            "up",
        )
        cluster.start_node(3)
        cluster.wait_ready()

        def is_listed() -> None:
            output = kvctl.attempt("repair")[1]
            assert "member tea of cart in carts" in output and "up in likes" in output

        cluster.wait_until(is_listed)
        code, output, errors = kvctl.attempt("repair", "--restore")
        assert code == 1 and "up in likes" in output and "could add twice" in errors
        kvctl.run("repair", *carts)
        assert kvctl.run("get", "up", "--consistency", "all", *likes) == "5\n"
        kvctl.run("del", "up", "--consistency", "all", *likes)
        assert kvctl.run("incr", "up", 5, "--consistency", "all", *likes) == "5\n"
        kvctl.run("repair")

        for node in (1, 2):
            cluster.stop_node(node)
        alone = kvctl.using(endpoints=cluster.address(3))
        assert alone.run("set", "has", "cart", "tea", "--consistency", "one", *carts) == "true\n"
        alone.run("set", "add", "cart", "milk", "--consistency", "one", *carts)
        cluster.stop_node(3)
        salvage = (programs / "kvnode", "export", "--id", 3, "--data-dir", cluster.data(3))
        lines = run(*salvage, "--keyspace", "carts").splitlines()
        assert ("cart", "milk") in pairs([json.loads(line) for line in lines])
        code, output, errors = attempt(*salvage, "--keyspace", "likes")
        assert code != 0 and not output and "cannot export a counter" in errors, errors


def test_prefix_grants_on_sets(programs, port):
    with Cluster(programs, port + 50, size=1, is_secure=True) as cluster:
        admin = cluster.start_all().kvctl
        carts = create(admin, "carts", "set")
        admin.run("set", "add", "an", "n/x", *carts)
        ann = admin.using(user=cluster.add_user("ann"))
        admin.run("grant", "ann", "readwrite", "carts", "--prefix", "ann/")
        cluster.wait_until(lambda: ann.run("set", "add", "ann/1", "x", "y", *carts))
        assert ann.run("set", "remove", "ann/1", "x", *carts) == "1\n"
        refused(ann, 2, "4096 bytes together", "set", "add", "ann/1", "z", "z" * 4091, *carts)
        assert ann.run("set", "ls", "ann/1", *carts) == "y\n"
        assert ann.json("del", "ann/1", *carts)[0]["removed"] == 1
        # The key and the member together start with the prefix, but the key does not.
        for words in (("add", "an", "n/y"), ("remove", "an", "n/x"), ("has", "an", "n/x")):
            refused(ann, 7, "", "set", *words, *carts)
        for words in (("set", "ls", "an"), ("set", "count", "an"), ("del", "an")):
            code, _, errors = ann.attempt(*words, *carts)
            assert code == 7 and "x00" not in errors, errors
        assert admin.run("scan", *carts) == "an\tn/x\n"
        # A write would tell whether the member is present.
        bob = admin.using(user=cluster.add_user("bob"))
        for keyspace in ("carts", "default"):
            admin.run("grant", "bob", "write", keyspace)
        cluster.wait_until(lambda: bob.run("put", "granted", "1"))
        refused(bob, 7, "", "set", "add", "an", "n/x", *carts)
