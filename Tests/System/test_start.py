"""A node refuses unsafe settings before it changes its data directory, and keeps its files private.

The checks with addresses beyond loopback run in private network namespaces, which need root.
"""

import os
import re
import signal
import stat
from pathlib import Path

import pytest

from System.cluster import HTTP, Cluster
from System.namespaces import isolated_thread
from System.processes import ROOT, Nodes, attempt, require, run
from System.tools import skip_outside_ci

OWN, OTHER = "192.0.2.1", "192.0.2.2"


@pytest.fixture
def network():
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    with isolated_thread():
        run("ip", "address", "add", f"{OWN}/32", "dev", "lo")
        yield


def image(directory: Path):
    paths = [directory, *directory.rglob("*")]
    return {path: (path.stat().st_mode, path.stat().st_mtime_ns) for path in paths}


def public_paths(*directories: Path):
    paths = [path for top in directories for path in (top, *top.rglob("*"))]
    return [path for path in paths if stat.S_IMODE(path.stat().st_mode) & 0o077]


def refusal(cluster, *flags, wrapper=()):
    """Return the message of a start that must fail. It has no --peers unless `flags` do."""
    node = [cluster.programs / "kvnode", "--id", 1, "--data-dir", cluster.data(1)]
    listen = [] if "--listen" in flags else ["--listen", cluster.address(1)]
    code, _, text = attempt(*wrapper, *node, *listen, "--upgrade-hold", *flags, seconds=60)
    assert code == 1, text
    return text


def pretended_rocksdb(folder: Path, version: str):
    """Return a command prefix with which the RocksDB library reports another version."""
    source = folder / "version.cpp"
    source.write_text(
        "#include <rocksdb/version.h>\n"
        f'std::string rocksdb::GetRocksVersionAsString(bool) {{ return "{version}"; }}\n'
    )
    run("clang++", "-shared", "-fPIC", source, "-o", folder / "version.so")
    return ["env", f"LD_PRELOAD={folder}/version.so"]


@pytest.mark.release("6f696813")
@pytest.mark.usefixtures("network")
def test_a_refusal_leaves_the_directory_to_the_old_build(programs, old_programs, port):
    with Cluster(programs, port, 1) as cluster:
        old = cluster.kvctl.using(programs=old_programs)
        cluster.start_node(1, programs=old_programs)
        old.run("put", "kept", "value")
        cluster.stop_node(1)
        before = image(cluster.data(1))
        certs, own = ["--certs-dir", cluster.certs], f"1={cluster.address(1)}"
        for expected, *flags in [
            ("the node's port would accept plaintext", "--listen", f"0.0.0.0:{port}"),
            ("the HTTP port would accept plaintext", "--http", f"{OWN}:{port}"),
            ("the Redis port would accept plaintext", "--redis", f"[::]:{port}"),
            ("the etcd port would accept plaintext", "--etcd", f"{OWN}:{port}"),
            ("accept plaintext", "--listen", f"{OWN}:{port}", *certs, "--tls-mode", "prefer"),
            ("would send plaintext", "--peers", f"{own},2={OTHER}:{port}"),
            ("would be locked out", *certs),
            ("have never joined", "--peers", f"{own},2={cluster.address(2)}"),
        ]:
            assert expected in refusal(cluster, *flags)
        wrapper = pretended_rocksdb(cluster.folder, "8.5.0")
        assert "RocksDB 8.5.0 can lose data" in refusal(cluster, wrapper=wrapper)
        (cluster.certs / "node-1.key").chmod(0o644)
        assert "readable by all users" in refusal(cluster, *certs, "--insecure")
        assert image(cluster.data(1)) == before

        # Whatever a crash leaves behind, the node refuses, and the old build starts.
        cluster.start_node(1, programs=old_programs)
        old.run("keyspace", "create", "late")
        cluster.stop_node(1, signal.SIGKILL)
        assert "have never joined" in refusal(cluster, "--peers", f"{own},2={cluster.address(2)}")
        cluster.start_node(1, programs=old_programs)
        assert old.run("get", "kept").strip() == "value"
        cluster.stop_node(1)

        cluster.start_node(1, "--insecure", "--redis", f"{OWN}:{port}")
        assert cluster.kvctl.run("get", "kept").strip() == "value"
        assert public_paths(cluster.data(1) / "log", cluster.data(1) / "state") == []


@pytest.mark.parametrize(
    ("version", "builds"), [("7.8.3", True), ("8.0.0", False), ("8.5.0", False), ("8.5.1", True)]
)
def test_a_rocksdb_that_loses_data_stops_the_build(tmp_path, version, builds):
    header = Path("/usr/include/rocksdb/version.h").read_text()
    for name, number in zip(("MAJOR", "MINOR", "PATCH"), version.split("."), strict=True):
        header = re.sub(rf"(?m)^(#define ROCKSDB_{name}) \d+", rf"\1 {number}", header)
    (tmp_path / "rocksdb").mkdir()
    (tmp_path / "rocksdb/version.h").write_text(header)
    target = ROOT / "Sources/System/CRocksVersion"
    includes = ["-I", tmp_path, "-I", target / "include"]
    code, _, text = attempt("clang++", "-fsyntax-only", *includes, target / "version.cpp")
    assert (code == 0) == builds and ("8.5.1 or later" in text) != builds, text


def test_files_are_private_under_any_umask(programs, port):
    with Cluster(programs, port, 1) as cluster:
        permissive = ["sh", "-c", 'umask 0; exec "$@"', "sh"]
        data, outputs = cluster.data(1), cluster.folder / "outputs"
        (data / "log").mkdir(parents=True)
        data.chmod(0o700)
        outputs.mkdir(0o700)
        flags = ["--events", outputs / "events", "--audit-log", outputs / "audit", "--mode", "ap"]
        cluster.start_node(1, *flags, wrapper=permissive)
        cluster.kvctl.run("put", "key", "value")
        cluster.stop_node(1)
        kvnode = [*permissive, programs / "kvnode"]
        run(*kvnode, "export", "--id", 1, "--data-dir", data)
        new = ["--backup", outputs / "a/backup", "--data-dir", outputs / "b/new"]
        run(*kvnode, "recover", "--from", data, *new, "--listen", cluster.address(1), "--yes")
        assert list(data.glob("state/*.sst")) and public_paths(data, outputs) == []


def test_an_export_by_root_leaves_the_files_to_the_node(programs, port):
    if os.geteuid() != 0:
        skip_outside_ci("changing the owner needs root")
    with Cluster(programs, port, 1) as cluster:
        cluster.start_all("--mode", "ap").stop_node(1)
        run("chown", "-R", "12345", cluster.folder)
        export = [programs / "kvnode", "export", "--id", 1, "--data-dir", cluster.data(1).name]
        (cluster.folder / "private").mkdir(0o700)
        run("env", "-C", cluster.folder, *export, "private/left.jsonl")
        assert (cluster.folder / "private/left.jsonl").stat().st_uid == 0
        assert {path.stat().st_uid for path in cluster.data(1).rglob("*")} == {12345}


def test_only_probes_and_metrics_answer_any_host(programs, port):
    with Cluster(programs, port, 1, has_http=True) as cluster:
        http = cluster.start_all("--allow-host", "allowed.example").http()

        def status(path, host):
            return http.send(f"GET {path}", headers={"Host": f"{host}:{port + HTTP}"}).status

        for path in ("/", "/v1/status", "/v1/activity"):
            assert [status(path, f"{name}.example") for name in ("page", "allowed")] == [403, 200]
        # A healthy cluster may still have a replica that is catching up.
        cluster.wait_until(lambda: require(status("/readyz", "allowed.example") == 200, "unready"))
        for path in ("/livez", "/readyz", "/metrics"):
            assert status(path, "page.example") == 200


@pytest.mark.usefixtures("network")
def test_the_manual_starts_a_secure_cluster_on_three_machines(programs):
    """Each machine is a network namespace and a home directory, so `cp` stands in for `scp`."""
    page = (ROOT / "docs/operating/security.md").read_text()
    block = page.split("## A secure cluster on three machines")[1].split("```")[1]
    commands = [line for line in block.splitlines()[1:] if line and not line.startswith("#")]
    init, copy, *starts, health = commands
    assert len(commands) <= 6
    with Nodes() as nodes:
        run("ip", "link", "add", "name", "switch", "up", "type", "bridge")
        run("ip", "address", "add", "10.0.0.254/24", "dev", "switch")

        def shell(home, line):
            (nodes.folder / home).mkdir(exist_ok=True)
            setup = f'PATH={programs}:$PATH; scp() {{ cp "${{@:1:$#-1}}" "../${{!#%:}}"; }}'
            return ["env", "-C", nodes.folder / home, "bash", "-ec", f"{setup}; {line}"]

        machines = [shell(f"10.0.0.{at}", f"exec {line}") for at, line in enumerate(starts, 1)]
        run(*shell("own", f"{init}; {copy}"))
        for at, start in enumerate(machines, 1):
            holder = nodes.start("unshare", "--net", "sleep", "infinity").pid
            namespace, own = f"/proc/{holder}/ns/net", os.readlink("/proc/thread-self/ns/net")
            nodes.wait_until(lambda a=namespace, b=own: require(os.readlink(a) != b, "not yet"))
            link = ("name", f"port{at}", "master", "switch", "up", "type", "veth")
            run("ip", "link", "add", *link, "peer", "name", "eth0", "netns", holder)
            enter = ["nsenter", f"--net={namespace}"]
            script = "ip link set lo up; ip link set eth0 up; ip address add $0/24 dev eth0"
            run(*enter, "sh", "-ec", script, f"10.0.0.{at}")
            nodes.start(*enter, *start, ready="listening on")
        run(*shell("own", health))
        anonymous = "kvctl status --endpoints 10.0.0.1:7401 --ca-file certs/ca.crt"
        assert attempt(*shell("own", anonymous))[0] == 7
