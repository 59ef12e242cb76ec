#!/usr/bin/env python3
"""Checks the Redis port of three real nodes on loopback with unmodified clients.

  clients    redis-cli, redis-py with RESP2 and RESP3, Django's cache and sessions, Flask-Session
  examples   the Python and Node.js programs in examples/, with and without TLS
  limits     oversized, nested, slow and HTTP requests; stalled clients; the connection limit
  failover   the clients see no error and lose no write while the leader is killed
  tls        the clients with TLS and a token; plaintext and an unknown CA are refused
  access     the permissions of every command that COMMAND lists; revocation and rate limits

It needs the Debian packages redis-tools, nodejs and node-redis, and installs the Python packages
in .build-redis. Exits with 0 if all selected parts pass, and with 1 otherwise.
"""

import argparse
import resource
import select
import shutil
import signal
import ssl
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from common import (
    ROOT,
    Failure,
    attempt,
    enter_environment,
    executable,
    log_after_failure,
    require,
    run,
    run_script,
    timed,
)
from redis_access import AccessTable
from redis_cluster import PLAINTEXT, ErrorReply, RedisCluster, encode, expect
from secure_cluster import HOST, Credentials, seconds_until

PACKAGES = ("redis==8.2.1", "Django==5.2.20", "Flask==3.1.3", "Flask-Session==0.8.0")
MIB = 1 << 20
# The maximum times to refuse an invalid request and a slow one.
REFUSAL_SECONDS, SLOW_SECONDS = 2, 15
# The maximum growth of a node's memory under stalled clients, who may buffer 256 MiB together.
GROWTH_MIB = 512
HTTP_OUTPUT = "cart: tea\nattempt 1: written\nattempt 2: rejected\ncart: tea,milk\n"
REDIS_OUTPUT = "greeting: hello\nvisits: 1\nbalances: 70 30\nlock: acquired\nlock: released\n"
EXAMPLES = {
    "python/with_http.py": HTTP_OUTPUT,
    "python/with_redis.py": REDIS_OUTPUT,
    "node/with-http.mjs": HTTP_OUTPUT,
    "node/with-redis.cjs": REDIS_OUTPUT,
}


class Checks:
    """The parts that run on one cluster. `user` may read and write every keyspace."""

    def __init__(self, cluster: RedisCluster, is_short: bool) -> None:
        # The packages of this module exist only in the virtual environment.
        import redis_applications

        self.applications = redis_applications
        self.cluster, self.is_short, self.user = cluster, is_short, PLAINTEXT
        cluster.launch_all(cluster.is_secure)
        if cluster.is_secure:
            self.user = cluster.add_user("application")
            cluster.manage("grant", "application", "readwrite", "*")
            with cluster.connect(self.user) as connection:
                reply = connection.call("get", "a")
                require("only an admin" in reply, f"a missing keyspace got the reply {reply}")
            for keyspace in ("redis", "redis-1"):
                cluster.manage("keyspace", "create", keyspace, "--pinned")

    def clients(self) -> None:
        for index, application in enumerate(self.applications.APPLICATIONS.values()):
            application(self.cluster.url(node=index % 3 + 1))
        with self.cluster.connect() as connection:
            connection.call("set", "kept", "yes")
            self.applications.django_site(self.cluster.url(database=1), clears=True)
            expect(connection.call("get", "kept"), "yes", "database 0 after a FLUSHDB in 1")
        stored = self.cluster.manage("get", "kept", "--keyspace", "redis", user=PLAINTEXT)
        expect(stored.strip(), "yes", "kvctl get")

    def examples(self) -> None:
        cluster, user = self.cluster, self.user
        files = (path for name in ("python", "node") for path in ROOT.glob(f"examples/{name}/*.*"))
        expect({f"{f.parent.name}/{f.name}" for f in files}, set(EXAMPLES), "the example programs")
        settings = ["NODE_PATH=/usr/share/nodejs", "no_proxy=*", f"KV_TOKEN={user.token}"]
        if user.authority:
            settings += [f"{v}={user.authority}" for v in ("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS")]
        http = f"http{'s' if user.authority else ''}://{HOST}:{cluster.http_port(1)}"
        for name, output in EXAMPLES.items():
            with cluster.connect(user) as connection:
                connection.call("del", "visits")
            program = sys.executable if name.endswith(".py") else "node"
            url = http if output == HTTP_OUTPUT else cluster.url(user)
            expect(run("env", *settings, program, ROOT / "examples" / name, url), output, name)

    def limits(self) -> None:
        with self.cluster.connect() as connection:
            expect(connection.call("set", "large", b"v" * MIB), "OK", "the largest value")
            for what, words in {
                "a large value": ("set", "large", b"v" * (MIB + 1)),
                "a large key": ("set", b"k" * 4097, 1),
                "an APPEND beyond the limit": ("append", "large", "v"),
                "a large offset": ("setrange", "large", 500 * MIB, "v"),
            }.items():
                expect(type(connection.call(*words)), ErrorReply, what)
            expect(connection.call("strlen", "large"), MIB, "the value after the refusals")
        for what, request in {
            "a bulk string of 1 GiB": b"*2\r\n$3\r\nget\r\n$1073741824\r\n",
            "two billion arguments": b"*2000000000\r\n",
            "nested arrays": b"*1\r\n" * 1000,
            "an endless line": b"a" * 70_000,
        }.items():
            self.expect_closed(PLAINTEXT, request, what)
        form = b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nset posted 1\r\n"
        self.expect_closed(PLAINTEXT, form, "an HTTP request", reply=b"")
        with self.cluster.connect() as connection:
            expect(connection.call("get", "posted"), None, "a command in an HTTP body")
        self.expect_bounded("unread replies", encode("get", "large") * 2000, 4)
        partial_request = encode("set", "large", b"v" * 7 * MIB)[:-10]
        self.expect_bounded("incomplete requests", partial_request, 100)
        self.check_connection_limit()
        if not self.is_short:
            self.check_slow_request()

    def check_connection_limit(self) -> None:
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        with ExitStack() as stack:
            first = stack.enter_context(self.cluster.connect(node=2))
            for _ in range(int(first.call("config", "get", "maxclients")[1])):
                last = stack.enter_context(self.cluster.connect(node=2))
            expect(last.read(), "ERR max number of clients reached", "a connection too many")
            expect(first.call("set", "small", 2), "OK", "a write at the connection limit")
            expect(self.cluster.fetch(2, "/livez", PLAINTEXT)[0], 200, "a probe")

    def check_slow_request(self) -> None:
        with self.cluster.connect() as connection:
            connection.socket.sendall(b"*2\r\n$4\r\necho\r\n$1000\r\n")
            began = time.monotonic()
            while not select.select([connection.socket], [], [], 0.7)[0]:
                require(time.monotonic() < began + SLOW_SECONDS, "a slow request was not refused")
                connection.socket.sendall(b"v")
            expect(type(connection.read()), ErrorReply, "a slow request")

    def expect_closed(
        self, user: Credentials, request: bytes, what: str, reply: bytes = b"-ERR Protocol error"
    ) -> None:
        with self.cluster.connect(user) as connection:
            began = time.monotonic()
            connection.socket.sendall(request)
            expect(connection.read_until_closed()[: len(reply)], reply, what)
            require(time.monotonic() < began + REFUSAL_SECONDS, f"{what} was refused too late")

    def expect_bounded(self, what: str, request: bytes, connections: int) -> None:
        """Send `request` on connections that then stall. Other clients must still be served."""
        cluster = self.cluster
        peak = before = cluster.resident_mib(1)
        with ExitStack() as stack:
            for _ in range(connections):
                stalled = stack.enter_context(cluster.connect())
                stalled.socket.settimeout(0.1)
                # The node may stop reading, or close the connection.
                with suppress(TimeoutError, ConnectionError):
                    stalled.socket.sendall(request)
            for _ in range(5 if self.is_short else 50):
                time.sleep(0.1)
                with cluster.connect() as connection:
                    expect(connection.call("set", "small", 1), "OK", f"a write beside {what}")
                peak = max(peak, cluster.resident_mib(1))
        print(f"{what}: the node grew by {peak - before} MiB")
        require(peak - before < GROWTH_MIB, f"the limit is {GROWTH_MIB} MiB")

    def failover(self) -> None:
        cluster = self.cluster
        for round_ in range(1 if self.is_short else 6):
            if round_:
                cluster.launch(*set(cluster.ids) - set(cluster.running))
                cluster.manage("health", "--wait", "1m", user=PLAINTEXT)
            with cluster.connect() as connection:
                expect(connection.call("set", "counter", 0), "OK", "SET")
            (receipt,) = cluster.ask(cluster.programs, "get", "counter", "-k", "redis", "--meta")
            leader = int(str(receipt["node"]).removeprefix("n"))
            self.kill_under_load(leader, survivor=leader % 3 + 1)

    def kill_under_load(self, leader: int, survivor: int) -> None:
        url, stop, rounds = self.cluster.url(node=survivor), threading.Event(), Counter[str]()

        def repeat(name: str, application: Callable[[str], None]) -> None:
            try:
                while not stop.is_set():
                    application(url)
                    rounds[name] += 1
            except Exception as error:
                stop.set()
                raise Failure(f"{name} failed on node {survivor}: {error!r}") from error

        def await_rounds(count: int) -> None:
            goals = {name: rounds[name] + count for name in loads}
            seconds_until(
                lambda: stop.is_set() or all(rounds[n] >= goal for n, goal in goals.items()),
                "the clients",
            )

        def count(_: str) -> None:
            expect(counter.call("incr", "counter"), rounds["INCR"] + 1, "INCR")

        loads = {**self.applications.APPLICATIONS, "INCR": count}
        with self.cluster.connect(node=survivor) as counter, ThreadPoolExecutor(len(loads)) as pool:
            results = [pool.submit(repeat, *load) for load in loads.items()]
            try:
                await_rounds(1)
                self.cluster.stop_node(leader, signal.SIGKILL)
                await_rounds(2)
            finally:
                stop.set()
            for result in results:
                result.result()
        print(f"killed node {leader}, the leader; rounds without an error: {dict(rounds)}")

    def tls(self) -> None:
        cluster, user = self.cluster, self.user
        for application in self.applications.LIBRARIES.values():
            application(cluster.url(user))
        cli = ["env", f"REDISCLI_AUTH={user.token}", "redis-cli", "-e", "-h", HOST]
        cli += ["-p", str(cluster.redis_port(1))]
        expect(run(*cli, "--tls", "--cacert", user.authority, "ping"), "PONG\n", "redis-cli")
        require(attempt(*cli, "ping")[0] != 0, "the node served a plaintext connection")
        with suppress(ssl.SSLCertVerificationError):
            cluster.connect(Credentials(cluster.create_authority("foreign") / "ca.crt"))
            raise Failure("a client with another CA accepted the node's certificate")
        self.expect_closed(cluster.anonymous, b"*2\r\n$4\r\nauth\r\n$100000\r\n", "a large AUTH")

    def access(self) -> None:
        cluster = self.cluster
        with AccessTable(cluster) as table:
            table.check()
            reader, editor = table.connection("reader"), table.connection("editor")
            cluster.revoke_token("reader", table.users["reader"])
            expect(reader.call("get", "app/a")[:6], "NOAUTH", "GET with a revoked token")
            cluster.manage("revoke", "editor", "readwrite", "redis", "--prefix", "app/")
            expect(editor.call("get", "app/a")[:6], "NOPERM", "GET after a revoked grant")
            cluster.manage("user", "limit", "auditor", 10)
            auditor, began = table.connection("auditor"), time.monotonic()
            replies = [auditor.call("get", "app/a") for _ in range(20)]
            served = sum(not isinstance(reply, ErrorReply) for reply in replies)
            allowed = 11 + 10 * (time.monotonic() - began)
            require(0 < served <= allowed, f"{served} requests passed a limit of 10 per second")
        denials = {r["user"] for r in cluster.audit_records() if r["outcome"] == "denied"}
        require("outsider" in denials, f"the audit log has denials only for {denials}")
        logs = "".join(
            path.read_text() for path in (*cluster.folder.glob("audit-*"), cluster.folder / "log")
        )
        require(table.users["reader"].token[:-1] not in logs, "a log contains a token")


# `failover` and `access` come last, because they kill a node and empty the databases.
PLAINTEXT_PARTS = (Checks.clients, Checks.examples, Checks.limits, Checks.failover)
SECURE_PARTS = (Checks.tls, Checks.examples, Checks.access)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    add("parts", metavar="PART", nargs="*", help="the parts to run (default: all)")
    add("--short", action="store_true", help="kill one leader, not six; send no slow request")
    add("--port", type=int, default=18300, metavar="N", help="use N+1 to N+23 (default: 18300)")
    options = parser.parse_intermixed_args()
    names = {part.__name__ for part in (*PLAINTEXT_PARTS, *SECURE_PARTS)}
    if unknown := set(options.parts) - names:
        parser.error(f"unknown part '{min(unknown)}'; the parts are {', '.join(sorted(names))}")
    for program in ("kvnode", "kvctl"):
        executable(options.bin / program)
    require(shutil.which("redis-cli"), "redis-cli is missing: run 'apt-get install redis-tools'")
    enter_environment(".build-redis", *PACKAGES)
    for is_secure, parts in ((False, PLAINTEXT_PARTS), (True, SECURE_PARTS)):
        selected = [part for part in parts if part.__name__ in (options.parts or names)]
        if not selected:
            continue
        cluster = RedisCluster(options.bin.absolute(), options.port, is_secure)
        with cluster, log_after_failure(cluster):
            checks = Checks(cluster, options.short)
            for part in selected:
                timed(part.__name__ + (" (secure)" if is_secure else ""), partial(part, checks))
                cluster.check()
    print("passed")


if __name__ == "__main__":
    run_script("deploy/check-redis", main)
