"""The runbooks of the Kubernetes page, with the manifests' own command lines.

The pods run in private namespaces, on this machine's /usr. A directory replaces the bucket.

The runbooks, the Jobs and the scrape job work as written, and the `preStop` hook outlasts a refill.
The short form leaves out the hook.
"""

import json
import os
import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from System.namespaces import PATH, Hosts, private_network
from System.pods import MANIFESTS, Kubernetes, check_members, image_in, manual_block
from System.processes import Nodes, attempt, note, run
from System.tools import skip_outside_ci, unpacked

pytestmark = [pytest.mark.pypi, pytest.mark.debian("iproute2", "openssl", "procps")]


@pytest.fixture
def cluster(programs):
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    with Nodes() as scratch, private_network():
        root = scratch.folder / "root"
        for name in ("etc", "proc"):
            (root / name).mkdir(parents=True)
        for name in ("bin", "lib", "lib64", "sbin"):
            (root / name).symlink_to(f"usr/{name}")
        image = image_in(root)
        image.environment |= {"PATH": f"/programs:{PATH}", "KVNODE_PARTITIONS": "4"}
        libraries = re.findall(r"=> (/(?!usr/|lib)\S+)/", run("ldd", programs / "kvnode"))
        image.mounts = {path: Path(path) for path in ("/usr", "/dev", *libraries)}
        with Hosts(root) as hosts:
            bucket = hosts.volume("bucket", image.user)
            image.mounts |= {"/programs": programs, "/bucket": bucket}
            yield Kubernetes(hosts, image)


def start_prometheus(cluster: Kubernetes) -> None:
    cluster.shell(manual_block("kvstore-scrape"))
    spec = cluster.objects["statefulset/kvstore"]["spec"]["template"]["spec"]
    secret = cluster.volume(spec, {"secret": {"secretName": "kvstore-scrape", "defaultMode": 288}})
    folder = cluster.hosts.volume("prometheus", "0:0")
    shutil.copytree(secret, folder / "kvstore")
    text = (MANIFESTS / "prometheus.yml").read_text()
    (folder / "prometheus.yml").write_text(text)
    tools = unpacked("prometheus") / "usr/bin"
    run(tools / "promtool", "check", "config", folder / "prometheus.yml")
    (folder / "prometheus.yml").write_text(text.replace("15s", "1s"))
    mounts = cluster.image.mounts | {"/srv": folder, "/tools": tools}
    cluster.hosts.launch(
        replace(cluster.image, user="0:0", mounts=mounts),
        *("/tools/prometheus", "--config.file=/srv/prometheus.yml", "--log.level=warn"),
        *("--storage.tsdb.path=/srv/data", "--web.listen-address=127.0.0.1:9090"),
    )


def scraped_nodes() -> int:
    query = ("query", "instant", "--format=json", "http://127.0.0.1:9090", "kv_raft_groups_led")
    code, output, _ = attempt(unpacked("prometheus") / "usr/bin/promtool", *query)
    return len(json.loads(output)) if code == 0 else 0


@pytest.mark.full
def test_the_hook_outlasts_a_refill(cluster):
    cluster.install()
    # At the lowest rate, the copy outlasts the checks.
    records = (json.dumps({"key": str(n), "value": os.urandom(50_000).hex()}) for n in range(2000))
    (cluster.image.mounts["/bucket"] / "carts.jsonl").write_text("\n".join(records))
    cluster.kvctl("keyspace", "create", "carts", "--mode", "ap")
    cluster.kvctl("import", "/bucket/carts.jsonl", "--keyspace", "carts")
    cluster.kvctl("moves", "limit", "--rate", "1MiB")
    cluster.objects["configmap/kvstore"]["data"]["REPLACED"] = "3"
    cluster.lose_volume("kvstore-3")
    cluster.kvctl("members", "replace", 3)

    def is_refilling() -> bool:
        _, text = cluster.execute("kvstore-1", "kvctl", "health", "--safe-to-stop", 2, "-o", "json")
        return '"worth_waiting":true' in text and "Not responding" not in text

    cluster.until(is_refilling, "the refill")
    pod = cluster.pods["kvstore-2"]
    cluster.delete(pod)
    # Each call of kvctl prints this once, and the hook tolerates five calls that fail.
    waiting = "waiting: n2 is not safe to stop"
    log = cluster.hosts.log
    cluster.until(lambda: pod.is_stopping or log.read_text().count(waiting) > 6, "the hook")
    assert not pod.is_stopping
    assert cluster.pods["kvstore-3"].passes("livenessProbe")
    assert not cluster.pods["kvstore-3"].is_ready
    cluster.kvctl("put", "greeting", "hello")
    cluster.kvctl("moves", "limit", "--rate", "1GiB")
    cluster.until(lambda: pod.process.poll() is not None, "the end of the hook")
    assert pod.process.returncode == 0
    cluster.kvctl("put", "greeting", "hello")
    cluster.wait_ready()


@pytest.mark.unpacked("prometheus")
def test_runbooks(programs, cluster):
    cluster.install()
    cluster.kvctl("put", "greeting", "hello")
    start_prometheus(cluster)

    note("backing up")
    manifest = cluster.home / "deploy/kubernetes/backup.yaml"
    manifest.write_text(manifest.read_text().replace("s3://BUCKET/kvstore", "/bucket"))
    cluster.shell(f"AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b\n{manual_block('backup.key')}")
    (full,) = cluster.image.mounts["/bucket"].iterdir()
    cluster.shell("kubectl create job second --from cronjob/kvstore-backup")
    cluster.shell("kubectl wait job/second --for condition=complete --timeout 12h")
    (backup,) = set(cluster.image.mounts["/bucket"].iterdir()) - {full}
    key = ("--encryption-key-file", cluster.home / "backup.key")
    verified = run(programs / "kvctl", "backup", "verify", backup, *key)
    is_new_day = "-" not in backup.name
    assert is_new_day or "increment" in verified
    cluster.kvctl("put", "later", "kept")
    cluster.until(lambda: scraped_nodes() == 3, "the scrapes")

    note("recovering from the loss of two volumes")
    functions = f"backup={backup.name} survivor=2\n{manual_block('run_job() {')}"
    cluster.kvctl("verify")
    for name in ("kvstore-1", "kvstore-3"):
        cluster.lose_volume(name)
    cluster.shell(functions + manual_block("run_job recover") + manual_block("for id in"))
    cluster.shell(functions + manual_block("pod/kvstore-$survivor"))
    assert cluster.pods["kvstore-2"].container.environment["FOUNDERS"] == ""
    assert cluster.kvctl("get", "later") == "kept"
    cluster.kvctl("health", "--safe-to-stop", 2, "--wait", "60s")

    note("restoring")
    cluster.objects["configmap/kvstore"]["data"]["KVNODE_UPGRADE_HOLD"] = "true"
    cluster.shell(functions + manual_block('"verify $backup"') + manual_block('"restore $backup"'))
    cluster.wait_ready()
    assert "KVNODE_UPGRADE_HOLD" not in cluster.pods["kvstore-1"].container.environment
    assert cluster.kvctl("get", "greeting") == "hello"
    assert cluster.execute("kvstore-1", "kvctl", "get", "later")[0] == 3


@pytest.mark.full
def test_members(cluster):
    check_members(cluster)


def test_pods_without_ipv4(cluster):
    cluster.hosts.use_only_ipv6()
    cluster.install()
    cluster.kvctl("put", "greeting", "hello")
    assert cluster.kvctl("get", "greeting", "--endpoints", "kvstore:7401", pod=2) == "hello"
    assert all(pod.passes("livenessProbe") for pod in cluster.pods.values())
