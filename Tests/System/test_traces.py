"""The spans and the slow-request log of three nodes, with a collector on loopback.

The collector parses the spans with the protocol's own schema, from opentelemetry-proto.
"""

import importlib
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise
from typing import Any

import pytest

from System.cluster import Cluster
from System.processes import (
    HOST,
    attempt,
    run,
    seconds_until,
)

KEY, VALUE, PARENT = "private-key", "private-value", "00f067aa0ba902b7"
# The words of a command, and the result and the stages of its request.
CALLS = [
    (["put", KEY, VALUE], "ok", ["queued", "log_sync", "replication", "apply"]),
    (["get", KEY], "ok", ["queued", "read_index", "read"]),
    (["get", "missing"], "not_found", ["queued", "read_index", "read"]),
    (["put", KEY, VALUE, "-k", "carts"], "ok", ["queued", "replicas"]),
    (["get", KEY, "-k", "carts"], "ok", ["queued", "replicas"]),
]
UNSAMPLED = len(CALLS) + 1


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        posts.append((self.path, self.headers["Content-Type"], body))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, format: str, *arguments: object) -> None:
        pass


posts: list[tuple[str, str, bytes]] = []


def attributes(message: Any) -> dict[str, Any]:
    return {a.key: getattr(a.value, a.value.WhichOneof("value")) for a in message.attributes}


def parse_spans() -> list[Any]:
    schema = importlib.import_module("opentelemetry.proto.collector.trace.v1.trace_service_pb2")
    spans: list[Any] = []
    for path, content_type, body in posts:
        assert path == "/v1/traces", f"a node posted to {path}"
        assert content_type == "application/x-protobuf", f"the content type is {content_type}"
        assert b"private" not in body, "a span contains a key or a value"
        request = schema.ExportTraceServiceRequest.FromString(body)
        request.DiscardUnknownFields()
        assert request.ByteSize() == len(body), "a post has fields that the schema lacks"
        for entry in request.resource_spans:
            assert attributes(entry.resource)["service.name"] == "kvnode", "no service name"
            spans += [span for scope in entry.scope_spans for span in scope.spans]
    return spans


def check_call(spans: list[Any], trace: int, began: int, ended: int) -> None:
    words, result, stages = CALLS[trace - 1]
    own = [span for span in spans if span.trace_id == trace.to_bytes(16, "big")]
    served = [s for s in own if s.name == words[0] and attributes(s).get("kv.result") == result]
    assert len(served) == 1, f"{words} has {len(served)} spans with the result {result}"
    span = served[0]
    assert span.kind == span.SPAN_KIND_SERVER, f"not a server span: {span}"
    assert span.parent_span_id.hex() == PARENT, f"wrong parent: {span}"
    keyspace = "carts" if "carts" in words else "default"
    assert attributes(span)["db.namespace"] == keyspace, f"wrong keyspace: {span}"
    start, end = span.start_time_unix_nano, span.end_time_unix_nano
    assert began < start < end < ended, f"the span is not within its call: {span}"
    children = [child for child in own if child.parent_span_id == span.span_id]
    assert [child.name for child in children] == stages, f"wrong stages: {children}"
    bounds = [start] + [child.end_time_unix_nano for child in children]
    times = [(child.start_time_unix_nano, child.end_time_unix_nano) for child in children]
    assert times == list(pairwise(bounds)) and bounds[-1] == end, f"stages have gaps: {children}"
    print(f"{words[0]} in {keyspace}, {result}: {(end - start) / 1e6:.2f} ms in", *stages)


def call(cluster: Cluster, trace: int) -> tuple[int, int]:
    """Make one of the calls, and return the time before and after it."""
    words = ["get", KEY] if trace == UNSAMPLED else CALLS[trace - 1][0]
    parent = f"00-{trace:032x}-{PARENT}-{int(trace != UNSAMPLED):02x}"
    command = cluster.kvctl.command(*words)
    if trace % 2:
        command += ["--traceparent", parent]
    else:
        command = ["env", f"TRACEPARENT={parent}", *command]
    began = time.time_ns()
    attempt(*command)
    return began, time.time_ns()


@pytest.mark.pypi
def test_spans_and_slow_requests(programs, port):
    with (
        ThreadingHTTPServer((HOST, port), Collector) as server,
        Cluster(programs, port) as cluster,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        flags = ["--otlp-endpoint", f"http://{HOST}:{port}", "--trace-sample", 1]
        cluster.start_all(*flags, "--slow-request", "1us")
        cluster.kvctl.json("keyspace", "create", "carts", "--mode", "ap")
        # A leadership transfer would change the stages of a request.
        cluster.wait_balanced()
        times = {trace: call(cluster, trace) for trace in range(1, UNSAMPLED + 1)}
        invalid = cluster.kvctl.command("get", KEY)
        run("env", "TRACEPARENT=invalid", *invalid)
        assert attempt(*invalid, "--traceparent", "invalid")[0] == 2, "an invalid flag passed"
        # After the rate limit's interval, the next line counts the suppressed ones.
        time.sleep(1)
        cluster.kvctl.run("get", KEY)
        # The nodes send their last spans as they stop.
        for node in cluster.ids:
            cluster.stop_node(node)
        log = cluster.log.read_text()
        server.shutdown()
    spans = parse_spans()
    for trace in range(1, UNSAMPLED):
        check_call(spans, trace, *times[trace])
    unsampled = UNSAMPLED.to_bytes(16, "big")
    assert all(span.trace_id != unsampled for span in spans), "an unsampled trace has spans"
    roots = [span for span in spans if not span.parent_span_id]
    assert any(span.name == "get" for span in roots), "--trace-sample started no trace"
    assert len({span.span_id for span in spans}) == len(spans), "span IDs repeat"
    slow = re.findall(r"slow request: (.*)", log)
    assert slow and "private" not in log, "no slow request was logged, or a key or value was"
    for line in slow:
        assert re.fullmatch(r"(\w+=\S+ )+suppressed=\d+", line), f"malformed line: {line}"
    assert any(not line.endswith("=0") for line in slow), "no line counts suppressed ones"
    print(f"parsed {len(spans)} spans in {len(posts)} posts; last slow request: {slow[-1]}")


def test_retry_after_and_partial_success(programs, port):
    received: list[tuple[float, bytes]] = []

    class BusyCollector(Collector):
        def do_POST(self) -> None:
            batch = self.rfile.read(int(self.headers["Content-Length"]))
            received.append((time.monotonic(), batch))
            # partial_success { rejected_spans: 2 }
            body = b"\x0a\x02\x08\x02" if len(received) == 2 else b""
            self.send_response(429 if len(received) == 1 else 200)
            self.send_header("Retry-After", "2")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with (
        ThreadingHTTPServer((HOST, port), BusyCollector) as server,
        Cluster(programs, port, size=1, has_http=True) as cluster,
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster.start_all("--otlp-endpoint", f"http://{HOST}:{port}")
        call(cluster, 1)
        seconds_until(lambda: cluster.http().metric("kv_spans_exported_total"), "an export")
        assert cluster.http().metric("kv_spans_dropped_total") == 2
        server.shutdown()
    (refused, batch), (retried, repeated) = received[:2]
    assert repeated == batch and retried - refused >= 2
