"""The Redis collections, history keyspaces and archives of each release open in this build."""

import json
import shutil
import tarfile

import pytest

from System import port_data
from System.processes import ROOT

RECORDINGS = sorted((ROOT / "Tests/Releases").glob("*/ports.tar.gz"))


@pytest.fixture(params=RECORDINGS, ids=lambda path: path.parent.name)
def recording(request, tmp_path):
    with tarfile.open(request.param) as archive:
        archive.extractall(tmp_path)
    return tmp_path


@pytest.fixture
def expected(recording):
    return json.loads((recording / "expected.json").read_text())


def expect_current_data(cluster, expected):
    assert port_data.collections(cluster) == expected["redis"]
    assert port_data.records_at(cluster, 0) == expected["history"][-1]
    with cluster.redis() as client:
        assert client.call("TTL", "string/flushed/small") > 0
        assert client.call("RPUSH", "list/logged/large", "new") == port_data.SIZES["large"]
    put = cluster.gateway().call("kv/put", key=b"kept", value=b"new")
    assert int(put["header"]["revision"]) > port_data.LAST_REVISION


def test_a_release_is_recorded():
    assert RECORDINGS


def test_the_data_directory_opens(programs, port, recording, expected):
    with port_data.single_node(programs, port) as cluster:
        shutil.move(recording / "n1", cluster.data(1))
        # With this file, the node would recognize a copy and discard the earlier revisions.
        (cluster.data(1) / "origin").unlink()
        assert port_data.history(cluster.start_all()) == expected["history"]
        expect_current_data(cluster, expected)


@pytest.mark.parametrize("archive", ["archive", "encrypted"])
def test_an_archive_restores(programs, port, recording, expected, archive):
    flags = ["--encryption-key-file", recording / "key"] if archive == "encrypted" else []
    with port_data.single_node(programs, port) as cluster:
        cluster.start_all().kvctl.run("backup", "restore", recording / archive, *flags)
        expect_current_data(cluster, expected)


def test_an_archive_is_scanned_like_its_restore(programs, port, recording):
    with port_data.single_node(programs, port) as cluster:
        kvctl = cluster.start_all().kvctl
        kvctl.run("backup", "restore", recording / "archive")
        (backup,) = kvctl.json("backup", "verify", recording / "archive")
        scans = [("scan", "-k", name, "--hex") for name in backup["keyspaces"]]
        found = [kvctl.run(*scan, "--from-backup", recording / "archive") for scan in scans]
        assert any(found) and found == [kvctl.run(*scan) for scan in scans]
