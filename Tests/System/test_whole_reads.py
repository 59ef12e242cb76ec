"""Plain reads of many keys show each transaction completely or not at all.

Every kind of read must have the exact total during saturating transfers, 30 times at full size, and
none may fail. A scan whose cut is lost must fail or start again. One user's abandoned scans must
stay within the node's saved views, and evict none of another user.
"""

import json
import random
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from System.cluster import Cluster
from System.http_client import HTTPClient, read_reply
from System.processes import STEP_SECONDS, seconds_until, started

# The largest multi-get, the largest HTTP batch, and a bank whose accounts are often locked.
BANKS = {"large/": 16_384, "batch/": 1024, "hot/": 10}
NODE_VIEWS = 4096


def accounts(bank):
    return [f"{bank}{number:05}" for number in range(BANKS[bank])]


def store(cluster, keys):
    cluster.kvctl.run("import", cluster.records_file((key, "0") for key in keys))


def commit(api, *operations):
    reply = api.send("POST /v1/txn/default", {"then": operations})
    assert reply.status == 200, reply.text


def transfer(source, target):
    """The amounts differ, so that the halves of two transfers do not cancel each other."""
    amount = random.randrange(1, 10**9)
    return {"add": {"key": source, "delta": -amount}}, {"add": {"key": target, "delta": amount}}


@contextmanager
def repeating(steps: list[Callable[[], object]]) -> Iterator[None]:
    """Repeat each step on its own thread until the context exits. Every step must succeed."""
    stop = Event()

    def repeat(step):
        while not stop.is_set():
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        results = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
    for result in results:
        result.result()


# --- Without faults ---


@pytest.fixture(scope="module")
def cluster(programs, port):
    with Cluster(programs, port, partitions=8, has_http=True, has_redis=True) as three:
        three.start_all("--http-api").wait_balanced()
        store(three, [key for bank in BANKS for key in accounts(bank)])
        yield three


def multi_get(cluster, bank):
    return cluster.kvctl.json("get", *accounts(bank))


def scan(cluster, bank):
    return cluster.kvctl.json("scan", bank, "--page-size", min(BANKS[bank] // 10, 256))


def export(cluster, bank):
    path = cluster.folder / "export.jsonl"
    path.unlink(missing_ok=True)
    cluster.kvctl.run("export", path, "--prefix", bank)
    return [json.loads(line) for line in path.read_text().splitlines()]


def page(api: HTTPClient, prefix: str, limit: int, token: str = "") -> Any:
    return api.get(f"/v1/kv/default?prefix={prefix}&limit={limit}" + (token and f"&token={token}"))


def http_pages(cluster, bank):
    """Each page goes to another node, so only the token can carry the cut."""
    records, token = [], ""
    while token is not None:
        reply = page(cluster.http(1 + len(records) % 3), bank, BANKS[bank] // 10 * 3 + 1, token)
        assert reply.status == 200, reply.text
        records, token = records + reply.json["records"], reply.json["next"]
    return records


def http_batch(cluster, bank):
    reply = cluster.http().send("POST /v1/batch-get/default", {"keys": accounts(bank)})
    assert reply.status == 200, reply.text
    return reply.json["records"]


@pytest.mark.parametrize(
    ("read", "bank"),
    [(read, bank) for read in (multi_get, scan, export) for bank in ("large/", "hot/")]
    + [(read, bank) for read in (http_pages, http_batch) for bank in ("batch/", "hot/")],
)
def test_totals_are_exact(cluster, is_short, read, bank):
    keys = accounts(bank)

    def step(api):
        commit(api, *transfer(*random.sample(keys, 2)))

    states = set()
    writers = range(8 if is_short else 32)
    with repeating([partial(step, cluster.http(1 + number % 3)) for number in writers]):
        # A read counts only if transfers have happened since the previous one.
        def audit():
            records = read(cluster, bank)
            assert [record["key"] for record in records] == keys
            balances = tuple(int(record["value"]) for record in records)
            assert sum(balances) == 0
            states.add(balances)
            return len(states) > (3 if is_short else 30)

        seconds_until(audit, "transfers between the reads", STEP_SECONDS)


def test_a_count_is_exact_while_keys_move(cluster, is_short):
    """Each writer moves a key between the two ends of the range that has the large bank."""
    writers = range(8)
    ends = [[f"large/!{number}", f"large/~{number}"] for number in writers]
    store(cluster, [first for first, _ in ends])

    def step(keys):
        commit(
            cluster.http(), {"delete": {"key": keys[0]}}, {"put": {"key": keys[1], "value": "0"}}
        )
        keys.reverse()

    try:
        with repeating([partial(step, keys) for keys in ends]):
            for _ in range(3 if is_short else 30):
                count = cluster.kvctl.run("scan", "large/", "--count")
                assert int(count) == BANKS["large/"] + len(writers)
    finally:
        commit(cluster.http(), *({"delete": {"key": key}} for keys in ends for key in keys))


def test_redis_keys_lists_a_renamed_key_once(cluster, is_short):
    names = ["a-renamed", "z-renamed"]
    with cluster.redis(1) as reader, cluster.redis(2) as writer:
        for start in range(0, 5000, 100):
            pairs = [word for number in range(start, start + 100) for word in (f"m{number}", 0)]
            assert writer.call("MSET", *pairs) == "OK"
        assert writer.call("SET", names[0], 0) == "OK"

        def rename():
            assert writer.call("RENAME", *names) == "OK"
            names.reverse()

        seen = []

        def lists_it_once():
            found = reader.call("KEYS", "*-renamed")
            assert len(found) == 1, found
            seen.extend(found)
            return len(seen) >= (20 if is_short else 200) and len(set(seen)) == 2

        with repeating([rename]):
            seconds_until(lists_it_once, "both names", STEP_SECONDS)


@pytest.mark.parametrize("command", ["DBSIZE", "RANDOMKEY"])
def test_redis_sees_whole_moves_between_partitions(programs, port, is_short, command):
    """Each writer moves one key, and the sharded database has no other keys."""
    writers = range(4 if command == "DBSIZE" else 1)
    names = [[f"{writer}/{number}" for number in range(8)] for writer in writers]
    with Cluster(programs, port + 6, size=1, partitions=8, has_http=True, has_redis=True) as one:
        one.start_all("--http-api", "--redis-keyspace", "default")
        store(one, [keys[0] for keys in names])

        def step(keys):
            commit(one.http(), {"delete": {"key": keys[0]}}, {"put": {"key": keys[1], "value": ""}})
            keys.append(keys.pop(0))

        with one.redis(1) as redis, repeating([partial(step, keys) for keys in names]):
            replies = {redis.call(command) for _ in range(1000 if is_short else 10_000)}
        assert replies == {len(writers)} if command == "DBSIZE" else None not in replies


# --- Lost cuts ---

# These keys are so long that a client cannot read all of them ahead, even without their values.
LONG_KEYS = [f"long/{number:05}" + "." * 4000 for number in range(6000)]


@pytest.fixture(scope="module")
def single(programs, port):
    with Cluster(programs, port + 4, size=1, partitions=2, has_http=True) as one:
        one.start_all("--http-api")
        store(one, accounts("hot/") + LONG_KEYS)
        yield one


def restart(single):
    single.stop_node(1)
    single.start_all("--http-api")


def test_a_token_outlasts_a_restart_only_without_transactions(single):
    api, keys = single.http(), accounts("hot/")
    token = page(api, "hot/", 4).json["next"]
    single.kvctl.run("put", keys[-1], "0")
    restart(single)
    assert [record["key"] for record in page(api, "hot/", 9, token).json["records"]] == keys[4:]

    commit(api, *transfer(keys[0], keys[-1]))
    assert page(api, "hot/", 9, token).json["records"][-1]["value"] == "0"
    restart(single)
    lost = page(api, "hot/", 9, token)
    assert (lost.status, lost.json["code"]) == (410, "scan_expired")
    rest = page(api, "hot/", 9, lost.json["next"]).json["records"]
    assert [record["key"] for record in rest] == keys[4:] and rest[-1]["value"] != "0"


def lose_cut_during(single: Cluster, name: str, *words: object) -> tuple[int, str, str]:
    """Stop kvctl after its first pages, add a key at each end, and restart the node."""
    output = single.folder / "output"
    # A call gives up on an unreachable node after a twentieth of its timeout.
    command = single.kvctl.using(timeout="10m").command(*words)
    # A count receives only every 64th key.
    first_bytes = (6 << 20) // (64 if "--count" in words else 1)
    with open(output, "wb") as file, started(command, file.fileno(), subprocess.PIPE) as process:
        counters = Path(f"/proc/{process.pid}/io")
        # The program runs in short slices, so that it cannot finish between two looks.
        while int(counters.read_text().split()[1]) < first_bytes:
            assert process.poll() is None
            process.send_signal(signal.SIGCONT)
            time.sleep(0.001)
            process.send_signal(signal.SIGSTOP)
        puts = ({"put": {"key": f"long/{end}{name}", "value": "0"}} for end in "!~")
        commit(single.http(), *puts)
        restart(single)
        process.send_signal(signal.SIGCONT)
        errors = process.communicate(b"", STEP_SECONDS)[1].decode()
    return process.returncode, output.read_text(), errors


def test_a_count_starts_again(single):
    before = int(single.kvctl.run("scan", "long/", "--count"))
    code, output, errors = lose_cut_during(single, "count", "scan", "long/", "--count")
    assert (code, output) == (0, f"{before + 2}\n"), errors


def test_an_export_to_a_file_starts_again(single):
    path = single.folder / "long.jsonl"
    code, _, errors = lose_cut_during(single, "file", "export", path, "--prefix", "long/")
    assert code == 0, errors
    keys = [json.loads(line)["key"] for line in path.read_text().splitlines()]
    assert keys == sorted(set(keys)) and {"long/!file", "long/~file", *LONG_KEYS} <= set(keys)


# Without --allow-loss, an export first checks all keys, and needs no cut for that.
@pytest.mark.parametrize("words", [("scan", "long/"), ("export", "--prefix=long/", "--allow-loss")])
def test_printed_records_cannot_start_again(single, words):
    code, output, errors = lose_cut_during(single, words[0], *words)
    assert code != 0 and "expired" in errors, errors
    assert f"long/~{words[0]}" not in output


# --- Limits ---


def test_a_grant_on_a_prefix_suffices(programs, port):
    """The requests that find, renew and release a cut must stay within the grant too."""
    with Cluster(programs, port + 6, size=1, partitions=8, is_secure=True, has_http=True) as one:
        one.start_all("--http-api")
        keys = accounts("batch/")[:100]
        store(one, keys)
        user = one.add_user("auditor")
        one.kvctl.run("grant", "auditor", "read", "default", "--prefix", "batch/")
        kvctl, api = one.kvctl.using(user=user), one.http(1, user)
        admin = one.http(1, one.add_user("teller", "--role", "admin"))

        def step():
            commit(admin, *transfer(*random.sample(keys, 2)))

        with repeating([step] * 4):
            for _ in range(10):
                first = page(api, "batch/", 50).json
                exports = (["--prefix=batch/"], [f"--key={key}" for key in keys])
                for records in (
                    kvctl.json("get", *keys, "--meta"),
                    kvctl.json("scan", "batch/", "--page-size", 10),
                    api.send("POST /v1/batch-get/default", {"keys": keys}).json["records"],
                    first["records"] + page(api, "batch/", 50, first["next"]).json["records"],
                    *(map(json.loads, kvctl.run("export", *each).splitlines()) for each in exports),
                ):
                    balances = [int(record["value"]) for record in records]
                    assert (len(balances), sum(balances)) == (len(keys), 0)


def test_abandoned_scans_evict_only_their_own_users_views(programs, port):
    """A transaction follows each scan, so each token needs a view of its own."""
    with Cluster(programs, port + 6, size=1, partitions=1, is_secure=True, has_http=True) as one:
        one.start_all("--http-api")
        keys = accounts("hot/")
        store(one, keys)
        patient, careless = (
            one.http(1, one.add_user(name, "--role", "admin")) for name in ("patient", "careless")
        )
        with closing(careless.connect()) as connection:

            def send(line, body=None):
                return read_reply(careless.open(line, body, connection=connection))

            first = "GET /v1/kv/default?prefix=hot/&limit=1"
            kept = page(patient, "hot/", 1).json["next"]
            assert send("POST /v1/txn/default", {"then": transfer(*keys[:2])}).status == 200
            tokens = []
            for number in range(NODE_VIEWS + 100):
                tokens.append(send(first).json["next"])
                assert send("POST /v1/txn/default", {"then": transfer(*keys[:2])}).status == 200
                # A token lasts only a minute after its last use.
                if number % 500 == 499:
                    assert page(patient, "hot/", 1, kept).status == 200
            statuses = [send(f"{first}&token={token}").status for token in reversed(tokens)]
        assert set(statuses) == {200, 410} and statuses.count(200) < NODE_VIEWS
        assert page(patient, "hot/", 1, kept).json["records"][0]["value"] == "0"
