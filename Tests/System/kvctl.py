"""Runs kvctl against a cluster."""

import json
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from System.credentials import PLAINTEXT, Credentials
from System.processes import STEP_SECONDS, attempt, run


@dataclass(frozen=True)
class Kvctl:
    """The kvctl of one build, with the flags that all of its commands share."""

    programs: Path
    endpoints: str
    user: Credentials = PLAINTEXT
    timeout: str = "30s"

    def using(self, **changes: Any) -> "Kvctl":
        return replace(self, **changes)

    def command(self, *words: object) -> list[object]:
        shared = ["--endpoints", self.endpoints, "--timeout", self.timeout, *self.user.flags]
        return [self.programs / "kvctl", *words, *shared]

    def attempt(self, *words: object) -> tuple[int, str, str]:
        """Return the exit code, the standard output and the standard error of a command."""
        return attempt(*self.command(*words))

    def run(self, *words: object, seconds: float = STEP_SECONDS) -> str:
        """Run a command that must succeed, and return its standard output."""
        return run(*self.command(*words), seconds=seconds)

    def json(self, *words: object) -> list[Any]:
        """Run a command that must succeed, and return its lines of JSON."""
        return [json.loads(line) for line in self.run(*words, "--output", "json").splitlines()]
