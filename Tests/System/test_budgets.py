"""The allocations and messages of each put and get stay within their budgets.

cost-probe must be optimized. It runs three nodes and their clients on one thread with a simulated
clock, so its counts do not depend on the machine's speed. If a change has a good reason to cost
more, raise the budget in the same commit.

The check needs no tool other than pytest.
"""

import tempfile
from typing import NamedTuple

import pytest

from System.builds import executable
from System.processes import (
    run,
)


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
    Budget("idle", 1, 256, 2050, 416),
)


@pytest.mark.parametrize("budget", BUDGETS, ids=lambda budget: f"{budget.load}-{budget.clients}")
def test_budget(programs, budget):
    probe = executable(programs / "cost-probe")
    with tempfile.TemporaryDirectory() as folder:
        output = run(probe, budget.load, budget.clients, budget.partitions, folder)
    counts = {name: float(value) for name, value in map(str.split, output.splitlines())}
    print(budget, counts)
    assert 0 < counts["allocations"] <= budget.allocations
    assert 0 < counts["messages"] <= budget.messages
