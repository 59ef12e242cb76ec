"""The HTTP client of the recipes. It needs no package.

KV_URLS has the URLs of the nodes, separated by commas. The default is node 1 of deploy/quickstart.
For a secure cluster, give https URLs, and set KV_TOKEN to a token and SSL_CERT_FILE to ca.crt.
"""

import json
import os
import time
from collections import deque
from collections.abc import Iterator
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

urls = deque(os.environ.get("KV_URLS", "http://127.0.0.2:8401").split(","))


class Refused(Exception):
    """The request had no effect, and repeating it would not help."""

    def __init__(self, problem: dict[str, Any]) -> None:
        super().__init__(problem["detail"])
        self.code = problem["code"]


class Unavailable(Exception):
    """The request may have taken effect. The next request goes to another node."""


def failure(problem: dict[str, Any]) -> Exception:
    if problem["outcome"] == "rejected" and not problem["retryable"]:
        return Refused(problem)
    urls.rotate()
    return Unavailable(problem["detail"])


def lines(
    line: str, body: bytes | None, headers: dict[str, str], seconds: float
) -> Iterator[bytes]:
    """Send a request such as "GET kv/default/k", and yield the complete lines of the response."""
    method, path = line.split(" ")
    if token := os.environ.get("KV_TOKEN"):
        headers = {**headers, "Authorization": f"Bearer {token}"}
    try:
        try:
            request = Request(f"{urls[0]}/v1/{path}", body, headers, method=method)
            with urlopen(request, timeout=seconds) as response:
                yield from (text for text in response if text.endswith(b"\n"))
        except HTTPError as error:
            raise failure(json.load(error)) from None
    except (OSError, HTTPException, ValueError) as error:
        urls.rotate()
        raise Unavailable(error) from None


def call(line: str, body: bytes | dict[str, Any] | None = None, seconds: float = 10) -> Any:
    """Return the JSON of the response. A body that is a dictionary is sent as JSON."""
    headers = {}
    if isinstance(body, dict):
        body, headers = json.dumps(body).encode(), {"Content-Type": "application/json"}
    for text in list(lines(line, body, headers, seconds)):
        return json.loads(text)
    raise Unavailable("the response is incomplete")


def events(path: str) -> Iterator[dict[str, Any]]:
    """Yield the events of a stream. After a failure, continue on another node."""
    headers: dict[str, str] = {}
    while True:
        try:
            fields = {}
            # An idle stream has an event at least every 10 s.
            for text in lines(f"GET {path}", None, dict(headers), seconds=30):
                name, _, value = text.decode().rstrip("\n").partition(": ")
                if name:
                    fields[name] = value
                    continue
                if fields["event"] == "error":
                    raise failure(json.loads(fields["data"]))
                yield json.loads(fields["data"])
                if "id" in fields:
                    headers["Last-Event-ID"] = fields["id"]
        except Unavailable:
            pass
        time.sleep(0.2)
