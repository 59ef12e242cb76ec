"""A position that a client holds stays valid or is refused after each kind of restore.

After each kind of restore, fencing tokens rise and outdated watches end with an error.
"""

import ctypes
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from System.cluster import Cluster
from System.processes import WAIT_SECONDS, attempt, require, run


@pytest.fixture
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, size=1, partitions=2, has_http=True, flags=["--http-api"]) as one:
        yield one.start_all()


def copy_directory(cluster: Cluster) -> Path:
    cluster.stop_node(1)
    copy = Path(shutil.copytree(cluster.data(1), cluster.folder / "copy"))
    cluster.start_all()
    return copy


def restore(cluster: Cluster, copy: Path, way: str) -> None:
    cluster.stop_node(1)
    for entry in cluster.data(1).iterdir():
        if entry.is_dir():
            shutil.rmtree(entry)
        elif way == "replaced":
            entry.unlink()
    # A snapshot keeps the inode of `origin`, as leaving the current file in place does.
    ignored = shutil.ignore_patterns("origin") if way == "snapshot" else None
    shutil.copytree(copy, cluster.data(1), dirs_exist_ok=True, ignore=ignored)
    if way == "snapshot":
        run(cluster.programs / "kvnode", "mark-restored", "--data-dir", cluster.data(1))
    cluster.start_all()


def replace_cluster(cluster: Cluster) -> None:
    cluster.stop_node(1)
    shutil.rmtree(cluster.data(1))
    cluster.start_all()


def fencing_token(cluster: Cluster, keyspace: str = "default") -> int:
    token = cluster.http().send(f"POST /v1/locks/{keyspace}/job?wait=10s").json["token"]
    assert cluster.http().send(f"DELETE /v1/locks/{keyspace}/job?token={token}").status == 200
    return int(token)


@pytest.mark.parametrize("way", ["replaced", "overwritten", "snapshot"])
def test_tokens_rise(cluster, way):
    copy = copy_directory(cluster)
    # The second restore discards the lineage that the first one began.
    for _ in range(2):
        before = max(fencing_token(cluster) for _ in range(5))
        restore(cluster, copy, way)
        assert fencing_token(cluster) > before


@pytest.mark.parametrize("way", ["copy", "backup", "recover", "new"])
def test_versions_leases_and_sessions(cluster, way):
    api, kvnode = cluster.http(), cluster.programs / "kvnode"

    def put(value: bytes, headers: dict[str, str]):
        return api.send("PUT /v1/kv/default/k", value, headers)

    def grant() -> str:
        return api.send("POST /v1/leases/default?key=k&ttl=5m").json["lease"]

    copy, backup = copy_directory(cluster), cluster.folder / "backup"
    if way == "backup":
        cluster.kvctl.run("backup", "create", backup)
    elif way == "recover":
        run(kvnode, "recover", "--from", copy, "--backup", backup, "--backup-only", "--yes")
    old, lease, token = put(b"old", {"KV-Session": "new"}).headers, grant(), fencing_token(cluster)
    if way == "copy":
        restore(cluster, copy, "replaced")
    else:
        replace_cluster(cluster)
    if way == "new":
        cluster.stop_node(1)
        run(kvnode, "mark-restored", "--data-dir", cluster.data(1))
        cluster.start_all()
    elif way != "copy":
        cluster.kvctl.run("backup", "restore", backup)
    assert fencing_token(cluster) > token
    assert int(grant().split("@")[0]) > int(lease.split("@")[0])
    assert api.send(f"PUT /v1/leases/default/{lease}").status == 404
    for number in range(10):
        new = put(b"%d" % number, {"KV-Session": old["KV-Session"]}).headers
        assert int(new["ETag"].strip('"')) > int(old["ETag"].strip('"'))
        session = {"KV-Session": new["KV-Session"]}
        read = api.send("GET /v1/kv/default/k?consistency=session", None, session)
        assert read.text == str(number) or read.json["code"] == "out_of_range"
    assert put(b"", {"If-Match": old["ETag"]}).status == 412


def test_a_repeated_saga_is_reported(cluster):
    """After a restore, the version of a saga is no longer comparable with a log index."""
    restore(cluster, copy_directory(cluster), "replaced")
    step = {"name": "a", "add": {"keyspace": "default", "key": "n", "delta": 1}}
    body, key = {"definition": {"name": "s", "steps": [step]}}, {"Idempotency-Key": "once"}
    replies = [cluster.http().send("POST /v1/sagas", body, key).json for _ in range(2)]
    assert [reply["existed"] for reply in replies] == [False, True]


def test_restart_keeps_versions_small(cluster):
    copy_directory(cluster)
    assert fencing_token(cluster) < 1000


def test_tokens_rise_when_a_name_returns(cluster):
    tokens = []
    for flags in ([], ["--pinned"], ["--pinned"], []):
        cluster.kvctl.run("keyspace", "create", "jobs", *flags)
        tokens += [fencing_token(cluster, "jobs") for _ in range(5)]
        cluster.kvctl.run("keyspace", "drop", "jobs", "--yes")
    assert tokens == sorted(set(tokens))


@pytest.mark.parametrize("later_writes", [0, 60])
def test_cursor_of_discarded_lineage(cluster, later_writes):
    """The new lineage is shorter or longer than the old one, and no copy is detected."""

    def watch(headers):
        return cluster.http().send("GET /v1/watch/default?prefix=w&duration=3s", None, headers).text

    def put(count):
        for number in range(count):
            assert cluster.http().send(f"PUT /v1/kv/default/w{number}", b"v").status == 200

    copy = copy_directory(cluster)
    put(20)
    start = cluster.http().get("/v1/watch/default?prefix=w&duration=1ms").text
    (copy / "origin").unlink()
    restore(cluster, copy, "replaced")
    put(later_writes)
    events = watch({"Last-Event-ID": start.split()[1]})
    assert "watch position discarded" in events and "event: put" not in events


def test_cursor_from_before_the_upgrade(programs, port):
    """Such a cursor has no lineage mark, but it is beyond the restored log."""
    with Cluster(programs, port, size=1, partitions=1, has_http=True, flags=["--http-api"]) as one:
        start = one.start_all().http().get("/v1/watch/default?duration=1ms").text.split()[1]
        text = f"{start.split('.')[0]}.ffff".encode()
        digest = ctypes.CDLL("libxxhash.so.0").XXH3_64bits(text, ctypes.c_size_t(len(text)))
        headers = {"Last-Event-ID": f"{text.decode()}.{digest & 0xFFFFFF:x}"}
        events = one.http().send("GET /v1/watch/default?duration=3s", None, headers).text
        assert "watch position discarded" in events


@pytest.mark.parametrize(("loss", "code"), [("cluster", 5), ("keyspace", 4)])
def test_watch_ends_when_its_subject_is_gone(cluster, loss, code):
    copy = copy_directory(cluster)
    cluster.kvctl.run("keyspace", "create", "jobs")
    words = cluster.kvctl.using(timeout="2s").command("watch", "k", "--initial", "-k", "jobs")
    cluster.kvctl.run("put", "k", "v", "-k", "jobs")
    with subprocess.Popen([*map(str, words)], stdout=subprocess.PIPE, text=True) as watch:
        try:
            require(watch.stdout and watch.stdout.readline(), "the watch did not start")
            if loss == "keyspace":
                restore(cluster, copy, "replaced")
            else:
                replace_cluster(cluster)
            assert watch.wait(WAIT_SECONDS) == code
        finally:
            watch.kill()


def test_marking_needs_a_stopped_node(cluster):
    command = [cluster.programs / "kvnode", "mark-restored", "--data-dir"]
    assert attempt(*command, cluster.data(1))[0] == 1
    assert attempt(*command, cluster.folder / "missing")[0] == 2
