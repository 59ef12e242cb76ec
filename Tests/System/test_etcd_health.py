"""The probes of the etcd port, and its reads while replicas lag or the leader is lost.

The probes answer like etcd's, and report a lost leader with and without authentication. An endpoint
serves every revision that it has returned.
"""

import signal
from contextlib import closing
from functools import partial

import pytest

from System.cluster import ETCD, Cluster
from System.credentials import PLAINTEXT, Credentials
from System.etcd_clients import EtcdError
from System.http_client import HTTPClient
from System.processes import expect
from System.real_etcd import RealEtcd

pytestmark = pytest.mark.etcd

CHECK, SERVING, NOT_SERVING = "/grpc.health.v1.Health/Check", b"\x08\x01", b"\x08\x02"
NEED_LEADER = ["/health", "/health?serializable=1", "/readyz", "/readyz/linearizable_read"]
NEED_NO_LEADER = [
    "/health?exclude=NOSPACE&serializable=true",
    "/livez",
    "/livez?verbose",
    "/livez?verbose&exclude=serializable_read",
    "/livez/serializable_read?verbose=false",
    "/readyz?exclude=linearizable_read&exclude=unknown&verbose",
    "/readyz/data_corruption",
    "/readyz/non_learner",
    "/readyz/serializable_read?verbose&exclude=serializable_read",
]


def expect_status(client: HTTPClient, paths: list[str], status: int) -> None:
    for path in paths:
        expect(client.get(path).status, status, path)


def test_probes_answer_like_etcd(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster, RealEtcd() as real:
        ours = HTTPClient(cluster.start_all().port(1, ETCD))
        theirs = HTTPClient(real.start_all().port)
        requests = [f"GET {path}" for path in NEED_LEADER + NEED_NO_LEADER]
        for request in [*requests, "POST /health", "PUT /readyz"]:
            # etcd lists its checks in random order.
            found, expected = (
                (reply.status, sorted(reply.text.splitlines()))
                for reply in (ours.send(request), theirs.send(request))
            )
            assert found == expected, request
        assert ours.get("/livez/linearizable_read").status == 404
        etcd = cluster.etcd()
        assert etcd.call_raw(CHECK, b"") == SERVING
        status = etcd.call("Status")
        assert (status.leader, list(status.errors)) == (1, [])
        assert len(etcd.call("MemberList").members) == 1
        assert "etcd" not in cluster.kvctl.run("keyspace", "ls")


def test_a_full_disk_is_an_alarm(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster:
        client = HTTPClient(cluster.start_all().port(1, ETCD))
        cluster.etcd().call("Put", key=b"a")
        cluster.stop_node(1)
        cluster.start_all("--disk-reserve", "900000GiB")
        cluster.wait_until(
            lambda: expect(client.get("/health").json["reason"], "ALARM NOSPACE", "the reason")
        )
        cluster.wait_until(lambda: expect_status(client, ["/health?exclude=NOSPACE"], 200))
        expect_status(client, ["/readyz", "/livez"], 200)
        assert list(cluster.etcd().call("Status").errors) == ["memberID:1 alarm:NOSPACE "]


@pytest.mark.parametrize("security", ["none", "tokens", "tls"])
def test_two_of_five_nodes_take_the_leader_with_them(programs, port, security):
    is_secure = security == "tls"
    with Cluster(programs, port, 5, partitions=1, is_secure=is_secure, has_etcd=True) as cluster:
        kvctl = cluster.start_all().kvctl
        user: Credentials = kvctl.user
        if security == "tokens":
            user = cluster.add_user("root", "--role", "admin")
            kvctl = kvctl.using(user=user)
            kvctl.run("auth", "enable")
        anonymous = cluster.anonymous if is_secure else PLAINTEXT

        def wait_for(node: int, paths: list[str], status: int) -> None:
            client = HTTPClient(cluster.port(node, ETCD), anonymous)
            cluster.wait_until(partial(expect_status, client, paths, status))

        cluster.wait_until(lambda: cluster.etcd(1, user).call("Put", key=b"a", value=b"1"))
        (place,) = kvctl.json("where", "a", "--keyspace", "etcd")
        first, second, survivor = place["replicas"]
        outsider = min(set(cluster.ids) - {first, second, survivor})
        clients = {node: cluster.etcd(node, user) for node in (survivor, outsider)}
        streams = []
        for node in clients:
            wait_for(node, NEED_LEADER + NEED_NO_LEADER, 200)
            demanding = cluster.etcd(node, user)
            demanding.metadata.append(("hasleader", "true"))
            streams += [demanding.stream(method) for method in ("Watch", "LeaseKeepAlive")]
        for node in (first, second):
            cluster.stop_node(node, signal.SIGKILL)

        for stream in streams:
            with closing(stream), pytest.raises(EtcdError, match="no leader"):
                stream.receive()
        for node, etcd in clients.items():
            wait_for(node, NEED_LEADER, 503)
            wait_for(node, NEED_NO_LEADER, 200)
            assert cluster.etcd(node, anonymous).call_raw(CHECK, b"") == NOT_SERVING
            assert etcd.call("Range", key=b"a", serializable=True).kvs[0].value == b"1"
            status = etcd.call("Status")
            assert (status.leader, list(status.errors)) == (0, ["etcdserver: no leader"])
        cluster.start_node(first)
        for node in clients:
            wait_for(node, NEED_LEADER, 200)


def test_an_endpoint_serves_the_revisions_that_it_has_returned(programs, is_short):
    with Cluster(programs, partitions=1, has_etcd=True, flags=("--workers", 2)) as cluster:
        writer, reader = cluster.start_all().etcd(1), cluster.etcd(1)
        elsewhere = cluster.etcd(2)
        writer.call("Put", key=b"own")
        with closing(writer.stream("Watch")) as watch:
            watch.send(create_request={"key": b"watched"})
            assert watch.receive().created
            for _ in range(50 if is_short else 1000):
                revision = writer.call("Put", key=b"own").header.revision
                found = reader.call("Range", key=b"own", serializable=True)
                assert found.kvs[0].mod_revision == revision
                elsewhere.call("Put", key=b"watched")
                revision = watch.receive().events[0].kv.mod_revision
                everything = {"key": b"\0", "range_end": b"\0", "revision": revision}
                assert reader.call("Range", **everything, serializable=True).count == 2
        cluster.kvctl.run("keyspace", "drop", "etcd")
        cluster.wait_until(lambda: writer.call("Put", key=b"new"))
        assert reader.call("Range", key=b"own", serializable=True).count == 0
