"""Compare the throughput and latency of kvstore with etcd or with an earlier build.

  deploy/bench                                 compare the working tree with Debian's etcd
  deploy/bench --against main                  compare it with a commit
  deploy/bench --against main --instructions   count the node's instructions per operation
  deploy/bench --metrics                       count the instructions that metrics add to a put
  deploy/bench --tls                           compare TLS and authentication with plaintext
  deploy/bench --coordination                  compare transactions, watches and locks with etcd
  deploy/bench --cross                         compare a transaction on two partitions with a put
  deploy/bench --front-ends                    measure the Redis and HTTP front ends
  deploy/bench --report [SECTION,...]          measure and rewrite the tables of docs/benchmarks.md

Each round starts three new nodes of each side on loopback, one side at a time, stores 100,000 keys
with 256-byte values, and runs the loads. The order of the sides alternates. The result is a
Markdown table of medians. A ratio is this build's figure divided by the other side's figure of the
same round; the table shows the median ratio and its range.

A load is OP[:CLIENTS[:CONNECTIONS]], with 64 clients and 8 connections by default. OP is put, get
(linearizable), get-lease (linearizable with leader leases, which etcd lacks, so it runs get),
ap-put, ap-get (both at quorum) or scan (100 records). etcd has only the first three.

The loads txn, watch and lock run on a pinned keyspace and on etcd, without the 100,000 keys. txn
compares a version and puts two keys. watch measures the time from the start of a put to its event
at another client. lock measures the time from the start of a release to the next acquisition, with
pairs of clients that each hold the lock for 20 ms. etcd's lock has one lease per client, and
kvstore's has one per acquisition.

With --tls, both sides run the same build. On the first side, the nodes require TLS, and the load
uses the token of a user whose role grants read and write access to the keyspaces.

With --front-ends, all loads have 64 connections and use one pinned keyspace. redis-benchmark runs
against the Redis front end, which is compared with the native protocol and with one Valkey server
that syncs every write. wrk runs against the HTTP front end and against etcd's JSON gateway, and
rounds --seconds up to whole seconds.

--report runs the given sections, and saves each when it ends. The default is those of
docs/benchmarks.md: throughput (also named floors), ycsb, cache, valkey, redis-port, etcd-port,
operations, failures and scaling. Three more are only printed: bounds (other numbers of clients),
latency (20% to 130% of each system's capacity, with plots in .build-bench) and workers (CPU time
with 2 and 4).
A load lasts 2 s by default. With --against or --against-bin, the other build joins the rounds of
every section but scaling, latency and workers. The ratios to it are printed, and not published.
All tables are also appended to .build-bench/report.md.

Builds, etcd and the nodes' data are kept in .build-bench. The exit code is 1 if a program or an
operation failed, and 2 for a usage error.
"""

import argparse
import re
import shutil
from collections import defaultdict
from pathlib import Path

from Benchmarks.front_ends import compare_front_ends
from Benchmarks.instructions import count_instructions, print_metrics_cost
from Benchmarks.loads import COORDINATION_LOADS, ETCD_OPS, Figures, Load
from Benchmarks.other_systems import Etcd, build_etcdload, find_etcd
from Benchmarks.pairs import print_table, time_loads
from Benchmarks.report import FORMER_NAMES, PUBLISHED, SECTIONS, write_report
from Benchmarks.store import Store
from Benchmarks.transaction_cost import print_transaction_cost
from System.builds import build, build_commit
from System.processes import ROOT, Failure, note, shell


def duration(text: str) -> float:
    if not 0.001 <= float(text) <= 86_400:
        raise ValueError(text)
    return float(text)


def positive(text: str) -> int:
    if not re.fullmatch(r"[1-9]\d{0,3}", text):
        raise argparse.ArgumentTypeError(f"expected a whole number from 1 to 9999, found '{text}'")
    return int(text)


def parse_loads(text: str) -> list[Load]:
    return list(dict.fromkeys(Load.parse(load) for load in text.split(",")))


def parse_sections(text: str) -> list[str]:
    names = list(dict.fromkeys(FORMER_NAMES.get(name, name) for name in text.split(",")))
    for name in names:
        if name not in SECTIONS:
            raise argparse.ArgumentTypeError(
                f"unknown section '{name}'; the sections are {', '.join(SECTIONS)}"
            )
    return names


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "deploy/bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, other = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    add("--etcd", type=Path, metavar="PATH", help="use this etcd program, or the one in a folder")
    other("--against", metavar="COMMIT", help="compare with a commit instead of etcd")
    other("--against-bin", type=Path, metavar="DIR", help="compare with the programs in DIR")
    other("--metrics", action="store_true", help="count the metrics' share of a put's instructions")
    other("--tls", action="store_true", help="compare TLS and authentication with plaintext")
    add("--bin", type=Path, metavar="DIR", help="use the programs in DIR instead of building them")
    add("--etcdload", type=Path, metavar="PATH", help="use this load generator for etcd")
    add("--valkey", type=Path, metavar="PATH", help="use this valkey-server, or its folder")
    add("--rounds", type=positive, metavar="N", help="default: 5, or 2 with --instructions")
    add("--seconds", type=duration, metavar="N", help="measured time of each load; default: 5")
    loads = parser.add_mutually_exclusive_group().add_argument
    loads("--coordination", action="store_true", help=f"run the loads {COORDINATION_LOADS}")
    loads("--cross", action="store_true", help="measure the CPU time of two-phase commit")
    loads("--front-ends", action="store_true", help="measure the Redis and HTTP front ends")
    loads(
        "--report",
        nargs="?",
        const=list(PUBLISHED),
        type=parse_sections,
        metavar="SECTION,...",
        help="rewrite these sections of docs/benchmarks.md; default: all",
    )
    loads(
        "--loads",
        type=parse_loads,
        metavar="LOAD,...",
        help="default: put:1,get:1,put,get for etcd, put,get for --tls, otherwise"
        " put,get,ap-put,ap-get,scan",
    )
    add("--syncs", action="store_true", help="count fdatasync calls during puts, if perf can")
    add("--allow-failures", action="store_true", help="exit with 0 even if operations failed")
    add(
        "--instructions",
        action="store_true",
        help="count the user-space instructions of a single node with one client under callgrind",
    )
    options = parser.parse_args()
    if options.metrics:
        if any(value for name, value in vars(options).items() if name not in ("metrics", "bin")):
            parser.error("--metrics cannot be used with any option but --bin")
        return options
    if options.cross:
        for name, value in vars(options).items():
            if value and name not in ("cross", "bin", "rounds", "seconds", "allow_failures"):
                parser.error(f"--cross cannot be used with --{name.replace('_', '-')}")
        return options
    if options.front_ends or options.report:
        mode = "report" if options.report else "front-ends"
        own = ("etcdload", "against", "against_bin") if options.report else ("front_ends",)
        allowed = (mode, *own, "bin", "etcd", "valkey", "rounds", "seconds", "allow_failures")
        for name, value in vars(options).items():
            if value and name not in allowed:
                parser.error(f"--{mode} cannot be used with --{name.replace('_', '-')}")
        if options.report:
            return options
    elif options.valkey:
        parser.error("--valkey requires --front-ends or --report")
    options.with_etcd = options.against is None and options.against_bin is None and not options.tls
    default = "put:1,get:1,put,get" if options.with_etcd else "put,get,ap-put,ap-get,scan"
    if options.coordination:
        options.loads = parse_loads(COORDINATION_LOADS)
    options.loads = options.loads or parse_loads("put,get" if options.tls else default)
    if any(load.mode == "pinned" for load in options.loads) and (
        options.tls or options.instructions
    ):
        parser.error("the loads txn, watch and lock cannot be used with --tls or --instructions")
    if options.with_etcd and any(load.op not in ETCD_OPS for load in options.loads):
        parser.error(f"etcd has only the loads {', '.join(ETCD_OPS)}; use --against for the others")
    if (options.etcd or options.etcdload) and not options.with_etcd:
        parser.error("--etcd and --etcdload cannot be used with --against, --against-bin or --tls")
    if options.instructions:
        if options.with_etcd:
            parser.error("--instructions requires --against, --against-bin or --tls")
        if options.seconds or options.syncs:
            parser.error("--instructions cannot be used with --seconds or --syncs")
        options.loads = list(dict.fromkeys(Load(load.op, 1, 1) for load in options.loads))
    options.rounds = options.rounds or (2 if options.instructions else 5)
    return options


def report_failures(failed: int, options: argparse.Namespace) -> None:
    print(f"\nfailed operations: {failed}")
    if failed and not options.allow_failures:
        raise Failure("some operations failed, so the figures are not comparable")


def main() -> None:
    options = parse_arguments()
    # A wrong --bin is reported before anything is built.
    given = Store("kvstore", options.bin) if options.bin else None
    if (options.instructions or options.metrics) and not shutil.which("valgrind"):
        shell('install_packages "valgrind counts instructions"')
    if options.metrics:
        print_metrics_cost(given or Store("kvstore", build(ROOT, "the working tree")))
        return
    if options.report:
        report_failures(write_report(options), options)
        return
    if options.cross:
        store = given or Store("kvstore", build(ROOT, "the working tree"))
        failed = print_transaction_cost(store, options.rounds or 5, options.seconds or 5)
        report_failures(failed, options)
        return
    if options.front_ends:
        report_failures(compare_front_ends(options, given), options)
        return
    other: Store | Etcd
    if options.with_etcd:
        other = Etcd(find_etcd(options.etcd), options.etcdload or build_etcdload())
    elif options.tls:
        folder = options.bin or build(ROOT, "the working tree")
        given, other = Store("TLS", folder, is_secure=True), Store("plaintext", folder)
    elif options.against_bin:
        other = Store("baseline", options.against_bin)
    else:
        folder = build_commit(options.against)
        other = Store(folder.name[:7], folder)
    sides = [given or Store("kvstore", build(ROOT, "the working tree")), other]

    results: dict[Load, tuple[list[Figures], list[Figures]]] = defaultdict(lambda: ([], []))
    failed = 0
    for number in range(1, options.rounds + 1):
        for position in (0, 1) if number % 2 else (1, 0):
            side = sides[position]
            note(f"round {number} of {options.rounds}: {side.name}")
            if options.instructions and isinstance(side, Store):
                measured = [(load, count_instructions(side, load)) for load in options.loads]
            else:
                measured = list(
                    time_loads(side, options.loads, options.seconds or 5, options.syncs)
                )
            for load, result in measured:
                results[load][position].append(result)
                failed += int(result["failed"])
    print_table([side.name for side in sides], results)
    report_failures(failed, options)
