"""libFuzzer finds no failing input for the parser of the Redis protocol."""

from System.processes import ROOT, shell


def test_resp_parser(is_short):
    shell('find_swift; "$@"', ROOT / "Tests/System/fuzz-resp", 3 if is_short else 600)
