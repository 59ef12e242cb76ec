"""Opposing saga transfers between two keys make steady progress on three nodes.

Half of the clients transfer in each direction. The check fails if an interval completes less than
a quarter of the average number of transfers, if a balance differs from the completed transfers, or
if a saga is stuck or does not end.
"""

from System.cluster import Cluster
from System.processes import (
    STEP_SECONDS,
)

INTERVAL_SECONDS = 5
# The time for which a client waits for one transfer.
TRANSFER_SECONDS = 60


def test_opposing_transfers(programs, port, is_short):
    clients, seconds = (100, 10) if is_short else (400, 60)
    with Cluster(programs, port) as cluster:
        cluster.start_all()
        for number in (0, 1):
            cluster.kvctl.run("put", f"account-{number}", 0)
        load = ["--op", "transfer", "--clients", clients, "--seconds", seconds]
        load += ["--warmup", 0, "--timeout", TRANSFER_SECONDS]
        # kvbench also prints its result if no transfer completed, but then exits with an error.
        result = cluster.kvbench(*load, seconds=seconds + STEP_SECONDS, may_fail=True)
        cluster.check()
        transfers = result["transfers"]
        starts = range(0, seconds, INTERVAL_SECONDS)
        counts = [sum(transfers["completed_per_s"][at : at + INTERVAL_SECONDS]) for at in starts]
        print(f"completed in each {INTERVAL_SECONDS} s: {counts}")
        print(
            f"{sum(transfers['completed_per_s'])} completed, {transfers['compensated']} compensated"
        )
        print(f"median {result['p50_us'] / 1e6:.2f} s, slowest {result['max_us'] / 1e6:.2f} s")
        assert min(counts) > 0 and min(counts) >= sum(counts) / len(counts) / 4
        balances = [int(cluster.kvctl.run("get", f"account-{number}")) for number in (0, 1)]
        assert balances == [-transfers["net"], transfers["net"]]
        assert not transfers["unfinished"]
        assert not cluster.kvctl.json("saga", "ls", "--stuck")
