"""Takes the next invoice number under a lock, and prints it. kvhttp.py explains the settings.

python3 examples/recipes/lock.py
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread, Timer

from kvhttp import Refused, Unavailable, call, urls

TTL_SECONDS = 10
# The rest of a time to live allows for the drift between clocks.
USABLE = 0.9


def acquire(path: str, value: bytes | None) -> tuple[int, float]:
    """Wait in the queue for as long as it takes. Return the fencing token and its deadline."""
    # The first request does not wait, so only a request with a ticket can lose its place.
    place = "queue=true"
    while True:
        try:
            sent = time.monotonic()
            reply = call(f"POST {path}?ttl={TTL_SECONDS}s&{place}", value, seconds=4)
            if "token" in reply:
                return int(reply["token"]), sent + USABLE * reply["ttl_ms"] / 1000
            # The wait is short, so that the place outlasts a node that stops responding.
            place = f"ticket={reply['ticket']}&wait=2s"
        except Unavailable:
            pass
        except Refused as error:
            if error.code != "not_found" or place == "queue=true":
                raise
            place = "queue=true"
        # A busy node responds without waiting.
        time.sleep(max(0, sent + 0.2 - time.monotonic()))


def renew(line: str, valid_until: float, ended: Event) -> None:
    """Set `ended` if the lock is lost, or if no renewal is confirmed before its deadline."""
    pause = 0.0
    while not ended.is_set():
        # A slow response can outlast the timeout of its socket, so a timer enforces the deadline.
        alarm = Timer(valid_until - time.monotonic(), ended.set)
        alarm.start()
        try:
            if not ended.wait(pause):
                sent = time.monotonic()
                call(line, seconds=2)
                valid_until, pause = sent + USABLE * TTL_SECONDS, TTL_SECONDS / 3
        except Unavailable:
            pause = 0.1
        except Refused:
            ended.set()
        alarm.cancel()


@contextmanager
def holding(path: str, value: bytes | None = None) -> Iterator[tuple[int, Event]]:
    """Hold a lock or a leadership. Yield its token, and an event that is set if it is lost."""
    (token, valid_until), ended = acquire(path, value), Event()
    if time.monotonic() >= valid_until:
        ended.set()
    line = f"PUT {path}?token={token}"
    Thread(target=renew, args=(line, valid_until, ended), daemon=True).start()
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
