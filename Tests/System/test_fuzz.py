"""Fuzzing finds no failing input for the decoders of the Redis and etcd ports."""

import pytest

from System.processes import ROOT, STEP_SECONDS, run, shell


def test_resp_parser(is_short):
    shell('find_swift; "$@"', ROOT / "Tests/System/fuzz-resp", 3 if is_short else 600)


@pytest.mark.parametrize("decoder", ["protobuf", "json"])
def test_etcd_decoder(programs, is_short, seed, decoder):
    seconds = 1 if is_short else 600
    flags = ("--only", f"etcd {decoder}", "--seconds", seconds, "--seed", seed)
    report = run(programs / "wire-fuzz", *flags, seconds=seconds + STEP_SECONDS)
    assert int(report.split()[-1]) > 0, "no input was well-formed"
