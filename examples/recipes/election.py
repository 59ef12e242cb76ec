"""Campaigns with VALUE until Ctrl-C, or prints each leader. kvhttp.py explains the settings.

python3 examples/recipes/election.py NAME [VALUE]
"""

import sys
from contextlib import suppress
from urllib.parse import quote

from kvhttp import events
from lock import holding


def campaign(name: str, value: str) -> None:
    while True:
        with holding(f"elections/default/{name}", value.encode()) as (token, lost):
            print("leading with token", token, flush=True)
            # The leader's work belongs here. Its writes pass fence=NAME=TOKEN.
            lost.wait()
        print("no longer leading", flush=True)


def observe(name: str) -> None:
    """After a reconnection, the current leader is printed again."""
    for event in events(f"leaders/default/{name}"):
        if event["event"] != "progress":
            print(event["event"], repr(event.get("value")), flush=True)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        match sys.argv[1:]:
            case [name, value]:
                campaign(quote(name, safe=""), value)
            case [name]:
                observe(quote(name, safe=""))
            case _:
                sys.exit(__doc__)
