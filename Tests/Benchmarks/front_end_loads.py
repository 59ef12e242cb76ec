"""The load generators of deploy/bench --front-ends: redis-benchmark and wrk."""

import base64
import csv
import json
import math
from collections.abc import Callable
from pathlib import Path

from Benchmarks import sizes
from Benchmarks.loads import Figures
from System.processes import HOST, STEP_SECONDS, require, run
from System.resp import RESPClient

CONNECTIONS = 64
VALUE = "v" * sizes.VALUE_BYTES
KEYS_PER_MSET = 100
WARMUP_REQUESTS = 10_000
# In the text after its key, each request replaces this with a new ID.
RANDOM_ID = "<random ID>"

# The arguments are a file of keys, and the text of a request before and after its key. A further
# argument follows a random ID.
WRK_SCRIPT = """
local keys, before, after, last = {}

function init(arguments)
  for key in io.lines(arguments[1]) do keys[#keys + 1] = key end
  before, after, last = arguments[2], arguments[3], arguments[4]
  math.randomseed(os.time())
end

function request()
  local text = before .. keys[math.random(#keys)] .. after
  if not last then return text end
  local random, limit = math.random, 2^31 - 1
  return text .. string.format("%08x-%08x-%08x-%08x", random(limit), random(limit), random(limit),
    os.time()) .. last
end

function done(summary, latency)
  local failed = 0
  for _, count in pairs(summary.errors) do failed = failed + count end
  print(string.format('{"ops_per_s": %f, "p50_us": %f, "p99_us": %f, "failed": %d}',
    summary.requests / summary.duration * 1e6, latency:percentile(50), latency:percentile(99),
    failed))
end
"""


def fill_redis(port: int) -> None:
    """Store every key that redis-benchmark uses, so that each GET returns a value."""
    with RESPClient(port) as client:
        for first in range(0, sizes.KEYS, KEYS_PER_MSET):
            keys = (f"key:{n:012}" for n in range(first, first + KEYS_PER_MSET))
            reply = client.call("MSET", *(word for key in keys for word in (key, VALUE)))
            require(reply == "OK", f"MSET failed: {reply}")


def measure_redis(port: int, op: str, seconds: float) -> Figures:
    def benchmark(requests: int) -> Figures:
        flags = ["-t", "set" if op == "put" else "get", "-r", sizes.KEYS, "-d", len(VALUE), "--csv"]
        command = ["redis-benchmark", "-h", HOST, "-p", port, "-c", CONNECTIONS, "-n", requests]
        output = run(*command, *flags, seconds=2 * seconds + STEP_SECONDS)
        [row] = csv.DictReader(line for line in output.splitlines() if line.startswith('"'))
        latencies = {f"{p}_us": float(row[f"{p}_latency_ms"]) * 1000 for p in ("p50", "p99")}
        # redis-benchmark exits with an error at the first error reply.
        return {"ops_per_s": float(row["rps"]), **latencies, "failed": 0}

    # redis-benchmark has no time limit, so the warm-up determines the number of requests.
    return benchmark(max(CONNECTIONS, int(benchmark(WARMUP_REQUESTS)["ops_per_s"] * seconds)))


def measure_http(folder: Path, address: str, keyspace: str, op: str, seconds: float) -> Figures:
    def request(key: str) -> str:
        body = VALUE if op == "put" else ""
        line = f"{op.upper()} /v1/kv/{keyspace}/{key}"
        return http_request(line, address, "application/octet-stream", body)

    return wrk(folder, address, [f"key-{n:012}" for n in range(sizes.KEYS)], request, seconds)


def measure_gateway(folder: Path, address: str, op: str, seconds: float) -> Figures:
    def encoded(text: str) -> str:
        return base64.b64encode(text.encode()).decode()

    def request(key: str) -> str:
        body = {"key": key, "value": encoded(VALUE)} if op == "put" else {"key": key}
        line = "POST /v3/kv/put" if op == "put" else "POST /v3/kv/range"
        return http_request(line, address, "application/json", json.dumps(body))

    return wrk(
        folder, address, [encoded(f"key-{n:012}") for n in range(sizes.KEYS)], request, seconds
    )


def http_request(line: str, address: str, content_type: str, body: str, *others: str) -> str:
    headers = [f"Content-Type: {content_type}", f"Content-Length: {len(body)}"] if body else []
    headers += others
    return "\r\n".join([f"{line} HTTP/1.1", f"Host: {address}", *headers, "", body])


def wrk(
    folder: Path, address: str, keys: list[str], request: Callable[[str], str], seconds: float
) -> Figures:
    """Send requests for random keys, which must all have the same length."""
    script, key_file = folder / "load.lua", folder / "keys"
    script.write_text(WRK_SCRIPT)
    key_file.write_text("\n".join(keys))
    before, after = request(keys[0]).split(keys[0])

    def load(duration: int) -> str:
        flags = ["-t", 1, "-c", CONNECTIONS, "-d", duration, "--timeout", 10, "-s", script]
        texts = [before, *after.split(RANDOM_ID)]
        command = ["wrk", *flags, f"http://{address}", "--", key_file, *texts]
        return run(*command, seconds=duration + STEP_SECONDS)

    if sizes.WARMUP_SECONDS:
        load(math.ceil(sizes.WARMUP_SECONDS))
    result: Figures = json.loads(load(math.ceil(seconds)).splitlines()[-1])
    require(result["ops_per_s"], f"{address} answered no HTTP request")
    return result
