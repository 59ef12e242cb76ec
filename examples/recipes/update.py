"""Reads, modifies and writes several keys atomically. shop.py shows how to use it."""

import random
import time
from collections.abc import Callable
from typing import Any

from kvhttp import call

Operations = list[dict[str, Any]]


def update(keys: list[str], change: Callable[..., Operations], seconds: float = 30) -> None:
    """Pass the text values of `keys` to `change`, and commit the operations that it returns.

    A missing key has the value None. After a conflict, `change` runs again. After `Unavailable`,
    it does not, because the commit may have taken effect.
    """
    deadline, pause = time.monotonic() + seconds, 0.004
    while time.monotonic() < deadline:
        # With a snapshot, `change` can also trust the values if it raises or writes nothing.
        records = call("POST batch-get/default?atomic=true", {"keys": keys})["records"]
        operations = change(*(record["value"] for record in records))
        unchanged = [{"key": r["key"], "version": r.get("version", 0)} for r in records]
        transaction = {"compare": unchanged, "then": operations}
        if not operations or call("POST txn/default", transaction)["succeeded"]:
            return
        time.sleep(random.uniform(0, pause))
        pause = min(2 * pause, 0.2)
    raise TimeoutError("other clients changed the keys during every attempt; nothing was changed")
