"""A build of kvstore as one side of a comparison."""

from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from pathlib import Path

from Benchmarks import sizes
from Benchmarks.loads import Figures, Load, figures
from Benchmarks.other_systems import OtherSystem
from System.builds import PROGRAMS, executable
from System.cluster import Cluster
from System.credentials import PLAINTEXT
from System.processes import STEP_SECONDS, Command, run

PINNED_KEYSPACE = "bench-pinned"


class Store:
    """Each build is loaded by its own kvbench.

    A secure store requires TLS, and is loaded by a user with a token and a role.
    """

    has_http = has_redis = has_etcd = False
    first_port: int | None = None
    value_flags: Command = ()
    # The limit on the loads that fill the caches.
    cache_warmup_loads = 15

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
        self.generator: Path | None = self.programs / "kvbench"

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
            self.first_port,
            size=self.size,
            partitions=self.partitions,
            is_secure=self.is_secure,
            has_http=has_http or has_front_ends or self.has_http,
            has_redis=has_front_ends or self.has_redis,
            has_etcd=self.has_etcd,
            flags=["--linearizable-reads", reads, *front_ends, *self.flags],
        ) as cluster:
            self.cluster, self.user = cluster, PLAINTEXT
            for node in cluster.ids:
                cluster.start_node(node, wrapper=wrapper or self.wrapper(node))
            cluster.wait_ready()
            if self.is_secure:
                cluster.kvctl.run("role", "add", "load")
                cluster.kvctl.run("grant", "load", "readwrite", "default")
                self.user = cluster.add_user("bench", "--role", "load")
            yield cluster

    def wrapper(self, node: int) -> Command:
        return ()

    def place_leaders(self) -> None:
        self.cluster.wait_balanced()

    def memory(self) -> str:
        """Return the resident memory of the largest node."""
        return f"{max(map(self.cluster.memory_mib, self.cluster.ids)):,.0f} MiB"

    def bench(self, mode: str, *flags: object, seconds: float = 0) -> Figures:
        keyspace = ["--keyspace", PINNED_KEYSPACE] if mode == "pinned" else ["--mode", mode]
        flags = (*flags, *self.value_flags)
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


class GatheredStore(Store):
    def __init__(self, programs: Path) -> None:
        super().__init__("gathered", programs, partitions=8)
        # An older build fails here, and not after minutes of retries.
        run(self.programs / "kvctl", "leader", "gather", "--help")

    def place_leaders(self) -> None:
        self.cluster.wait_until(lambda: self.cluster.kvctl.run("leader", "gather"))


class PortStore(Store):
    """A build that is loaded through a port, by the generator of the system that it replaces."""

    cache_warmup_loads = 2

    def __init__(self, name: str, programs: Path, peer: OtherSystem, port: int | None) -> None:
        super().__init__(name, programs)
        self.client, self.first_port = copy(peer), port
        self.generator = peer.generator

    def connect(self) -> None:
        """Wait until the port serves requests, and point `client` at it."""
        raise NotImplementedError

    def store_keys(self, mode: str, keys: int, value_bytes: int = sizes.VALUE_BYTES) -> None:
        self.connect()
        self.client.value_flags = self.value_flags
        self.client.store_keys(mode, keys)

    def measure(self, load: Load, seconds: float, warmup: float) -> Figures:
        return self.client.measure(load, seconds, warmup)
