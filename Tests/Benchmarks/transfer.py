#!/usr/bin/env python3
"""Measures kvctl import and export on one real node, and checks linear time and flat memory.

Imports and exports N records, and then 10 N on a new node. Exits with 1 if ten times as many
records take more than 13 times as long or more than 1.5 times the memory, if an export differs
from the imported file, or if a step fails.
"""

import argparse
import filecmp
from pathlib import Path

from common import executable, note, require, run_script
from costs import Cost, Node, measure_kvctl, require_linear


def measure(programs: Path, port: int, records: int) -> dict[str, Cost]:
    note(f"{records:,} records")
    with Node(port, size=1) as node:
        source, copy = node.folder / "import.jsonl", node.folder / "export.jsonl"
        with open(source, "w") as file:
            file.writelines(f'{{"key":"key-{n:012}","value":"{n:0100}"}}\n' for n in range(records))
        node.start_node(1, programs)
        node.wait_ready(programs)
        costs = {
            "import": measure_kvctl(node, programs, "import", source),
            "export": measure_kvctl(node, programs, "export", copy),
        }
        require(filecmp.cmp(source, copy, shallow=False), "the export differs from the import")
        return costs


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("bin", metavar="BIN", type=Path, help="directory of kvnode and kvctl")
    parser.add_argument(
        "--records", metavar="N", type=int, default=10**6, help="smaller size (default: 1000000)"
    )
    parser.add_argument(
        "--port", type=int, default=17700, help="the node listens on PORT + 1 (default: 17700)"
    )
    options = parser.parse_args()
    if options.records < 1:
        parser.error("--records must be at least 1")
    programs = executable(options.bin / "kvnode").parent
    executable(programs / "kvctl")

    sizes = (options.records, 10 * options.records)
    small, large = (measure(programs, options.port, records) for records in sizes)
    print("| Records | Import time | Import memory | Export time | Export memory |")
    print("| ---: | ---: | ---: | ---: | ---: |")
    for records, costs in zip(sizes, (small, large), strict=True):
        cells = (f"{cost.seconds:.1f} s | {cost.mebibytes:.0f} MiB |" for cost in costs.values())
        print(f"| {records:,} |", *cells)
    print()
    require_linear(small, large)


if __name__ == "__main__":
    run_script("measure-transfer", main)
