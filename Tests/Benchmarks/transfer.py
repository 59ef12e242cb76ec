"""Measures kvctl import and export on one real node, and checks linear time and flat memory.

Imports and exports N records, and then 10 N on a new node. Exits with 1 if ten times as many
records take more than 13 times as long or more than 1.5 times the memory, if an export differs
from the imported file, or if a step fails.
"""

import filecmp
from pathlib import Path

from Benchmarks.costs import Cost, growth_problems, measure_kvctl, single_node
from Benchmarks.tables import table
from System.processes import note, require


def measure(programs: Path, port: int | None, records: int) -> dict[str, Cost]:
    note(f"{records:,} records")
    with single_node(programs, port) as node:
        source, copy = node.folder / "import.jsonl", node.folder / "export.jsonl"
        with open(source, "w") as file:
            file.writelines(f'{{"key":"key-{n:012}","value":"{n:0100}"}}\n' for n in range(records))
        node.start_all()
        costs = {
            "import": measure_kvctl(node, "import", source),
            "export": measure_kvctl(node, "export", copy),
        }
        require(filecmp.cmp(source, copy, shallow=False), "the export differs from the import")
    return costs


def report(programs: Path, port: int | None, records: int) -> list[str]:
    """Print the table, and return the limits that were exceeded."""
    costs = {size: measure(programs, port, size) for size in (records, 10 * records)}
    rows = ([f"{size:,}", *map(str, cost.values())] for size, cost in costs.items())
    print(table(["Records", "Import", "Export"], rows, labels=0), end="\n\n")
    return growth_problems(*costs.values())
