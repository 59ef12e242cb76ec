"""Running clients of every port follow the changes of keyspaces, users and grants.

After a drop and a creation, a restore, a new grant and a user's return, the first request of a
running client succeeds on every port, with tokens and certificates.
"""

import json
import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import mkdtemp

import pytest

from System.cluster import Cluster
from System.credentials import Credentials
from System.etcd_clients import EtcdError
from System.http_client import read_reply
from System.processes import run, seconds_until, started

pytestmark = pytest.mark.etcd

KEYSPACES = {"orders": [], "redis": ["--pinned"], "redis-1": ["--pinned"], "etcd": ["--history"]}
# Makes one request that names a key, and returns whether it succeeded.
Client = Callable[[str], bool]


def exists(cluster: Cluster, keyspace: str, key: str) -> bool:
    return cluster.kvctl.attempt("get", key, "--keyspace", keyspace)[0] == 0


def native(cluster: Cluster, user: Credentials) -> Client:
    """An import from a pipe keeps one client of the library open."""
    pipe = Path(mkdtemp(dir=cluster.folder)) / "pipe"
    log = pipe.with_suffix(".log")
    os.mkfifo(pipe)
    lines = cluster.enter_context(open(pipe, "r+b", buffering=0))  # noqa: SIM115
    # Without --allow-loss, the import holds each record until it has read the next one.
    flags = ["--format", "jsonl", "--parallel", 1, "--keyspace", "orders", "--allow-loss"]
    with open(log, "wb") as output:
        command = cluster.kvctl.using(user=user).command("import", pipe, *flags)
        cluster.enter_context(started(command, output.fileno(), output.fileno()))
    numbers = count(1, 2)

    def put(key: str) -> bool:
        # The import reports a failure only when it reads the next line.
        failure, second = f"line {next(numbers)}:", f"{key}-next"
        for name in (key, second):
            lines.write(json.dumps({"key": name, "value": ""}).encode() + b"\n")
        seconds_until(lambda: failure in log.read_text() or exists(cluster, "orders", second), key)
        return failure not in log.read_text()

    return put


def http(cluster: Cluster, user: Credentials) -> Client:
    client = cluster.http(1, user)
    connection = cluster.enter_context(closing(client.connect()))
    return lambda key: (
        read_reply(client.open(f"PUT /v1/kv/orders/{key}", b"", None, connection)).status < 300
    )


def redis(cluster: Cluster, user: Credentials) -> Client:
    client = cluster.enter_context(cluster.redis(1, user))
    return lambda key: bool(client.call("SET", key, "") == "OK")


def subscriber(cluster: Cluster, user: Credentials) -> Client:
    """It has a database of its own, so that no other command updates the port's knowledge."""
    client = cluster.enter_context(cluster.redis(1, user))
    client.call("SELECT", 1)

    def subscribe(channel: str) -> bool:
        if not isinstance(client.call("SUBSCRIBE", channel), list):
            return False
        return isinstance(client.call("UNSUBSCRIBE", channel), list)

    return subscribe


def etcd(cluster: Cluster, user: Credentials) -> Client:
    client = cluster.etcd(1, user)

    def put(key: str) -> bool:
        try:
            lease = client.call("LeaseGrant", TTL=600).ID
            client.call("LeaseRevoke", ID=lease)
            client.call("Put", key=key.encode())
        except EtcdError:
            return False
        return True

    return put


# Each port, the keyspace to which its client writes, and whether it accepts certificates.
PORTS = [
    (native, "orders", True),
    (http, "orders", False),
    (redis, "redis", False),
    (subscriber, "", False),
    (etcd, "etcd", True),
]


class Application:
    """The user `app`, with a client for each port and each credential."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.kvctl = cluster, cluster.kvctl
        self.clients: dict[str, tuple[Client, str]] = {}
        self.kvctl.run("user", "add", "app", "--no-token")
        self.connect_with_tokens()
        self.connect_with_certificates()

    def connect_with_certificates(self) -> None:
        cluster = self.cluster
        run(cluster.programs / "kvctl", "certs", "add-user", cluster.certs, "app", "--replace")
        user = replace(cluster.anonymous, certificate=cluster.certs / "user-app.crt")
        for port, keyspace, accepts_certificates in PORTS:
            if accepts_certificates:
                self.clients[f"{port.__name__}-certificate"] = port(cluster, user), keyspace

    def connect_with_tokens(self) -> None:
        """Each client has its own token, because callers with one token share a port's caches."""
        for port, keyspace, _ in PORTS:
            token = Path(mkdtemp(dir=self.cluster.folder)) / "token"
            token.touch(0o600)
            token.write_text(self.kvctl.run("user", "token", "app"))
            user = replace(self.cluster.anonymous, token_file=token)
            self.clients[f"{port.__name__}-token"] = port(self.cluster, user), keyspace

    def permit(self, command: str = "grant") -> None:
        for keyspace in KEYSPACES:
            self.kvctl.run(command, "app", "readwrite", keyspace)

    def served(self, step: str) -> set[str]:
        """Return the clients whose first request succeeds."""
        return {name for name, (send, _) in self.clients.items() if send(f"{step}-{name}")}

    def stored(self, step: str) -> set[bool]:
        return {
            exists(self.cluster, keyspace, f"{step}-{name}")
            for name, (_, keyspace) in self.clients.items()
            if keyspace
        }


def drop_and_create(app: Application) -> None:
    for keyspace, flags in KEYSPACES.items():
        app.kvctl.run("keyspace", "drop", keyspace, "--yes")
        app.kvctl.run("keyspace", "create", keyspace, *flags)
    app.permit()


def change_mode_and_back(app: Application) -> None:
    for mode in ("ap", "ap", "cp"):
        app.kvctl.run("keyspace", "drop", "orders", "--yes")
        app.kvctl.run("keyspace", "create", "orders", "--mode", mode)
        app.permit()
        assert app.served(mode) == set(app.clients)
        assert app.stored(mode) == {True}
    drop_and_create(app)


def drop_and_restore(app: Application) -> None:
    for keyspace in KEYSPACES:
        app.kvctl.run("keyspace", "drop", keyspace, "--yes")
        app.kvctl.run("backup", "restore", app.cluster.folder / "backup", "--keyspace", keyspace)
    app.permit()


def restore_and_replace(app: Application) -> None:
    backup = app.cluster.folder / "backup"
    for keyspace in KEYSPACES:
        app.kvctl.run("backup", "restore", backup, "--keyspace", keyspace, "--replace")


def revoke_and_grant(app: Application) -> None:
    app.permit("revoke")
    assert not app.served("revoked")
    app.permit()


def remove_and_add_user(app: Application) -> None:
    app.kvctl.run("user", "remove", "app")
    # An import gives up for good when its credentials are refused.
    del app.clients["native-certificate"]
    assert not app.served("removed")
    app.kvctl.run("user", "add", "app", "--no-token")
    app.permit()
    app.clients = {"etcd-certificate": app.clients["etcd-certificate"]}
    assert not app.served("added")
    app.connect_with_certificates()
    app.connect_with_tokens()


# Each change, and whether it keeps the writes from before and from after the backup.
CHANGES = [
    (drop_and_create, False, False),
    (change_mode_and_back, False, False),
    (drop_and_restore, True, False),
    (restore_and_replace, True, False),
    (revoke_and_grant, True, True),
    (remove_and_add_user, True, True),
]


@pytest.mark.parametrize(("change", "keeps_early", "keeps_late"), CHANGES)
def test_clients_follow_a_change(programs, change, keeps_early, keeps_late):

    with Cluster(
        programs,
        size=1,
        is_secure=True,
        has_http=True,
        has_redis=True,
        has_etcd=True,
        flags=["--http-api"],
    ) as cluster:
        cluster.start_all()
        for keyspace, flags in KEYSPACES.items():
            cluster.kvctl.run("keyspace", "create", keyspace, *flags)
        app = Application(cluster)
        app.permit()
        assert app.served("early") == set(app.clients)
        cluster.kvctl.run("backup", "create", cluster.folder / "backup")
        assert app.served("late") == set(app.clients)
        change(app)
        assert app.served("new") == set(app.clients)
        assert app.stored("new") == {True}
        assert (app.stored("early"), app.stored("late")) == ({keeps_early}, {keeps_late})
