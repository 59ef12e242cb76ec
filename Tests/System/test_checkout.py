"""The checkout in examples/checkout leaves the provider's ledger consistent with its sagas.

A completed checkout is charged once, and a compensated one has no net charge, although a node or
the provider is down, or a worker's call arrives after its compensation.
"""

import json
import signal
import socket
import sys
from collections.abc import Iterator
from contextlib import closing

import pytest

from System.cluster import HTTP, Cluster
from System.http_client import HTTPClient
from System.processes import HOST, ROOT, WAIT_SECONDS, Nodes, seconds_until
from System.sagas import KvctlWorker, Sagas

EXAMPLE = ROOT / "examples/checkout"


class Shop(Nodes):
    """The example's processes."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster, self.sagas = cluster, Sagas(cluster)
        self.provider = HTTPClient(self.reserve_port())

    def start_provider(self) -> None:
        self.start(sys.executable, EXAMPLE / "provider.py", self.provider.port, ready="listens")

    def start_worker(self, queue: str, provider_port: int | None = None) -> None:
        urls = ",".join(f"http://{self.cluster.address(node, HTTP)}" for node in self.cluster.ids)
        provider = f"http://{HOST}:{provider_port or self.provider.port}"
        settings = ["no_proxy=*", f"KV_URLS={urls}", f"PROVIDER_URL={provider}"]
        self.start("env", *settings, sys.executable, EXAMPLE / "worker.py", queue)

    def order(self, name: str, card: str = "visa") -> None:
        inputs = [f"id={name}", "item=tea", f"card={card}", "price=20"]
        self.cluster.kvctl.run("saga", "start", EXAMPLE / "checkout.json", *inputs, "--id", name)

    def payments(self) -> dict[str, str]:
        return {key: found["state"] for key, found in self.provider.get("/ledger").json.items()}


@pytest.fixture
def cluster(programs, port) -> Iterator[Cluster]:
    with Cluster(programs, port, has_http=True, flags=["--http-api"]) as three:
        three.start_all().kvctl.run("put", "stock/tea", 5)
        yield three


@pytest.fixture
def shop(cluster) -> Iterator[Shop]:
    with Shop(cluster) as processes:
        yield processes


def test_checkouts_outlast_the_provider_and_a_node(cluster, shop):
    """The workers start on node 1, which is killed, and before the provider."""
    sagas, warehouse = shop.sagas, KvctlWorker(shop.sagas)
    shop.start_worker("charges")
    shop.start_worker("refunds")
    cluster.stop_node(1, signal.SIGKILL)
    shop.order("shipped")
    seconds_until(lambda: "last_error" in sagas.waiting("shipped", "charge"), "a failed call")
    shop.start_provider()
    shop.order("broken")
    shop.order("declined", card="expired")
    for name in ("shipped", "broken"):
        sagas.waiting(name, "ship")
    assert warehouse.signal("shipped", "ship", {"parcel": "p1"}) == "ok"
    assert warehouse.signal("broken", "ship", None, fails=True) == "ok"

    outcomes = [sagas.outcome(name) for name in ("shipped", "broken", "declined")]
    assert outcomes == ["completed", "compensated", "compensated"]
    expected = {"shipped/2": "charged", "broken/2": "refunded", "declined/2": "declined"}
    assert shop.payments() == expected
    receipt = shop.provider.get("/ledger").json["shipped/2"]["receipt"]
    (event,) = cluster.kvctl.json("scan", "outbox/")
    assert json.loads(event["value"]) == {"item": "tea", "receipt": receipt, "parcel": "p1"}
    assert sagas.run("get", "stock/tea") == "4"


def test_a_call_that_arrives_after_its_compensation_leaves_no_charge(cluster, shop):
    """The test holds the worker's call to the provider, and delivers it after the saga's end."""
    shop.start_provider()
    shop.start_worker("refunds")
    with socket.create_server((HOST, 0)) as link:
        link.settimeout(WAIT_SECONDS)
        shop.start_worker("charges", link.getsockname()[1])
        shop.order("late")
        with closing(link.accept()[0]) as call, call.makefile("rb") as stream:
            request = b""
            while not request.endswith(b"}"):
                part = stream.read1()
                assert part, "the request is incomplete"
                request += part
            cluster.kvctl.run("saga", "abort", "late")
    assert shop.sagas.outcome("late") == "compensated"

    with socket.create_connection((HOST, shop.provider.port), WAIT_SECONDS) as late:
        late.sendall(request)
        assert b'{"state": "cancelled"}' in late.makefile("rb").read()
    assert shop.payments() == {"late/2": "cancelled"}
    assert shop.sagas.run("get", "stock/tea") == "5"


def test_a_worker_that_resumes_after_its_compensation_leaves_no_charge(cluster, shop):
    paused = KvctlWorker(shop.sagas)
    shop.start_provider()
    shop.start_worker("refunds")
    shop.order("paused")
    task = paused.claim("charges", ttl="100ms")
    cluster.kvctl.run("saga", "abort", "paused")
    assert shop.sagas.outcome("paused") == "compensated"

    payment = shop.provider.send("POST /charge", {"key": task["key"], **task["input"]}).json
    assert payment == {"state": "cancelled"} and shop.payments() == {"paused/2": "cancelled"}
    assert paused.report(task, "complete", {"receipt": "r1"}) == "refused"
    assert shop.sagas.outcome("paused") == "compensated"
