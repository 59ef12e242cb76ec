"""Starts sagas and serves their tasks and signals, through kvctl or the HTTP API."""

import itertools
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from System.cluster import Cluster
from System.processes import WAIT_SECONDS, require, seconds_until

Step = dict[str, Any]

numbers = itertools.count(1)


@dataclass
class Sagas:
    """The sagas of one keyspace, which has its own queues."""

    cluster: Cluster
    keyspace: str = "default"

    def file(self, *steps: Step, inputs: tuple[str, ...] = ()) -> Path:
        path = self.cluster.folder / f"saga-{next(numbers)}.json"
        definition = {"name": "order", "keyspace": self.keyspace, "inputs": inputs, "steps": steps}
        path.write_text(json.dumps(definition))
        return path

    def start(self, *steps: Step, **inputs: str) -> str:
        path = self.file(*steps, inputs=tuple(inputs))
        words = [f"{name}={value}" for name, value in inputs.items()]
        return self.cluster.kvctl.run("saga", "start", path, *words).strip()

    def get(self, saga: str) -> Any:
        return self.cluster.kvctl.json("saga", "get", saga)[0]

    def waiting(self, saga: str, step: str) -> Any:
        """Return the saga's field `waiting` once it has reached the step."""
        seconds_until(lambda: self.get(saga).get("waiting", {}).get("step") == step, step)
        return self.get(saga)["waiting"]

    def outcome(self, saga: str) -> str:
        """Return the state in which the saga ends or gets stuck."""
        final = ("completed", "compensated", "resolved", "stuck")
        seconds_until(lambda: self.get(saga)["state"] in final, f"the end of {saga}")
        return str(self.get(saga)["state"])

    def run(self, *words: object) -> str:
        """Run a kvctl command in the keyspace."""
        return self.cluster.kvctl.run(*words, "-k", self.keyspace).removesuffix("\n")

    def code(self, *words: object) -> int:
        return self.cluster.kvctl.attempt(*words, "-k", self.keyspace)[0]


class KvctlWorker:
    """Reports and signals return "ok", "refused", "invalid" or "absent"."""

    def __init__(self, sagas: Sagas) -> None:
        self.sagas = sagas

    def claim(self, queue: str, ttl: str = "1h") -> Any:
        wait = f"{WAIT_SECONDS}s"
        return json.loads(self.sagas.run("task", "claim", queue, "--wait", wait, "--ttl", ttl))

    def is_empty(self, queue: str) -> bool:
        return self.sagas.code("task", "claim", queue) == 3

    def report(self, task: Any, action: str, body: Any = None) -> str:
        return self.verdict("task", action, task["token"], *self.flags(body, action == "complete"))

    def signal(self, saga: str, step: str, body: Any, fails: bool = False) -> str:
        flags = ["-k", self.sagas.keyspace, *self.flags(body, not fails), *["--fail"] * fails]
        return self.verdict("saga", "signal", saga, step, *flags)

    def flags(self, body: Any, is_result: bool) -> list[str]:
        if body is None:
            return []
        if not is_result:
            return ["--reason", body["reason"]]
        return ["--result", body.decode() if isinstance(body, bytes) else json.dumps(body)]

    def verdict(self, *words: object) -> str:
        code, _, errors = self.sagas.cluster.kvctl.attempt(*words)
        verdicts = {0: "ok", 2: "invalid", 3: "absent", 4: "refused"}
        return verdicts.get(code, f"exit code {code}: {errors}")


class HTTPWorker:
    """The same calls as those of `KvctlWorker`."""

    def __init__(self, sagas: Sagas) -> None:
        self.keyspace, self.api = sagas.keyspace, sagas.cluster.http()

    def claim(self, queue: str, ttl: str = "1h") -> Any:
        reply = self.api.send(f"POST /v1/queues/{self.keyspace}/{queue}/claim?wait=15s&ttl={ttl}")
        require(reply.status == 200, f"no task: {reply.status} {reply.text}")
        return reply.json

    def is_empty(self, queue: str) -> bool:
        return self.api.send(f"POST /v1/queues/{self.keyspace}/{queue}/claim").status == 204

    def report(self, task: Any, action: str, body: Any = None) -> str:
        return self.verdict(f"tasks/{task['token']}/{action}", body)

    def signal(self, saga: str, step: str, body: Any, fails: bool = False) -> str:
        query = "?fail=true" if fails else ""
        return self.verdict(f"sagas/{saga}/signals/{self.keyspace}/{step}{query}", body)

    def verdict(self, path: str, body: Any) -> str:
        headers = {} if body is None else {"Content-Type": "application/json"}
        reply = self.api.send(f"POST /v1/{path}", body, headers)
        verdicts = {200: "ok", 404: "absent", 409: "refused", 422: "invalid"}
        return verdicts.get(reply.status, f"status {reply.status}: {reply.text}")
