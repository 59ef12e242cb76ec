"""Compares the nodes' CPU time for a transaction on two partitions with that for a put."""

from statistics import median

from Benchmarks import sizes
from Benchmarks.loads import Load
from Benchmarks.store import Store
from Benchmarks.tables import median_and_range, ratios, table


def print_transaction_cost(store: Store, rounds: int, seconds: float) -> int:
    """Return the number of failed operations."""
    costs: dict[str, list[float]] = {"cross": [], "put": []}
    failed = 0
    with store.started() as cluster:
        store.fill("cp", sizes.KEYS)
        cluster.wait_balanced()
        for number in range(rounds):
            for op in sorted(costs, reverse=number % 2 == 0):
                before = sum(map(cluster.cpu_seconds, cluster.ids))
                # The operations of a warm-up would take CPU time without being counted.
                result = store.measure(Load(op, 64, 8), seconds, warmup=0)
                used = sum(map(cluster.cpu_seconds, cluster.ids)) - before
                costs[op].append(1e6 * used / result["ops"])
                failed += int(result["failed"])
    row = ["CPU µs/op of all nodes", *(f"{median(side):,.1f}" for side in costs.values())]
    row += median_and_range(ratios(*costs.values()), decimals=2)
    print(table(["Measure", "Transaction", "Put", "Ratio", "Range of the ratio"], [row], labels=1))
    return failed
