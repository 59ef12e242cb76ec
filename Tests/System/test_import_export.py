"""Exports and imports that would lose data, and the restore of single keys."""

import json

import pytest

from System.cluster import Cluster


@pytest.fixture
def cluster(programs, port):
    with Cluster(programs, port, size=1, partitions=4, has_redis=True) as nodes:
        yield nodes.start_all()


def load(cluster, records, *flags):
    file = cluster.records_file(records)
    return cluster.kvctl.using(timeout="60s").attempt("import", file, *flags)


def test_exact_keys_are_restored(cluster):
    kvctl, file = cluster.kvctl, cluster.folder / "keys.jsonl"
    backup = ("--from-backup", cluster.folder / "backup")
    load(cluster, [(key, "old") for key in ("u/1", "u/10", "u/11", "u/2")])
    kvctl.run("expire", "u/1", "1h")
    kvctl.run("backup", "create", backup[1])
    kvctl.run("put", "u/10", "new")
    kvctl.run("del", "u/1", "u/11", "u/2")

    assert kvctl.run("get", "u/1", *backup) == "old\n"
    assert kvctl.attempt("get", "u/2", "u/", "u/1", *backup)[:2] == (3, "u/2\told\nu/1\told\n")
    for source in (backup, ()):
        assert kvctl.attempt("export", "--key", "u/10", "--key", "u/", *source)[:2] == (3, "")
    kvctl.run("export", file, "--key", "u/2", "--key", "u/1", *backup)
    kvctl.run("import", file)
    assert kvctl.run("scan") == "u/1\told\nu/10\tnew\nu/2\told\n"
    assert "expires_at_ms" in json.loads(kvctl.run("export", "--key", "u/1"))

    kvctl.run("export", file, *backup)
    code, _, errors = kvctl.attempt("import", file, "--if-absent")
    assert code == 0 and "3 left out because the key exists" in errors
    assert kvctl.run("get", "u/10", "u/11") == "u/10\tnew\nu/11\told\n"


def test_siblings_need_a_keyspace_that_keeps_them(cluster):
    kvctl, siblings = cluster.kvctl, [("cart", "tea"), ("cart", "milk")]
    kvctl.run("keyspace", "create", "carts", "--mode", "ap", "--conflict", "siblings")
    kvctl.run("put", "cart", "kept")
    assert load(cluster, siblings)[0] == 1
    assert kvctl.run("get", "cart") == "kept\n"
    assert load(cluster, siblings, "-k", "carts", "--if-absent")[0] == 2
    assert load(cluster, siblings, "-k", "carts")[0] == 0
    kvctl.run("backup", "create", cluster.folder / "backup")
    get = ("get", "cart", "-k", "carts")
    assert kvctl.run(*get, "--from-backup", cluster.folder / "backup") == kvctl.run(*get)


@pytest.mark.parametrize("kind", ["has a lease", "is a Redis collection"])
def test_an_incomplete_export_writes_nothing(cluster, kind):
    kvctl, file = cluster.kvctl, cluster.folder / "out.jsonl"
    cluster.redis(1).call("SET", "a", "")
    # These records fill more than a page, and more than the output's buffer.
    load(cluster, [(f"k{n}", "v" * 100) for n in range(1100)], "-k", "redis")
    if kind == "has a lease":
        lease = kvctl.run("lease", "grant", "z", "--ttl", "1h", "-k", "redis").strip()
        kvctl.run("put", "z", "v", "--lease", lease, "-k", "redis")
    else:
        cluster.redis(1).call("HSET", "z", "f", "v")
    kvctl.run("backup", "create", cluster.folder / "backup")
    for source in ([], ["--snapshot"], ["--from-backup", cluster.folder / "backup"]):
        for target in ("-", file):
            code, output, errors = kvctl.attempt("export", target, "-k", "redis", *source)
            assert (code, output, file.exists()) == (4, "", False) and f"'z' {kind}" in errors
        assert len(kvctl.run("export", "-k", "redis", "--allow-loss", *source).splitlines()) == 1101


def test_an_export_is_private_and_has_no_misleading_name(cluster):
    for name in ("out.csv", "out.YAML", "out.jsonl.gz"):
        code, _, errors = cluster.kvctl.attempt("export", cluster.folder / name)
        assert code == 2 and ".jsonl" in errors and not (cluster.folder / name).exists()
    file = cluster.folder / "out.jsonl"
    file.touch()
    file.chmod(0o644)
    cluster.kvctl.run("export", file)
    assert file.stat().st_mode & 0o777 == 0o600
