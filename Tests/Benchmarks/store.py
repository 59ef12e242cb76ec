"""A build of kvstore as one side of a comparison."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load, figures
from System.builds import PROGRAMS, executable
from System.cluster import Cluster
from System.credentials import PLAINTEXT
from System.processes import STEP_SECONDS, Command

PINNED_KEYSPACE = "bench-pinned"


class Store:
    """Each build is loaded by its own kvbench.

    A secure store requires TLS, and is loaded by a user with a token and a role.
    """

    def __init__(
        self,
        name: str,
        programs: Path,
        size: int = 3,
        partitions: int | None = None,
        is_secure: bool = False,
        flags: Command = (),
    ) -> None:
        for program in PROGRAMS:
            executable(programs / program)
        self.name, self.programs, self.is_secure = name, programs.absolute(), is_secure
        self.size, self.partitions, self.flags = size, partitions, flags

    @contextmanager
    def started(
        self,
        reads: str = "read-index",
        *,
        has_http: bool = False,
        has_front_ends: bool = False,
        wrapper: Command = (),
    ) -> Iterator[Cluster]:
        """Run a new cluster. `wrapper` is a command such as valgrind that runs each node."""
        front_ends = ["--http-api", "--redis-keyspace", PINNED_KEYSPACE] if has_front_ends else []
        with Cluster(
            self.programs,
            size=self.size,
            partitions=self.partitions,
            is_secure=self.is_secure,
            has_http=has_http or has_front_ends,
            has_redis=has_front_ends,
            flags=["--linearizable-reads", reads, *front_ends, *self.flags],
        ) as cluster:
            for node in cluster.ids:
                cluster.start_node(node, wrapper=wrapper)
            cluster.wait_ready()
            self.cluster, self.user = cluster, PLAINTEXT
            if self.is_secure:
                cluster.kvctl.run("role", "add", "load")
                cluster.kvctl.run("grant", "load", "readwrite", "default")
                self.user = cluster.add_user("bench", "--role", "load")
            yield cluster

    def bench(self, mode: str, *flags: object, seconds: float = 0) -> Figures:
        keyspace = ["--keyspace", PINNED_KEYSPACE] if mode == "pinned" else ["--mode", mode]
        limit = seconds + STEP_SECONDS
        return figures(self.cluster.kvbench(*keyspace, *flags, user=self.user, seconds=limit))

    def fill(self, mode: str, keys: int) -> None:
        """Prepare the keyspace of a mode. The pinned keyspace stays empty."""
        kvctl = self.cluster.kvctl
        if mode == "pinned":
            # A new cluster refuses the keyspace until it has reached the newest cluster version.
            self.cluster.wait_until(
                lambda: kvctl.run("keyspace", "create", PINNED_KEYSPACE, "--pinned")
            )
            return
        # The user may not create the keyspace. Like the other side, this side has it only for ap
        # loads, because ap replicas do background work.
        if mode == "ap" and self.is_secure:
            kvctl.run("keyspace", "create", "bench-ap", "--mode", "ap")
            kvctl.run("grant", "load", "readwrite", "bench-ap")
        self.store_keys(mode, keys)

    def store_keys(self, mode: str, keys: int, value_bytes: int = sizes.VALUE_BYTES) -> None:
        # kvbench stores every key before a read workload.
        flags = ["--keys", keys, "--seconds", "100ms", "--warmup", 0, "--rate", 100]
        self.bench(mode, "--op", "get", "--value-size", value_bytes, "--timeout", "1m", *flags)

    def measure(self, load: Load, seconds: float, warmup: float) -> Figures:
        flags = load.flags("--", f"{seconds:g}", warmup)
        return self.bench(load.mode, "--no-load", *flags, seconds=seconds)
