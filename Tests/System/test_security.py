#!/usr/bin/env python3
"""Checks TLS, authentication and roles on three real nodes on loopback.

  access     every route and method, with missing, invalid and insufficient credentials
  interop    openssl s_client with TLS 1.2 and 1.3, and curl
  messages   each misconfiguration is named in its message
  revoke     a revocation reaches open connections within one second
  flood      handshakes and idle connections cause no election
  detect     a paused or killed node is declared down within two seconds
  capture    the nodes' traffic has no key, value or token; needs tcpdump and the right to capture
  migrate    plaintext to TLS and authentication, and a CA rotation, without a failed call

Exits with 0 if all selected parts pass, and with 1 otherwise.
"""

import argparse
import json
import re
import shutil
import signal
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.client import HTTPException
from pathlib import Path

from common import (
    PROGRAMS,
    ROOT,
    STEP_SECONDS,
    attempt,
    executable,
    log_after_failure,
    note,
    require,
    run,
    run_script,
    started,
    timed,
)
from secure_cluster import (
    GOAWAY,
    HELLO,
    HOST,
    HTTP_OFFSET,
    REQUEST,
    RESPONSE,
    WAIT_SECONDS,
    Credentials,
    Link,
    SecureCluster,
    get,
    seconds_until,
)

PROBES = {"/livez": "live\n", "/readyz": "ready\n"}
ROUTES = ("/", "/metrics", "/v1/status")
KEY, VALUE, SAGA = "app/secret-key", "secret-value", "secret-saga"
TRANSFER = ("saga", "run", ROOT / "examples/sagas/transfer.json", "from=a", "to=b", "amount=0")
# kvctl's exit code, a response's status code, and a GOAWAY's reason.
DENIED, PERMISSION_DENIED, UNAUTHENTICATED = 7, 7, 13
FLOOD_SECONDS, FLOOD_THREADS, IDLE_CONNECTIONS = 3, 4, 600
PLAINTEXT = Credentials()


class Checks:
    """The parts that share one cluster, which was created with certificates."""

    def __init__(self, cluster: SecureCluster) -> None:
        self.cluster = cluster
        cluster.launch_all()
        self.foreign = cluster.create_authority("foreign")
        # kvctl presents a certificate only if it trusts the issuer itself.
        both = cluster.folder / "both.crt"
        both.write_text("".join((d / "ca.crt").read_text() for d in (cluster.certs, self.foreign)))
        self.stranger = Credentials(both, self.foreign / "user-admin.crt")
        self.expired = replace(cluster.admin, certificate=cluster.sign("expired", "admin", days=0))
        self.monitor = cluster.add_user("watcher", "--role", "monitor")
        self.reader, self.writer = cluster.add_user("reader"), cluster.add_user("writer")
        cluster.manage("grant", "reader", "read", "default", "--prefix", "app/")
        cluster.manage("grant", "writer", "write", "default", "--prefix", "other/")
        cluster.manage("keyspace", "create", "carts", "--mode", "ap")
        cluster.manage("put", KEY, VALUE)
        cluster.manage(*TRANSFER, "--id", SAGA)

    def access(self) -> None:
        cluster = self.cluster
        revoked = cluster.add_user("former", "--role", "admin")
        cluster.revoke_token("former", revoked)
        for node in cluster.ids:
            cluster.await_status(node, revoked, 401)
        invalid = {
            "no credentials": cluster.anonymous,
            "wrong CA": self.stranger,
            "expired certificate": self.expired,
            "revoked token": revoked,
        }
        # These come first, because a node records only some denials of a burst.
        cluster.call(self.reader, "put", KEY, VALUE)
        cluster.fetch(2, "/", self.reader)
        self.check_routes(invalid)
        self.check_commands(invalid)
        self.check_connections(invalid)
        self.check_audit_log()
        # This is the manual's recovery from lost admin credentials.
        node_certificate = replace(cluster.admin, certificate=cluster.certs / "node-1.crt")
        cluster.add_user("rescue", "--role", "admin", user=node_certificate)

    def check_routes(self, invalid: dict[str, Credentials]) -> None:
        cluster = self.cluster
        listed = cluster.fetch(1, "/none", cluster.anonymous)[1].partition(" are ")[2].strip()
        require(set(listed.split(", ")) == {*ROUTES, *PROBES}, f"unchecked routes in {listed}")
        cases = [(name, user, 401) for name, user in invalid.items()]
        cases += [("admin's certificate", cluster.admin, 401), ("monitor", self.monitor, 200)]
        cases += [("reader", self.reader, 403), ("writer", self.writer, 403)]
        cases += [("plaintext", replace(self.monitor, authority=None), 400)]
        for name, user, expected in cases:
            for path in (*ROUTES, *PROBES):
                status, body = cluster.fetch(1, path, user)
                is_open = path in PROBES and expected != 400
                is_right = (status, body) == (200, PROBES[path]) if is_open else status == expected
                require(is_right, f"{name}: {path} responded with status {status}: {body}")
        cluster.manage("members", "drain", 3)
        seconds_until(lambda: "drained" in cluster.fetch(3, "/readyz", self.monitor)[1], "a reason")
        probe = cluster.fetch(3, "/readyz", cluster.anonymous)
        require(probe == (503, "not ready\n"), f"the probe of a drained node returned {probe}")
        cluster.manage("members", "undrain", 3)
        admin = cluster.add_user("operator", "--role", "admin")
        seconds_until(lambda: SAGA in cluster.fetch(1, "/v1/status", admin)[1], "the saga")
        page = cluster.fetch(1, "/v1/status", self.monitor)[1]
        require(json.loads(page)["sagas"]["counts"]["completed"] == 1, f"no saga counted: {page}")
        require("secret" not in page and "account/" not in page, f"a monitor sees data: {page}")
        print(f"{len(ROUTES) + len(PROBES)} routes with {len(cases)} kinds of credentials")

    def check_commands(self, invalid: dict[str, Credentials]) -> None:
        cluster = self.cluster
        # Each command has the users who may run it. `check_connections` covers restore.
        commands: list[tuple[tuple[object, ...], set[str]]] = [
            (("get", KEY), {"reader"}),
            (("get", KEY, KEY), {"reader"}),
            (("scan", "app/"), {"reader"}),
            (("scan",), set()),
            (("put", KEY, VALUE), set()),
            (("put", "other/1", "1"), {"writer"}),
            (("cas", "other/1", "1", "2"), set()),
            (("put", KEY, VALUE, "-k", "carts"), set()),
            (TRANSFER, set()),
            (("saga", "get", SAGA), set()),
            (("keyspace", "ls"), {"reader", "writer", "monitor"}),
            (("whoami",), {"reader", "writer", "monitor"}),
            (("status",), {"monitor"}),
            (("health",), {"monitor"}),
            (("upgrade", "status"), {"monitor"}),
            (("keyspace", "drop", "carts", "--yes"), set()),
            (("members", "drain", 1), set()),
            (("grant", "reader", "write", "default"), set()),
            (("user", "list"), set()),
            (("repair",), set()),
            (("verify",), set()),
            (("compact",), set()),
            (("backup", "create"), set()),
        ]
        users = {**invalid, "reader": self.reader, "writer": self.writer, "monitor": self.monitor}
        problems = []

        def check(name: str, words: tuple[object, ...], permitted: set[str]) -> None:
            if words[0] == "backup":
                words += (cluster.folder / f"backup-{name}",)
            began = time.monotonic()
            code, text = cluster.call(users[name], *words)
            if time.monotonic() > began + WAIT_SECONDS:
                problems.append(f"{name}: {words} was retried until its timeout\n")
            # kvctl does not load an expired certificate, which is a usage error.
            refusal = 2 if users[name] is self.expired else DENIED
            expected = 0 if name in permitted else refusal
            if code != expected or (code != 0 and VALUE in text):
                problems.append(f"{name}: {words} exited with {code}, not {expected}: {text}")

        # kvctl mostly waits, because it retries refused credentials for a moment.
        with ThreadPoolExecutor(8) as pool:
            for job in [pool.submit(check, name, *each) for name in users for each in commands]:
                job.result()
        require(not problems, "".join(problems[:10]))
        print(f"{len(commands)} kvctl commands with {len(users)} kinds of credentials")

    def check_connections(self, invalid: dict[str, Credentials]) -> None:
        """Bypass kvctl, so that only the node's checks apply."""
        cluster, port = self.cluster, self.cluster.port + 1
        other_node = replace(cluster.admin, certificate=cluster.certs / "node-3.crt")
        cases = [(name, user, 0) for name, user in invalid.items()]
        cases += [("user certificate as a peer", cluster.admin, 2)]
        cases += [("no certificate as a peer", cluster.anonymous, 2)]
        cases += [("another node's certificate as a peer", other_node, 2)]
        for name, user, peer in cases:
            try:
                with closing(Link(port, user, peer)) as link:
                    require(link.expect(GOAWAY)[1] == UNAUTHENTICATED, f"{name}: wrong reason")
            except (ssl.SSLError, ConnectionError) as error:
                require(name in ("wrong CA", "expired certificate"), f"{name}: {error}")
        # No sample has a key to which these users have access.
        lines = (ROOT / "Tests/Golden/requests.txt").read_text().splitlines()[1:]
        samples = {name: bytes.fromhex(text) for name, text in map(str.split, lines)}
        for user in (self.reader, self.writer):
            with closing(Link(port, user)) as link:
                link.expect(HELLO)
                for name, request in samples.items():
                    link.send(REQUEST, request)
                    response = link.expect(RESPONSE)
                    expected = 0 if name == "map" else PERMISSION_DENIED
                    require(response[0] == expected, f"the request '{name}' got {response!r}")
        print(f"{len(cases)} refused connections, and {len(samples)} requests of 2 users")

    def check_audit_log(self) -> None:
        expected = {
            ("admin", "keyspace_create", "succeeded"),
            ("reader", "put", "denied"),
            ("reader", "http", "denied"),
            ("", "http", "unauthenticated"),
        }
        records = self.cluster.audit_records
        seconds_until(
            lambda: expected <= {(r["user"], r["action"], r["outcome"]) for r in records()},
            f"the audit records {expected}",
        )
        text = json.dumps(records()) + (self.cluster.folder / "log").read_text()
        require(not re.search(f"kvt_|{KEY}|{VALUE}", text), "a log has a token, key or value")

    def interop(self) -> None:
        cluster, authority = self.cluster, self.cluster.certs / "ca.crt"
        for port in (cluster.port + 1, cluster.http_port(1)):
            command = ["openssl", "s_client", "-connect", f"{HOST}:{port}", "-CAfile", authority]
            command += ["-verify_return_error", "-verify_ip", HOST]
            for version in ("1.2", "1.3"):
                output = run(*command, f"-tls{version.replace('.', '_')}")
                is_verified = f"New, TLSv{version}," in output and "Verification: OK" in output
                asks = "Requested Signature Algorithms" in output
                require(is_verified and asks == (port == cluster.port + 1), output)
            code, _, errors = attempt(*command, "-tls1_1", "-cipher", "DEFAULT:@SECLEVEL=0")
            require(code != 0 and "alert protocol version" in errors, f"TLS 1.1: {errors}")
        # A file keeps the token out of the process list.
        token, config = self.monitor.token, cluster.folder / "curlrc"
        for setting in (f'oauth2-bearer = "{token}"', f'basic\nuser = "any:{token}"'):
            config.write_text(setting)
            page = run(
                *("curl", "--disable", "--config", config, "--noproxy", "*", "--fail", "-sS"),
                *("--cacert", authority, f"https://{HOST}:{cluster.http_port(1)}/metrics"),
            )
            require(page.startswith("# HELP kv_"), page)
        issued = replace(cluster.admin, certificate=cluster.sign("issued", "reader", days=1))
        require(VALUE in cluster.manage("get", KEY, user=issued), "no value")
        print("s_client with TLS 1.2 and 1.3, curl with Bearer and Basic, a certificate by openssl")

    def messages(self) -> None:
        cluster, admin = self.cluster, self.cluster.admin

        def expect(name: str, pattern: str, code: int, text: str) -> None:
            lines = [line for line in text.splitlines() if re.search(pattern, line)]
            require(code != 0 and lines, f"{name}: no '{pattern}' after exit code {code}: {text}")
            print(f"{name}: {lines[0].replace(str(cluster.folder), '')}")

        def client(name: str, pattern: str, user: Credentials, *flags: object) -> None:
            command = [cluster.programs / "kvctl", "get", KEY, "--timeout", "1s"]
            command += flags or ["--endpoints", cluster.address(1)]
            code, output, errors = attempt(*command, *user.flags)
            expect(name, pattern, code, output + errors)

        def node(name: str, pattern: str, certificate: Path, key: Path | None = None) -> None:
            command = [*cluster.command(4, cluster.programs), "--ca-file", admin.authority]
            command += ["--cert-file", certificate]
            command += ["--key-file", key or certificate.with_suffix(".key")]
            code, _, errors = attempt(*command, seconds=WAIT_SECONDS)
            expect(name, pattern, code, errors)

        client("plaintext to a TLS port", "TLS.*--certs-dir", PLAINTEXT)
        expect("plaintext HTTP", "requires TLS", *cluster.fetch(1, "/", PLAINTEXT))
        client("no credentials", "credentials|token", cluster.anonymous)
        client("unknown CA of the node", "unknown CA", Credentials(self.foreign / "ca.crt"))
        client("unknown CA of the client", "rejected.*unknown CA", self.stranger)
        client("expired client certificate", "expired", self.expired)
        node("expired node certificate", "expired", cluster.sign("old", "kvnode-4", days=0))
        node("another node's certificate", "kvnode-4", cluster.certs / "node-1.crt")
        misnamed = cluster.sign("misnamed", "kvnode-4", days=1, host="127.0.0.2")
        node("key mismatch", "match|belong", misnamed, cluster.certs / "node-1.key")
        endpoint = ("--endpoints", cluster.address(4))
        cluster.start_node(4, cluster.programs, *replace(admin, certificate=misnamed).flags)
        client("wrong host name", "not valid for|host name", admin, *endpoint)
        cluster.stop_node(4)
        shutil.rmtree(cluster.folder / "n4")
        cluster.start_node(4, cluster.programs)
        client("TLS to a plaintext port", "TLS", admin, *endpoint)
        cluster.stop_node(4)

    def revoke(self) -> None:
        cluster = self.cluster
        user = cluster.add_user("temporary", "--role", "monitor")
        with ExitStack() as stack:
            for node in cluster.ids:
                cluster.await_status(node, user, 200)
            links = [
                stack.enter_context(closing(Link(cluster.port + n, user))) for n in cluster.ids
            ]
            web = [stack.enter_context(closing(cluster.http(n, user))) for n in cluster.ids]
            for link, connection in zip(links, web):
                link.expect(HELLO)
                require(get(connection, "/", user.token)[0] == 200, "the token was refused")
            sockets = [connection.sock for connection in web]
            began = time.monotonic()
            cluster.revoke_token("temporary", user)
            returned = time.monotonic()
            for link in links:
                require(link.expect(GOAWAY)[1] == UNAUTHENTICATED, "the GOAWAY has a wrong reason")
            closed = time.monotonic() - returned
            seconds_until(lambda: all(get(c, "/", user.token)[0] == 401 for c in web), "status 401")
            refused = time.monotonic() - returned
            require(sockets == [c.sock for c in web], "an HTTP connection was not kept alive")
        print(
            f"kvctl took {returned - began:.3f} s; after it, all connections were closed within"
            f" {closed:.3f} s, and all open HTTP connections were refused within {refused:.3f} s"
        )
        require(refused < 1, "the revocation took more than one second")

    def flood(self) -> None:
        cluster = self.cluster
        ports = [cluster.port + 1, cluster.http_port(1)]
        context = cluster.anonymous.context()

        def elections() -> list[float]:
            return [cluster.metric(n, "kv_raft_elections_total", self.monitor) for n in cluster.ids]

        def shake_hands(port: int, end: float) -> int:
            count = 0
            while time.monotonic() < end:
                # The node may refuse or close any of these connections.
                with suppress(OSError), socket.create_connection((HOST, port), 1) as raw:
                    context.wrap_socket(raw, server_hostname=HOST).close()
                    count += 1
            return count

        # The leaders of a new cluster are balanced by transfers, which count as elections.
        cluster.manage("leader", "balance")
        before = elections()
        require(cluster.metric(1, "kv_raft_groups_led", self.monitor), "node 1 leads no group")
        with ExitStack() as stack, ThreadPoolExecutor(FLOOD_THREADS + 1) as pool:
            for number in range(IDLE_CONNECTIONS):
                address = (HOST, ports[number % 6 == 0])
                idle = stack.enter_context(socket.create_connection(address, WAIT_SECONDS))
                # Some send nothing, and the others stop within their first TLS record.
                with suppress(ConnectionError):
                    idle.sendall(b"\x16\x03\x01\x02\x00\x01"[: number % 7])
            end = time.monotonic() + FLOOD_SECONDS
            counts = [
                pool.submit(shake_hands, ports[n == 0], end) for n in range(FLOOD_THREADS + 1)
            ]
            puts = 0
            while time.monotonic() < end:
                cluster.manage("put", f"flood/{puts}", VALUE)
                puts += 1
        after = elections()
        total = sum(count.result() for count in counts)
        print(f"{total} handshakes and {IDLE_CONNECTIONS} idle connections; {puts} puts succeeded")
        require(total, "no handshake completed")
        require(after == before, f"the nodes' elections rose from {before} to {after}")

    def detect(self) -> None:
        cluster = self.cluster

        def survivors_report(state: str) -> bool:
            for node in (1, 2):
                with closing(Link(cluster.port + node, self.monitor)) as link:
                    link.expect(HELLO)
                    if link.liveness(3) != state:
                        return False
            return True

        for name, how in (("paused", signal.SIGSTOP), ("killed", signal.SIGKILL)):
            seconds_until(partial(survivors_report, "up"), "node 3 to be up")
            cluster.running[3].send_signal(how)
            seconds = seconds_until(partial(survivors_report, "down"), "node 3 to be down")
            print(f"both other nodes declared a {name} node down within {seconds:.2f} s")
            require(seconds < 2, "the detection took more than two seconds")
            if how == signal.SIGSTOP:
                cluster.running[3].send_signal(signal.SIGCONT)
        cluster.stop_node(3, signal.SIGKILL)


@contextmanager
def captured(cluster: SecureCluster, file: Path) -> Iterator[None]:
    """Write the packets of the cluster's ports, and of no others, to `file`."""
    require(shutil.which("tcpdump"), "tcpdump is missing: install the package tcpdump")
    ports = [cluster.port + offset + node for offset in (0, HTTP_OFFSET) for node in cluster.ids]
    only = f"host {HOST} and ({' or '.join(f'port {port}' for port in ports)})"
    command = [
        "tcpdump",
        "-i",
        "lo",
        "-p",
        "--immediate-mode",
        "-U",
        "-B",
        1 << 17,
        "-w",
        "-",
        only,
    ]
    log = file.with_suffix(".log")
    with (
        open(file, "wb") as output,
        open(log, "wb") as errors,
        started(command, output.fileno(), errors.fileno()) as process,
    ):
        seconds_until(lambda: "listening" in log.read_text() or process.poll(), "tcpdump")
        require(process.poll() is None, f"tcpdump failed: {log.read_text()}")
        yield
        # Once this plaintext is in the file, so are all earlier packets.
        cluster.fetch(1, "/end-of-capture", PLAINTEXT)
        seconds_until(lambda: b"/end-of-capture" in file.read_bytes(), "the last packet")
        process.send_signal(signal.SIGINT)
        process.wait(STEP_SECONDS)
    require("\n0 packets dropped by kernel" in log.read_text(), f"tcpdump: {log.read_text()}")


def capture(programs: Path, port: int) -> None:
    for is_secure in (False, True):
        with SecureCluster(programs, port) as cluster:
            cluster.launch_all(is_secure)
            admin, file = cluster.admin if is_secure else PLAINTEXT, cluster.folder / "pcap"
            # Users need the newest cluster version, which a new cluster reaches within moments.
            cluster.manage("upgrade", "finalize", user=admin)
            with captured(cluster, file):
                user = cluster.add_user("app", "--role", "admin", user=admin)
                user = replace(user, authority=admin.authority)
                cluster.manage("keyspace", "create", "carts", "--mode", "ap", user=admin)
                for keyspace in ("default", "carts"):
                    for words in (("put", KEY, VALUE), ("get", KEY), ("scan",)):
                        cluster.manage(*words, "-k", keyspace, user=user)
                # A node without a certificate collects the status with the caller's token.
                cluster.manage("auth", "enable", user=user)
                cluster.await_status(1, replace(user, token_file=None), 401)
                page = cluster.fetch(1, "/v1/status", user)[1]
                require('"healthy"' in page, f"the status is not healthy: {page}")
            packets, udp = file.read_bytes(), cluster.udp_sockets()
            secrets = {"key": KEY, "value": VALUE, "token": user.token}
            found = {name: packets.count(text.encode()) for name, text in secrets.items()}
            title = "TLS" if is_secure else "plaintext"
            print(f"{title}: {len(packets)} bytes contain {found}; {udp} UDP sockets")
            is_as_expected = all(bool(n) != is_secure for n in (*found.values(), udp))
            require(is_as_expected, f"expected {'only zeros' if is_secure else 'no zero'}")


class Migration:
    """The procedures of docs/operating/security.md, while kvbench runs in both modes."""

    def __init__(self, cluster: SecureCluster) -> None:
        self.cluster = cluster
        self.admin = self.client = PLAINTEXT
        # The credentials of each load's latest completed run.
        self.used: dict[str, Credentials] = {}
        self.calls: Counter[str] = Counter()
        self.problems: list[str] = []
        self.stopped = threading.Event()

    def run(self) -> None:
        self.cluster.launch_all(is_secure=False)
        self.manage("keyspace", "create", "carts", "--mode", "ap")
        with ThreadPoolExecutor(2) as pool:
            loads = [pool.submit(self.load, mode) for mode in ("cp", "ap")]
            try:
                self.switch_clients(PLAINTEXT)
                self.enable_security()
                self.rotate_authority()
            finally:
                self.stopped.set()
        for load in loads:
            load.result()
        require(not self.problems, "\n".join(self.problems))
        print(f"no call failed: {self.calls['cp']} at linearizable, {self.calls['ap']} at quorum")

    def manage(self, *words: object) -> None:
        self.cluster.manage(*words, user=self.admin)

    def load(self, mode: str) -> None:
        command = [self.cluster.programs / "kvbench", "--endpoints", self.cluster.peers]
        command += ["--op", "mixed", "--keys", 20, "--clients", 4, "--conns", 1, "--rate", 200]
        command += ["--seconds", 1, "--warmup", 0, "--mode", mode]
        command += ["-k", "carts", "--level", "quorum"] if mode == "ap" else []
        while not self.stopped.is_set():
            client = self.client
            code, output, errors = attempt(*command, *client.flags)
            if code != 0 or json.loads(output)["failed"]:
                self.problems.append(f"a call failed in mode {mode}: {output}{errors}")
                return
            self.calls[mode] += json.loads(output)["ops"]
            self.used[mode] = client

    def switch_clients(self, client: Credentials) -> None:
        self.client = client
        seconds_until(lambda: self.problems or [*self.used.values()] == [client] * 2, "the clients")
        require(not self.problems, "\n".join(self.problems))

    def restart_nodes(self, *flags: object) -> None:
        for node in self.cluster.ids:
            self.manage("members", "drain", node, "--wait", "60s")
            self.cluster.stop_node(node)
            self.cluster.launch(node, "--certs-dir", self.cluster.certs, *flags)
            self.manage("health", "--wait", "60s")
            self.manage("members", "undrain", node)
            require(not self.problems, "\n".join(self.problems))

    def reload_nodes(self) -> None:
        def reloads() -> int:
            return (self.cluster.folder / "log").read_text().count("reloaded the certificates")

        goal = reloads() + len(self.cluster.ids)
        for process in self.cluster.running.values():
            process.send_signal(signal.SIGHUP)
        seconds_until(lambda: reloads() >= goal, "the nodes to reload their certificates")

    def enable_security(self) -> None:
        cluster = self.cluster
        for mode in ("accept", "prefer"):
            note(f"restarting with --tls-mode {mode}")
            self.restart_nodes("--tls-mode", mode)
        self.admin = cluster.admin
        self.manage("user", "add", "admin", "--role", "admin", "--no-token")
        app = cluster.add_user("app")
        for keyspace in ("default", "carts"):
            self.manage("grant", "app", "readwrite", keyspace)
        self.switch_clients(app)
        note("restarting without --tls-mode")
        self.restart_nodes()
        self.manage("auth", "enable")
        seconds_until(lambda: cluster.call(cluster.anonymous, "status")[0] == DENIED, "a denial")

    def rotate_authority(self) -> None:
        note("rotating the CA")
        cluster, certs = self.cluster, self.cluster.certs
        old = Path(shutil.copytree(certs, cluster.folder / "old"))

        def step(command: str) -> None:
            run(cluster.programs / "kvctl", "certs", command, certs)
            copy = Path(shutil.copy(certs / "ca.crt", cluster.folder / f"{command}.crt"))
            self.switch_clients(replace(self.client, authority=copy))

        step("rotate-ca")
        self.reload_nodes()
        step("renew")
        self.reload_nodes()
        step("drop-old-ca")
        self.restart_nodes()
        former = Credentials(cluster.folder / "rotate-ca.crt", old / "user-admin.crt")
        code, text = cluster.call(former, "status")
        require(code == DENIED and "unknown CA" in text, f"the old CA is still trusted: {text}")


def migrate(programs: Path, port: int) -> None:
    with SecureCluster(programs, port) as cluster, log_after_failure(cluster):
        Migration(cluster).run()


# `detect` is the last part on the shared cluster, because it kills a node.
SHARED = (
    Checks.access,
    Checks.interop,
    Checks.messages,
    Checks.revoke,
    Checks.flood,
    Checks.detect,
)
SEPARATE = (capture, migrate)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("bin", metavar="BIN", type=Path, help="directory of kvnode, kvctl and kvbench")
    add("parts", metavar="PART", nargs="*", help="the parts to run (default: all)")
    add("--port", type=int, default=17900, metavar="N", help="use N+1 to N+13 (default: 17900)")
    options = parser.parse_args()
    names = [part.__name__ for part in (*SHARED, *SEPARATE)]
    if unknown := set(options.parts) - set(names):
        parser.error(f"unknown part '{min(unknown)}'; the parts are {', '.join(names)}")
    for program in PROGRAMS:
        executable(options.bin / program)
    programs, selected = options.bin.absolute(), options.parts or names
    if shared := [check for check in SHARED if check.__name__ in selected]:
        with SecureCluster(programs, options.port) as cluster, log_after_failure(cluster):
            checks = Checks(cluster)
            for check in shared:
                timed(check.__name__, partial(check, checks))
                cluster.check()
    for part in SEPARATE:
        if part.__name__ in selected:
            timed(part.__name__, partial(part, programs, options.port))
    print("passed")


if __name__ == "__main__":
    run_script("deploy/check-security", main, HTTPException)
