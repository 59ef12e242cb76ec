"""Runs the sections of deploy/bench --report, and writes their results into the manual."""

import argparse
import http.client
import os
import subprocess
import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from Benchmarks import etcd_api, failures, operations, redis_port, sections, sizes
from Benchmarks.other_systems import Etcd, Valkey, build_etcdload, find_etcd, find_valkey
from Benchmarks.section_run import BASELINE, CURRENT, Output, Run
from Benchmarks.store import Store
from System.builds import build, build_commit
from System.processes import CACHE, ROOT, Failure, note, require, run

PAGE = ROOT / "docs/benchmarks.md"
README = ROOT / "README.md"
# Everything that is printed is also appended to this file.
LOG = CACHE / "report.md"


class Section(NamedTuple):
    # It takes a Run, and the peers.
    measure: Callable[..., Output]
    peers: tuple[type[Etcd | Valkey], ...] = ()


PUBLISHED = {
    "throughput": Section(sections.throughput, (Etcd,)),
    "ycsb": Section(sections.ycsb, (Etcd,)),
    "cache": Section(sections.cache),
    "valkey": Section(sections.valkey, (Valkey,)),
    "redis-port": Section(redis_port.section, (Valkey,)),
    "etcd-port": Section(etcd_api.section, (Etcd,)),
    "operations": Section(operations.section, (Etcd, Valkey)),
    "failures": Section(failures.section),
    "scaling": Section(sections.scaling),
}
SECTIONS = PUBLISHED | {
    "bounds": Section(sections.bounds, (Etcd,)),
    "latency": Section(sections.latency, (Etcd,)),
    "workers": Section(sections.workers),
}
# The names that release 0.3.0 accepts.
FORMER_NAMES = {"floors": "throughput"}


def around_region(page: Path, name: str) -> tuple[str, str]:
    """Return the text of a page before and after a generated region, with the markers."""
    start, end = f"<!-- start deploy/bench --report {name} -->\n", "<!-- end -->\n"
    before, found, rest = page.read_text().partition(start)
    require(found and end in rest, f"{page} lacks the lines {start.strip()} and {end.strip()}")
    return before + start, rest[rest.index(end) :]


def write_region(page: Path, name: str, markdown: str) -> None:
    before, after = around_region(page, name)
    page.write_text(f"{before}\n{markdown}\n\n{after}")


def parameters(measured: Run) -> str:
    version = run(measured.builds[CURRENT] / "kvnode", "version").strip()
    rounds = "1 round" if measured.rounds == 1 else f"{measured.rounds} rounds"
    text = (
        f"Measured on {time.strftime('%Y-%m-%d')} with {version} on"
        f" {len(os.sched_getaffinity(0))} cores, in {rounds} of {measured.seconds:g} s."
    )
    if not measured.has_distinct_values:
        text += " **All values were equal, because a generator lacks `--distinct-values`.**"
    if measured.failed:
        text += f" **Failed operations: {measured.failed:,}.**"
    return textwrap.fill(text, 100, break_on_hyphens=False)


def write_report(options: argparse.Namespace) -> int:
    """Return the number of failed operations. A section that cannot run does not stop the rest."""
    # Report everything that is missing before the first measurement.
    for name in PUBLISHED.keys() & options.report:
        around_region(PAGE, name)
    kinds = {kind for name in options.report for kind in SECTIONS[name].peers}
    generator = (options.etcdload or build_etcdload()) if kinds else None
    peers: dict[type, Etcd | Valkey] = {}
    if Valkey in kinds:
        peers[Valkey] = Valkey(find_valkey(options.valkey), generator)
    if Etcd in kinds:
        peers[Etcd] = Etcd(find_etcd(options.etcd), generator)
    builds = {CURRENT: options.bin or build(ROOT, "the working tree")}
    if options.against or options.against_bin:
        builds[BASELINE] = options.against_bin or build_commit(options.against)
    for name, programs in builds.items():
        usage = run(Store(name, programs).programs / "kvbench", "--help")
        require("--min-scan" in usage, f"{programs}/kvbench is too old for --report")
    rounds, seconds = options.rounds or sizes.REPORT_ROUNDS, options.seconds or sizes.REPORT_SECONDS

    failed, unfinished = 0, []
    for name in options.report:
        note(f"== {name}")
        began, section = time.monotonic(), SECTIONS[name]
        measured = Run(builds, rounds, seconds)
        try:
            output = section.measure(measured, *(peers[kind] for kind in section.peers))
        except (Failure, OSError, subprocess.TimeoutExpired, http.client.HTTPException) as error:
            note(f"the section {name} failed: {error}")
            unfinished.append(name)
            continue
        markdown = f"{output.markdown}\n\n{parameters(measured)}"
        text = "\n\n".join([f"## {name}", markdown, *measured.details(), ""])
        print(text, end="", flush=True)
        with LOG.open("a") as log:
            log.write(text)
        if name in PUBLISHED:
            write_region(PAGE, name, markdown)
        if output.headline:
            write_region(README, name, output.headline)
        failed += measured.failed
        note(f"-- {name}: finished after {time.monotonic() - began:.0f} s")
    require(not unfinished, f"these sections failed and were not saved: {', '.join(unfinished)}")
    return failed
