"""A real node that lacks the room for a second copy of its partition warns, and catches up."""

import signal

from System.cluster import Cluster
from System.disk_faults import ResizableDisk
from System.processes import require

VALUE_BYTES = 32 << 10


def write(cluster, mib):
    """Equal values that exceed a block do not compress."""
    size = ("--keys", (mib << 20) // VALUE_BYTES, "--value-size", VALUE_BYTES)
    cluster.kvbench("--op", "fill", *size, "--clients", 4, "--conns", 1, "--timeout", "60s")


def test_half_full_node(programs, port):
    with Cluster(programs, port, partitions=1, flags=["--log-keep", "16MiB"]) as cluster:

        def wait_for(alarm, command):
            cluster.wait_until(lambda: require(alarm in cluster.kvctl.run(command), f"no {alarm}"))

        cluster.start_node(2)
        cluster.start_node(3)
        disk = ResizableDisk(cluster, 600)
        cluster.move_leader("default", 2)
        write(cluster, 200)
        cluster.kvctl.run("health", "--safe-to-stop", 3, "--wait", "60s")
        cluster.kvctl.run("moves", "limit", "--rate", "20MiB")
        disk.leave_free(200)
        wait_for("snapshot_space", "health")

        cluster.running[1].send_signal(signal.SIGSTOP)
        try:
            write(cluster, 100)
        finally:
            cluster.running[1].send_signal(signal.SIGCONT)
        wait_for("% done, about", "status")
        print(cluster.kvctl.run("status"))
        cluster.kvctl.run("health", "--safe-to-stop", 3, "--wait", "60s")
        cluster.kvctl.run("verify")
        log = cluster.log.read_text()
        assert "discarding the outdated state" in log
        assert "disk full" not in log
