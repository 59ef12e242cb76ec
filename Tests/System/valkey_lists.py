"""The commands on lists and streams for test_valkey.py."""

from System.valkey_templates import NOT_INTEGERS, Family, Request, templates, words

# The long elements need rows of their own, and a few of the medium ones fill a page.
ELEMENTS = [b"a", b"b", b"c", b"", b"1", b"\x00\xff\r\n", b"m" * 100, b"long" * 200]
# Outside a transaction, each of these can wait for one tick of Valkey's timer.
BLOCKING_POPS = """
    blpop KEY+ TIMEOUT | brpop KEY+ TIMEOUT | blmove KEY KEY END END TIMEOUT
    brpoplpush KEY KEY TIMEOUT | blmpop TIMEOUT COUNTED_KEYS END COUNT?
"""
LARGEST = 2**64 - 1
UNUSUAL_IDS = [
    *b"0 0-0 0-1 - + x 1- -1 1-2-3 1--1 +1 01-+2 1-* 0-* *-1 -* 1-1-* $ > (".split(),
    *("", " 1", "1 ", "1-\t2", "0" * 127, "0" * 128, LARGEST, LARGEST + 1),
    *(f"{LARGEST}-{LARGEST}", f"5-{LARGEST}"),
]


class Sequences(Family):
    """The arguments that both types share."""

    def element(self) -> Request:
        return self.pick(ELEMENTS)

    def count(self) -> Request:
        return self.expand("count", "junk") if self.chance(0.1) else self.expand("count INDEX")


class Lists(Sequences):
    KIND = "list"
    # Valkey truncates the index of LSET to 32 bits in small lists, so it gets no large ones.
    TEMPLATES = """
        lpush KEY ELEMENT+ | rpush KEY ELEMENT+ | lpush KEY MANY | rpush KEY MANY | llen KEY
        lpushx KEY ELEMENT+ | rpushx KEY ELEMENT+ | lpop KEY INDEX? | rpop KEY INDEX? | del KEY
        lindex KEY INDEX | lset KEY OFFSET ELEMENT | linsert KEY SIDE ELEMENT ELEMENT
        lrange KEY INDEX INDEX | lrange KEY 0 -1 | lrem KEY INDEX ELEMENT | ltrim KEY INDEX INDEX
        lpos KEY ELEMENT | lpos KEY ELEMENT SEARCH_OPTION+ | lmove KEY KEY END END
        rpoplpush KEY KEY | lmpop COUNTED_KEYS END COUNT? COUNT? | BLOCKING_POP
    """

    def many(self) -> Request:
        return self.random.choices(ELEMENTS, k=self.random.choice([5, 20, 80]))

    def side(self) -> Request:
        return self.expand("junk") if self.chance(0.05) else self.expand("before", "after")

    def end(self) -> Request:
        return self.expand("junk") if self.chance(0.05) else self.expand("left", "right")

    def search_option(self) -> Request:
        return self.expand("rank INDEX", "maxlen INDEX", "count 0", "COUNT")

    def blocking_pop(self) -> Request:
        return self.expand(*templates(BLOCKING_POPS))

    def timeout(self) -> Request:
        invalid = ["", "x", " 1", -1, "-0.01", "nan", "inf", "-inf", "1e16", "1e5000"]
        return self.pick(invalid if self.chance(0.2) else ["0.001", "1e-9", "0x1p-10"])


class Streams(Sequences):
    """No ID depends on the clock, and no approximate trim has an effect."""

    KIND = "stream"
    WEIGHT = 1
    TEMPLATES = """
        xadd KEY NEW_ID FIELD | xadd KEY NEW_ID FIELD | xadd KEY NEW_ID FIELD+ | xlen KEY
        xadd KEY nomkstream? TRIM? TRIM? NEW_ID FIELD | xdel KEY ID+ | xtrim KEY TRIM TRIM?
        xrange KEY BOUND BOUND COUNT? | xrevrange KEY BOUND BOUND COUNT? | xrange KEY - MAXIMUM
        xread COUNT? READ_OPTION? streams POSITIONS | xread COUNT? streams POSITIONS | del KEY
    """
    milliseconds = 20

    def field(self) -> Request:
        return self.element() + self.element()

    def maximum(self) -> Request:
        return [b"+"]

    def id(self) -> Request:
        if self.chance(0.15):
            return self.pick(UNUSUAL_IDS)
        recent = self.milliseconds - self.random.randrange(20)
        return self.pick([recent, f"{recent}-{self.random.randrange(3)}"])

    def new_id(self) -> Request:
        if self.chance(0.05):
            return self.id()
        self.milliseconds += self.chance(0.4)
        return words(f"{self.milliseconds}{self.random.choice(['', '-*', '-*', '-1', '-2'])}")

    def bound(self) -> Request:
        (text,) = self.pick("-+") if self.chance(0.4) else self.id()
        return [b"(" + text if self.chance(0.2) else text]

    def trim(self) -> Request:
        if self.chance(0.2):
            return self.expand("maxlen ~ 999999", "minid ~ 0 limit INDEX", "limit INDEX", "maxlen")
        return self.expand("maxlen INDEX", "maxlen = INDEX", "minid ID", "minid = ID")

    def read_option(self) -> Request:
        if self.chance(0.3):
            return self.expand("noack", "group a b", "junk")
        return [b"block", *self.pick([1, 1, -1, 2**63 - 1, *NOT_INTEGERS[:3]])]

    def positions(self) -> Request:
        keys = self.expand("KEY+")
        return keys + [id for _ in keys for id in self.expand("ID", "ID", "0", "$", "MAXIMUM")]
