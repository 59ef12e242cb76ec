"""The scripts refuse outdated libraries before they compile anything."""

import os
from pathlib import Path

import pytest

from System.processes import ROOT, attempt

# The last release that is too old, and the minimum.
VERSIONS = {
    "rocksdb": ("7.4.5", "7.5"),
    "libcurl": ("7.84.0", "7.85"),
    "libnghttp2": ("1.60.0", "1.61"),
    "libuv": ("1.42.0", "1.43"),
    "libmicrohttpd": ("0.9.70", "0.9.71"),
    "openssl": ("1.1.1", "3.0"),
    "libxxhash": ("0.7.4", "0.8"),
}


class FakeSystem:
    """Has every library in its minimum version, and neither installs nor compiles anything."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        for name, (_, minimum) in VERSIONS.items():
            self.set_library(name, minimum)
        self.set_package("libc6-dev", "2.34-0ubuntu3")
        self.set_program("swift", '[ "$1" = --version ] && echo Swift version 6.3')
        self.set_program("swiftc", "false")
        self.set_program("apt-get", "false")
        query = f'case $2 in *Status*) echo installed ;; *) cat "{folder}/$3" ;; esac'
        self.set_program("dpkg-query", query)

    def set_library(self, name: str, version: str) -> None:
        text = f"includedir={self.folder}\nName: {name}\nDescription: fake\nVersion: {version}\n"
        (self.folder / f"{name}.pc").write_text(text)

    def set_package(self, name: str, version: str) -> None:
        (self.folder / name).write_text(f"{version}\n")

    def set_program(self, name: str, script: str) -> None:
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def errors(self, command: str = "deploy/install-dependencies") -> str:
        script, *arguments = command.split()
        variables = [f"PATH={self.folder}:{os.environ['PATH']}", "JEPSEN_BIN_DIR="]
        variables += ["PKG_CONFIG_PATH=", f"PKG_CONFIG_LIBDIR={self.folder}"]
        code, _, errors = attempt("env", *variables, ROOT / script, *arguments)
        assert code == (1 if errors else 0), errors
        return errors


@pytest.fixture
def system(tmp_path) -> FakeSystem:
    return FakeSystem(tmp_path)


@pytest.mark.parametrize("version", ["7.5", "7.5.0", "7.10.2", "10.1.3", "9.0.0-DEV"])
def test_versions_are_compared_as_numbers(system, version):
    system.set_library("rocksdb", version)
    assert not system.errors()


def test_one_run_lists_every_outdated_library(system):
    for name, (old, _) in VERSIONS.items():
        system.set_library(name, old)
    errors = system.errors()
    for name, (old, minimum) in VERSIONS.items():
        assert f"{name} is too old: found {old}, need {minimum} or later" in errors
    assert "Upgrade these packages: librocksdb-dev libcurl4-openssl-dev" in errors


def test_the_package_version_applies_only_without_a_pkg_config_file(system):
    system.set_package("librocksdb-dev", "1:6.11.4-3")
    assert not system.errors()
    (system.folder / "rocksdb.pc").unlink()
    assert "rocksdb is too old: found 6.11.4," in system.errors()


def test_an_unknown_version_passes(system):
    (system.folder / "rocksdb.pc").unlink()
    assert not system.errors()


def test_an_old_nghttp2_needs_the_security_fix(system):
    system.set_library("libnghttp2", "1.52.0")
    header = system.folder / "nghttp2/nghttp2.h"
    header.parent.mkdir()
    header.write_text("void nghttp2_option_set_max_settings();")
    assert "libnghttp2 is too old" in system.errors()
    header.write_text("void nghttp2_option_set_max_continuations();")
    assert not system.errors()


@pytest.mark.parametrize(
    "command", ["deploy/build kvnode", "Jepsen-lite/jepsen sim", "Tests/System/fuzz-resp"]
)
def test_a_script_stops_before_it_compiles(system, command):
    system.set_library("libcurl", "7.81.0")
    assert system.errors(command).endswith("set PKG_CONFIG_PATH.\n")
