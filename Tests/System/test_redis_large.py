"""Small Redis requests with large writes and replies.

These requirements apply at full size. Scripts, commands and transactions move and return 64 MiB of
jobs, also if the leader dies. 1,000,000 members are removed from a sorted set, a list and a stream
in bounded memory.
"""

import signal
import time

import pytest

from System.cluster import Cluster
from System.processes import note, seconds_until
from System.resp import ErrorReply, encode

# The schedulers of Huey and Laravel send these commands.
TAKE_DUE = """local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
assert(redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[1]) == #due)
return due"""
MOVE_DUE = """local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
redis.call('zremrangebyrank', KEYS[1], 0, #due - 1)
for at, job in ipairs(due) do
  redis.call('rpush', KEYS[2], job)
  redis.call('rpush', KEYS[2] .. ':notify', 1)
end
return due"""


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, has_redis=True) as three:
        three.start_all().wait_balanced()
        three.kvctl.run("keyspace", "create", "redis", "--pinned")
        yield three


@pytest.fixture
def redis(cluster):
    with cluster.redis(1) as client:
        client.socket.settimeout(90)
        assert client.call("flushdb") == "OK"
        yield client


def schedule(redis, is_short: bool) -> list[str]:
    """Add jobs that are due at the time 10,000 and a later one, and return the former."""
    jobs = [f"{number:010}" * 1024 for number in range(800 if is_short else 6600)]
    for first in range(0, len(jobs), 50):
        pairs = (word for at in range(first, first + 50) for word in (at, jobs[at]))
        assert redis.call("zadd", "delayed", *pairs) == 50
    assert redis.call("zadd", "delayed", 20_000, "later") == 1
    return jobs


def expect(reply, jobs: list[str]) -> None:
    """Keep pytest from comparing megabytes of text for its report."""
    is_equal = reply == jobs
    assert is_equal, str(reply)[:300]


def test_all_due_jobs_are_moved_copied_and_returned(redis, is_short):
    jobs = schedule(redis, is_short)
    assert redis.call("copy", "delayed", "copy") == 1
    expect(redis.call("eval", MOVE_DUE, 2, "copy", "ready", 10_000), jobs)
    before, listed, after = redis.pipeline("zcard copy", "lrange ready 0 -1", "llen ready:notify")
    assert (before, after) == (1, len(jobs))
    expect(listed, jobs)
    expect(redis.pipeline("multi", "lpop ready 9999", "exists ready", "exec")[-1][0], jobs)


def test_taken_jobs_arrive_although_the_leader_dies(cluster, redis, is_short):
    jobs = schedule(redis, is_short)
    cluster.move_leader("redis", 2)
    redis.socket.sendall(encode("eval", TAKE_DUE, 1, "delayed", 10_000))
    with cluster.redis(3) as other:
        seconds_until(lambda: other.call("zcard", "delayed") == 1, "the removal")
    cluster.stop_node(2, signal.SIGKILL)
    expect(redis.read(), jobs)
    cluster.start_node(2)
    cluster.wait_ready()
    cluster.wait_balanced()


@pytest.mark.parametrize(
    ("add", "trim", "length"),
    [
        ("'zadd', 'k', n, text", "zremrangebyscore k -inf {removed}", "zcard"),
        ("'rpush', 'k', text", "ltrim k {removed} -1", "llen"),
        ("'xadd', 'k', n, 'f', text", "xtrim k maxlen {kept}", "xlen"),
    ],
    ids=["zset", "list", "stream"],
)
def test_a_long_range_is_removed(cluster, redis, is_short, add, trim, length):
    removed, kept = 20_000 if is_short else 1_000_000, 20_000
    fill = f"""for n = ARGV[1] + 1, ARGV[1] + 10000 do
        local text = ('%099d'):format(n) redis.call({add}) end"""
    for first in range(0, removed + kept, 10_000):
        assert redis.call("eval", fill, 0, first) is None
    for node in cluster.ids:
        cluster.reset_peak_memory(node)
    before, began = {node: cluster.memory_mib(node) for node in cluster.ids}, time.monotonic()
    reply = redis.call(*trim.format(removed=removed, kept=kept).split())
    growth = max(cluster.memory_mib(node, "VmHWM") - before[node] for node in cluster.ids)
    note(f"  {trim.split()[0]}: {time.monotonic() - began:.1f} s, {growth:.0f} MiB")
    assert not isinstance(reply, ErrorReply)
    assert redis.call(length, "k") == kept
    assert growth < 384
