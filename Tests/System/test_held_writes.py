"""Any node holds the writes of a sloppy keyspace, and no operator's command loses one silently.

One of five nodes accepts every write at level `one` on each port while it is isolated. It delivers
them after a crash, without reviving a deleted key. Further tests cover backups, limits, exports,
moves and removals. The short form has only the isolation and the backup.
"""

import json
import signal
import time
from contextlib import contextmanager

import pytest

from System.cluster import Cluster
from System.links import Links
from System.pauses import repeat_if_paused, require_timely, timed_trial
from System.processes import attempt, run, seconds_until

CARTS = ("--keyspace", "carts")
SLOPPY = ("--mode", "ap", "--level", "one", "--sloppy")
# The node that a test isolates or stops. With a single partition, it has no replica.
HOLDER = 3
OTHERS = (1, 2, 4, 5)
ISOLATED = "wait for n3, which has no connection to n1, n2, n4, n5"


class SloppyCluster(Cluster):
    """Five nodes with the sloppy keyspace `carts`, which the Redis ports also use."""

    def __init__(self, programs, port, partitions=4):
        super().__init__(programs, port, 5, partitions=partitions, has_http=True, has_redis=True)
        self.flags = ("--http-api", "--redis-keyspace", "carts")
        self.links = Links(self)
        self.minority = self.kvctl.using(endpoints=self.address(HOLDER))
        self.majority = self.kvctl.using(endpoints=self.address(1))

    def prepare(self):
        for node in self.ids:
            self.links.start_node(node)
        self.wait_ready()
        self.kvctl.run("keyspace", "create", "carts", *SLOPPY)
        return self

    def replicas(self, key):
        return self.kvctl.json("where", key, *CARTS)[0]["replicas"]

    def foreign_tag(self):
        """Return a hash tag whose keys have no replica on the holder."""
        return next(tag for n in range(99) if HOLDER not in self.replicas(tag := f"{{{n}}}"))

    def put(self, key, value="held", node=HOLDER):
        return self.http(node).send(f"PUT /v1/kv/carts/{key}", value.encode())

    def hold(self, key, value="held"):
        reply = self.put(key, value)
        assert reply.status == 200 and reply.json.get("held"), reply.text

    def held(self):
        return self.http(HOLDER).metric("kv_ap_held_writes")

    def restart_holder(self, *flags):
        self.stop_node(HOLDER, signal.SIGKILL)
        self.links.start_node(HOLDER, *flags)
        self.wait_until(lambda: self.minority.run("keyspace", "ls", "--output", "json"))

    @contextmanager
    def paused(self, *nodes):
        for node in nodes:
            self.running[node].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for node in nodes:
                self.running[node].send_signal(signal.SIGCONT)

    def wait_for_text(self, command, text):
        seconds_until(lambda: text in " ".join(self.majority.run(command).split()), text)

    def wait_delivered(self):
        seconds_until(lambda: self.held() == 0, "the delivery")
        self.wait_ready()


def contents(cluster, keyspace="carts"):
    lines = cluster.kvctl.json("scan", "--keyspace", keyspace, "--consistency", "all")
    return {line["key"]: line["value"] for line in lines}


@pytest.fixture
def cluster(programs, port):
    with SloppyCluster(programs, port) as nodes:
        yield nodes.prepare()


def write_on_each_port(cluster, prefixes):
    with cluster.redis(HOLDER) as redis:
        for prefix in prefixes:
            cluster.minority.run("put", f"{prefix}-kvctl", "held", *CARTS)
            reply = cluster.put(f"{prefix}-http")
            assert reply.status == 200, reply.text
            assert redis.call("SET", f"{prefix}-redis", "held") == "OK"
    return [f"{prefix}-{port}" for prefix in prefixes for port in ("kvctl", "http", "redis")]


def test_one_of_five_nodes_accepts_every_write(cluster, is_short):
    tag = cluster.foreign_tag()
    prefixes = [tag, *range(1 if is_short else 8)]
    deleted = f"{tag}deleted"
    with cluster.links.isolated(HOLDER):
        cluster.wait_for_text("status", ISOLATED)
        # The pause cuts the clients off too.
        with cluster.paused(*OTHERS):
            keys = write_on_each_port(cluster, prefixes)
            cluster.hold(deleted)
            held = cluster.held()
            cluster.restart_holder()
            assert cluster.held() == held >= 4
            keys += write_on_each_port(cluster, [f"{prefix}-later" for prefix in prefixes])
        cluster.majority.run("del", deleted, *CARTS, "--consistency", "all")
        (line,) = [line for line in cluster.majority.json("hints") if "held_by" in line]
        assert (line["held_by"], line["writes"]) == (HOLDER, cluster.held())
        # Without the holder, the replicas would purge the tombstone in this time.
        time.sleep(3 if is_short else 15)
    cluster.wait_delivered()
    for key in keys:
        assert cluster.kvctl.run("get", key, *CARTS, "--consistency", "all") == "held\n"
    seconds_until(
        lambda: not any(cluster.http(node).metric("kv_ap_tombstones") for node in cluster.ids),
        "the purge",
    )
    assert contents(cluster) == dict.fromkeys(keys, "held")


@pytest.mark.full
def test_a_session_never_misses_a_held_write_that_its_token_has_dropped(cluster):
    tag, session = cluster.foreign_tag(), {"KV-Session": "new"}
    cluster.kvctl.run("put", f"{tag}0", "old", *CARTS, "--consistency", "all")

    def read():
        line = f"GET /v1/kv/carts/{tag}0?consistency=session&timeout=1s"
        return cluster.http(1).send(line, None, session)

    with cluster.links.isolated(HOLDER):
        cluster.wait_for_text("status", ISOLATED)
        with cluster.paused(*OTHERS):
            for number in range(257):
                line = f"PUT /v1/kv/carts/{tag}{number}"
                reply = cluster.http(HOLDER).send(line, b"new", session)
                assert reply.json.get("held"), reply.text
                session["KV-Session"] = reply.headers["KV-Session"]
        assert "may still be held" in read().text
    seconds_until(lambda: read().status == 200, "the read")
    assert read().body == b"new"


@pytest.mark.full
@repeat_if_paused
def test_a_paused_replica_delays_no_write(cluster):
    key = cluster.foreign_tag()
    for replica in cluster.replicas(key):
        cluster.wait_ready()
        with timed_trial(cluster), cluster.paused(replica):
            for node in set(cluster.ids) - {replica}:
                began = time.monotonic()
                assert cluster.put(key, node=node).status == 200
                with cluster.redis(node) as redis:
                    assert redis.call("SET", key, "new") == "OK"
                seconds = time.monotonic() - began
                require_timely(seconds < 1.5, f"two writes on node {node} took {seconds:.2f} s")


def test_a_backup_has_the_held_writes_or_fails(cluster, port):
    key, backup = cluster.foreign_tag(), cluster.folder / "backup"
    with cluster.links.isolated(HOLDER):
        cluster.hold(key)
        code, _, errors = cluster.majority.attempt("backup", "create", backup)
        assert code == 5 and "node 3 has undelivered held writes (1)" in errors
    cluster.wait_delivered()
    cluster.kvctl.run("backup", "create", backup)
    with Cluster(cluster.programs, port + 50, 1) as target:
        target.start_all().kvctl.run("keyspace", "create", "own", *SLOPPY)
        code, _, errors = target.kvctl.attempt("backup", "restore", backup)
        assert code == 4 and "drop the sloppy keyspaces" in errors
        target.kvctl.run("keyspace", "drop", "own")
        target.wait_until(lambda: target.kvctl.run("backup", "restore", backup))
        target.kvctl.run("backup", "restore", backup, *CARTS, "--as", "copy")
        sloppy = [line["name"] for line in target.kvctl.json("keyspace", "ls") if "sloppy" in line]
        assert sloppy == ["carts", "copy"]
        assert contents(target) == contents(target, "copy") == {key: "held"}


@pytest.mark.full
@pytest.mark.parametrize(
    ("flag", "error"),
    [("--held-limit=1KiB", "a higher --held-limit"), ("--disk-reserve=900000GiB", "disk full")],
)
def test_a_full_holder_refuses_new_writes_and_keeps_the_others(cluster, flag, error):
    key = cluster.foreign_tag()
    with cluster.paused(*OTHERS):
        cluster.hold(key)
        cluster.restart_holder(flag)
        reply = cluster.put(key, "refused")
        assert reply.status != 200 and error in reply.text
    cluster.wait_delivered()
    assert contents(cluster) == {key: "held"}


@pytest.mark.full
def test_the_writes_of_a_lost_holder_can_be_exported(cluster):
    tag, kvnode = cluster.foreign_tag(), cluster.programs / "kvnode"
    with cluster.links.isolated(HOLDER):
        for key, value in (("a", "first"), ("a", "second"), ("b", "deleted")):
            cluster.hold(tag + key, value)
        assert cluster.http(HOLDER).send(f"DELETE /v1/kv/carts/{tag}b").json["held"]
        cluster.stop_node(HOLDER, signal.SIGKILL)
    flags = ("--backup", cluster.folder / "backup", "--backup-only", "--yes")
    report = run(kvnode, "recover", "--from", cluster.data(HOLDER), *flags)
    assert "Not recovered: 4 held writes on node 3" in report
    code, _, errors = cluster.majority.attempt("members", "remove", HOLDER, "--lost")
    assert code == 0 and "kvnode export" in errors
    cluster.majority.run("moves", "--wait", "2m")
    _, lines, _ = attempt(
        kvnode, "export", "--id", HOLDER, "--data-dir", cluster.data(HOLDER), *CARTS
    )
    records = {record["key"]: record for record in map(json.loads, lines.splitlines())}
    assert records.pop(f"{tag}b") == {"key": f"{tag}b", "deleted": True}
    assert [record["value"] for record in records.values()] == ["second"]


@pytest.mark.full
def test_only_its_own_removal_waits_for_a_holder(programs, port):
    with SloppyCluster(programs, port, partitions=1) as cluster:
        kvctl, replicas = cluster.prepare().majority, cluster.replicas("held")
        assert HOLDER not in replicas
        with cluster.links.isolated(HOLDER):
            # A relay would keep a delivery on an open connection, and pass it on later.
            cluster.wait_for_text("status", ISOLATED)
            cluster.hold("held")
            cluster.stop_node(HOLDER, signal.SIGKILL)
        kvctl.run("put", "stored", "stored", *CARTS)
        kvctl.run("members", "remove", HOLDER)
        kvctl.run("replication", "set", 4)
        seconds_until(lambda: len(cluster.replicas("held")) == 4, "the move")
        cluster.wait_for_text("moves", "No replica is moving")
        cluster.wait_for_text("moves", "The removal waits for n3, which is not responding")
        cluster.links.start_node(HOLDER)
        kvctl.run("moves", "--wait", "2m")
        assert cluster.running[HOLDER].wait(60) == 0
        cluster.stop_node(HOLDER)
        assert contents(cluster) == {"held": "held", "stored": "stored"}


@pytest.mark.full
def test_a_change_of_the_setting_names_the_missing_node(cluster):
    change = ("keyspace", "set", "carts")
    for flag, state in (("--sloppy=false", None), ("--sloppy", "open")):
        cluster.stop_node(HOLDER)
        code, _, errors = cluster.majority.attempt(*change, flag, "--wait", "2s")
        assert code == 6 and "n3, which is not responding" in " ".join(errors.split())
        if state:
            cluster.wait_for_text("status", "cannot hold writes before an exchange with n3.")
        cluster.links.start_node(HOLDER)
        cluster.majority.run(*change, flag)
        (status,) = cluster.majority.json("status")
        assert [node.get("holder", {}).get("state") for node in status["nodes"]] == [state] * 5
