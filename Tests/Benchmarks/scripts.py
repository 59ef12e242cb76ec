"""Encodes the requests that `etcdload -op script` replays."""

import json
import random
from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from Benchmarks.loads import Load
from System.processes import HOST
from System.resp import encode

# The clients together repeat at most this many operations, or this many bytes of requests.
OPERATIONS, REQUEST_BYTES = 50_000, 8 << 20
GRPC_CONNECTIONS = 9


@dataclass
class Request:
    protocol: str
    data: bytes
    method: str = ""
    commands: int = 0
    writes: bool = False


@dataclass
class Caller:
    """The client that an operation is generated for."""

    number: int
    random: random.Random


Operation = Callable[[Caller], list[Request]]
# A number and a value of a protobuf message.
Field = tuple[int, int | str | bytes]


def resp(*commands: Sequence[object], writes: bool = False) -> Request:
    data = b"".join(encode(*words) for words in commands)
    return Request("resp", data, commands=len(commands), writes=writes)


def http(line: str, body: object = "") -> Request:
    """A body that is not a string is sent as JSON."""
    head = f"{line} HTTP/1.1\r\nHost: {HOST}\r\n"
    if not isinstance(body, str):
        head, body = head + "Content-Type: application/json\r\n", json.dumps(body)
    return Request("http", f"{head}Content-Length: {len(body.encode())}\r\n\r\n{body}".encode())


def varint(number: int) -> bytes:
    rest, low = divmod(number, 128)
    return bytes([low | 128]) + varint(rest) if rest else bytes([low])


def message(*fields: Field) -> bytes:
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts += [varint(8 * number), varint(value)]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [varint(8 * number + 2), varint(len(data)), data]
    return b"".join(parts)


def grpc(method: str, *fields: Field, package: str = "etcdserverpb") -> Request:
    return Request("grpc", message(*fields), method=f"/{package}.{method}")


def write_script(
    path: Path, operation: Operation, clients: int, least_bytes: int, watchers: int = 0
) -> Load:
    """Return the load that replays the file. Equal arguments select the same keys."""
    lists: list[list[list[Request]]] = []
    for number in range(clients):
        caller, size = Caller(number, random.Random(number)), 0
        own: list[list[Request]] = []
        lists.append(own)
        while not own or (len(own) * clients < OPERATIONS and size * clients < REQUEST_BYTES):
            own.append(operation(caller))
            size += sum(len(request.data) for request in own[-1])

    def as_json(value: Request | bytes) -> object:
        return b64encode(value).decode() if isinstance(value, bytes) else asdict(value)

    script = {"leastBytes": least_bytes, "clients": lists, "watchers": watchers}
    path.write_text(json.dumps(script, default=as_json))
    protocol = lists[0][0][0].protocol
    connections = min(clients, GRPC_CONNECTIONS) if protocol == "grpc" else clients
    return Load("script", clients, connections).using(script=path, protocol=protocol)
