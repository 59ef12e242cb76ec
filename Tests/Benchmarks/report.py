"""Runs the sections of deploy/bench --report, and writes their results into the manual."""

import argparse
import http.client
import os
import subprocess
import textwrap
import time
from functools import cache
from pathlib import Path

from Benchmarks.other_systems import Etcd, Valkey, build_etcdload, find_etcd, find_valkey
from Benchmarks.section_run import Run
from Benchmarks.sections import SECTIONS
from System.builds import build
from System.processes import ROOT, Failure, note, require, run

PAGE = ROOT / "docs/benchmarks.md"
README = ROOT / "README.md"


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
    version = run(measured.programs / "kvnode", "version").strip()
    rounds = "1 round" if measured.rounds == 1 else f"{measured.rounds} rounds"
    text = (
        f"Measured on {time.strftime('%Y-%m-%d')} with {version} on"
        f" {len(os.sched_getaffinity(0))} cores, in {rounds} of {measured.seconds:g} s."
    )
    if measured.failed:
        text += f" **Failed operations: {measured.failed:,}.**"
    return textwrap.fill(text, 100, break_on_hyphens=False)


def write_report(options: argparse.Namespace) -> int:
    """Return the number of failed operations. A section that cannot run does not stop the rest."""

    @cache
    def generator() -> Path:
        return options.etcdload or build_etcdload()

    @cache
    def etcd() -> Etcd:
        return Etcd(find_etcd(options.etcd), generator())

    @cache
    def valkey() -> Valkey:
        return Valkey(find_valkey(options.valkey), generator())

    # Report everything that is missing before the first measurement.
    for name in options.report:
        if SECTIONS[name].is_published:
            around_region(PAGE, name)
    if "valkey" in options.report:
        valkey()
    programs = options.bin or build(ROOT, "the working tree")
    usage = run(programs / "kvbench", "--help")
    require("--min-scan" in usage, f"{programs}/kvbench is too old for --report; build it again")
    if {"throughput", "bounds", "ycsb", "latency"} & set(options.report):
        etcd()

    failed, unfinished = 0, []
    for name in options.report:
        note(f"== {name}")
        began, section = time.monotonic(), SECTIONS[name]
        rounds, seconds = options.rounds or section.rounds, options.seconds or section.seconds
        measured = Run(programs, etcd, valkey, rounds, seconds)
        try:
            output = section.measure(measured)
        except (Failure, OSError, subprocess.TimeoutExpired, http.client.HTTPException) as error:
            note(f"the section {name} failed: {error}")
            unfinished.append(name)
            continue
        for text in filter(None, (output.markdown, output.details)):
            print(text + "\n", flush=True)
        for file, contents in output.files.items():
            (PAGE.parent / file).write_text(contents)
        if section.is_published:
            write_region(PAGE, name, f"{output.markdown}\n\n{parameters(measured)}")
        if output.headline:
            write_region(README, name, output.headline)
        failed += measured.failed
        note(f"-- {name}: finished after {time.monotonic() - began:.0f} s")
    require(not unfinished, f"these sections failed and were not saved: {', '.join(unfinished)}")
    return failed
