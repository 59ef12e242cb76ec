"""Measures the rate and the disk space of HTTP requests with an Idempotency-Key.

wrk increments random counters through one of three nodes, with a new key of 35 bytes in each
request, for N seconds. Brief loads without keys run before that time, halfway and afterwards. Exits
with 1 if either half has less than 0.4 of the rate without keys, or if a request fails.
"""

import math
from pathlib import Path
from statistics import median

from Benchmarks import sizes
from Benchmarks.front_end_loads import RANDOM_ID, http_request, wrk
from Benchmarks.loads import Figures
from Benchmarks.tables import table
from System.cluster import HTTP, Cluster
from System.processes import note

MINIMUM_RATIO = 0.4
SAMPLE_SECONDS = 10
COMPACTION_SECONDS = 1800


def measure(cluster: Cluster, has_key: bool, seconds: int) -> Figures:
    note(f"{seconds} s {'with' if has_key else 'without'} keys")
    address = cluster.address(1, HTTP)
    headers = [f"Idempotency-Key: {RANDOM_ID}"] if has_key else []

    def request(key: str) -> str:
        return http_request(f"POST /v1/counters/default/{key}", address, "", "", *headers)

    counters = [f"key-{n:012}" for n in range(sizes.CACHED_KEYS)]
    before = sum(map(cluster.cpu_seconds, cluster.ids))
    result = wrk(cluster.folder, address, counters, request, seconds)
    requests = result["ops_per_s"] * (seconds + math.ceil(sizes.WARMUP_SECONDS))
    used = sum(map(cluster.cpu_seconds, cluster.ids)) - before
    return result | {"requests": requests, "cpu_us": used / requests * 1e6}


def report(programs: Path, port: int | None, seconds: int) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    half = math.ceil(seconds / 2)
    sample = (False, SAMPLE_SECONDS)
    loads = [sample, (True, half), sample, (True, half), sample]
    with Cluster(programs, port, partitions=None, has_http=True) as cluster:
        cluster.start_all("--http-api").wait_balanced()
        results = [measure(cluster, *load) for load in loads]
        memory, written = cluster.memory_mib(1, "VmHWM"), cluster.disk_bytes(1, "state")
        cluster.kvctl.run("compact", 1, seconds=COMPACTION_SECONDS)
        compacted = cluster.disk_bytes(1, "state")
    rates = [result["ops_per_s"] for result in results]
    plain, keyed = median(rates[::2]), rates[1::2]
    rows = [
        ["yes" if has_key else "no", f"{time}", f"{rate:,.0f}", f"{rate / plain:.2f}"]
        + [f"{result['cpu_us']:.0f}"]
        for (has_key, time), rate, result in zip(loads, rates, results, strict=True)
    ]
    print(table(["Idempotency key", "Seconds", "Requests/s", "Ratio", "CPU µs/request"], rows))
    keys = sum(result["requests"] for result in results[1::2])
    print(
        f"\nNode 1 stores about {keys:,.0f} keys, and has used at most {memory:.0f} MiB of memory."
    )
    print(f"A key takes {written / keys:.0f} bytes, or {compacted / keys:.0f} after a compaction.")
    problems = []
    if min(keyed) < MINIMUM_RATIO * plain:
        problems.append(f"requests with a key reach less than {MINIMUM_RATIO} of the rate")
    if failed := sum(result["failed"] for result in results):
        problems.append(f"{failed:.0f} requests failed")
    return problems
