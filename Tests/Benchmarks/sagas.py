"""Measures sagas with a task, and sagas that contend for two keys.

kvbench runs each load for N seconds on three nodes, and the loads take turns in three rounds. A
saga's worker completes its task at once. Exits with 1 if a load misses its goal or a saga fails.
"""

from pathlib import Path
from statistics import median

from Benchmarks.loads import Figures, figures
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import STEP_SECONDS

ROUNDS = 3
MANY_CLIENTS = 6400
TASK_RATIO, CONTENDED_RATIO = 0.4, 0.5
TASK_MILLISECONDS = 20


def report(programs: Path, port: int | None, seconds: int) -> list[str]:
    """Print the table, and return the goals that were missed."""
    loads = [("saga", 64), ("task", 64), ("task", 1), ("transfer", 64), ("transfer", MANY_CLIENTS)]
    runs: dict[tuple[str, int], list[Figures]] = {load: [] for load in loads}
    with Cluster(programs, port, partitions=None) as cluster:
        cluster.start_all().wait_balanced()
        for op, clients in loads * ROUNDS:
            flags = ["--op", op, "--clients", clients, "--seconds", seconds, "--timeout", "60s"]
            result = cluster.kvbench(*flags, "--warmup", 0, seconds=seconds + STEP_SECONDS)
            runs[op, clients].append(figures(result))

    def middle(name: str) -> list[float]:
        return [median(run[name] for run in runs[load]) for load in loads]

    rates, tails = middle("ops_per_s"), middle("p99_us")
    rows = [
        [op, f"{clients:,}", f"{rate:,.0f}", f"{typical / 1000:.1f}", f"{tail / 1000:.1f}"]
        for (op, clients), rate, typical, tail in zip(loads, rates, middle("p50_us"), tails)
    ]
    print(table(["`kvbench --op`", "Clients", "Sagas/s", "p50 ms", "p99 ms"], rows))
    goals = {
        f"sagas with a task reach less than {TASK_RATIO} of the rate with two steps": (
            rates[1] >= TASK_RATIO * rates[0]
        ),
        f"a lone task takes over {TASK_MILLISECONDS} ms": tails[2] <= 1000 * TASK_MILLISECONDS,
        f"{MANY_CLIENTS:,} clients keep less than {CONTENDED_RATIO} of the rate of transfers": (
            rates[4] >= CONTENDED_RATIO * rates[3]
        ),
        "sagas failed": not any(run["failed"] for results in runs.values() for run in results),
    }
    return [problem for problem, is_met in goals.items() if not is_met]
