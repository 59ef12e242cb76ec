"""Measure one operation on real nodes, print a table, and check it against its limits.

The exit code is 1 if a limit is exceeded or a step fails. deploy/bench has the other benchmarks.
"""

import argparse
from pathlib import Path

from Benchmarks import (
    backup,
    etcd_api,
    etcd_deletes,
    failover,
    hints,
    hints_under_load,
    idempotency,
    large_data,
    mergeable,
    overload,
    plain_reads,
    redis_port,
    redis_sizes,
    round_trips,
    sagas,
    sick_node,
    slow_links,
    snapshots,
    transactions,
    transfer,
)
from System.builds import PROGRAMS, executable
from System.processes import require

# Each measurement's module, and the flag and the default of its smaller size.
MEASUREMENTS = {
    "backup": (backup, {"megabytes": 500}),
    "etcd-api": (etcd_api, {}),
    "etcd-deletes": (etcd_deletes, {"keys": 100_000}),
    "failover": (failover, {"rounds": 40}),
    "hints": (hints, {"keys": 100_000}),
    "hints-under-load": (hints_under_load, {"keys": 2_000_000}),
    "idempotency": (idempotency, {"seconds": 600}),
    "large-data": (large_data, {}),
    "mergeable": (mergeable, {"seconds": 10}),
    "overload": (overload, {}),
    "plain-reads": (plain_reads, {"rounds": 10}),
    "redis-port": (redis_port, {}),
    "redis-sizes": (redis_sizes, {"elements": 1000}),
    "round-trips": (round_trips, {}),
    "sagas": (sagas, {"seconds": 30}),
    "sick-node": (sick_node, {"seconds": 15}),
    "slow-links": (slow_links, {"seconds": 15}),
    "snapshots": (snapshots, {"records": 1_000_000}),
    "transactions": (transactions, {"rounds": 5}),
    "transfer": (transfer, {"records": 1_000_000}),
}


def size(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("the size must be at least 1")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser("Tests/Benchmarks/run", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="MEASUREMENT")
    for name, (module, sizes) in MEASUREMENTS.items():
        text = module.__doc__ or ""
        command = commands.add_parser(
            name,
            help=text.partition("\n")[0],
            description=text,
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        command.set_defaults(report=module.report)
        add = command.add_argument
        add("programs", type=Path, metavar="BIN", help="the folder of the programs")
        add("--port", type=int, help="use PORT + 1 to PORT + 33; default: any free ports")
        for flag, n in sizes.items():
            add(f"--{flag}", type=size, default=n, metavar="N", help=f"smaller size; default: {n}")
    for name in ("failover", "plain-reads", "transactions"):
        commands.choices[name].add_argument(
            "--against", required=True, help="a commit, or a folder of programs"
        )
    large_data.add_arguments(commands.choices["large-data"])
    options = vars(parser.parse_args())
    for program in PROGRAMS:
        executable(options["programs"] / program)
    options["programs"] = options["programs"].absolute()
    problems = options.pop("report")(**options)
    require(not problems, "; ".join(problems))
