"""The tasks and signals of sagas, through kvctl and the HTTP API.

A task with an unknown outcome is compensated. Invalid or unauthorized requests change nothing, and
inputs and results stay data. Waiting sagas survive a crash and a restore, and every report shows a
queue that no worker polls.
"""

import json
import signal
import sys
from collections.abc import Iterator
from contextlib import closing

import pytest

from System.cluster import Cluster
from System.processes import Nodes, attempt, seconds_until
from System.sagas import HTTPWorker, KvctlWorker, Sagas, Step, numbers

RESERVE: Step = {"name": "reserve", "add": {"key": "stock", "delta": -1, "minimum": 0}}
CHARGE: Step = {
    "name": "charge",
    "task": {"queue": "charges", "input": {"card": "visa"}, "results": ["receipt"]},
    "compensate": {"task": {"queue": "refunds"}},
}
PIVOT: Step = {**CHARGE, "pivot": True}
APPROVE: Step = {"name": "approve", "signal": {"results": ["by"]}}
OUTBOX: Step = {"name": "outbox", "put": {"key": "outbox", "value": "${charge.receipt}"}}
RECEIPT, ANN = {"receipt": "r1"}, {"by": "ann"}
API = {"has_http": True, "flags": ["--http-api"]}


@pytest.fixture(scope="module")
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, size=1, **API) as one:
        yield one.start_all()


@pytest.fixture
def shop(cluster) -> Sagas:
    sagas = Sagas(cluster, f"shop{next(numbers)}")
    cluster.kvctl.run("keyspace", "create", sagas.keyspace, "--mode", "cp")
    sagas.run("put", "stock", 5)
    return sagas


@pytest.fixture(params=[KvctlWorker, HTTPWorker])
def worker(request, shop):
    return request.param(shop)


# --- Tasks ---


def test_a_task_completes_once(shop, worker):
    assert worker.is_empty("charges")
    saga = shop.start(RESERVE, PIVOT, OUTBOX)
    task = worker.claim("charges")
    expected = {"key": f"{saga}/2", "saga": saga, "step": "charge", "attempt": 1}
    assert task == {**expected, "token": task["token"], "input": {"card": "visa"}}
    assert worker.is_empty("charges")
    wait = shop.get(saga)["waiting"]
    assert (wait["for"], wait["queue"], wait["claims"]) == ("task", "charges", 1)
    assert wait["deadline_ms"] - wait["since_ms"] == 3_600_000
    assert worker.report(task, "renew") == "ok"
    assert worker.report(task, "complete", RECEIPT) == "ok"

    assert shop.outcome(saga) == "completed"
    assert worker.report(task, "complete", {"receipt": "r2"}) == "ok"
    assert worker.report(task, "fail") == "refused"
    assert shop.get(saga)["steps"][1]["result"] == RECEIPT
    assert (shop.run("get", "stock"), shop.run("get", "outbox")) == ("4", "r1")


def test_a_failed_first_claim_needs_no_compensation(shop, worker):
    saga = shop.start(RESERVE, PIVOT)
    task = worker.claim("charges")
    for _ in range(2):
        assert worker.report(task, "fail", {"reason": "card declined"}) == "ok"
    assert shop.outcome(saga) == "compensated"
    assert "card declined" in shop.get(saga)["reason"]
    assert shop.run("get", "stock") == "5"


def test_a_failure_after_a_retry_is_compensated(shop, worker):
    saga = shop.start(RESERVE, PIVOT)
    first = worker.claim("charges")
    assert worker.report(first, "retry", {"reason": "no response"}) == "ok"
    assert shop.get(saga)["waiting"]["last_error"] == "no response"
    second = worker.claim("charges")
    assert (second["key"], second["attempt"]) == (first["key"], 2)
    assert worker.report(second, "fail") == "ok"

    refund = worker.claim("refunds")
    assert (refund["key"], refund["undoes"]) == (f"{saga}/2/undo", first["key"])
    assert refund["input"] == first["input"] and "result" not in refund
    assert (shop.get(saga)["state"], shop.run("get", "stock")) == ("compensating", "4")
    assert worker.report(first, "complete", RECEIPT) == "refused"
    assert worker.report(refund, "complete") == "ok"
    assert (shop.outcome(saga), shop.run("get", "stock")) == ("compensated", "5")


def test_an_expired_claim_can_only_complete(shop, worker):
    saga = shop.start(PIVOT, OUTBOX)
    first = worker.claim("charges", ttl="100ms")
    second = worker.claim("charges")
    assert {worker.report(first, action) for action in ("renew", "fail", "retry")} == {"refused"}
    assert worker.report(first, "complete", RECEIPT) == "ok"
    assert worker.report(second, "renew") == "refused"
    assert (shop.outcome(saga), shop.run("get", "outbox")) == ("completed", "r1")


@pytest.mark.parametrize("step", [PIVOT, APPROVE], ids=["task", "signal"])
def test_an_unclaimed_step_times_out(shop, step):
    saga = shop.start(RESERVE, {**step, "timeout_ms": 10})
    assert (shop.outcome(saga), shop.run("get", "stock")) == ("compensated", "5")
    assert "timed_out" in shop.cluster.kvctl.run("saga", "history", saga, "-o", "json")
    assert shop.run("task", "ls", "-o", "json") == ""


@pytest.mark.parametrize("step", [CHARGE, PIVOT], ids=["compensatable", "pivot"])
def test_an_abort_waits_for_the_claim(shop, step):
    worker, saga = HTTPWorker(shop), shop.start(RESERVE, step)
    task = worker.claim("charges")
    shop.cluster.kvctl.run("saga", "abort", saga)
    assert shop.get(saga)["waiting"]["cancelled"] and worker.is_empty("refunds")
    assert worker.report(task, "renew") == "refused"
    assert worker.report(task, "complete", RECEIPT) == "ok"
    if step is CHARGE:
        refund = worker.claim("refunds")
        assert refund["result"] == RECEIPT
        assert worker.report(refund, "complete") == "ok"
    assert shop.outcome(saga) == ("compensated" if step is CHARGE else "completed")


def test_a_failure_after_the_pivot_needs_an_operator(shop):
    worker, kvctl = HTTPWorker(shop), shop.cluster.kvctl
    saga = shop.start({**RESERVE, "pivot": True}, {"name": "mail", "task": {"queue": "mails"}})
    assert worker.report(worker.claim("mails"), "fail", {"reason": "no such address"}) == "ok"
    assert shop.outcome(saga) == "stuck" and "no such address" in shop.get(saga)["reason"]
    kvctl.run("saga", "retry", saga)
    assert worker.claim("mails")["attempt"] == 2
    assert kvctl.attempt("saga", "abort", saga)[0] == 4
    kvctl.run("saga", "skip", saga)
    assert shop.outcome(saga) == "resolved"


def test_a_closed_poll_claims_nothing(shop):
    """The node would otherwise claim the task for a worker that has exited."""
    api = shop.cluster.http()
    with closing(api.open(f"POST /v1/queues/{shop.keyspace}/charges/claim?wait=15s&ttl=1h")):
        seconds_until(lambda: "polling" in shop.run("task", "ls"), "the poll")
    shop.start(PIVOT)
    assert HTTPWorker(shop).claim("charges")["attempt"] == 1


# --- Signals and stages ---


def test_an_early_signal_is_kept(shop, worker):
    note = {"name": "note", "put": {"key": "note", "value": "${approve.by}"}}
    saga = shop.start(PIVOT, APPROVE, note)
    for _ in range(2):
        assert worker.signal(saga, "approve", ANN) == "ok"
    assert worker.signal(saga, "approve", {"by": "bob"}) == "refused"
    assert worker.signal(saga, "approve", None, fails=True) == "refused"
    assert worker.report(worker.claim("charges"), "complete", RECEIPT) == "ok"
    assert (shop.outcome(saga), shop.run("get", "note")) == ("completed", "ann")
    assert worker.signal(saga, "approve", ANN) == "ok"


def test_a_failed_signal_rolls_back(shop, worker):
    saga = shop.start(RESERVE, APPROVE, {**APPROVE, "name": "second"})
    assert shop.waiting(saga, "approve")["for"] == "signal"
    assert worker.signal(saga, "approve", {"reason": "fraud"}, fails=True) == "ok"
    assert (shop.outcome(saga), shop.run("get", "stock")) == ("compensated", "5")
    assert "fraud" in shop.get(saga)["reason"]
    assert worker.signal(saga, "second", ANN) == "refused"


@pytest.mark.parametrize(("later", "outcome"), [("held", "compensated"), ("sold", "resolved")])
def test_a_waiting_saga_holds_no_keys(shop, later, outcome):
    """Another saga writes the key, and the rollback reverses only an unchanged value."""
    shop.run("put", "seat", "free")
    hold = {"name": "hold", "cas": {"key": "seat", "expected": "free", "value": "held"}}
    saga = shop.start(hold, APPROVE)
    shop.waiting(saga, "approve")
    other = shop.start({"name": "put", "lock": True, "put": {"key": "seat", "value": later}})
    assert shop.outcome(other) == "completed"
    shop.cluster.kvctl.run("saga", "abort", saga)
    assert shop.outcome(saga) == outcome
    assert shop.run("get", "seat") == {"held": "free", "sold": "sold"}[later]


def test_any_key_can_follow_the_pivot(shop):
    steps = [
        {**RESERVE, "pivot": True},
        {"name": "count", "add": {"key": "sold", "delta": 1}},
        {"name": "log", "append": {"key": "log", "value": "x"}},
        {"name": "clear", "delete": {"key": "draft"}},
    ]
    shop.run("put", "draft", "1")
    sagas = [shop.start(*steps) for _ in range(5)]
    assert {shop.outcome(saga) for saga in sagas} == {"completed"}
    assert (shop.run("get", "sold"), shop.run("get", "log")) == ("5", "xxxxx")
    assert shop.code("get", "draft") == 3


def test_a_delete_removes_only_the_siblings_that_were_read(shop):
    kvctl = shop.cluster.kvctl
    kvctl.run("keyspace", "create", "carts", "--mode", "ap", "--conflict", "siblings")
    carts = Sagas(shop.cluster, "carts")
    for item in ("tea", "cups"):
        carts.run("put", "cart", item)
    seen = json.loads(carts.run("get", "cart", "--context", "-o", "json"))["context"]
    carts.run("put", "cart", "milk")
    pivot = {**RESERVE, "pivot": True}

    def empty(**fields: str) -> Step:
        return {"name": "empty", "delete": {"keyspace": "carts", "key": "cart", **fields}}

    put = {"name": "put", "put": {"keyspace": "carts", "key": "cart", "value": ""}}
    for step in (put, empty(), empty(context="?"), empty(context=seen, key="other")):
        assert kvctl.attempt("saga", "start", shop.file(pivot, step))[0] == 2, step
    assert shop.outcome(shop.start(pivot, empty(context="${seen}"), seen=seen)) == "completed"
    assert (carts.run("get", "cart"), shop.run("get", "stock")) == ("milk", "4")


# --- Invalid requests ---

BAD_DEFINITIONS: dict[str, list[Step]] = {
    "needs 'compensate'": [{"name": "t", "task": {"queue": "q"}}],
    "keeps no old values": [{"name": "p", "put": {"key": "k", "value": "v"}}, APPROVE],
    "cannot take a lock": [{**RESERVE, "lock": True}, APPROVE],
    "move it after the pivot": [{"name": "d", "delete": {"key": "k"}}, APPROVE],
    "the name must consist": [{**CHARGE, "task": {"queue": "a/b"}}],
    "30 days": [{**APPROVE, "timeout_ms": 30 * 86_400_000 + 1}],
    "never times out": [PIVOT, {**APPROVE, "timeout_ms": 1000}],
    "never compensated": [{**APPROVE, "pivot": True}, CHARGE],
    "cannot have 'retry'": [{**CHARGE, "retry": {"times": 1}}],
    "the limit is 8192": [{**CHARGE, "task": {"queue": "q", "input": "x" * 8193}}],
    "receipt": [PIVOT, {"name": "p", "put": {"key": "k", "value": "${charge.reciept}"}}],
    "key cannot depend": [PIVOT, {"name": "p", "put": {"key": "${charge.receipt}", "value": ""}}],
}


@pytest.mark.parametrize("message", BAD_DEFINITIONS)
def test_bad_definitions_start_nothing(shop, message):
    path = shop.file({**RESERVE, "name": "first"}, *BAD_DEFINITIONS[message])
    code, _, errors = shop.cluster.kvctl.attempt("saga", "start", path, "--id", "bad")
    assert code == 2 and message in " ".join(errors.split()), errors
    body = {"definition": json.loads(path.read_text())}
    reply = shop.cluster.http().send("POST /v1/sagas", body, {"Idempotency-Key": "bad"})
    assert reply.status == 422 and message in reply.json["detail"], reply.text
    assert shop.cluster.http().get("/v1/sagas/bad").status == 404
    assert shop.run("get", "stock") == "5"


def test_bad_results_and_tokens_change_nothing(shop, worker):
    bonus = {"name": "bonus", "add": {"key": "points", "delta": "${charge.receipt}"}}
    saga = shop.start(PIVOT, APPROVE, bonus)
    task = worker.claim("charges")
    before, token = shop.get(saga), task["token"]
    for result in (
        b"{",
        b"[1]",
        b'{"receipt": 1, "receipt": 2}',
        {},
        {"receipt": None},
        {"receipt": "not a number"},
        {"receipt": 1, "padding": "x" * 8192},
    ):
        assert worker.report(task, "complete", result) == "invalid", result
    for bad in ("x", token[:-2], token + "00", token[:-1] + ("1" if token[-1] == "0" else "0")):
        assert worker.report({"token": bad}, "complete", {"receipt": 1}) == "invalid", bad
    assert worker.signal(saga, "approve", {}) == "invalid"
    for name, step in ((saga, "charge"), (saga, "other"), ("no-such-saga", "approve")):
        assert worker.signal(name, step, ANN) == "absent"
    assert shop.get(saga) == before

    assert worker.report(task, "complete", {"receipt": 7}) == "ok"
    assert worker.signal(saga, "approve", ANN) == "ok"
    assert (shop.outcome(saga), shop.run("get", "points")) == ("completed", "7")


def test_commands_find_a_saga_by_its_id(shop):
    kvctl, saga = shop.cluster.kvctl, shop.start(APPROVE)
    approve = ("saga", "signal", saga, "approve", "--result", json.dumps(ANN))
    assert kvctl.attempt(*approve, "-k", "default")[0] == 3
    assert kvctl.attempt("saga", "signal", saga, "other")[0] == 3
    kvctl.run(*approve)
    assert shop.outcome(saga) == "completed"
    for command in ("abort", "retry", "skip", "resolve"):
        assert [kvctl.attempt("saga", command, name)[0] for name in (saga, "absent")] == [4, 3]


def test_permissions(programs, port):
    with Cluster(programs, port + 40, size=1, is_secure=True) as cluster:
        shop, admin = Sagas(cluster.start_all()), cluster.kvctl

        def user(name: str, *prefixes: str):
            kvctl = admin.using(user=cluster.add_user(name))
            for prefix in prefixes:
                admin.run("grant", name, "readwrite", "default", "--prefix", prefix)
            return kvctl

        submit = ("stock", "tasks/charges/submit", "tasks/refunds/submit")
        starter, rival = user("starter", *submit), user("rival", *submit)
        partial = user("partial", *submit[:2])
        payer, clerk = user("payer", "tasks/charges/work"), user("clerk", "signals/approve")
        admin.run("put", "stock", 5)
        path = shop.file(RESERVE, CHARGE, APPROVE, {**APPROVE, "name": "ship"})
        assert partial.attempt("saga", "start", path)[0] == 7
        saga = starter.run("saga", "start", path).strip()
        task = json.loads(payer.run("task", "claim", "charges", "--wait", "30s", "--ttl", "1h"))

        complete = ("task", "complete", task["token"], "--result", json.dumps(RECEIPT))
        approve = ("saga", "signal", saga, "approve", "--result", json.dumps(ANN))
        before = starter.json("saga", "get", saga)
        for words, users in (
            (("task", "claim", "charges"), (starter, clerk)),
            (("task", "claim", "refunds"), (payer,)),
            (("task", "ls"), (payer,)),
            (complete, (starter, clerk)),
            (approve, (starter, payer)),
            (("saga", "signal", saga, "ship", "--fail"), (clerk,)),
            (("saga", "abort", saga), (rival, payer, clerk)),
            (("saga", "resolve", saga), (starter,)),
        ):
            assert {kvctl.attempt(*words)[0] for kvctl in users} == {7}, words
        assert attempt(*clerk.command("task", "work", "charges"), "--", "true")[0] == 7
        assert starter.json("saga", "get", saga) == before

        payer.run(*complete)
        clerk.run(*approve)
        starter.run("saga", "abort", saga)
        refunds = KvctlWorker(shop)
        assert refunds.report(refunds.claim("refunds"), "complete") == "ok"
        assert shop.outcome(saga) == "compensated"

        # A saga without tasks keeps its starter in a separate row, which a restart must load.
        check = {"key": "stock/more", "if_present": True}
        path = shop.file(RESERVE, {"name": "wait", "retry": {"times": 100}, "check": check})
        saga = starter.run("saga", "start", path).strip()
        cluster.stop_node(1, signal.SIGKILL)
        cluster.start_all()
        assert rival.attempt("saga", "abort", saga)[0] == 7
        starter.run("saga", "abort", saga)
        assert (shop.outcome(saga), shop.run("get", "stock")) == ("compensated", "5")


# --- kvctl task work ---

# The first attempt ends as its input says. Any other input is echoed, and so is the key.
COMMAND = """
import json, os, sys
task = json.load(sys.stdin)
mode = task["input"]["card"] if task["attempt"] == 1 else ""
if mode == "kill":
    os.kill(os.getpid(), 9)
if mode in ("100", "3", "0"):
    print("first line\\nlast line")
    sys.exit(int(mode))
if mode != "silent":
    print(json.dumps({"receipt": task["input"]["card"], "key": os.environ["KV_TASK_KEY"]}))
"""
ANY_CARD: Step = {**PIVOT, "task": {**CHARGE["task"], "input": {"card": "${card}"}}}


@pytest.fixture
def processes() -> Iterator[Nodes]:
    with Nodes() as nodes:
        yield nodes


def work(shop: Sagas, queue: str, *flags: object) -> list[object]:
    return [*shop.cluster.kvctl.command("task", "work", queue, "-k", shop.keyspace, *flags), "--"]


def test_work_follows_exit_codes(shop, processes):
    processes.start(*work(shop, "charges", "--parallel", 2), sys.executable, "-c", COMMAND)
    reasons = {"3": "last line", "kill": "signal 9", "0": "invalid result", "silent": "'receipt'"}
    sagas = {mode: shop.start(ANY_CARD, card=mode) for mode in (*reasons, "100")}
    assert shop.outcome(sagas["100"]) == "compensated"
    assert shop.get(sagas["100"])["reason"].endswith("last line")
    for mode, reason in reasons.items():
        saga = sagas[mode]
        assert shop.outcome(saga) == "completed"
        assert shop.get(saga)["steps"][0]["result"] == {"receipt": mode, "key": f"{saga}/1"}
        lines = processes.log.read_text().splitlines()
        assert any(f"{saga}/1 retried" in line and reason in line for line in lines), lines


def test_work_ends_if_its_command_is_missing(shop):
    saga = shop.start(PIVOT)
    code, _, errors = attempt(*work(shop, "charges"), shop.cluster.folder / "missing")
    assert code == 2 and "cannot run" in errors
    assert shop.get(saga)["state"] == "running"


def test_work_stops_a_command_whose_claim_is_lost(shop, processes):
    script = "trap 'echo stopped >&2; exit 1' TERM; echo started >&2; sleep 120 & wait"
    saga = shop.start(RESERVE, PIVOT)
    processes.start(*work(shop, "charges", "--ttl", "1s"), "sh", "-c", script, ready="started")
    processes.start(*work(shop, "refunds"), "sh", "-c", 'echo "cancels $KV_TASK_UNDOES" >&2')
    shop.cluster.kvctl.run("saga", "abort", saga)
    assert shop.outcome(saga) == "compensated"
    seconds_until(lambda: "stopped" in processes.log.read_text(), "the end of the command")
    assert f"cancels {saga}/2\n" in processes.log.read_text()


def test_hostile_text_stays_data(shop, processes):
    kvctl, marker = shop.cluster.kvctl, processes.folder / "marker"
    text = f'","x":"\\ $(touch {marker}) `touch {marker}` ${{card}}\n\x1b[2Jé'
    processes.start(*work(shop, "charges"), sys.executable, "-c", COMMAND)
    wrapped = {"name": "json", "put": {"key": "json", "value": {"r": "${charge.receipt}"}}}
    path = shop.file(ANY_CARD, OUTBOX, wrapped, APPROVE, inputs=("card",))
    saga = f"$(touch {marker.name});\x1b[2J"
    kvctl.run("saga", "start", path, f"card={text}", "--id", saga)
    shop.waiting(saga, "approve")
    assert shop.cluster.http().get(f"/v1/kv/{shop.keyspace}/outbox").text == text
    assert shop.cluster.http().get(f"/v1/kv/{shop.keyspace}/json").json == {"r": text}
    assert shop.get(saga)["steps"][0]["result"] == {"receipt": text, "key": f"{saga}/1"}

    shop.run("saga", "signal", saga, "approve", "--fail", "--reason", text)
    assert shop.outcome(saga) == "stuck"
    shown = [kvctl.attempt("saga", name, saga) for name in ("get", "history", "watch")]
    shown += [kvctl.attempt("saga", "ls"), kvctl.attempt("saga", "resolve", saga)]
    assert shop.outcome(saga) == "resolved"
    for output in (*(out + errors for _, out, errors in shown), processes.log.read_text()):
        assert "\x1b" not in output, output
    assert "\x1b" not in shop.cluster.log.read_text() and not marker.exists()


# --- Operations ---


def test_a_queue_without_workers_is_reported(shop):
    kvctl, api = shop.cluster.kvctl, shop.cluster.http()
    sagas = {shop.start(PIVOT), shop.start(PIVOT), shop.start(APPROVE)}

    def queue(name: str = "charges"):
        (row,) = (r for r in kvctl.json("task", "ls", "-k", shop.keyspace) if r["name"] == name)
        return row

    seconds_until(lambda: queue()["lacks_workers"], "the missing workers")
    assert (queue()["for"], queue()["sagas"], queue()["last_poll_ms"]) == ("task", 2, None)
    assert (queue("approve")["for"], queue("approve")["lacks_workers"]) == ("signal", False)
    line = f"No worker polls the queue 'charges' in '{shop.keyspace}', which has 2 tasks."
    assert line in " ".join(kvctl.run("status").split())
    assert "without workers" in api.get("/v1/status").json["verdict"]["text"]
    assert sagas <= {saga["id"] for saga in kvctl.json("saga", "ls", "--waiting")}
    assert sagas <= {saga["id"] for saga in api.get("/v1/sagas?waiting=true").json["sagas"]}
    labels = f'{{kind="task",keyspace="{shop.keyspace}",name="charges"}}'
    seconds_until(lambda: api.metric(f"kv_sagas_oldest_wait_seconds{labels}") >= 5, "the metric")
    assert api.metric(f"kv_sagas_waiting{labels}") == 2
    assert api.metric(f"kv_tasks_unpolled_seconds{labels}") >= 5

    worker = HTTPWorker(shop)
    for _ in range(2):
        worker.claim("charges")
    assert queue()["last_poll_ms"] is not None and not queue()["lacks_workers"]


@pytest.mark.parametrize("is_converted", [False, True], ids=["unchanged", "converted"])
def test_waiting_sagas_survive_a_crash_and_a_restore(programs, port, is_converted):
    """A pinned keyspace in the target makes the restore change the IDs of the keyspaces."""
    with Cluster(programs, port + 50, size=1) as old, Cluster(programs, port + 60, size=1) as new:
        shop = Sagas(old.start_all())
        shop.run("put", "stock", 5)
        claimed = shop.start(RESERVE, PIVOT, OUTBOX)
        task = KvctlWorker(shop).claim("charges")
        unclaimed, signalled = shop.start(RESERVE, PIVOT), shop.start(RESERVE, APPROVE)
        steps = {claimed: "charge", unclaimed: "charge", signalled: "approve"}
        waits = {saga: shop.waiting(saga, step) for saga, step in steps.items()}
        old.stop_node(1, signal.SIGKILL)
        old.start_all()
        assert {saga: shop.get(saga)["waiting"] for saga in steps} == waits
        old.kvctl.run("backup", "create", old.folder / "backup")
        assert KvctlWorker(shop).report(task, "complete", RECEIPT) == "ok"
        assert shop.outcome(claimed) == "completed"

        shop = Sagas(new.start_all())
        if is_converted:
            new.kvctl.run("keyspace", "create", "cache", "--pinned")
        code, _, errors = new.kvctl.attempt("backup", "restore", old.folder / "backup")
        assert code == 0 and all(saga in errors for saga in steps), errors
        assert {saga: shop.get(saga)["waiting"] for saga in steps} == waits
        assert [row["sagas"] for row in new.kvctl.json("task", "ls")] == [2, 1]
        worker = KvctlWorker(shop)
        assert worker.signal(signalled, "approve", ANN) == "ok"
        assert shop.outcome(signalled) == "completed"
        # The old cluster may have delivered the task after the backup, so it needs a refund.
        assert worker.report(worker.claim("charges"), "fail") == "ok"
        refund = worker.claim("refunds")
        assert refund["undoes"] == f"{unclaimed}/2"
        assert worker.report(refund, "complete") == "ok"
        assert (shop.outcome(unclaimed), shop.run("get", "stock")) == ("compensated", "3")
