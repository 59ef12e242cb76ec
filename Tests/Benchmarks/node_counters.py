"""The work that running nodes have done since their start."""

import math
import re

from System.cluster import Cluster
from System.processes import Failure, run


def acknowledged_puts(cluster: Cluster) -> int:
    """Return the sum over the running nodes."""
    pattern = r'kv_request_results_total\{operation="put",.*result="ok"\} (\d+)'
    pages = (cluster.http(node).get("/metrics").text for node in cluster.running)
    return sum(int(count) for page in pages for count in re.findall(pattern, page))


def received_bytes(cluster: Cluster, node: int) -> int:
    """Return the sum over the node's open connections."""
    pattern = rf"pid={cluster.running[node].pid},.* bytes_received:(\d+)"
    return sum(map(int, re.findall(pattern, run("ss", "-tinp", "--oneline"))))


def scrubbed_records(cluster: Cluster) -> float:
    """Return the sum over the running nodes, or NaN if their release lacks the metric."""
    try:
        return sum(cluster.http(n).metric("kv_ap_scrubbed_records_total") for n in cluster.running)
    except Failure:
        return math.nan
