"""Every call of the etcd port has tested permissions, over gRPC and in the gateway.

Streams must end when their permission does.
"""

import json
from contextlib import closing
from typing import Any

import pytest

from System.cluster import ETCD, Cluster
from System.credentials import Credentials
from System.etcd_clients import EtcdClient, EtcdError, gateway_json, prefix
from System.etcd_schema import methods
from System.http_client import HTTPClient

pytestmark = pytest.mark.etcd

DENIED, NO_USER = "etcdserver: permission denied", "etcdserver: user name is empty"
GRANTS = {
    "outsider": ("readwrite", "default"),
    "reader": ("read", "etcd"),
    "writer": ("write", "etcd", "--prefix", "app/"),
    "editor": ("readwrite", "etcd", "--prefix", "app/"),
}
# The users that may make a call.
ADMIN = {"admin"}
READ_ALL, READ_WRITE = ADMIN | {"reader"}, ADMIN | {"editor"}
READ, WRITE = READ_ALL | READ_WRITE, READ_WRITE | {"writer"}
USER = READ | WRITE | {"outsider", "monitor"}
# Before each call, the lease 1 has the key INSIDE, and the lease 2 has the key OUTSIDE.
INSIDE, OUTSIDE = {"key": b"app/e/1"}, {"key": b"other"}
ELECTION = {"name": b"app/e"}
# A key that does not exist has the creation revision 0.
LEADER = {"leader": {"key": b"app/absent", "lease": 1}}
NESTED_PUT = {"failure": [{"request_txn": {"failure": [{"request_put": OUTSIDE}]}}]}
CALLS: list[tuple[str, str, dict[str, Any], set[str]]] = [
    ("Range", "kv/range", INSIDE, READ),
    ("Range", "kv/range", prefix(b"app/"), READ),
    ("Range", "kv/range", {**INSIDE, "range_end": b"\0", "count_only": True}, READ_ALL),
    ("Put", "kv/put", INSIDE, WRITE),
    ("Put", "kv/put", {**INSIDE, "prev_kv": True}, READ_WRITE),
    ("Put", "kv/put", OUTSIDE, ADMIN),
    ("DeleteRange", "kv/deleterange", {**INSIDE, "prev_kv": True}, READ_WRITE),
    ("DeleteRange", "kv/deleterange", prefix(b"app"), ADMIN),
    ("Txn", "kv/txn", {"compare": [INSIDE], "failure": [{"request_put": INSIDE}]}, READ_WRITE),
    ("Txn", "kv/txn", {"compare": [OUTSIDE]}, READ_ALL),
    ("Txn", "kv/txn", NESTED_PUT, ADMIN),
    ("Compact", "kv/compaction", {}, ADMIN),
    ("Watch", "watch", {"create_request": prefix(b"app/")}, READ),
    ("Watch", "watch", {"create_request": OUTSIDE}, READ_ALL),
    ("LeaseGrant", "lease/grant", {"TTL": 600}, WRITE),
    ("LeaseKeepAlive", "lease/keepalive", {"ID": 1}, WRITE),
    ("LeaseRevoke", "lease/revoke", {"ID": 1}, WRITE),
    ("LeaseRevoke", "kv/lease/revoke", {"ID": 2}, ADMIN),
    ("LeaseTimeToLive", "lease/timetolive", {"ID": 2}, READ | WRITE),
    ("LeaseTimeToLive", "lease/timetolive", {"ID": 1, "keys": True}, READ),
    ("LeaseTimeToLive", "lease/timetolive", {"ID": 2, "keys": True}, READ_ALL),
    ("LeaseLeases", "lease/leases", {}, READ | WRITE),
    ("Lock", "lock/lock", {"name": b"app/l", "lease": 1}, READ_WRITE),
    ("Lock", "lock/lock", {"name": b"other", "lease": 1}, ADMIN),
    ("Unlock", "lock/unlock", INSIDE, WRITE),
    ("Campaign", "election/campaign", {**ELECTION, "lease": 1}, READ_WRITE),
    ("Proclaim", "election/proclaim", LEADER, READ_WRITE),
    ("Resign", "election/resign", LEADER, READ_WRITE),
    ("Leader", "election/leader", ELECTION, READ),
    ("Observe", "election/observe", ELECTION, READ),
    ("AuthStatus", "auth/status", {}, USER),
    ("MemberList", "cluster/member/list", {}, USER),
    ("Status", "maintenance/status", {}, USER - {"outsider"}),
    ("Alarm", "maintenance/alarm", {}, ADMIN | {"monitor"}),
    ("Defragment", "maintenance/defragment", {}, ADMIN),
]


def add_user(cluster: Cluster, name: str, grant: tuple[str, ...]) -> Credentials:
    cluster.kvctl.run("role", "add", f"{name}s")
    cluster.kvctl.run("grant", f"{name}s", *grant)
    return cluster.add_user(name, "--role", f"{name}s")


@pytest.fixture(scope="module")
def cluster(programs):
    with Cluster(programs, size=1, is_secure=True, has_etcd=True) as cluster:
        cluster.start_all().etcd(1, cluster.admin).call("Put", **INSIDE)
        yield cluster


@pytest.fixture(scope="module")
def users(cluster):
    users = {name: add_user(cluster, name, grant) for name, grant in GRANTS.items()}
    users["monitor"] = cluster.add_user("watchman", "--role", "monitor")
    return {**users, "admin": cluster.admin, "anonymous": cluster.anonymous}


@pytest.fixture(scope="module")
def clients(cluster, users):
    return {name: cluster.etcd(1, user) for name, user in users.items()}


def reset(admin: EtcdClient) -> int:
    """Restore the keys and the leases, and return the revision."""
    admin.call("DeleteRange", key=b"\0", range_end=b"\0")
    for lease, key in ((1, INSIDE), (2, OUTSIDE)):
        if admin.call("LeaseTimeToLive", ID=lease).TTL < 0:
            admin.call("LeaseGrant", ID=lease, TTL=600)
        reply = admin.call("Put", **key, value=b"secret", lease=lease)
    return int(reply.header.revision)


def grpc_error(client: EtcdClient, method: str, fields: dict[str, Any]) -> str:
    with closing(client.stream(method)) as stream:
        stream.send(**fields)
        try:
            return str(getattr(stream.receive(), "cancel_reason", ""))
        except EtcdError as error:
            return error.text


def gateway_error(client: HTTPClient, route: str, fields: dict[str, Any]) -> str:
    with closing(client.open(f"POST /v3/{route}", gateway_json(fields))) as connection:
        first = json.loads(connection.getresponse().readline())
    error = first.get("error") or first.get("result", {}).get("cancel_reason", "")
    return str(error["message"] if isinstance(error, dict) else error)


@pytest.mark.parametrize("call", CALLS, ids=[call[0] for call in CALLS])
def test_permissions(cluster, users, clients, call):
    method, route, fields, allowed = call
    admin = clients["admin"]
    revision = reset(admin)
    for name, user in users.items():
        for is_gateway in (False, True):
            request = {"revision": revision} if method == "Compact" else fields
            if is_gateway:
                error = gateway_error(HTTPClient(cluster.port(1, ETCD), user), route, request)
            else:
                error = grpc_error(clients[name], method, request)
            if name in allowed:
                assert error == "", name
                revision = reset(admin)
            else:
                assert error.endswith(NO_USER if name == "anonymous" else DENIED), name
                assert admin.call("Range", **INSIDE).header.revision == revision, name


@pytest.mark.parametrize("method", ["Lock", "Campaign"])
@pytest.mark.parametrize("name", ["writer", "editor"])
def test_a_denied_contender_leaves_no_lease(clients, method, name):
    leases = clients["admin"].call("LeaseLeases").leases
    with pytest.raises(EtcdError, match=DENIED):
        clients[name].call(method, name=b"other")
    assert clients["admin"].call("LeaseLeases").leases == leases


def test_methods_outside_the_table_are_unimplemented(clients):
    for method in methods().keys() - {call[0] for call in CALLS} - {"Authenticate"}:
        with pytest.raises(EtcdError, match="does not implement this call: use 'kvctl "):
            clients["admin"].call(method)


def test_calls_without_credentials(users, clients):
    client, token = clients["anonymous"], users["reader"].token
    assert client.call("Authenticate", name="reader", password=token).token == token
    for name, password in (("admin", token), ("reader", token + "x"), ("admin", "")):
        for caller in (client, clients["admin"]):
            with pytest.raises(EtcdError, match="authentication failed"):
                caller.call("Authenticate", name=name, password=password)
    with pytest.raises(EtcdError, match="4096"):
        client.call("Authenticate", name="x" * 5000)
    assert client.call_raw("/grpc.health.v1.Health/Check", b"") == b"\x08\x01"
    with pytest.raises(EtcdError, match=NO_USER):
        client.call_raw("/grpc.health.v1.Health/Watch", b"")


@pytest.mark.parametrize("lost", ["token", "role"])
def test_streams_end_with_their_permission(cluster, clients, lost):
    reset(clients["admin"])
    user = add_user(cluster, lost, GRANTS["reader"])
    watch, observer = (cluster.etcd(1, user).stream(method) for method in ("Watch", "Observe"))
    watch.send(create_request=INSIDE)
    observer.send(**ELECTION)
    assert watch.receive().created
    assert observer.receive().kv.value == b"secret"
    if lost == "token":
        cluster.revoke_token(lost, user)
    else:
        cluster.kvctl.run("role", "unassign", f"{lost}s", lost)
    clients["admin"].call("Put", **INSIDE)
    for stream in (watch, observer):
        expected = "invalid auth token" if lost == "token" else DENIED
        with closing(stream), pytest.raises(EtcdError, match=expected):
            stream.receive()
