"""Watches, locks and elections of the etcd port, with slow, cancelled and cut-off callers.

At full size, all large responses exceed the request budget.

These requirements apply at full size. Slow watchers miss no event, progress is ordered with the
events, and elections skip lost candidates. A revision of 1,000,000 events arrives as one response.
"""

import json
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from System.cluster import ETCD, Cluster
from System.etcd_clients import EtcdError, EtcdStream, gateway_json, prefix, put_batches
from System.http_client import HTTPClient
from System.processes import STEP_SECONDS, seconds_until

pytestmark = pytest.mark.etcd


@pytest.fixture(scope="module")
def cluster(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster:
        yield cluster.start_all()


@pytest.fixture
def etcd(cluster):
    return cluster.etcd()


@pytest.fixture
def watch(cluster):
    with closing(cluster.etcd().stream("Watch")) as stream:
        yield stream


def test_a_slow_reader_misses_nothing(etcd, watch, is_short):
    watchers = 30 if is_short else 300
    for _ in range(watchers):
        watch.send(create_request={"key": b"large"})
    assert [watch.receive().watch_id for _ in range(watchers)] == list(range(watchers))
    values = (bytes(1 << 20), b"small")
    written = [etcd.call("Put", key=b"large", value=value).header.revision for value in values]
    seen = defaultdict(list)
    while sum(map(len, seen.values())) < watchers * len(written):
        response = watch.receive()
        seen[response.watch_id] += [event.kv.mod_revision for event in response.events]
    assert seen == dict.fromkeys(range(watchers), written)


def test_a_large_write_reaches_many_streams(etcd, is_short):
    def sizes(stream: EtcdStream) -> list[int]:
        with closing(stream):
            return [len(event.kv.value) for event in stream.receive().events]

    streams = [etcd.stream("Watch") for _ in range(300 if is_short else 400)]
    for stream in streams:
        stream.send(create_request={"key": b"shared"})
        assert stream.receive().created
    with ThreadPoolExecutor(len(streams)) as pool:
        received = pool.map(sizes, streams)
        etcd.call("Put", key=b"shared", value=bytes(1 << 20))
        assert list(received) == len(streams) * [[1 << 20]]


def test_a_large_revision_is_split_only_on_request(etcd, watch):
    for number in range(6):
        etcd.call("Put", key=b"f/%d" % number, value=bytes(700_000))
    start = etcd.call("DeleteRange", **prefix(b"f/")).header.revision
    request = {**prefix(b"f/"), "start_revision": start, "prev_kv": True}
    for fragment, parts in ((False, [(6, False)]), (True, [(2, True), (2, True), (2, False)])):
        watch.send(create_request={**request, "fragment": fragment})
        assert watch.receive().created
        responses = [watch.receive() for _ in parts]
        assert [(len(response.events), response.fragment) for response in responses] == parts


def test_a_large_revision_reaches_many_watchers(etcd, watch, is_short):
    count = 5 if is_short else 20
    for number in range(count):
        etcd.call("Put", key=b"m/%d" % number, value=bytes(1 << 20))
    for _ in range(count):
        watch.send(create_request={**prefix(b"m/"), "prev_kv": True})
        assert watch.receive().created
    etcd.call("DeleteRange", **prefix(b"m/"))
    responses = (watch.receive() for _ in range(count))
    assert {r.watch_id: len(r.events) for r in responses} == dict.fromkeys(range(count), count)


def test_a_revision_of_many_events_is_one_response(cluster, etcd, watch, is_short):
    keys = [b"many/%07d" % number for number in range(40_000 if is_short else 1_000_000)]
    for batch in put_batches(keys, value=bytes(0 if is_short else 250)):
        etcd.call("Txn", success=batch)
    watch.send(create_request={**prefix(b"many/"), "prev_kv": True})
    watch.send(create_request={"key": b"beside"})
    assert watch.receive().created and watch.receive().created
    revision = etcd.call("DeleteRange", STEP_SECONDS, **prefix(b"many/")).header.revision
    etcd.call("Put", key=b"many/later")
    # The responses to these must not come between the parts of the large one.
    for _ in range(50):
        etcd.call("Put", key=b"beside")
        watch.send(create_request={"key": b"idle"})
    large, others = [], 0
    while len(large) < 2 or others < 100:
        response = watch.receive()
        if response.watch_id == 0:
            large.append([event.prev_kv.key for event in response.events])
        else:
            others += len(response.events) + response.created
    assert large == [keys, [b""]]

    request = {"key": keys[0], "range_end": keys[39_000], "start_revision": revision}
    gateway = HTTPClient(cluster.port(1, ETCD))
    with closing(gateway.open("POST /v3/watch", gateway_json({"create_request": request}))) as link:
        lines = link.getresponse()
        _, deleted = (json.loads(lines.readline())["result"] for _ in range(2))
    assert [event["kv"]["key"] for event in deleted["events"]] == gateway_json(keys[:39_000])


def test_calls_wait_behind_a_large_delete(programs, is_short):
    """No call is repeated after an error, and the renewed lease keeps its lock."""
    with Cluster(programs, size=1, has_etcd=True) as node:
        etcd = node.start_all().etcd()
        etcd.metadata.append(("hasleader", "true"))
        keys = [b"many/%07d" % number for number in range(20_000 if is_short else 1_500_000)]
        for batch in put_batches(keys):
            etcd.call("Txn", success=batch)
        renewals = node.enter_context(closing(etcd.stream("LeaseKeepAlive")))
        etcd.call("LeaseGrant", ID=1, TTL=5)
        lock = etcd.call("Lock", name=b"lock", lease=1).key

        def renew() -> bool:
            renewals.send(ID=1)
            return renewals.receive().TTL == 5

        def repeat(check) -> None:
            while not delete.done():
                assert check()
            assert check()

        checks = [
            renew,
            lambda: etcd.call("Range", STEP_SECONDS, key=lock).count,
            lambda: etcd.call("Range", STEP_SECONDS, key=lock, serializable=True).count,
            lambda: etcd.call("Put", STEP_SECONDS, key=b"beside").header.revision,
        ]
        with ThreadPoolExecutor(1 + len(checks)) as pool:
            delete = pool.submit(etcd.call, "DeleteRange", STEP_SECONDS, **prefix(b"many/"))
            list(pool.map(repeat, checks))
        assert delete.result().deleted == len(keys)


@pytest.mark.parametrize("other", [None, b"outside", b"taken/new"])
def test_a_delete_returns_the_records_that_it_has_deleted(etcd, other):
    """Either puts run beside the delete, or a compaction follows its revision at once."""
    keys = [b"taken/%d" % number for number in range(8)]
    for key in keys:
        before = etcd.call("Put", key=key, value=bytes(1 << 20)).header.revision
    puts = []
    with ThreadPoolExecutor(1) as pool:
        delete = pool.submit(etcd.call, "DeleteRange", **prefix(b"taken/"), prev_kv=True)
        while other and not delete.done():
            puts.append(etcd.call("Put", key=other).header.revision)
        if not other:
            while not delete.done() and etcd.call("Range", key=b"k").header.revision == before:
                pass
            etcd.call("Compact", revision=before + 1)
        reply = delete.result()
    etcd.call("DeleteRange", **prefix(b"taken/"))
    earlier = [put for put in puts if put < reply.header.revision and other == b"taken/new"]
    assert [record.key for record in reply.prev_kvs[:8]] == keys
    assert [record.mod_revision for record in reply.prev_kvs[8:]] == earlier[-1:]


def test_a_compaction_never_shortens_a_large_revision(etcd, watch):
    for number in range(30):
        etcd.call("Put", key=b"c/%d" % number, value=bytes(1 << 20))
    start = etcd.call("DeleteRange", **prefix(b"c/")).header.revision
    request = {**prefix(b"c/"), "start_revision": start, "prev_kv": True, "fragment": True}
    watch.send(create_request=request)
    assert watch.receive().created and watch.receive().fragment
    etcd.call("Compact", revision=etcd.call("Put", key=b"other").header.revision)
    try:
        # The client's flow control may have let all fragments through before the compaction.
        assert [watch.receive().fragment for _ in range(29)] == 28 * [True] + [False]
    except EtcdError as error:
        assert error.code == 14


def test_a_write_whose_response_exceeds_the_memory_has_no_effect(etcd):
    revision = etcd.call("Put", key=b"copied", value=bytes(1_500_000)).header.revision
    read = {"request_range": {"key": b"copied"}}
    delete = {"request_delete_range": {"key": b"copied"}}
    with pytest.raises(EtcdError, match="exceeds the node's free request memory"):
        etcd.call("Txn", success=[*100 * [read], delete])
    reply = etcd.call("Txn", success=[*3 * [read], delete, read])
    assert reply.header.revision == revision + 1
    assert [len(each.response_range.kvs) for each in reply.responses] == [1, 1, 1, 0, 0]


def test_progress_separates_earlier_from_later_events(etcd, watch):
    for key in (b"busy", b"idle"):
        watch.send(create_request={"key": key})
        last = watch.receive().header.revision
    end = last + 200
    with ThreadPoolExecutor(4) as pool:
        puts = [pool.submit(etcd.call, "Put", key=b"busy") for _ in range(last, end)]
        while last < end:
            watch.send(progress_request={})
            while (response := watch.receive()).events:
                last = response.events[-1].kv.mod_revision
            assert (response.watch_id, response.header.revision) == (-1, last)
    assert max(put.result().header.revision for put in puts) == end


def test_an_idle_watcher_is_notified(etcd, watch):
    watch.send(create_request={"key": b"idle", "progress_notify": True})
    assert watch.receive().created
    revision = etcd.call("Put", key=b"other").header.revision
    while (response := watch.receive()).header.revision < revision:
        assert not response.events
    assert (response.watch_id, response.header.revision, len(response.events)) == (0, revision, 0)


def test_cancelled_and_expired_candidates_are_skipped(etcd):
    def wait_for_queue(length: int) -> None:
        seconds_until(lambda: etcd.call("Range", **prefix(b"e/")).count == length, "the queue")

    observer, candidates = etcd.stream("Observe"), []
    observer.send(name=b"e")
    for lease in range(1, 5):
        etcd.call("LeaseGrant", ID=lease, TTL=600)
        candidates.append(etcd.stream("Campaign"))
        candidates[-1].send(name=b"e", lease=lease, value=b"%d" % lease)
        wait_for_queue(lease)
    first, cancelled, expired, last = candidates
    leader = first.receive().leader
    assert observer.receive().kv.value == b"1"
    cancelled.close()
    wait_for_queue(3)
    etcd.call("LeaseRevoke", ID=3)
    etcd.call("Proclaim", leader=leader, value=b"new")
    resigned = etcd.call("Resign", leader=leader).header.revision
    assert last.receive().header.revision == resigned
    assert [observer.receive().kv.value for _ in range(2)] == [b"new", b"4"]
    with pytest.raises(EtcdError, match="session is expired"):
        expired.receive()
    with pytest.raises(EtcdError, match="not leader"):
        etcd.call("Proclaim", leader=leader)
    for stream in (observer, *candidates):
        stream.close()


def test_a_repeated_campaign_replaces_a_large_value(etcd):
    request = {"name": b"large", "lease": etcd.call("LeaseGrant", TTL=600).ID}
    first = etcd.call("Campaign", **request, value=b"a" * 1_500_000)
    assert etcd.call("Campaign", **request, value=b"b" * 1_500_000).leader == first.leader
    assert set(etcd.call("Leader", name=b"large").kv.value) == set(b"b")


def test_a_watch_cannot_resume_in_a_new_keyspace(programs):
    with Cluster(programs, size=1, has_etcd=True) as cluster:
        etcd = cluster.start_all().etcd()
        old = [etcd.call("Put", key=b"a").header.revision for _ in range(3)][-1]
        cluster.kvctl.run("keyspace", "drop", "etcd")
        with closing(etcd.stream("Watch", seconds=20)) as watch:
            watch.send(create_request={"key": b"a", "start_revision": old + 1})
            assert watch.receive().created
            floor = watch.receive().compact_revision
        assert old < floor == etcd.call("Put", key=b"a").header.revision - 1


@pytest.mark.parametrize("headers", [{"Origin": "http://page.example"}, {"Host": "page.example"}])
def test_web_pages_are_refused(cluster, headers):
    client = HTTPClient(cluster.port(1, ETCD))
    assert client.send("POST /v3beta/kv/put", {"key": "YQ=="}).status == 200
    assert client.send("POST /v3beta/kv/put", {"key": "YQ=="}, headers).status == 403


def test_a_stream_that_requires_a_leader_ends_without_one(programs):
    with Cluster(programs, size=2, partitions=1, has_etcd=True) as cluster:
        etcd = cluster.start_all().etcd()
        etcd.call("Put", key=b"a")
        etcd.metadata.append(("hasleader", "true"))
        with closing(etcd.stream("Watch")) as watch:
            watch.send(create_request={"key": b"a"})
            assert watch.receive().created
            cluster.stop_node(2)
            with pytest.raises(EtcdError, match="no leader"):
                watch.receive()
        with closing(cluster.etcd().stream("Watch")) as watch:
            watch.send(create_request={"key": b"a"})
            with pytest.raises(EtcdError) as raised:
                watch.receive()
        # etcd's Go client resumes only after such an error.
        assert raised.value.code == 14 and raised.value.text != "etcdserver: no leader"
        health = HTTPClient(cluster.port(1, ETCD))
        seconds_until(lambda: health.get("/health").status == 503, "an unhealthy node")
