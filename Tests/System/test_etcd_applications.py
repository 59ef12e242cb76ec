"""etcdctl, CoreDNS and Patroni run on the etcd port. Each is configured for loopback only.

`etcdctl` works, and CoreDNS answers from the store. Patroni keeps its primary while each node is
killed, and fails over when the primary is killed.
"""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from System import tools
from System.cluster import ETCD, Cluster
from System.credentials import Credentials
from System.http_client import HTTPClient
from System.processes import HOST, WAIT_SECONDS, Failure, Nodes, expect, run, seconds_until
from System.real_etcd import etcdctl

pytestmark = pytest.mark.etcd


@pytest.fixture(scope="module")
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, has_etcd=True) as cluster:
        cluster.start_all().wait_until(lambda: cluster.gateway().call("kv/range", key=b"ready"))
        yield cluster


@pytest.fixture
def secure(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port + 40, has_etcd=True, is_secure=True) as cluster:
        gateway = cluster.start_all().gateway(1, cluster.admin)
        cluster.wait_until(lambda: gateway.call("kv/range", key=b"ready"))
        yield cluster


@pytest.fixture
def application() -> Iterator[Nodes]:
    with Nodes() as nodes:
        nodes.wait_seconds = 120
        yield nodes


def test_etcdctl(cluster):
    def output(*words: object) -> str:
        return run(*etcdctl(cluster.port(1, ETCD)), *words).strip()

    lease = output("lease", "grant", 600).split()[1]
    put = json.loads(output("put", "greeting", "hello", "--lease", lease, "-w", "json"))
    assert cluster.kvctl.run("get", "greeting", "-k", "etcd").strip() == "hello"
    output("lease", "revoke", lease)
    assert output("get", "greeting") == ""
    assert output("get", "greeting", "--rev", put["header"]["revision"]) == "greeting\nhello"
    assert output("lock", "job", "echo", "held") == "held"
    cluster.wait_until(lambda: expect(output("member", "list").count("started"), 3, "members"))
    health = json.loads(output("endpoint", "health", "--cluster", "-w", "json"))
    assert [endpoint["health"] for endpoint in health] == [True] * 3


@pytest.mark.conda("coredns")
def test_coredns(cluster, application, port):
    from dns import message, query

    def addresses() -> set[str]:
        question = message.make_query("web.example.test", "A")
        answer = query.tcp(question, HOST, WAIT_SECONDS, port + 50).answer
        return {record.address for records in answer for record in records}

    endpoints = " ".join(f"http://{cluster.address(node, ETCD)}" for node in cluster.ids)
    config = application.folder / "Corefile"
    plugins = f"bind {HOST}\netcd {{\nendpoint {endpoints}\n}}"
    config.write_text(f"example.test:{port + 50} {{\n{plugins}\n}}\n")
    program = tools.required_conda_programs("coredns") / "coredns"
    application.start(program, "-conf", config, ready="CoreDNS-")
    client, key = cluster.etcd(), b"/skydns/test/example/web/%d"
    assert addresses() == set()
    for number in (1, 2):
        client.call("Put", key=key % number, value=b'{"host": "192.0.2.%d"}' % number)
    assert addresses() == {"192.0.2.1", "192.0.2.2"}
    client.call("DeleteRange", key=key % 1)
    assert addresses() == {"192.0.2.2"}


class Patroni:
    """One Patroni and its PostgreSQL, on `port` and the next port."""

    def __init__(self, nodes: Nodes, cluster: Cluster, user: Credentials, port: int) -> None:
        self.nodes, self.port, self.name = nodes, port, f"member{port}"
        self.data = nodes.folder / self.name
        api, database = (
            dict.fromkeys(("listen", "connect_address"), f"{HOST}:{port + n}") for n in (0, 1)
        )
        postgresql = {
            "bin_dir": str(tools.required_conda_programs("postgresql")),
            "data_dir": str(self.data),
            "pgpass": f"{self.data}.pgpass",
            "authentication": {
                role: {"username": role, "password": nodes.folder.name}
                for role in ("superuser", "replication")
            },
            "pg_hba": [f"host all,replication all {HOST}/32 scram-sha-256"],
            "parameters": {"unix_socket_directories": "", "fsync": "off"},
            "basebackup": [{"checkpoint": "fast"}, "no-sync"],
        }
        timing = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}
        config = {
            "scope": "shop",
            "name": self.name,
            "etcd3": {
                "hosts": [cluster.address(node, ETCD) for node in cluster.ids],
                "protocol": "https",
                "cacert": str(user.authority),
                "username": "patroni",
                "password": user.token,
            },
            "restapi": api,
            "postgresql": database | postgresql,
            "bootstrap": {"dcs": timing, "initdb": ["no-sync", {"encoding": "UTF8"}]},
            "watchdog": {"mode": "off"},
            **timing,
        }
        self.data.with_suffix(".yml").write_text(json.dumps(config))
        nodes.callback(self.stop_database)

    def start(self, role: str) -> None:
        # PostgreSQL does not run as root. A real change of user could lose access to the checkout.
        user = ["unshare", "--map-user=nobody"] if os.geteuid() == 0 else []
        patroni = [tools.VIRTUAL_ENVIRONMENT / "bin/python", "-m", "patroni"]
        self.process = self.nodes.start(*user, *patroni, self.data.with_suffix(".yml"))
        self.await_role(role)

    def await_role(self, role: str) -> None:
        self.nodes.wait_until(lambda: expect(HTTPClient(self.port).get(role).status, 200, role))

    def store_config(self, change: dict[str, int]) -> None:
        expect(HTTPClient(self.port).send("PATCH /config", change).status, 200, "the change")

    def stop(self, how: signal.Signals) -> None:
        self.nodes.processes.remove(self.process)
        self.process.send_signal(how)
        self.process.wait(WAIT_SECONDS)
        self.stop_database()

    def stop_database(self) -> None:
        """PostgreSQL has its own process group, so it outlives Patroni."""
        file = self.data / "postmaster.pid"
        with suppress(FileNotFoundError, ProcessLookupError):
            os.kill(abs(int(file.read_text().split()[0])), signal.SIGQUIT)
            seconds_until(lambda: not file.exists(), "the end of PostgreSQL")

    def query(self, text: str) -> list[Any]:
        import psycopg

        login = f"user=superuser password={self.nodes.folder.name} dbname=postgres"
        try:
            with psycopg.connect(login, hostaddr=HOST, port=self.port + 1) as connection:
                cursor = connection.execute(text)
                return [row[0] for row in cursor] if cursor.description else []
        except psycopg.Error as error:
            raise Failure(str(error)) from None

    def await_orders(self, *ids: int) -> None:
        self.nodes.wait_until(lambda: expect(self.query("TABLE orders"), list(ids), "orders"))


@pytest.mark.conda("postgresql")
def test_patroni(secure, application, port, is_short):
    """The short form stops the primary gracefully, because its lease lasts at least 20 s."""
    user = secure.add_user("patroni")
    secure.kvctl.run("grant", "patroni", "readwrite", "etcd", "--prefix", "/service/")
    secure.wait_ready()

    def leader() -> Any:
        return secure.etcd(1, user).call("Range", key=b"/service/shop/leader").kvs[0]

    first, second = (Patroni(application, secure, user, port + offset) for offset in (80, 90))
    first.start("/primary")
    second.start("/replica")
    first.query("CREATE TABLE orders AS SELECT 1 AS id")
    second.await_orders(1)
    held = leader()
    assert held.value.decode() == first.name
    for node in () if is_short else secure.ids:
        secure.stop_node(node, signal.SIGKILL)
        application.wait_until(partial(first.store_config, {"killed": node}))
        secure.start_node(node)
        secure.wait_ready()
    assert leader() == held
    first.stop(signal.SIGTERM if is_short else signal.SIGKILL)
    second.await_role("/primary")
    assert leader().value.decode() == second.name
    # Patroni reports the new role before PostgreSQL has finished its promotion.
    seconds_until(lambda: second.query("SELECT pg_is_in_recovery()") == [False], "the promotion")
    second.query("INSERT INTO orders VALUES (2)")
    second.await_orders(1, 2)
