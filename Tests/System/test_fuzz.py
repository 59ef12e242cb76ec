"""Fuzzing finds no failing input for the decoders of messages and stored formats.

These requirements apply at full size. `fuzz-resp`, `BIN/wire-fuzz` on all decoders and on each etcd
decoder, and mutated gRPC frames find nothing in ten minutes.
"""

import random
import time
from contextlib import closing

import pytest

from System import http2
from System.cluster import ETCD, Cluster
from System.http2 import HTTP2Client, frame, headers, message, reset
from System.processes import ROOT, STEP_SECONDS, note, run, shell

# A valid request of each kind of method.
REQUESTS = {
    "/etcdserverpb.KV/Range": b"\x0a\x01k",
    "/etcdserverpb.KV/Put": b"\x0a\x01k\x12\x01v",
    "/etcdserverpb.Watch/Watch": b"\x0a\x03\x0a\x01k",
    "/v3electionpb.Election/Observe": b"\x0a\x01e",
}
METADATA = [("grpc-timeout", "5m"), ("grpc-timeout", "9H"), ("token", "t"), ("hasleader", "true")]


def test_resp_parser(is_short):
    shell('find_swift; "$@"', ROOT / "Tests/System/fuzz-resp", 3 if is_short else 600)


def test_every_decoder(programs, is_short, seed):
    seconds = 10 if is_short else 600
    flags = ("--seconds", seconds, "--seed", seed)
    report = run(programs / "wire-fuzz", *flags, seconds=seconds + STEP_SECONDS)
    counts = dict(line.rsplit(": ", 1) for line in report.splitlines() if line.startswith("  "))
    assert counts and "0" not in counts.values(), f"a decoder got no well-formed input: {counts}"


@pytest.mark.parametrize("decoder", ["protobuf", "json"])
def test_etcd_decoder(programs, is_short, seed, decoder):
    seconds = 1 if is_short else 600
    flags = ("--only", f"etcd {decoder}", "--seconds", seconds, "--seed", seed)
    report = run(programs / "wire-fuzz", *flags, seconds=seconds + STEP_SECONDS)
    assert int(report.split()[-1]) > 0, "no input was well-formed"


def mutated(data: bytes, draws: random.Random) -> bytes:
    """Change a few bytes, but keep the first frame's length, so that the node waits for nothing."""
    changed = bytearray(data)
    for _ in range(draws.choice((0, 0, 0, 1, 1, 4))):
        changed[draws.randrange(3, len(changed))] = draws.randrange(256)
    return bytes(changed)


def test_grpc_frames(programs, is_short, seed):
    draws, connections = random.Random(seed), 0
    with Cluster(programs, size=1, has_etcd=True) as cluster:
        cluster.start_all()
        end = time.monotonic() + (2 if is_short else 600)
        while time.monotonic() < end:
            frames = []
            for stream in range(1, 17, 2):
                path, body = draws.choice(list(REQUESTS.items()))
                frames.append(headers(stream, path, *draws.sample(METADATA, draws.randrange(3))))
                ending = frame(http2.DATA, http2.END_STREAM, stream)
                frames += draws.choices(
                    [message(stream, body), ending, reset(stream)], (4, 1, 1), k=2
                )
            with closing(HTTP2Client(cluster.port(1, ETCD))) as client:
                client.send(*(mutated(part, draws) for part in frames))
                client.ping()
            connections += 1
        note(f"{connections} connections")
        cluster.gateway().call("kv/put", key=b"k")
        cluster.stop_node(1)
