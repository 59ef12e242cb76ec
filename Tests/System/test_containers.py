"""The settings of the image and of the Compose file, in private network namespaces.

The node serves on every kind of container network, and a removed node is not restarted in a loop.
The pod's memory limit covers the bounds in the manual.
"""

import json
import os
import platform
import re
import signal
import socket
import sys
import urllib.request
from pathlib import Path

import pytest

from System.namespaces import isolated_thread
from System.pods import COMPOSE_FILE, MANIFESTS, documents, image_in, instruction
from System.processes import ROOT, WAIT_SECONDS, Nodes, attempt, run
from System.tools import skip_outside_ci

pytestmark = [pytest.mark.pypi, pytest.mark.debian("curl", "iproute2")]

IPV4, IPV6 = "192.0.2.1", "2001:db8::1"

# Runs a command as on a kernel without IPv6. A seccomp filter fails socket(AF_INET6).
WITHOUT_IPV6 = """
import ctypes, errno, os, socket, struct, sys
LOAD, JUMP_IF_EQUAL, RETURN, FAIL, ALLOW = 0x20, 0x15, 0x06, 0x50000, 0x7FFF0000
PR_SET_SECCOMP, FILTER = 22, 2
steps = [
    (LOAD, 0, 0, 0), (JUMP_IF_EQUAL, 0, 3, int(sys.argv[1])),
    (LOAD, 0, 0, 16), (JUMP_IF_EQUAL, 0, 1, socket.AF_INET6),
    (RETURN, 0, 0, FAIL | errno.EAFNOSUPPORT), (RETURN, 0, 0, ALLOW),
]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = struct.pack("HP", len(steps), ctypes.addressof(code))
assert ctypes.CDLL(None).prctl(PR_SET_SECCOMP, FILTER, program) == 0
os.execvp(sys.argv[2], sys.argv[2:])
"""
SOCKET_CALLS = {"x86_64": 41, "aarch64": 198}


@pytest.fixture
def nodes():
    if os.geteuid() != 0:
        skip_outside_ci("namespaces need root")
    with isolated_thread(), Nodes() as nodes:
        nodes.wait_seconds = WAIT_SECONDS
        yield nodes


def in_image(programs: Path, settings: dict[str, str]) -> list[str]:
    """Return the prefix that gives a command the image's variables, without TLS."""
    variables = image_in(Path()).environment | {"KVNODE_PARTITIONS": "2"}
    variables |= {"KVNODE_INSECURE": "true"} | settings
    words = [f"{name}={value}" for name, value in variables.items() if "CERTS" not in name]
    return ["env", f"PATH={programs}:{os.environ['PATH']}", *words]


@pytest.mark.parametrize(
    ("network", "addresses"),
    [
        ("ipv4", [IPV4]),
        ("ipv6", [IPV6]),
        ("dual-stack", [IPV4, IPV6]),
        ("ipv6-disabled", [IPV4]),
        ("kernel-without-ipv6", [IPV4]),
    ],
)
def test_every_port_serves(programs, nodes, network, addresses):
    for address in addresses:
        run("ip", "address", "add", address, "dev", "lo")
    manifest = (MANIFESTS / "kvstore.yaml").read_text()
    optional = dict(re.findall(r'# (KVNODE_\w+): "?([^"\n]+)', manifest))
    image = in_image(programs, optional | {"KVNODE_DATA_DIR": str(nodes.folder / "data")})
    if network == "ipv6-disabled":
        run("sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6")
    if network == "kernel-without-ipv6":
        image = [sys.executable, "-c", WITHOUT_IPV6, str(SOCKET_CALLS[platform.machine()]), *image]
    nodes.start(*image, "kvnode", "--id", 1, ready="the cluster is ready")
    nodes.wait_until(lambda: run(*image, *json.loads(instruction("HEALTHCHECK").split("CMD")[1])))
    run(*image, "kvctl", "put", "greeting", "hello")
    http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for address in addresses:
        host = f"[{address}]" if ":" in address else address
        for path in ("livez", "readyz", "v1/kv/default/greeting"):
            http.open(f"http://{host}:8401/{path}", timeout=WAIT_SECONDS).close()
        assert run(*image, "kvctl", "get", "greeting", "--endpoints", f"{host}:7401") == "hello\n"
        with socket.create_connection((address, 9401), WAIT_SECONDS) as redis:
            redis.sendall(b"SET greeting hello\r\n")
            assert redis.recv(4096) == b"+OK\r\n"
        http.open(f"http://{host}:2379/v3/kv/range", b'{"key": "YQ=="}', WAIT_SECONDS).close()


def test_the_image_refuses_plaintext(programs, nodes):
    """Removing the setting for the certificates does not open the node."""
    data = nodes.folder / "data"
    image = in_image(programs, {"KVNODE_INSECURE": "false", "KVNODE_DATA_DIR": str(data)})
    code, _, errors = attempt(*image, "kvnode", "--id", 1, seconds=WAIT_SECONDS)
    assert code == 1 and "KVNODE_INSECURE=true" in errors and not data.exists(), errors


def test_no_deployment_is_insecure():
    files = [*MANIFESTS.iterdir(), *COMPOSE_FILE.parent.iterdir(), *ROOT.glob("deploy/debian/kv*")]
    assert not [path for path in files if re.search(r"(?im)^[^#\n]*insecure", path.read_text())]
    services = documents(COMPOSE_FILE.read_text())[0]["services"].values()
    ports = [port for service in services for port in service.get("ports", [])]
    assert ports and all(port.startswith("127.0.0.1:") for port in ports)


def test_compose_survives_a_reboot():
    """Docker applies `on-failure` only to an exit, and not when its daemon starts."""
    services = documents(COMPOSE_FILE.read_text())[0]["services"]
    del services["certs"]
    assert {service["restart"] for service in services.values()} == {"unless-stopped"}


def test_a_removed_node_is_restarted_only_once(programs, nodes):
    settings = documents(COMPOSE_FILE.read_text())[0]["x-node"]["environment"]

    def node(number: int, settings: dict[str, str]) -> list[object]:
        address = f"127.0.0.1:740{number}"
        flags = ["--id", number, "--listen", address, "--peers", f"{number}={address}"]
        flags += ["--http", f"127.0.0.1:840{number}", "--data-dir", nodes.folder / str(number)]
        join = ["--join", "127.0.0.1:7401"] if number > 1 else ["--replication", 1]
        return [*in_image(programs, settings), "kvnode", *flags, *join]

    nodes.start(*node(1, settings), ready="the cluster is ready")
    removed = nodes.start(*node(2, settings), ready="the cluster is ready")
    run(programs / "kvctl", "moves", "--wait", "60s")
    run(programs / "kvctl", "members", "remove", 2)
    assert removed.wait(2 * WAIT_SECONDS) == 0
    nodes.processes.remove(removed)

    code, _, errors = attempt(*node(2, {}), seconds=WAIT_SECONDS)
    assert code == 1 and "was fenced during an earlier run" in errors, errors
    restarted = nodes.start(*node(2, settings), ready="waiting for a stop signal")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", 8402))
    restarted.send_signal(signal.SIGTERM)
    assert restarted.wait(WAIT_SECONDS) == 0
    nodes.processes.remove(restarted)


def test_the_memory_limit_covers_the_documented_bounds():
    objects = {item["kind"]: item for item in documents((MANIFESTS / "kvstore.yaml").read_text())}
    share = 1 - int(objects["ConfigMap"]["data"]["KVNODE_CACHE_PERCENT"]) / 100
    page = (ROOT / "docs/operating/capacity-planning.md").read_text().replace(",", "")
    bounds = re.findall(r"(?m)^\| .* \| (\d+) \| (Every node|Redis|Lua scripts) \|$", page)
    limits = re.findall(r"(?m)^\| With.* \| (\d+) \| (\d+) \|$", page)
    total = 0
    for use, (listed, limit) in zip(("Every node", "Redis", "Lua scripts"), limits, strict=True):
        total += sum(int(size) for size, applies_to in bounds if applies_to == use)
        assert int(listed) == total
        assert total + 256 <= int(limit) * 1024 * share
    with_caches = int(bounds[0][0]) + 2 * 32
    assert f"add up to {with_caches} MiB" in (ROOT / "docs/reference/limits.md").read_text()
    resources = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["resources"]
    assert resources["requests"]["memory"] == resources["limits"]["memory"] == f"{limits[0][1]}Gi"
