"""The shop of docs/guides/data-modeling.md. kvhttp.py explains the settings.

python3 examples/recipes/shop.py buy ORDER USER ITEM
python3 examples/recipes/shop.py orders USER
python3 examples/recipes/shop.py audit
"""

import json
import sys
from urllib.parse import quote

from kvhttp import Refused, Unavailable, call
from update import Operations, update


def buy(order: str, user: str, item: str) -> None:
    """The order's ID makes it safe to repeat a purchase whose outcome is unknown."""

    def place(existing: str | None, price: str | None) -> Operations:
        if existing is not None:
            earlier = json.loads(existing)
            if (earlier["user"], earlier["item"]) != (user, item):
                sys.exit(f"order {order} is another purchase")
            return []
        if price is None:
            sys.exit(f"the shop does not sell {item}")
        record = json.dumps({"user": user, "item": item, "price": int(price)})
        return [
            {"add": {"key": f"item/{{{item}}}/stock", "delta": -1, "minimum": 0}},
            {"add": {"key": f"account/{{{user}}}", "delta": -int(price), "minimum": 0}},
            {"add": {"key": f"account/{{{item}}}/sales", "delta": int(price)}},
            {"put": {"key": f"order/{order}", "value": record}},
            {"put": {"key": f"by-user/{{{user}}}/{order}", "value": item}},
        ]

    update([f"order/{order}", f"item/{{{item}}}/price"], place)


def snapshot(prefix: str) -> dict[str, str]:
    page = call(f"GET kv/default?atomic=true&prefix={quote(prefix, safe='')}")
    return {record["key"].removeprefix(prefix): record["value"] for record in page["records"]}


def main() -> None:
    match sys.argv[1:]:
        case ["buy", order, user, item]:
            buy(order, user, item)
        case ["orders", user]:
            for order, item in snapshot(f"by-user/{{{user}}}/").items():
                print(order, item)
        case ["audit"]:
            print(sum(map(int, snapshot("account/").values())))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    try:
        main()
    except Refused as error:
        sys.exit(f"refused: {error}")
    except (Unavailable, TimeoutError) as error:
        sys.exit(f"{error}; run the same command again")
