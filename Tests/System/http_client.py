"""A minimal HTTP client for a port on loopback. It uses no proxy and never retries."""

import json
import re
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPResponse, HTTPSConnection
from typing import Any

from System.credentials import PLAINTEXT, Credentials
from System.processes import WAIT_SECONDS, Failure

JSON = {"Content-Type": "application/json"}

Headers = dict[str, str]


@dataclass
class Reply:
    headers: HTTPMessage
    status: int
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass
class HTTPClient:
    """A request's `line` has the form "GET /path". A body that is a dictionary is sent as JSON."""

    port: int
    user: Credentials = PLAINTEXT

    def connect(self) -> HTTPConnection:
        host = self.user.host
        if not self.user.authority:
            return HTTPConnection(host, self.port, WAIT_SECONDS)
        return HTTPSConnection(host, self.port, timeout=WAIT_SECONDS, context=self.user.context)

    def open(
        self,
        line: str,
        body: Any = None,
        headers: Headers | None = None,
        connection: HTTPConnection | None = None,
    ) -> HTTPConnection:
        """Send a request, by default on a new connection, without reading the response."""
        connection, headers = connection or self.connect(), headers or {}
        if self.user.token:
            headers = {"Authorization": f"Bearer {self.user.token}", **headers}
        if isinstance(body, dict):
            body, headers = json.dumps(body).encode(), {**JSON, **headers}
        method, path = line.split(" ")
        connection.request(method, path, body, headers)
        return connection

    def send(self, line: str, body: Any = None, headers: Headers | None = None) -> Reply:
        with closing(self.open(line, body, headers)) as connection:
            return read_reply(connection)

    def get(self, path: str) -> Reply:
        return self.send(f"GET {path}")

    def metric(self, name: str) -> float:
        reply = self.get("/metrics")
        match = re.search(f"^{re.escape(name)} (.+)", reply.text, re.MULTILINE)
        if not match:
            raise Failure(f"/metrics responded with status {reply.status} and without {name}")
        return float(match[1])


def read_reply(connection: HTTPConnection) -> Reply:
    response = connection.getresponse()
    return Reply(response.headers, response.status, response.read())


def next_event(stream: HTTPResponse) -> tuple[str, Any]:
    """Return the ID and the data of the next event other than `progress`."""
    while True:
        fields = {}
        while line := stream.readline().decode().strip():
            name, _, value = line.partition(": ")
            fields[name] = value
        assert fields, "the stream has ended"
        if fields["event"] != "progress":
            return fields.get("id", ""), json.loads(fields["data"])
