"""The certificate of a removed node stays revoked in a join, a restore and a recovery."""

import shutil
import signal

from System.cluster import Cluster
from System.credentials import Credentials
from System.processes import attempt, expect, run

REVOKED = "kvctl certs renew"


def test_a_removed_certificate_never_returns(programs, port):
    kvnode, kvctl = programs / "kvnode", programs / "kvctl"
    with Cluster(programs, port, partitions=2, is_secure=True) as cluster:
        cluster.start_all().kvctl.run("put", "secret", "s")
        certs, old, backup = cluster.certs, cluster.folder / "old", cluster.folder / "backup"
        shutil.copytree(certs, old)
        stolen = cluster.kvctl.using(user=Credentials(old / "ca.crt", old / "node-3.crt"))
        assert stolen.run("get", "secret").strip() == "s"
        cluster.stop_node(3)
        cluster.kvctl.run("members", "remove", 3, "--lost", "--force")
        cluster.wait_until(lambda: expect(len(cluster.kvctl.json("members")), 2, "members"))
        cluster.kvctl.run("backup", "create", backup)

        new = ["--id", 3, "--listen", cluster.address(3), "--data-dir", cluster.folder / "new"]
        token = cluster.add_user("operator", "--role", "admin").token_file
        join = ["--join", cluster.address(1), "--token-file", token]
        code, _, errors = attempt(kvnode, *new, "--certs-dir", old, *join)
        assert code != 0 and REVOKED in errors, errors
        assert len(cluster.kvctl.json("members")) == 2

        for node in (1, 2):
            cluster.stop_node(node)
        recover = [kvnode, "recover", "--from", cluster.data(1), *new, "--certs-dir", old, "--yes"]
        code, _, errors = attempt(*recover, "--backup", cluster.folder / "recovered")
        assert code != 0 and REVOKED in errors, errors

        for node in cluster.ids:
            shutil.rmtree(cluster.data(node))
        cluster.start_all()
        _, _, errors = cluster.kvctl.attempt("backup", "restore", backup)
        assert "once removed a node 3" in errors, errors
        run(kvctl, "certs", "renew", certs, "node-3")
        cluster.running[3].send_signal(signal.SIGHUP)
        cluster.wait_ready()
        cluster.kvctl.attempt("backup", "restore", backup)
        cluster.wait_until(lambda: expect(cluster.kvctl.run("get", "secret").strip(), "s", "get"))
        assert stolen.attempt("get", "secret")[0] != 0
