"""Random requests get the same replies and watch events from kvstore as from etcd.

These requirements apply at full size. 100,000 random gRPC requests, and about 5,000 through the
gateway, get the same replies and events from etcd. So do random transactions with large replies,
and deletes and revocations of about 17,000 keys.
"""

from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import closing, suppress
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Any

import pytest

from System.cluster import Cluster
from System.etcd_clients import EtcdError, prefix, put_batches
from System.etcd_requests import (
    FUTURE,
    LEASES,
    UNBOUNDED,
    Fields,
    LargeRequests,
    Requests,
    operations,
)
from System.processes import BUILD_SECONDS, WAIT_SECONDS, seconds_until
from System.real_etcd import RealEtcd

pytestmark = pytest.mark.etcd

ROUTES = {
    "Range": "kv/range",
    "Put": "kv/put",
    "DeleteRange": "kv/deleterange",
    "Txn": "kv/txn",
    "Compact": "kv/compaction",
    "LeaseGrant": "lease/grant",
    "LeaseRevoke": "lease/revoke",
    "LeaseTimeToLive": "lease/timetolive",
    "LeaseKeepAlive": "lease/keepalive",
    "LeaseLeases": "lease/leases",
}
EVERYTHING = {"key": b"\0", "range_end": UNBOUNDED}
GATEWAY_SHARE = 0.05
REQUESTS_PER_ROUND = 200
# This many watchers continue into the next round, across a compaction.
KEPT_WATCHERS = 2
REPORTED_DIFFERENCES = 5


def comparable(value: Any) -> Any:
    """Keep only the presence of IDs, terms and remaining times, and sort the unordered lists."""
    if isinstance(value, list):
        return [comparable(element) for element in value]
    if not isinstance(value, dict):
        return value
    fields = {name: comparable(field) for name, field in sorted(value.items())}
    fields |= dict.fromkeys(fields.keys() & {"cluster_id", "member_id", "raft_term"}, "set")
    fields |= {name: sorted(fields[name], key=str) for name in fields.keys() & {"keys", "leases"}}
    if "grantedTTL" in fields:
        fields["TTL"] = 0 < int(fields["TTL"]) <= int(fields["grantedTTL"])
    return fields


def decoded(message: Any) -> Fields:
    from google.protobuf.json_format import MessageToDict

    return comparable(MessageToDict(message, preserving_proto_field_name=True))


class Side:
    """The clients of one system. All of its watchers share a stream."""

    def __init__(self, system: Cluster | RealEtcd) -> None:
        self.client, self.gateway = system.etcd(), system.gateway()
        self.watches = system.enter_context(closing(self.client.stream("Watch", BUILD_SECONDS)))
        self.events: dict[int, list[Any]] = defaultdict(list)
        self.replies: SimpleQueue[Fields] = SimpleQueue()
        self.progress: SimpleQueue[int] = SimpleQueue()
        Thread(target=self.read_watches, daemon=True).start()

    def read_watches(self) -> None:
        try:
            while True:
                response = self.watches.receive()
                if response.events:
                    self.events[response.watch_id] += response.events
                elif response.created or response.canceled:
                    self.replies.put(decoded(response))
                else:
                    self.progress.put(response.header.revision)
        except EtcdError as error:
            self.replies.put({"error": error.args})

    def call(self, method: str, fields: Fields, uses_gateway: bool) -> Fields:
        if uses_gateway:
            reply = self.gateway.send(ROUTES[method], **fields)
            if reply.status != 200:
                # The other fields of an error differ between builds of etcd.
                return {"error": (reply.status, reply.json["code"], reply.json["message"])}
            return comparable(reply.json)
        if method == "Watch":
            self.watches.send(**fields)
            return self.replies.get(timeout=WAIT_SECONDS)
        try:
            return decoded(self.client.call(method, **fields))
        except EtcdError as error:
            return {"error": error.args}

    def await_progress(self, revision: int) -> None:
        def has_arrived() -> bool:
            # etcd ignores the request while a watcher is catching up.
            self.watches.send(progress_request={})
            with suppress(Empty):
                while self.progress.get(timeout=0.03) < revision:
                    pass
                return True
            return False

        seconds_until(has_arrived, f"a progress response for revision {revision}")

    def take_events(self, watcher: int, floor: int) -> list[Any]:
        events = self.events.pop(watcher, [])
        for event in events:
            # Only kvstore still has the record that was replaced at the compaction revision.
            if event.kv.mod_revision == floor:
                event.ClearField("prev_kv")
        return events

    def watch_compacted(self, revision: int) -> list[Fields]:
        with closing(self.client.stream("Watch", WAIT_SECONDS)) as stream:
            stream.send(create_request={"key": b"a", "start_revision": revision})
            return [decoded(stream.receive()) for _ in range(2)]


class Comparison:
    def __init__(self, ours: Side, theirs: Side, requests: Requests) -> None:
        self.sides, self.requests = (ours, theirs), requests
        self.watchers: list[int] = []
        self.counts: Counter[str] = Counter()
        self.differences: list[str] = []

    def compare(self, subject: object, action: Callable[[Side], Any]) -> Any:
        ours, theirs = map(action, self.sides)
        if ours != theirs:
            self.differences += [f"{subject}\n  kvstore: {ours!s:.3000}\n  etcd: {theirs!s:.3000}"]
            if len(self.differences) == REPORTED_DIFFERENCES:
                self.require_no_difference()
        return theirs

    def require_no_difference(self) -> None:
        if self.differences:
            pytest.fail("\n".join(self.differences), pytrace=False)

    def call(self, method: str, /, **fields: Any) -> Fields:
        uses_gateway = method in ROUTES and self.requests.chance(GATEWAY_SHARE)
        reply = self.compare((method, fields), lambda s: s.call(method, fields, uses_gateway))
        self.counts["gateway" if uses_gateway else "gRPC"] += 1
        self.counts["refused" if "error" in reply else method] += 1
        revision = int(reply.get("header", {}).get("revision", 0))
        self.requests.revision = max(self.requests.revision, revision)
        return reply

    def watch(self, fields: Fields) -> None:
        if "canceled" not in (reply := self.call("Watch", create_request=fields)):
            self.watchers.append(int(reply.get("watch_id", 0)))

    def run_round(self) -> None:
        for _ in range(REQUESTS_PER_ROUND):
            method, fields = self.requests.request()
            if method != "Watch":
                self.call(method, **fields)
            else:
                self.watch(fields)
        self.compare_events()
        self.compact()
        if self.requests.chance(0.3):
            self.call("DeleteRange", **EVERYTHING, prev_kv=True)
            self.requests.replace_keys()

    def compare_events(self) -> None:
        # etcd reports no progress until every watcher's start revision exists.
        for _ in range(FUTURE):
            self.call("Put", key=self.requests.keys[0])
        for side in self.sides if self.watchers else ():
            side.await_progress(self.requests.revision)
        floor = self.requests.floor
        for watcher in self.watchers:
            events = self.compare(
                f"watcher {watcher}", lambda s, w=watcher: s.take_events(w, floor)
            )
            self.counts["events"] += len(events)
        while len(self.watchers) > KEPT_WATCHERS:
            self.call("Watch", cancel_request={"watch_id": self.watchers.pop(0)})

    def compact(self) -> None:
        revision = max(2, self.requests.any_revision())
        if "error" in self.call("Compact", revision=revision, physical=True):
            return
        self.requests.floor = revision
        if self.counts["Compact"] % 5 == 1:
            self.compare("a compacted watch", lambda side: side.watch_compacted(revision - 1))


def test_random_requests(programs, port, is_short, seed):
    with Cluster(programs, port, has_etcd=True) as cluster, RealEtcd() as etcd:
        cluster.start_all().wait_balanced()
        cluster.wait_until(lambda: cluster.gateway().call("kv/range", key=b"ready"))
        comparison = Comparison(
            Side(cluster), Side(etcd.start_all("--unsafe-no-fsync")), Requests(seed)
        )
        while comparison.counts["gRPC"] < (1000 if is_short else 100_000):
            comparison.run_round()
        print(f"beside etcd {etcd.etcd().call('Status').version}: {dict(comparison.counts)}")
        comparison.require_no_difference()
        assert all(comparison.counts[name] for name in (*ROUTES, "events", "gateway", "refused"))


def compare_large_values(comparison: Comparison, requests: LargeRequests) -> None:
    """The read of all keys exceeds one reply of the cluster, unless a delete precedes it."""
    for key in requests.keys:
        comparison.call("Put", key=key, value=requests.random.randbytes(600_000))
    for _ in range(4):
        reads = [EVERYTHING, *(requests.read() | EVERYTHING for _ in range(2))]
        comparison.call("Txn", **requests.surround(*({"request_range": read} for read in reads)))
    comparison.call("DeleteRange", **EVERYTHING, prev_kv=True)


def compare_many_keys(comparison: Comparison, requests: LargeRequests, method: str) -> None:
    """The keys exceed one reply of the cluster, and one step of a delete."""
    count, folder = requests.random.randint(16_500, 18_000), prefix(requests.FOLDER)
    lease = {"ID": 77}
    comparison.call("LeaseGrant", **lease, TTL=9000)
    keys = [requests.FOLDER + b"%-200d" % number for number in range(count)]
    for batch in put_batches(keys, lease=lease["ID"]):
        comparison.call("Txn", success=batch)
    comparison.call("Put", key=requests.keys[0], value=b"without the lease")
    if method == "LeaseRevoke":
        assert len(comparison.call("LeaseTimeToLive", **lease, keys=True)["keys"]) == count
    while "count" in comparison.call("Range", **folder, count_only=True):
        fields = lease if method == "LeaseRevoke" else folder | requests.some(0.5, prev_kv=True)
        if method == "Txn":
            first = {"request_range": EVERYTHING | {"limit": 3}}
            fields = requests.surround({"request_delete_range": fields}, first, first)
            # etcd's order of ties is arbitrary among so many records.
            for read in operations("request_range", {"request_txn": fields}):
                read.pop("sort_target", None)
        comparison.call(method, **fields)
    comparison.call("LeaseRevoke", **lease)


def test_large_deletes_and_replies(programs, port, is_short, seed):
    with Cluster(programs, port + 50, has_etcd=True) as cluster, RealEtcd() as etcd:
        cluster.start_all().wait_balanced()
        cluster.wait_until(lambda: cluster.gateway().call("kv/range", key=b"ready"))
        requests = LargeRequests(seed)
        comparison = Comparison(Side(cluster), Side(etcd.start_all("--unsafe-no-fsync")), requests)
        for lease in LEASES:
            comparison.call("LeaseGrant", ID=lease, TTL=9000)
        for options in ({"prev_kv": True}, {"fragment": True}):
            comparison.watch(EVERYTHING | {"filters": ["NOPUT"]} | options)
        methods = ["Txn", "LeaseRevoke", "Txn", "DeleteRange"]
        for method in methods[:2] if is_short else 3 * methods:
            for _ in range(1 if is_short else 3):
                compare_large_values(comparison, requests)
            compare_many_keys(comparison, requests, method)
            comparison.compare_events()
            comparison.compact()
        comparison.require_no_difference()
