#!/usr/bin/env python3
"""Checks that opposing saga transfers between two keys make steady progress on three real nodes.

Half of the clients transfer in each direction. The check fails if an interval completes less than
a quarter of the average number of transfers, if a balance differs from the completed transfers, or
if a saga is stuck or does not end. Exits with 0 if the check passes, and with 1 otherwise.
"""

import argparse
import json
from pathlib import Path

from common import (
    PROGRAMS,
    STEP_SECONDS,
    Cluster,
    attempt,
    executable,
    note,
    require,
    run,
    run_script,
)

INTERVAL_SECONDS = 5
# The time for which a client waits for one transfer.
TRANSFER_SECONDS = 60


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "bin", metavar="BIN", type=Path, help="directory of kvnode, kvctl and kvbench"
    )
    parser.add_argument("--clients", type=int, default=400, help="number of clients (default: 400)")
    parser.add_argument("--seconds", type=int, default=60, help="duration (default: 60)")
    parser.add_argument(
        "--port", type=int, default=17600, help="first of three loopback ports (default: 17600)"
    )
    options = parser.parse_args()
    if options.clients < 2:
        parser.error("--clients must be at least 2, one for each direction")
    if options.seconds < INTERVAL_SECONDS or options.seconds % INTERVAL_SECONDS != 0:
        parser.error(f"--seconds must be a positive multiple of {INTERVAL_SECONDS}")
    return options


def check_progress(per_second: list[int], seconds: int) -> list[str]:
    """Print the transfers that each interval completed, and return the problems."""
    starts = range(0, seconds, INTERVAL_SECONDS)
    counts = [sum(per_second[start : start + INTERVAL_SECONDS]) for start in starts]
    for start, count in zip(starts, counts):
        print(f"{start:4} to {start + INTERVAL_SECONDS:4} s: {count:7} completed")
    print(f"after {seconds:6} s: {sum(per_second[seconds:]):7} completed")
    average = sum(counts) / len(counts)
    if min(counts) > 0 and min(counts) >= average / 4:
        return []
    return [f"an interval completed {min(counts)} transfers, and the average is {average:.0f}"]


def check_balances(cluster: Cluster, programs: Path, net: int) -> list[str]:
    found = [int(run(*cluster.kvctl(programs, "get", f"account-{number}"))) for number in (0, 1)]
    print(f"balances: {found[0]} and {found[1]}")
    if found == [-net, net]:
        return []
    return [f"the completed transfers add up to the balances {-net} and {net}"]


def main() -> None:
    options = parse_arguments()
    programs = options.bin.resolve()
    for name in PROGRAMS:
        executable(programs / name)
    with Cluster(options.port - 1) as cluster:
        for node in cluster.ids:
            cluster.start_node(node, programs)
        cluster.wait_ready(programs)
        for number in (0, 1):
            cluster.ask(programs, "put", f"account-{number}", 0)
        note(f"running {options.clients} clients for {options.seconds} s")
        load = [programs / "kvbench", "--op", "transfer", "--clients", options.clients]
        load += ["--seconds", options.seconds, "--warmup", 0, "--timeout", TRANSFER_SECONDS]
        load += ["--endpoints", ",".join(map(cluster.address, cluster.ids))]
        # kvbench also prints its result if no transfer completed, but then exits with an error.
        code, output, errors = attempt(*load, seconds=options.seconds + STEP_SECONDS)
        cluster.check()
        require(output, f"kvbench exited with {code}: {errors}")
        result = json.loads(output)
        transfers = result["transfers"]
        problems = check_progress(transfers["completed_per_s"], options.seconds)
        problems += check_balances(cluster, programs, transfers["net"])
        stuck = len(cluster.ask(programs, "saga", "ls", "--stuck"))
    print(
        f"{sum(transfers['completed_per_s'])} completed, {transfers['compensated']} compensated, "
        f"{transfers['unfinished']} unfinished, {stuck} stuck; "
        f"median {result['p50_us'] / 1e6:.2f} s, slowest {result['max_us'] / 1e6:.2f} s"
    )
    if errors:
        note(errors.strip())
    if stuck or transfers["unfinished"]:
        problems.append("some transfers are stuck or did not end")
    require(not problems, "FAIL: " + "; ".join(problems))
    print("PASS")


if __name__ == "__main__":
    run_script("deploy/check-transfers", main)
