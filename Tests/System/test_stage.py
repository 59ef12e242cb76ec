"""The ports that `jepsen-lite stage` opens for applications are behind its faults."""

import base64
import json
from contextlib import closing
from http.client import HTTPConnection

from System.processes import HOST, WAIT_SECONDS, Nodes, attempt, seconds_until
from System.resp import RESPClient

PORTS = 30
KEY = base64.b64encode(b"k").decode()


def accepts_write(protocol, port):
    if protocol == "REDIS":
        with RESPClient(port) as client:
            return client.call("SET", "k", "v") == "OK"
    with closing(HTTPConnection(HOST, port, timeout=WAIT_SECONDS)) as connection:
        if protocol == "HTTP":
            connection.request("PUT", "/v1/kv/default/k", "v")
        else:
            connection.request("POST", "/v3/kv/put", json.dumps({"key": KEY, "value": KEY}))
        return connection.getresponse().status < 300


def test_application_ports(programs, port):
    first, protocols = port, ("HTTP", "REDIS", "ETCD")
    command = (programs / "jepsen-lite", "stage", "--first-port", first)
    with Nodes() as nodes:
        out = nodes.folder / "stage"
        stage = nodes.start(*command, "--http", "--redis", "--etcd", "--out", out, ready="'quit'")
        orders = out / "orders"
        seconds_until(orders.is_fifo, "the pipe")
        lines = (out / "addresses").read_text().split()
        ports = {line.split("=")[0]: int(line.split(":")[1]) for line in lines}
        assert sorted(ports.values()) == list(range(first + PORTS - 9, first + PORTS))

        def wait_for(node, is_served):
            for name in protocols:
                seconds_until(
                    lambda name=name: accepts_write(name, ports[f"{node}_{name}"]) == is_served,
                    f"{node}_{name} to be {'served' if is_served else 'refused'}",
                )

        wait_for("N3", True)
        orders.write_text("cut n3\n")
        wait_for("N3", False)
        wait_for("N1", True)
        orders.write_text("heal\n")
        wait_for("N3", True)
        code, _, errors = attempt(*command, "--out", nodes.folder / "second")
        assert code == 4
        assert f"port {first} is in use" in errors
        orders.write_text("quit\n")
        assert stage.wait(WAIT_SECONDS) == 0
