"""Compares the Redis and HTTP front ends with other systems, for deploy/bench."""

import argparse
import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bench_pairs import print_table
from bench_systems import (
    PINNED_KEYSPACE,
    VALKEY_DURABILITY,
    Etcd,
    Load,
    Store,
    debian_etcd,
    figures,
    find_valkey,
    free_addresses,
    in_folder,
    reserve_address,
)
from common import (
    ROOT,
    Nodes,
    build,
    note,
    run,
    shell,
)
from front_end_loads import (
    CONNECTIONS,
    KEYS,
    Figures,
    fill_redis,
    measure_gateway,
    measure_http,
    measure_redis,
    redis_command,
)

FRONT_END_OPS = ("put", "get")
FRONT_END_PAIRS = (("Redis", "native"), ("Redis", "Valkey"), ("HTTP", "etcd gateway"))

# The name of a protocol in FRONT_END_PAIRS, an operation, and its figures.
Measurements = Iterator[tuple[str, str, Figures]]


def time_front_ends(store: Store, nodes: Nodes, seconds: float, reverse: bool) -> Measurements:
    with ExitStack() as reserved:
        web, redis = (reserve_address(reserved) for _ in range(2))
        redis_flags = ["--redis", redis, "--redis-keyspace", PINNED_KEYSPACE]
        store.node_flags[1] = ["--http", web, "--http-api", *redis_flags]
        store.start(nodes, "read-index")
    store.fill("pinned")
    store.store_keys("pinned", KEYS)
    fill_redis(redis)

    def measure_native(op: str, seconds: float) -> Figures:
        flags = Load(op, CONNECTIONS, CONNECTIONS).flags("--", f"{seconds:g}", warmup=1)
        return figures(store.bench("pinned", "--no-load", *flags, seconds=seconds))

    protocols: list[tuple[str, Callable[[str, float], Figures]]] = [
        ("native", measure_native),
        ("Redis", partial(measure_redis, redis)),
        ("HTTP", partial(measure_http, nodes.folder, web, PINNED_KEYSPACE)),
    ]
    for op in FRONT_END_OPS:
        for name, measure in reversed(protocols) if reverse else protocols:
            yield name, op, measure(op, seconds)


def time_valkey(program: Path, nodes: Nodes, seconds: float) -> Measurements:
    [address] = free_addresses(1)
    host, port = address.split(":")
    nodes.start(program, "--bind", host, "--port", port, "--dir", nodes.folder, *VALKEY_DURABILITY)
    nodes.wait_until(partial(redis_command, address, "SET", "ready", "1"))
    fill_redis(address)
    for op in FRONT_END_OPS:
        yield "Valkey", op, measure_redis(address, op, seconds)


def time_gateway(etcd: Etcd, nodes: Nodes, seconds: float) -> Measurements:
    etcd.start(nodes, "read-index")
    etcd.fill("cp")
    for op in FRONT_END_OPS:
        yield "etcd gateway", op, measure_gateway(nodes.folder, etcd.leader(), op, seconds)


def compare_front_ends(options: argparse.Namespace, given: Store | None) -> int:
    """Print one table for each pair, and return the number of failed operations."""
    valkey = find_valkey(options.valkey)
    if not (shutil.which("wrk") and shutil.which("redis-benchmark")):
        shell('install_packages "wrk generates HTTP load" "redis-tools has redis-benchmark"')
    etcd = Etcd(in_folder(options.etcd or debian_etcd(), "etcd"), None)
    store = given or Store("kvstore", build(ROOT, "the working tree"))
    results: dict[tuple[str, str], list[Figures]] = defaultdict(list)
    for number in range(1, options.rounds + 1):
        reverse = number % 2 == 0
        sides: list[tuple[str, Callable[[Nodes, float], Measurements]]] = [
            (store.name, partial(time_front_ends, store, reverse=reverse)),
            ("Valkey", partial(time_valkey, valkey)),
            (etcd.name, partial(time_gateway, etcd)),
        ]
        for side, time_side in reversed(sides) if reverse else sides:
            note(f"round {number} of {options.rounds}: {side}")
            with Nodes() as nodes:
                for name, op, result in time_side(nodes, options.seconds or 5):
                    nodes.check()
                    results[name, op].append(result)
    for ours, theirs in FRONT_END_PAIRS:
        loads = [Load(op, CONNECTIONS, CONNECTIONS) for op in FRONT_END_OPS]
        pairs = {load: (results[ours, load.op], results[theirs, load.op]) for load in loads}
        print_table([ours, theirs], pairs)
        print()
    print(etcd.name, "and", run(valkey, "--version").partition(" sha=")[0])
    return sum(int(result["failed"]) for rounds in results.values() for result in rounds)
