#!/usr/bin/env python3
"""Checks the metrics of three real nodes, and the files in deploy/monitoring, with Prometheus.

promtool checks the configuration, the rules and each node's page, and runs the tests of the rules.
A Prometheus server on loopback scrapes the nodes over HTTPS with a token. Its request counters must
equal the calls that kvbench made, and it must accept every query of the Grafana dashboard. After
one node is killed, the expected alerts must become active. Exits with 0 if the check passes, and
with 1 otherwise.
"""

import argparse
import json
import re
import shutil
import signal
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from common import (
    PROGRAMS,
    ROOT,
    STEP_SECONDS,
    Cluster,
    Failure,
    executable,
    note,
    require,
    run,
    run_script,
)
from secure_cluster import HOST, SecureCluster

MONITORING = ROOT / "deploy/monitoring"
# The time in which Prometheus must have seen a change.
SETTLE_SECONDS = 30
# The proxy settings of the environment must not apply to loopback.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "bin", metavar="BIN", type=Path, help="directory of kvnode, kvctl and kvbench"
    )
    parser.add_argument("--rate", type=int, default=500, help="calls per second (default: 500)")
    parser.add_argument("--seconds", type=int, default=3, help="duration of each load (default: 3)")
    parser.add_argument(
        "--port",
        type=int,
        default=17700,
        help="first of 14 loopback ports (default: 17700)",
    )
    return parser.parse_args()


def fetch(address: str, path: str) -> bytes:
    with OPENER.open(f"http://{address}{path}", timeout=10) as response:
        return bytes(response.read())


class Prometheus:
    """A server that runs the example configuration with other targets and shorter intervals."""

    def __init__(self, cluster: Cluster, targets: list[str]) -> None:
        self.cluster = cluster
        self.address = f"{HOST}:{cluster.port}"
        example = (MONITORING / "prometheus.yml").read_text()
        head, found, _ = example.partition("targets: [")
        require(found, "the example configuration has no list of targets")
        head = re.sub(r"^    # (?=[ a-z_]+:)", "    ", head, flags=re.MULTILINE)
        config = cluster.folder / "prometheus.yml"
        config.write_text(f"{head.replace('15s', '1s')}targets: {json.dumps(targets)}\n")
        shutil.copy(MONITORING / "alerts.yml", cluster.folder)
        cluster.start(
            "prometheus",
            f"--config.file={config}",
            f"--storage.tsdb.path={cluster.folder / 'prometheus'}",
            f"--web.listen-address={self.address}",
        )
        # Wait for its own message, so that no query reaches another program on that port.
        log = cluster.folder / "log"
        cluster.wait_until(lambda: require(b"Server is ready" in log.read_bytes(), "not ready"))

    def query(self, expression: str) -> list[Any]:
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        try:
            return list(json.loads(fetch(self.address, path))["data"]["result"])
        except OSError as error:
            raise Failure(f"the query {expression} failed: {error}") from None

    def total(self, expression: str) -> float:
        return sum(float(series["value"][1]) for series in self.query(expression))

    def expect(self, expression: str, expected: float) -> None:
        """Wait until the series of `expression` add up to `expected`."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while (found := self.total(expression)) != expected:
            self.cluster.check()
            require(time.monotonic() < deadline, f"{expression} is {found:g}, not {expected:g}")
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
        result = json.loads(run(*bench, "--op", operation, *flags))
        require(
            (result["ops"], result["failed"]) == (calls, 0),
            f"kvbench completed {result['ops']} of {calls} calls, and {result['failed']} failed",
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
            require(series or may_be_empty, f"the panel '{panel['title']}' has no data")


def check_page(status: int, page: str) -> None:
    require(status == 200, page)
    command = ["promtool", "check", "metrics"]
    result = subprocess.run(
        command, check=False, input=page.encode(), capture_output=True, timeout=STEP_SECONDS
    )
    require(result.returncode == 0, (result.stdout + result.stderr).decode())


def main() -> None:
    options = parse_arguments()
    for program in PROGRAMS:
        executable(options.bin / program)
    for program in ("prometheus", "promtool"):
        require(shutil.which(program), f"{program} is missing: install the package prometheus")
    programs = options.bin.absolute()
    run("promtool", "check", "config", MONITORING / "prometheus.yml")
    run("promtool", "check", "rules", MONITORING / "alerts.yml")
    run("promtool", "test", "rules", MONITORING / "alerts-test.yml")
    with SecureCluster(programs, options.port) as cluster:
        cluster.launch_all()
        monitor = cluster.add_user("prometheus", "--role", "monitor")
        (cluster.folder / "kvstore-token").write_text(monitor.token)
        shutil.copy(cluster.certs / "ca.crt", cluster.folder / "kvstore-ca.crt")
        targets = [f"{HOST}:{cluster.http_port(node)}" for node in cluster.ids]
        prometheus = Prometheus(cluster, targets)
        prometheus.expect("up", 3)
        prometheus.expect("kv_raft_groups_led", 5)
        prometheus.expect("kv_peer_connected", 6)

        endpoints = ",".join(cluster.address(node) for node in cluster.ids)
        bench = [programs / "kvbench", "--endpoints", endpoints, "--no-load", "--warmup", 0]
        bench += cluster.admin.flags
        # With one key, the gets find what the puts wrote.
        bench += ["--keys", 1, "--rate", options.rate, "--seconds", options.seconds]
        check_requests(prometheus, bench, options.rate * options.seconds)
        check_dashboard(prometheus)
        prometheus.expect('count(ALERTS{severity="critical"})', 0)

        cluster.stop_node(3, signal.SIGKILL)
        prometheus.expect('ALERTS{alertname="KVNodeDown"}', 1)
        prometheus.expect('ALERTS{alertname="KVPeerDisconnected",peer="3"}', 2)
        prometheus.expect("kv_raft_groups_led", 5)
        for flags in (["--mode", "ap"], ["--mode", "cp"]):
            run(*bench, "--op", "put", *flags)
        for metric in ("kv_ap_hints", "kv_raft_replication_lag_entries"):
            prometheus.expect(f'sum({metric}{{peer="3"}}) > bool 0', 1)
        for node in (1, 2):
            check_page(*cluster.fetch(node, "/metrics", monitor))
    print("passed")


if __name__ == "__main__":
    run_script("deploy/check-monitoring", main)
