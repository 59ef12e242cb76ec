"""The metrics of three real nodes, and the files in deploy/monitoring, in Prometheus.

promtool checks the configuration, the rules and each node's page, and runs the tests of the rules.
A Prometheus server on loopback scrapes the nodes over HTTPS with a token. Its request counters must
equal the calls that kvbench made, and it must accept every query of the Grafana dashboard. After
one node is killed, the expected alerts must become active.
"""

import json
import re
import shutil
import signal
import subprocess
import time
import urllib.parse
from pathlib import Path
from typing import Any

import pytest

from System.cluster import HTTP, Cluster
from System.http_client import HTTPClient, Reply
from System.processes import (
    ROOT,
    STEP_SECONDS,
    note,
    run,
)
from System.tools import unpacked

MONITORING = ROOT / "deploy/monitoring"
pytestmark = pytest.mark.unpacked("prometheus")
# The time in which Prometheus must have seen a change.
SETTLE_SECONDS = 30


@pytest.fixture(scope="module")
def tools():
    return unpacked("prometheus") / "usr/bin"


class Prometheus:
    """A server that runs the example configuration with other targets and shorter intervals."""

    def __init__(self, cluster: Cluster, program: Path) -> None:
        self.cluster = cluster
        self.api = HTTPClient(cluster.port(0))
        targets = [cluster.address(node, HTTP) for node in cluster.ids]
        example = (MONITORING / "prometheus.yml").read_text()
        head, found, _ = example.partition("targets: [")
        assert found, "the example configuration has no list of targets"
        head = re.sub(r"^    # (?=[ a-z_]+:)", "    ", head, flags=re.MULTILINE)
        config = cluster.folder / "prometheus.yml"
        config.write_text(f"{head.replace('15s', '1s')}targets: {json.dumps(targets)}\n")
        shutil.copy(MONITORING / "alerts.yml", cluster.folder)
        cluster.start(
            program,
            f"--config.file={config}",
            f"--storage.tsdb.path={cluster.folder / 'prometheus'}",
            f"--web.listen-address={cluster.address(0)}",
            ready="Server is ready",
        )

    def query(self, expression: str) -> list[Any]:
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        reply = self.api.get(path)
        assert reply.status == 200, f"the query {expression} failed: {reply.text}"
        return reply.json["data"]["result"]

    def total(self, expression: str) -> float:
        return sum(float(series["value"][1]) for series in self.query(expression))

    def expect(self, expression: str, expected: float) -> None:
        """Wait until the series of `expression` add up to `expected`."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while (found := self.total(expression)) != expected:
            self.cluster.check()
            assert time.monotonic() < deadline, f"{expression} is {found:g}, not {expected:g}"
            time.sleep(0.2)
        print(f"{expected:6g} = {expression}")

    def wait_for_scrapes(self) -> None:
        """Wait until every node has been scraped again."""
        self.expect(f"count(timestamp(up == 1) > {time.time():.3f})", len(self.cluster.ids))


def check_requests(prometheus: Prometheus, bench: list[object], calls: int) -> None:
    """Compare the counters with kvbench, whose every call ends with one successful request.

    Any further request must be a redirect or an error, which the client retried.
    """
    loads: list[tuple[str, str, list[str]]] = [
        ("put", "linearizable", []),
        ("get", "linearizable", []),
        ("get", "stale", ["--consistency", "stale"]),
        ("put", "one", ["--mode", "ap", "--level", "one"]),
        ("put", "quorum", ["--mode", "ap", "--level", "quorum"]),
    ]
    for operation, level, flags in loads:
        result = prometheus.cluster.kvbench(*bench, "--op", operation, *flags)
        assert (result["ops"], result["failed"]) == (calls, 0), (
            f"kvbench completed {result['ops']} of {calls} calls, and {result['failed']} failed"
        )
        prometheus.wait_for_scrapes()
        labels = f'operation="{operation}",level="{level}"'
        redirects = prometheus.total(f'kv_request_results_total{{{labels},result="redirect"}}')
        errors = prometheus.total(f"kv_request_errors_total{{{labels}}}")
        note(f"{operation} at {level}: {calls} calls, {redirects:g} redirects, {errors:g} errors")
        prometheus.expect(f'kv_request_results_total{{{labels},result="ok"}}', calls)
        for metric in ("kv_requests_total", "kv_request_duration_seconds_count"):
            prometheus.expect(f"{metric}{{{labels}}}", calls + redirects + errors)


def check_dashboard(prometheus: Prometheus) -> None:
    text = (MONITORING / "grafana-dashboard.json").read_text()
    for name, value in (("$job", "kvnode"), ("$instance", ".*"), ("$__rate_interval", "1m")):
        text = text.replace(name, value)
    for panel in json.loads(text)["panels"]:
        for target in panel.get("targets", []):
            series = prometheus.query(target["expr"])
            may_be_empty = panel["title"] in ("Errors", "Raised alarms")
            assert series or may_be_empty, f"the panel '{panel['title']}' has no data"


def check_page(promtool: Path, page: Reply) -> None:
    assert page.status == 200, page.text
    command = [promtool, "check", "metrics"]
    result = subprocess.run(
        command, check=False, input=page.body, capture_output=True, timeout=STEP_SECONDS
    )
    assert result.returncode == 0, (result.stdout + result.stderr).decode()


def test_configuration_and_rules(tools):
    run(tools / "promtool", "check", "config", MONITORING / "prometheus.yml")
    run(tools / "promtool", "check", "rules", MONITORING / "alerts.yml")
    run(tools / "promtool", "test", "rules", MONITORING / "alerts-test.yml")


def test_scrapes_and_alerts(programs, port, is_short, tools):
    rate, seconds = (200, 1) if is_short else (500, 3)
    with Cluster(programs, port, is_secure=True, has_http=True, has_audit_log=True) as cluster:
        cluster.start_all()
        monitor = cluster.add_user("prometheus", "--role", "monitor")
        (cluster.folder / "kvstore-token").write_text(monitor.token)
        shutil.copy(cluster.certs / "ca.crt", cluster.folder / "kvstore-ca.crt")
        prometheus = Prometheus(cluster, tools / "prometheus")
        prometheus.expect("up", 3)
        prometheus.expect("kv_raft_groups_led", 5)
        prometheus.expect("kv_peer_connected", 6)
        cluster.wait_balanced()

        # With one key, the gets find what the puts wrote.
        bench = ["--no-load", "--warmup", 0, "--keys", 1, "--rate", rate, "--seconds", seconds]
        check_requests(prometheus, bench, rate * seconds)
        check_dashboard(prometheus)
        prometheus.expect('count(ALERTS{severity="critical"})', 0)

        cluster.stop_node(3, signal.SIGKILL)
        prometheus.expect('ALERTS{alertname="KVNodeDown"}', 1)
        prometheus.expect('ALERTS{alertname="KVPeerDisconnected",peer="3"}', 2)
        prometheus.expect("kv_raft_groups_led", 5)
        for flags in (["--mode", "ap"], ["--mode", "cp"]):
            cluster.kvbench(*bench, "--op", "put", *flags)
        for metric in ("kv_ap_hints", "kv_raft_replication_lag_entries"):
            prometheus.expect(f'sum({metric}{{peer="3"}}) > bool 0', 1)
        for node in (1, 2):
            check_page(tools / "promtool", cluster.http(node, monitor).get("/metrics"))
