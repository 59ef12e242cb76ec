"""The loads that the generators run, and the figures that they report."""

import argparse
import os
import re
from base64 import b64encode
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from Benchmarks import sizes
from System.processes import Failure, attempt

COORDINATION_OPS = ("txn", "watch", "lock")
COORDINATION_LOADS = "txn:64,watch:1,lock:1"
ETCD_OPS = ("put", "get", "get-lease", *COORDINATION_OPS)
OPS = (*ETCD_OPS, "ap-put", "ap-get", "scan")
# The default of kvbench and etcdload.
DEFAULT_KEYS = 100_000
# Both generators accept this flag.
DISTINCT_VALUES = "--distinct-values"

Figures = dict[str, float]


@dataclass(frozen=True)
class Load:
    op: str
    clients: int
    connections: int
    # Further flags without their dashes, and the values of these flags.
    settings: tuple[tuple[str, object], ...] = ()
    pinned: bool = False

    def using(self, **settings: object) -> "Load":
        added = tuple((name.replace("_", "-"), value) for name, value in settings.items())
        return replace(self, settings=self.settings + added)

    @staticmethod
    def parse(text: str) -> "Load":
        match = re.fullmatch(r"([a-z-]+)(?::([1-9]\d{0,3})(?::([1-9]\d{0,2}))?)?", text)
        if not match or match[1] not in OPS:
            raise argparse.ArgumentTypeError(
                f"invalid load '{text}'; expected OP[:CLIENTS[:CONNECTIONS]], with at most 9999"
                f" clients and 999 connections, and one of the operations {', '.join(OPS)}"
            )
        clients = int(match[2] or 64)
        return Load(match[1], clients, min(clients, int(match[3] or 8)))

    @property
    def mode(self) -> str:
        if self.pinned or self.op in COORDINATION_OPS:
            return "pinned"
        return "ap" if self.op.startswith("ap-") else "cp"

    @property
    def reads(self) -> str:
        return "lease" if self.op.endswith("-lease") else "read-index"

    def flags(self, dashes: str, seconds: object, warmup: float) -> list[object]:
        """Return the flags that both load generators accept."""
        op = self.op.removeprefix("ap-").removesuffix("-lease")
        names = ("op", "clients", "conns", "seconds", "warmup")
        values = (op, self.clients, self.connections, seconds, warmup)
        # The generator of --etcdload may lack this flag.
        keys = {} if sizes.KEYS == DEFAULT_KEYS else {"keys": sizes.KEYS}
        flags = dict(zip(names, values)) | keys | dict(self.settings)
        return [word for name, value in flags.items() for word in (dashes + name, value)]


PUT, GET = Load("put", 64, 8), Load("get", 64, 8)


def offers_distinct_values(generator: Path | None) -> bool:
    _, output, errors = attempt(generator, "--help")
    return DISTINCT_VALUES.lstrip("-") in output + errors


def distinct_value(size: int) -> str:
    """Return a value that compresses like those of the generators."""
    return b64encode(os.urandom(size // 2))[: size // 2].decode().ljust(size, "v")


def figures(result: Any) -> Figures:
    """Select the figures from the JSON result of a load generator."""
    try:
        names = ["ops_per_s", "p50_us", "p99_us", "failed"]
        names += [name for name in ("ops", "max_us", "goodput_per_s") if name in result]
        return {name: float(result[name]) for name in names}
    except (ValueError, KeyError, TypeError):
        raise Failure(f"the load generator printed '{result}' instead of a result") from None
