#!/usr/bin/env python3
"""Check the allocations and messages of each put and get against their budgets.

BIN is the folder of an optimized build that includes cost-probe. The probe runs three nodes and
their clients on one thread with a simulated clock, so its counts do not depend on the machine's
speed. The exit code is 1 if a count exceeds its budget.
"""

import argparse
import tempfile
from pathlib import Path
from typing import NamedTuple

from common import executable, require, run, run_script


class Budget(NamedTuple):
    load: str
    clients: int
    partitions: int
    allocations: float
    messages: float


# Each budget is about 5% above the count. The counts of the idle loads are per second.
BUDGETS = (
    Budget("put", 64, 32, 8.3, 1.9),
    Budget("put", 1, 32, 38.5, 11.2),
    Budget("get", 64, 32, 1.6, 0.97),
    Budget("get", 1, 32, 8.7, 6.9),
    Budget("ap-put", 64, 32, 28, 4.55),
    Budget("ap-get", 64, 32, 15.2, 2.2),
    Budget("idle", 1, 256, 2050, 35_600),
)


def count(probe: Path, budget: Budget) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as folder:
        output = run(probe, budget.load, budget.clients, budget.partitions, folder)
    return {name: float(value) for name, value in map(str.split, output.splitlines())}


def main() -> None:
    parser = argparse.ArgumentParser(
        "deploy/check-budgets",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("bin", type=Path, metavar="BIN")
    probe = executable(parser.parse_args().bin / "cost-probe")
    exceeded = []
    print("| Load | Clients | Partitions | Allocations | Budget | Messages | Budget |")
    print("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
    for budget in BUDGETS:
        counts = count(probe, budget)
        cells = [budget.load, str(budget.clients), str(budget.partitions)]
        for name, limit in (("allocations", budget.allocations), ("messages", budget.messages)):
            require(counts[name] > 0, f"the probe counted no {name} for {budget.load}")
            cells += [f"{counts[name]:.2f}", f"{limit:g}"]
            if counts[name] > limit:
                exceeded.append(f"{name} of {budget.load} with {budget.clients} clients")
        print("|", " | ".join(cells), "|")
    require(not exceeded, f"over budget: {'; '.join(exceeded)}")


if __name__ == "__main__":
    run_script("check-budgets", main)
