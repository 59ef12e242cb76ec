"""Compares the Redis and HTTP front ends with other systems, for deploy/bench."""

import argparse
import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial

from Benchmarks import sizes
from Benchmarks.front_end_loads import (
    CONNECTIONS,
    fill_redis,
    measure_gateway,
    measure_http,
    measure_redis,
)
from Benchmarks.loads import Figures, Load
from Benchmarks.other_systems import Etcd, Valkey, find_etcd, find_valkey
from Benchmarks.pairs import print_table
from Benchmarks.store import PINNED_KEYSPACE, Store
from System.builds import build
from System.cluster import HTTP, REDIS
from System.processes import HOST, ROOT, note, shell

FRONT_END_OPS = ("put", "get")
FRONT_END_PAIRS = (("Redis", "native"), ("Redis", "Valkey"), ("HTTP", "etcd gateway"))

# The name of a protocol in FRONT_END_PAIRS, an operation, and its figures.
Measurements = Iterator[tuple[str, str, Figures]]


def time_front_ends(store: Store, seconds: float, reverse: bool) -> Measurements:
    def measure_native(op: str, seconds: float) -> Figures:
        load = Load(op, CONNECTIONS, CONNECTIONS, pinned=True)
        return store.measure(load, seconds, sizes.WARMUP_SECONDS)

    with store.started(has_front_ends=True) as nodes:
        web, redis = nodes.address(1, HTTP), nodes.port(1, REDIS)
        store.fill("pinned", keys=0)
        store.store_keys("pinned", sizes.KEYS)
        fill_redis(redis)
        protocols: list[tuple[str, Callable[[str, float], Figures]]] = [
            ("native", measure_native),
            ("Redis", partial(measure_redis, redis)),
            ("HTTP", partial(measure_http, nodes.folder, web, PINNED_KEYSPACE)),
        ]
        for op in FRONT_END_OPS:
            for name, measure in reversed(protocols) if reverse else protocols:
                yield name, op, measure(op, seconds)
        nodes.check()


def time_valkey(valkey: Valkey, seconds: float) -> Measurements:
    with valkey.started(replicas=0) as nodes:
        fill_redis(valkey.ports[0])
        for op in FRONT_END_OPS:
            yield "Valkey", op, measure_redis(valkey.ports[0], op, seconds)
        nodes.check()


def time_gateway(etcd: Etcd, seconds: float) -> Measurements:
    with etcd.started() as nodes:
        etcd.fill("cp", sizes.KEYS)
        for op in FRONT_END_OPS:
            leader = f"{HOST}:{etcd.leader_port()}"
            yield "etcd gateway", op, measure_gateway(nodes.folder, leader, op, seconds)
        nodes.check()


def compare_front_ends(options: argparse.Namespace, given: Store | None) -> int:
    """Print one table for each pair, and return the number of failed operations."""
    valkey = Valkey(find_valkey(options.valkey), None)
    if not (shutil.which("wrk") and shutil.which("redis-benchmark")):
        shell('install_packages "wrk generates HTTP load" "redis-tools has redis-benchmark"')
    etcd = Etcd(find_etcd(options.etcd), None)
    store = given or Store("kvstore", build(ROOT, "the working tree"))
    results: dict[tuple[str, str], list[Figures]] = defaultdict(list)
    for number in range(1, options.rounds + 1):
        reverse = number % 2 == 0
        sides: list[tuple[str, Callable[[float], Measurements]]] = [
            (store.name, partial(time_front_ends, store, reverse=reverse)),
            ("Valkey", partial(time_valkey, valkey)),
            (etcd.name, partial(time_gateway, etcd)),
        ]
        for side, time_side in reversed(sides) if reverse else sides:
            note(f"round {number} of {options.rounds}: {side}")
            for name, op, result in time_side(options.seconds or 5):
                results[name, op].append(result)
    for ours, theirs in FRONT_END_PAIRS:
        loads = [Load(op, CONNECTIONS, CONNECTIONS) for op in FRONT_END_OPS]
        pairs = {load: (results[ours, load.op], results[theirs, load.op]) for load in loads}
        print_table([ours, theirs], pairs)
        print()
    print(etcd.name, "and", valkey.name)
    return sum(int(result["failed"]) for rounds in results.values() for result in rounds)
