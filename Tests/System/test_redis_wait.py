"""WAIT and WAITAOF count the replicas that have a connection's writes, also while one is down."""

import pytest

from System.cluster import Cluster


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, has_redis=True) as three:
        three.start_all()
        three.kvctl.run("keyspace", "create", "redis-1")
        three.kvctl.run("keyspace", "create", "redis-2", "--mode", "ap", "--conflict", "lww")
        yield three


def test_each_kind_of_write_is_counted(cluster):
    with cluster.redis(1) as redis:
        assert redis.call("set", "a", 1) == "OK"
        assert redis.call("wait", 2, 0) == 2
        assert redis.call("waitaof", 1, 2, 0) == [1, 2]
        for command in (["multi"], ["incr", "a"], ["wait", 2, 0]):
            redis.call(*command)
        assert redis.call("exec") == [2, 1], "a transaction must not wait"
        redis.call("select", 1)
        for number in range(20):
            assert redis.call("set", number, 1) == "OK"
        assert redis.call("wait", 5, 0) == 2, "writes in several partitions"
        redis.call("select", 2)
        assert redis.call("set", "a", 1) == "OK"
        assert redis.call("wait", 2, 0) == 1, "a write at quorum"


def test_a_stopped_replica_is_counted_once_it_has_the_write(cluster):
    with cluster.redis(1) as redis:
        redis.socket.settimeout(60)
        assert redis.call("rpush", "jobs", "a") == 1
        assert redis.call("wait", 2, 0) == 2
        cluster.stop_node(3)
        assert redis.call("lpop", "jobs") == "a"
        assert redis.call("wait", 2, 300) == 1
        assert redis.call("waitaof", 1, 2, 300) == [1, 1]
        cluster.start_node(3)
        assert redis.call("wait", 2, 0) == 2
