"""Check that Redis commands stay fast in large collections and in a queue that has run for long.

One node has collections of N and of 1,000 N elements, which take turns. The table has the time of a
single command, and the node's CPU time for a pipelined one. Both may grow 3 times, and so may the
time of DEL. The large collections must then free 90 % of their space, at the latest in a
compaction. Finally, a queue that has passed 10,000 N jobs may be 25 % slower than a new node's.
"""

import random
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from Benchmarks.loads import distinct_value
from Benchmarks.tables import table
from System.cluster import Cluster
from System.processes import expect, note, require
from System.resp import ErrorReply, RESPClient, decode, encode

GROWTH, JOBS_PER_ELEMENT = 1000, 10_000
MAXIMUM_GROWTH, MAXIMUM_AGEING, FREED_SHARE = 3, 1.25, 0.9
ROUNDS, BATCH = 20, 100
ELEMENTS_PER_COMMAND = 250
RECLAIM_SECONDS = 90
ADDING = {"list": "LPUSH", "hash": "HSET", "set": "SADD", "zset": "ZADD"}
# The second word is the type of the key. The pops undo the pushes, so the lists keep their length.
COMMANDS = (
    "LPUSH list {member}",
    "RPOP list",
    "LINDEX list {index}",
    "HGET hash {member}",
    "SISMEMBER set {member}",
    "ZSCORE zset {member}",
    "ZRANK zset {member}",
)


def member(index: int) -> str:
    return f"key-{index:012}"


def run_all(client: RESPClient, requests: Sequence[Sequence[object]]) -> None:
    for request, reply in zip(requests, map(decode, client.exchange(requests))):
        require(reply is not None and not isinstance(reply, ErrorReply), f"{request[0]}: {reply}")


def fill(client: RESPClient, kind: str, key: str, size: int, value_bytes: int = 1) -> None:
    for first in range(0, size, ELEMENTS_PER_COMMAND):
        words: list[object] = [ADDING[kind], key]
        for index in range(first, min(size, first + ELEMENTS_PER_COMMAND)):
            words += [index] if kind == "zset" else []
            words += [member(index)]
            words += [distinct_value(value_bytes)] if kind == "hash" else []
        run_all(client, [words])


class Side(NamedTuple):
    """The collections of one size on one node."""

    title: str
    node: Cluster
    client: RESPClient
    size: int

    def key(self, kind: str) -> str:
        return f"{kind}-{self.size}"

    def fill(self, *kinds: str) -> None:
        for kind in kinds:
            note(f"filling a {kind} with {self.size:,} elements")
            fill(self.client, kind, self.key(kind), self.size)

    def seconds(self, *request: object) -> float:
        began = time.monotonic()
        run_all(self.client, [request])
        return time.monotonic() - began

    def cost(self, command: str) -> tuple[float, float]:
        """Return the median time of single commands, and the CPU time of a pipelined one."""
        requests = []
        for index in random.choices(range(self.size), k=2 * BATCH):
            name, kind, *rest = command.format(member=member(index), index=index).split()
            requests.append([name, self.key(kind), *rest])
        alone = median(self.seconds(*request) for request in requests[:BATCH])
        before = self.node.cpu_seconds(1)
        run_all(self.client, requests[BATCH:])
        return alone, (self.node.cpu_seconds(1) - before) / BATCH


def compare(commands: Sequence[str], limit: float, *sides: Side) -> list[str]:
    costs: dict[tuple[str, Side], list[tuple[float, float]]] = {}
    for number in range(ROUNDS):
        for command in commands:
            for side in sides[:: -1 if number % 2 else 1]:
                costs.setdefault((command, side), []).append(side.cost(command))
    heading, rows, problems, last = ["Command"], [], [], sides[-1].title
    for measure in ("µs", "CPU µs"):
        heading += [*(f"{side.title}, {measure}" for side in sides), f"Ratio of {measure}"]
    for command in commands:
        row = command.split()[:1]
        for n, measure in enumerate(("time", "CPU time")):
            first, second = (median(cost[n] for cost in costs[command, side]) for side in sides)
            row += [f"{first * 1e6:,.1f}", f"{second * 1e6:,.1f}", f"{second / first:.2f}"]
            if second > limit * first:
                problems.append(f"{row[0]} takes over {limit} times the {measure} ({last})")
        rows.append(row)
    print(table(heading, rows), end="\n\n")
    return problems


def delete(small: Side, large: Side, bytes_before: int) -> list[str]:
    node = large.node
    node.kvctl.run("compact")
    full = node.disk_bytes(1, "state")
    times = [
        median(side.seconds("DEL", side.key(kind)) for kind in ADDING) for side in (small, large)
    ]

    def freed() -> float:
        return max(0, full - node.disk_bytes(1, "state")) / max(1, full - bytes_before)

    began = time.monotonic()
    while freed() < FREED_SHARE and time.monotonic() < began + RECLAIM_SECONDS:
        time.sleep(0.5)
    waited, shares = time.monotonic() - began, [freed()]
    node.kvctl.run("compact")
    shares.append(freed())
    heading = [f"DEL of {side.size:,}, ms" for side in (small, large)]
    heading += ["Space", "Waited", "Freed by then", "Freed after a compaction"]
    row = [f"{seconds * 1000:.2f}" for seconds in times]
    row += [f"{max(0, full - bytes_before) / 2**20:,.0f} MiB", f"{waited:.0f} s"]
    print(table(heading, [row + [f"{share:.0%}" for share in shares]], labels=0), end="\n\n")
    limits = {
        f"DEL takes over {MAXIMUM_GROWTH} times as long": times[1] <= MAXIMUM_GROWTH * times[0],
        f"less than {FREED_SHARE:.0%} of the space came back": shares[1] >= FREED_SHARE,
    }
    return [problem for problem, is_met in limits.items() if not is_met]


def age(side: Side, jobs: int) -> None:
    note(f"passing {jobs:,} jobs through a queue")
    key, count = side.key("list"), ELEMENTS_PER_COMMAND
    requests = encode("LPUSH", key, *map(member, range(count))) + encode("RPOP", key, count)
    # Every four pairs share a sync.
    for _ in range(0, jobs, 4 * count):
        side.client.socket.sendall(4 * requests)
        for _ in range(4):
            expect(side.client.read(), side.size + count, "LPUSH")
            expect(len(side.client.read_raw()[1]), count, "RPOP")


def connect(node: Cluster) -> RESPClient:
    client = node.enter_context(node.start_all().redis())
    node.wait_until(lambda: run_all(client, [["SADD", "ready", 1]]))
    return client


def report(programs: Path, port: int | None, elements: int) -> list[str]:
    """Print the tables, and return the limits that were exceeded."""

    def single_node(number: int) -> Cluster:
        return Cluster(programs, port and port + number, size=1, partitions=1, has_redis=True)

    with single_node(0) as node:
        client = connect(node)
        small, large = (Side(f"{n:,}", node, client, n) for n in (elements, GROWTH * elements))
        small.fill(*ADDING)
        node.kvctl.run("compact")
        bytes_before = node.disk_bytes(1, "state")
        large.fill(*ADDING)
        problems = compare(COMMANDS, MAXIMUM_GROWTH, small, large)
        problems += delete(small, large, bytes_before)
    jobs = JOBS_PER_ELEMENT * elements
    with single_node(0) as first, single_node(1) as second:
        new = Side("New", first, connect(first), elements)
        aged = Side(f"After {jobs:,} jobs", second, connect(second), elements)
        new.fill("list")
        aged.fill("list")
        age(aged, jobs)
        problems += compare(COMMANDS[:2], MAXIMUM_AGEING, new, aged)
    return problems
