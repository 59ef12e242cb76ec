"""The load of Tests/System/sanitize.

Each step is repeated until it has done its work, so a slow machine or an election only delays it.
"""

import random
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPException
from pathlib import Path
from uuid import uuid4

from System.cluster import ETCD, Cluster
from System.credentials import Credentials
from System.etcd_clients import prefix, put_batches
from System.http_client import next_event
from System.processes import (
    ENVIRONMENT,
    ROOT,
    STEP_SECONDS,
    Failure,
    expect,
    note,
    require,
    run,
    run_script,
)
from System.resp import ErrorReply, encode

# Only instrumented Swift or C code registers itself through these constructors.
CONSTRUCTORS = {"thread": b"tsan.module_ctor", "address": b"asan.module_ctor"}
CONCURRENT_STEPS = 3
REPORT_CHARACTERS = 20_000
KVBENCH_LOADS = (
    "--op mixed",
    "--op mixed --mode ap",
    "--op cross",
    "--op transfer",
    "--op watch",
    "--op scan",
    "--op lock",
)
LIBRARY_SCRIPT = """local value = cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1])))
redis.call('SET', 'packed', struct.pack('>I2s', bit.bor(value[1], 2), redis.sha1hex('')))
return (struct.unpack('>I2', redis.call('GET', 'packed')))"""
LARGE_SCRIPT = "for n = 1, 80 do redis.call('SET', n, ARGV[1]) end return 1"

Step = Callable[[], object]


class LuaCrash(Exception):
    """Ends the run, whereas a `Failure` repeats the step."""


class SanitizedCluster(Cluster):
    def __init__(self, sanitizer: str, clients: Path, port: int | None) -> None:
        self.build = ROOT / f".build-{sanitizer}/release"
        program = self.build / "kvnode"
        is_sanitized = CONSTRUCTORS[sanitizer] in program.read_bytes()
        require(is_sanitized, f"{program} was built without the {sanitizer} sanitizer")
        self.reports = self.build.with_name("reports")
        shutil.rmtree(self.reports, ignore_errors=True)
        self.reports.mkdir()
        # Do not disable `ignore_interceptors_accesses`. The thread sanitizer cannot see the
        # reference counts of Swift's runtime, so it would report the `free` of shared objects.
        for name in ("ASAN_OPTIONS", "TSAN_OPTIONS"):
            ENVIRONMENT[name] = f"{ENVIRONMENT.get(name, '')} log_path='{self.reports}/node'"
        flags = ["--workers", 2, "--http-api", "--log-keep", "1MiB"]
        super().__init__(
            clients, port, is_secure=True, has_http=True, has_redis=True, has_etcd=True, flags=flags
        )
        self.stopping = threading.RLock()

    def command(self, node: int, programs: Path | None = None) -> list[object]:
        return super().command(node, self.build)

    def stop_node(self, node: int, how: signal.Signals = signal.SIGTERM) -> None:
        # A concurrent step must not mistake this exit for a crash.
        with self.stopping:
            super().stop_node(node, how)

    def check(self) -> None:
        with self.stopping:
            super().check()

    def require_no_reports(self) -> None:
        reports = sorted(self.reports.iterdir())
        for report in reports:
            text = run("sh", "-c", 'swift demangle --simplified <"$0"', report)
            note(text[:REPORT_CHARACTERS])
        require(not reports, f"the sanitizer reported errors; the full text is in {self.reports}")

    def complete(self, step: Step) -> None:
        def probe() -> None:
            try:
                step()
            except HTTPException as error:
                raise Failure(repr(error)) from None

        self.wait_until(probe)

    def run_phase(self, name: str, *steps: Step) -> None:
        began, pool = time.monotonic(), ThreadPoolExecutor(CONCURRENT_STEPS)
        try:
            list(pool.map(self.complete, steps))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
        note(f"{name}: {time.monotonic() - began:.0f} s")


class Load:
    """Steps that raise an error if they did no work. The front ends are those of node 1."""

    def __init__(self, cluster: SanitizedCluster) -> None:
        self.cluster = cluster
        self.user = Credentials(cluster.admin.authority, token_file=cluster.folder / "token")

    def create_token(self) -> None:
        (self.cluster.folder / "token").write_text(self.cluster.kvctl.run("user", "token", "admin"))

    def kvctl(self, *words: object) -> Step:
        return partial(self.cluster.kvctl.run, *words)

    def requests(self) -> list[Step]:
        """Two copies of a front end's step occupy both of its event loops."""
        ports: list[Step] = [step for step in (self.http, self.redis, self.etcd) for _ in range(2)]
        return ports + [partial(self.kvbench, flags) for flags in KVBENCH_LOADS]

    def kvbench(self, flags: str) -> None:
        words = f"{flags} --clients 4 --conns 2 --keys 32 --warmup 0 --timeout 30s".split()
        # A slow operation counts only in a longer run.
        for seconds in (3, 10, 30):
            if self.cluster.kvbench(*words, "--seconds", seconds, may_fail=True)["ops"]:
                return
        raise Failure(f"kvbench {flags} completed no operation")

    def http(self) -> None:
        client, key = self.cluster.http(1, self.user), uuid4()
        with closing(client.open(f"GET /v1/watch/default?key={key}&initial=true")) as connection:
            watch = connection.getresponse()
            expect(watch.status, 200, "the status of a watch")
            next_event(watch)
            put = {"put": {"key": str(key), "value": "v"}}
            reply = client.send("POST /v1/txn/default", {"then": [put]})
            require(reply.status == 200, reply.text)
            next_event(watch)
        for path in (f"/v1/kv/default/{key}", "/v1/sagas", "/metrics"):
            expect(client.get(path).status, 200, f"the status of {path}")

    def redis(self) -> None:
        key = uuid4()
        with self.cluster.redis(1, self.user) as writer, self.cluster.redis(1, self.user) as reader:
            reader.socket.sendall(encode("BLPOP", key, 0))
            commands = [f"RPUSH {key} job", "HSET h f v", f"ZADD z 1 {key}", "XADD x * f v"]
            commands += ["MULTI", "INCR n", "PEXPIRE n 100", "EXEC", "SCAN 0", "CLIENT LIST"]
            for reply in writer.pipeline(*commands):
                require(not isinstance(reply, ErrorReply), reply)
            expect(reader.read(), [str(key), "job"], "the reply to BLPOP")
            reader.call("SUBSCRIBE", key)
            expect(writer.call("PUBLISH", key, "news"), 1, "the reply to PUBLISH")
            reader.read()
        self.script(LIBRARY_SCRIPT, "[1]")

    def script(self, source: str, argument: object) -> None:
        with self.cluster.redis(1, self.user) as client:
            client.socket.settimeout(STEP_SECONDS)
            reply = client.call("EVAL", source, 0, argument)
        # The Lua process may open no file, so its end is the only sign of a report.
        if "the Lua process ended" in str(reply):
            raise LuaCrash(reply)
        require(isinstance(reply, int), f"a script failed: {reply}")

    def etcd(self) -> None:
        """A contended lock uses leases, transactions and a watch over gRPC."""
        certs = self.cluster.certs
        flags = [f"--endpoints=https://{self.cluster.address(1, ETCD)}", "--dial-timeout=30s"]
        flags += [f"--cacert={certs}/ca.crt", f"--cert={certs}/user-admin.crt"]
        flags += [f"--key={certs}/user-admin.key"]
        # etcdctl would wait forever for a node that has exited.
        run("timeout", "--signal=KILL", 60, "etcdctl", *flags, "lock", "job", "sleep", 1)

    def large_scripts(self) -> None:
        """Each script exceeds a log entry. The log is compacted after 32 MiB of their writes."""
        for _ in range(8):
            self.cluster.complete(partial(self.script, LARGE_SCRIPT, random.randbytes(64 << 10)))

    def large_delete(self) -> None:
        """The keys exceed one step of a large write."""
        gateway = self.cluster.gateway(1, self.user)
        for batch in put_batches([b"large/%d" % number for number in range(2100)]):
            self.cluster.complete(partial(gateway.call, "kv/txn", success=batch))
        self.cluster.complete(partial(gateway.call, "kv/deleterange", **prefix(b"large/")))

    def stop_under_load(self, node: int, how: signal.Signals) -> list[Step]:
        def stop() -> None:
            with self.cluster.redis(node, self.user) as waiter:
                waiter.socket.sendall(encode("BLPOP", "empty", 0))
                time.sleep(2)
                self.cluster.stop_node(node, how)

        return [stop, *(partial(self.kvbench, f"--op {op}") for op in ("cross", "watch"))]

    def backup(self) -> None:
        self.cluster.kvctl.run("backup", "create", self.cluster.folder / f"backup-{uuid4()}")

    def require_snapshot(self) -> None:
        time.sleep(1)
        count = self.cluster.http(3, self.user).metric("kv_raft_snapshots_installed_total")
        require(count, "node 3 has installed no snapshot")


def exercise(cluster: SanitizedCluster) -> None:
    load = Load(cluster.start_all())
    cluster.complete(load.create_token)
    cluster.run_phase("Requests on every port", *load.requests())
    cluster.run_phase("Kill", *load.stop_under_load(3, signal.SIGKILL))
    cluster.run_phase("Large scripts", load.large_scripts)
    cluster.run_phase("Large delete", load.large_delete)
    cluster.run_phase("Requests after a kill", *load.requests())
    cluster.start_node(3)
    cluster.run_phase("Catch-up from a snapshot", *load.requests(), load.require_snapshot)
    cluster.running[1].send_signal(signal.SIGHUP)
    maintenance = [load.backup, load.kvctl("verify"), load.kvctl("repair"), load.kvctl("status")]
    cluster.run_phase("Backup and maintenance", *maintenance, *load.requests())
    cluster.run_phase("Clean stop", *load.stop_under_load(1, signal.SIGTERM))
    for node in (2, 3):
        cluster.stop_node(node)


def main() -> None:
    sanitizer, clients, *port = sys.argv[1:]
    cluster = SanitizedCluster(sanitizer, Path(clients).resolve(), int(port[0]) if port else None)
    try:
        with cluster:
            exercise(cluster)
    finally:
        # A report also explains any other failure.
        cluster.require_no_reports()
    print(f"The {sanitizer} sanitizer reported nothing.")


if __name__ == "__main__":
    run_script("Tests/System/sanitize", main, LuaCrash)
