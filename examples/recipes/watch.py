"""Prints the records with a prefix, and then each change once. kvhttp.py explains the settings.

python3 examples/recipes/watch.py PREFIX
"""

import sys
from contextlib import suppress
from urllib.parse import quote

from kvhttp import Refused, events


def follow(prefix: str) -> None:
    while True:
        try:
            # After a reconnection, Last-Event-ID takes precedence over `initial`.
            for event in events(f"watch/default?initial=true&prefix={quote(prefix, safe='')}"):
                if "key" in event:
                    print(event["event"], repr(event["key"]), repr(event.get("value")), flush=True)
        except Refused as error:
            if error.code != "out_of_range":
                raise
            # The cluster no longer has the missed changes. A cache must now drop its records.
            print("reset", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with suppress(KeyboardInterrupt):
        follow(sys.argv[1])
