"""Compare the Redis port with Valkey at equal durability.

This runs the section redis-port of deploy/bench --report, and only prints it.
"""

from pathlib import Path

from Benchmarks import sizes
from Benchmarks.loads import Load
from Benchmarks.other_systems import Valkey, build_etcdload, find_valkey
from Benchmarks.redis_sizes import fill
from Benchmarks.section_run import CURRENT, Output, Run
from Benchmarks.store import PortStore
from System.cluster import REDIS, Cluster
from System.processes import expect
from System.resp import RESPClient

CLIENTS = 64
WRITES = {"`SET`": "put", "`HSET`": "hset", "`ZADD`": "zadd", "`LPUSH`, then `RPOP`": "queue"}


def redis_leader_port(cluster: Cluster) -> int:
    """Wait until the Redis port serves writes, and return that of its keyspace's leader."""
    with cluster.redis() as first:
        cluster.wait_until(lambda: expect(first.call("SET", "ready", 1), "OK", "SET"))
    cluster.wait_balanced()
    [place] = cluster.kvctl.json("where", "ready", "--keyspace", "redis")
    return cluster.port(place["leader"], REDIS)


class RedisPort(PortStore):
    has_redis = True

    def connect(self) -> None:
        self.client.generator_flags = ("-system", "redis")
        self.client.ports = [redis_leader_port(self.cluster)]


def section(run: Run, valkey: Valkey, port: int | None = None) -> Output:
    loads = {title: Load(op, CLIENTS, CLIENTS) for title, op in (WRITES | {"`GET`": "get"}).items()}
    stores = [RedisPort(*build, valkey, port) for build in run.builds.items()]
    with run.started([*stores, valkey], sizes.KEYS):
        for side in [*(store.client for store in stores), valkey]:
            with RESPClient(side.ports[0]) as client:
                fill(client, "hash", "hash", sizes.KEYS, sizes.VALUE_BYTES)
                fill(client, "zset", "zset", sizes.KEYS)
        run.compare([*stores, valkey], loads)
    return Output(run.table(loads, valkey))


def report(programs: Path, port: int | None) -> list[str]:
    # `tools` imports pytest, and deploy/bench must run without it.
    from System import tools

    with tools.installing():
        valkey = Valkey(find_valkey(tools.valkey_server()), build_etcdload())
    run = Run({CURRENT: programs}, sizes.REPORT_ROUNDS, sizes.REPORT_SECONDS)
    return run.print_and_check(section(run, valkey, port), valkey, dict.fromkeys(WRITES, 1))
