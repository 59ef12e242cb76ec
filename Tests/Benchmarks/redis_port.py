"""Compare writes on the Redis port with Valkey at equal durability, and GET with release 0.3.0.

Each system has three nodes, and the clients connect to the leader or primary. Valkey syncs every
write, and each write is followed by WAITAOF 1 1 0. HSET and ZADD change random members of one key.
A call of the queue load is a push and then a pop. The tables are those of etcd-api.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from pathlib import Path

from Benchmarks import sizes
from Benchmarks.etcd_api import Case, Rounds, compare
from Benchmarks.loads import Load
from Benchmarks.other_systems import Valkey, build_etcdload, find_valkey
from Benchmarks.redis_sizes import fill
from System import tools
from System.builds import build_commit
from System.cluster import REDIS, Cluster
from System.processes import expect
from System.resp import RESPClient

RELEASE = "b4924f01"
CLIENTS = 64
# The default of kvnode applies.
PARTITIONS: int | None = None
WRITES = {"SET": "put", "HSET": "hset", "ZADD": "zadd", "LPUSH, then RPOP": "queue"}


def case(title: str, op: str) -> Case:
    return Case(title, Load(op, CLIENTS, CLIENTS), floor=1)


@contextmanager
def started(
    name: str, programs: Path, port: int | None, valkey: Valkey
) -> Iterator[tuple[Valkey, Cluster]]:
    """Run a cluster that has all string keys, and point Valkey's load generator at it."""
    with Cluster(programs, port, partitions=PARTITIONS, has_redis=True) as cluster:
        cluster.start_all().wait_balanced()
        with cluster.redis() as first:
            cluster.wait_until(lambda: expect(first.call("SET", "ready", 1), "OK", "SET"))
        [place] = cluster.kvctl.json("where", "ready", "--keyspace", "redis")
        client = copy(valkey)
        client.name, client.generator_flags = name, ("-system", "redis")
        client.ports = [cluster.port(place["leader"], REDIS)]
        client.store_keys("cp", sizes.KEYS)
        yield client, cluster


def measure(programs: Path, release: Path, valkey: Valkey, port: int | None) -> list[str]:
    with started("kvstore", programs, port, valkey) as ours:
        with valkey.started() as nodes:
            valkey.store_keys("cp", sizes.KEYS)
            for side in (ours[0], valkey):
                with RESPClient(side.ports[0]) as client:
                    fill(client, "hash", "hash", sizes.KEYS, "v" * sizes.VALUE_BYTES)
                    fill(client, "zset", "zset", sizes.KEYS)
            problems = compare([case(*write) for write in WRITES.items()], ours, (valkey, nodes))
        with started(RELEASE, release, port and port + 3, valkey) as theirs:
            reads = case("GET", "get")
            # The release gets the same overwrites, because they affect the cost of a read.
            Rounds(*theirs).add(case("SET", "put").load)
            return problems + compare([reads], ours, theirs)


def report(programs: Path, port: int | None) -> list[str]:
    with tools.installing():
        valkey = Valkey(find_valkey(tools.valkey_server()), build_etcdload())
    return measure(programs, build_commit(RELEASE), valkey, port)
