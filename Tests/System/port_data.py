"""Redis collections and a history keyspace, for the recordings of releases.

`record-release` writes them with a release's node, and saves the replies to the queries below.
`test_releases.py` expects the same replies from the current build.
"""

from pathlib import Path
from typing import Any

from System.cluster import Cluster
from System.resp import ErrorReply

# A large collection needs several pages, and a small one fits into its head.
SIZES = {"small": 3, "large": 600}
BATCHES = ("flushed", "logged")
# A keyspace starts at revision 1, and each batch makes four changes.
LAST_REVISION = 1 + 4 * len(BATCHES)
# The first of January 2100, so that the key outlives every run of the test.
EXPIRY_SECONDS = 4_102_444_800
QUERIES = (
    "GET string/{name}",
    "HGETALL hash/{name}",
    "LRANGE list/{name} 0 -1",
    "SMEMBERS set/{name}",
    "ZRANGE zset/{name} 0 -1 WITHSCORES",
)


def single_node(programs: Path, port: int) -> Cluster:
    return Cluster(programs, port, size=1, has_redis=True, has_etcd=True)


def write(cluster: Cluster, batch: str) -> None:
    with cluster.redis() as client:
        for size, count in SIZES.items():
            name, numbers = f"{batch}/{size}", range(count)
            members = " ".join(f"member-{number}" for number in numbers)
            pairs = " ".join(f"{number} member-{number}" for number in numbers)
            replies = client.pipeline(
                f"SET string/{name} {count} EXAT {EXPIRY_SECONDS}",
                f"HSET hash/{name} {pairs}",
                f"RPUSH list/{name} {members}",
                f"SADD set/{name} {members}",
                f"ZADD zset/{name} {pairs}",
                f"LPOP list/{name}",
                f"ZREM zset/{name} member-1",
            )
            assert not any(isinstance(reply, ErrorReply) for reply in replies), replies
    etcd = cluster.gateway()
    for key, value in (("kept", "first"), ("deleted", "first"), ("kept", batch)):
        etcd.call("kv/put", key=key.encode(), value=value.encode())
    etcd.call("kv/deleterange", key=b"deleted")


def collections(cluster: Cluster) -> dict[str, Any]:
    names = [f"{batch}/{size}" for batch in BATCHES for size in SIZES]
    queries = [query.format(name=name) for name in names for query in QUERIES]
    with cluster.redis() as client:
        return dict(zip(queries, client.pipeline(*queries)))


def records_at(cluster: Cluster, revision: int) -> Any:
    """Return the records of the history keyspace. The revision 0 selects the current ones."""
    return cluster.gateway().call("kv/range", key=b"a", range_end=b"z", revision=revision)["kvs"]


def history(cluster: Cluster) -> list[Any]:
    """Return the records at each revision that `write` has made."""
    return [records_at(cluster, revision) for revision in range(2, LAST_REVISION + 1)]
