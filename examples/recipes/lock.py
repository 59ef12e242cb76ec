"""Takes the next invoice number under a lock, and prints it. kvhttp.py explains the settings.

python3 examples/recipes/lock.py
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread

from kvhttp import Refused, Unavailable, call, urls

TTL_SECONDS = 10


def acquire(path: str, value: bytes | None) -> int:
    """Wait in the queue for as long as it takes, and return the fencing token."""
    place = "queue=true"
    while True:
        try:
            # The wait is short, so that the place outlasts a node that stops responding.
            reply = call(f"POST {path}?ttl={TTL_SECONDS}s&wait=2s&{place}", value, seconds=4)
            if "token" in reply:
                return int(reply["token"])
            place = f"ticket={reply['ticket']}"
        except Unavailable:
            time.sleep(0.2)
        except Refused as error:
            if error.code != "not_found" or place == "queue=true":
                raise
            place = "queue=true"


def renew(line: str, ended: Event) -> None:
    """Set `ended` if the lock is lost, or if no renewal is confirmed in time."""
    # A node reports a lock as held only while half of its time to live remains.
    valid_until, pause = time.monotonic() + TTL_SECONDS / 3, 0.0
    while not ended.wait(pause) and (sent := time.monotonic()) < valid_until:
        try:
            call(line, seconds=min(2, valid_until - sent))
            # A tenth of the time allows for the drift between clocks.
            valid_until, pause = sent + 0.9 * TTL_SECONDS, TTL_SECONDS / 3
        except Unavailable:
            pause = 0.1
        except Refused:
            break
    ended.set()


@contextmanager
def holding(path: str, value: bytes | None = None) -> Iterator[tuple[int, Event]]:
    """Hold a lock or a leadership. Yield its token, and an event that is set if it is lost."""
    token, ended = acquire(path, value), Event()
    Thread(target=renew, args=(f"PUT {path}?token={token}", ended), daemon=True).start()
    try:
        yield token, ended
    finally:
        ended.set()
        # If no node confirms the release, the lock expires.
        for _ in range(len(urls)):
            with suppress(Refused, Unavailable):
                call(f"DELETE {path}?token={token}")
                break


def main() -> None:
    with holding("locks/default/invoices") as (token, _):
        # This process can be paused until its lock has expired. The fenced read stops the writes of
        # earlier holders, and the fenced write fails if a later holder has read the number.
        fence = f"fence=invoices={token}"
        read = {"then": [{"get": {"key": "invoice"}}]}
        (found,) = call(f"POST txn/default?{fence}&fence_key=invoice", read)["results"]
        number = int(found["value"] or 0) + 1
        call(f"PUT kv/default/invoice?{fence}", b"%d" % number)
        print(number)


if __name__ == "__main__":
    main()
