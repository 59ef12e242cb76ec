"""The templates from which test_valkey.py makes random commands.

To add commands, derive a class from `Family`, and list it in `FAMILIES` in test_valkey.py.
"""

import random
from collections.abc import Sequence
from functools import cache

from System.resp import RawReply, RESPClient

Request = list[bytes]

# All families use these keys, so their types change often.
KEYS = [*b"a b c ab abc user:1 user:2 {t}x [a] a*".split(), b"\xff\x00\r\n", b"k" * 4096]
INTEGERS = [0, 1, -1, 2, 7, -40, 1000, 2**31, 2**63 - 1, 2**63 - 2, -(2**63), 1 - 2**63]
NOT_INTEGERS = [b"", b" 1", b"1 ", b"+1", b"-0", b"01", b"1.0", b"x", b"%d" % 2**63]
FLOATS = b"""0.1 -0.1 10.5 5.0e3 .5 1. +2 -0.0 1e-17 5e-18 1e30 0x1.8p1 0X.8 1e4932 -1e4932 1e4933
    1e-4940 1e-4960 0e99999 3.814697265625e-6 18446744073709551617 inf -Infinity nan 1e 0x . -"""
TEXTS = [b"", b"v", b"w", b"hello world", b"\x00\xff\r\n", b"long" * 200]

# Each type also has keys that other families seldom use, so that its collections can grow.
TYPED_KEYS = {
    kind: [b"%s:%d" % (kind.encode(), number) for number in range(3)]
    for kind in ("hash", "list", "set", "zset", "stream")
}
ALL_TYPED_KEYS = [key for keys in TYPED_KEYS.values() for key in keys]


@cache
def templates(text: str) -> list[str]:
    return [part.strip() for line in text.strip().splitlines() for part in line.split("|")]


def words(*values: object) -> Request:
    return [value if isinstance(value, bytes) else str(value).encode() for value in values]


class Family:
    """A group of commands.

    In a template, an upper-case word is a method that returns arguments. A word that ends in `?` is
    optional, and one that ends in `+` is repeated.
    """

    TEMPLATES = ""
    # These commands are never part of a pipeline or a transaction, so `agree` can query Valkey.
    SOLITARY = ""
    # The family's share of the commands.
    WEIGHT = 2
    # The entry of `TYPED_KEYS` that `key` prefers.
    KIND = ""

    def __init__(self, source: random.Random) -> None:
        self.random = source

    def command(self) -> Request:
        request = self.expand(*templates(self.TEMPLATES))
        if self.chance(0.03):
            return request[:-1] if len(request) > 1 and self.chance(0.6) else [*request, b"junk"]
        return request

    def agree(self, valkey: RESPClient, request: Request, ours: RawReply, theirs: RawReply) -> bool:
        """Return whether this family allows the difference between two replies of the same type."""
        return False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, choices: Sequence[object]) -> Request:
        return words(self.random.choice(choices))

    def expand(self, *choices: str) -> Request:
        result = []
        for word in self.random.choice(choices).split():
            counts = {"?": (0, 1), "+": (1, 3)}.get(word[-1], (1, 1))
            name = word.rstrip("?+")
            for _ in range(self.random.randint(*counts)):
                if name.isupper():
                    result += getattr(self, name.lower())()
                else:
                    result += self.pick([name, name.upper(), name.title()])
        return result

    def key(self) -> Request:
        if self.KIND and self.chance(0.8):
            return self.pick(TYPED_KEYS[self.KIND])
        return self.pick(ALL_TYPED_KEYS if self.chance(0.04) else KEYS)

    def counted_keys(self) -> Request:
        keys = self.expand("KEY+")
        return (self.pick([0, -1, 99, "x"]) if self.chance(0.1) else words(len(keys))) + keys

    def integer(self) -> Request:
        return self.pick(NOT_INTEGERS if self.chance(0.1) else INTEGERS)

    def number(self) -> Request:
        if self.chance(0.4):
            return self.pick(FLOATS.split()) if self.chance(0.8) else self.integer()
        digits = self.random.randint(-(10**25), 10**25) // 10 ** self.random.randint(0, 24)
        return words(f"{digits}e{self.random.randint(-30, 5)}")

    def value(self) -> Request:
        return self.pick(TEXTS) if self.chance(0.6) else self.expand("INTEGER", "NUMBER")

    def index(self) -> Request:
        return self.integer() if self.chance(0.2) else self.pick(range(-14, 14))

    def offset(self) -> Request:
        return self.pick([*range(-1, 14), 2000, "x"])

    def pattern(self) -> Request:
        parts = ["*", "*", "*", "?", "a", "b", "user:", "[a-c]", "[^a]", *"[]^-\\"]
        return words("".join(self.random.choices(parts, k=self.random.randint(1, 4))))
