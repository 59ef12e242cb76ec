"""A worker for one queue of checkout.json. It needs no package, and keeps no state.

    python3 worker.py charges|refunds

KV_URLS has the URLs of the nodes, separated by commas. The default is node 1 of deploy/cluster.
For a secure cluster, give https URLs, and set KV_TOKEN to a token and SSL_CERT_FILE to ca.crt.
PROVIDER_URL is the URL of provider.py.
"""

import json
import os
import sys
import time
from collections import deque
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

Object = dict[str, Any]
# The action (complete, fail or retry) and its body.
Report = tuple[str, Object]

PROVIDER = os.environ.get("PROVIDER_URL", "http://127.0.0.1:7409")
# A call to the provider times out well before the claim ends, so the worker needs no renewals.
PROVIDER_SECONDS, CLAIM_SECONDS = 10, 30
NETWORK_ERRORS = (OSError, HTTPException, ValueError)

nodes = deque(os.environ.get("KV_URLS", "http://127.0.0.2:8401").split(","))


def charge(task: Object) -> Report:
    """Every delivery of a task has the same key, so the provider charges at most once."""
    payment = post(f"{PROVIDER}/charge", {"key": task["key"], **task["input"]}, PROVIDER_SECONDS)
    if payment["state"] == "charged":
        return "complete", {"receipt": payment["receipt"]}
    return "fail", {"reason": f"the payment was {payment['state']}"}


def refund(task: Object) -> Report:
    """Cancel the charge's key, because the charge may have no receipt or still be in flight."""
    post(f"{PROVIDER}/cancel", {"key": task["undoes"]}, PROVIDER_SECONDS)
    return "complete", {}


HANDLERS = {"charges": charge, "refunds": refund}


class Refused(Exception):
    """The cluster has rejected a request, and repeating it would not help."""


def post(url: str, body: Object | None, seconds: float, token: str = "") -> Any:
    """Return the JSON of the response, or None if it has no body."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    data = None
    if body is not None:
        data = json.dumps(body).encode()
        headers["Content-Type"] = "application/json"
    with urlopen(Request(url, data, headers, method="POST"), timeout=seconds) as response:
        return json.loads(response.read() or "null")


def call_cluster(path: str, body: Object | None = None) -> Any:
    """Try the nodes in turn until one responds. Claims and reports are safe to repeat."""
    while True:
        try:
            try:
                return post(f"{nodes[0]}/v1/{path}", body, 30, os.environ.get("KV_TOKEN", ""))
            except HTTPError as error:
                problem = json.load(error)
                if problem["outcome"] == "rejected" and not problem["retryable"]:
                    raise Refused(problem["detail"]) from None
                raise
        except NETWORK_ERRORS as error:
            print(f"{nodes[0]} failed: {error}", file=sys.stderr)
            nodes.rotate()
            time.sleep(0.5)


def work(queue: str) -> None:
    while True:
        task = call_cluster(f"queues/default/{queue}/claim?wait=15s&ttl={CLAIM_SECONDS}s")
        if task is None:
            continue
        try:
            action, body = HANDLERS[queue](task)
        except NETWORK_ERRORS as error:
            # The call may have taken effect, so this is not a failure.
            action, body = "retry", {"reason": str(error)}
        try:
            call_cluster(f"tasks/{task['token']}/{action}", body)
            print(f"{task['key']!r}: {action} {json.dumps(body)}", flush=True)
        except Refused as refusal:
            # The task now belongs to another worker, or to its compensation.
            print(f"{task['key']!r}: {refusal}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in HANDLERS:
        sys.exit(__doc__)
    try:
        work(sys.argv[1])
    except Refused as refusal:
        sys.exit(f"cannot claim a task: {refusal}")
