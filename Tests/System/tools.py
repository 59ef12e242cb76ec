"""Installs the tools that the checks need. Each function does nothing if its tool is present."""

import fcntl
import os
import shutil
import sys
import sysconfig
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NoReturn

import pytest

from System.processes import BUILD_SECONDS, ROOT, note, run, shell

TOOLS = ROOT / ".build-system"
VIRTUAL_ENVIRONMENT = TOOLS / "python"
REQUIREMENTS = Path(__file__).with_name("requirements.txt")
FULL_REQUIREMENTS = Path(__file__).with_name("requirements-full.txt")
# The packages of conda-forge, by the name of their folder.
CONDA = {
    "coredns": "coredns=1.8.4",
    "go": "go-nocgo=1.26",
    "kubernetes": "kubernetes-server=1.34.3 kubernetes-client=1.34.3",
    "postgresql": "postgresql=17",
    "seaweedfs": "seaweedfs=4.18",
    "valkey": "valkey-server=9.1",
}


@contextmanager
def installing() -> Iterator[None]:
    """Keep concurrent runs from installing at the same time."""
    TOOLS.mkdir(exist_ok=True)
    with open(TOOLS / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def install_debian(packages: Iterable[str]) -> None:
    shell('install_packages "$@"', *(f"{name} needed by Tests/System" for name in packages))


def unpacked(package: str) -> Path:
    """Return the files of a Debian package whose installation would also start a service."""
    folder = TOOLS / package
    if not folder.exists():
        note(f"unpacking Debian's package {package}")
        with tempfile.TemporaryDirectory(dir=TOOLS) as scratch:
            script = """cd "$1"
                apt-get download "$2" || { apt_get update && apt-get download "$2"; }
                dpkg-deb --extract ./*.deb files"""
            shell(script, scratch, package)
            Path(scratch, "files").rename(folder)
    return folder


def use_virtual_environment(is_short: bool) -> None:
    """Install the Python packages of the short or full form, and let this process import them."""
    lists = [REQUIREMENTS] if is_short else [REQUIREMENTS, FULL_REQUIREMENTS]
    marker, wanted = VIRTUAL_ENVIRONMENT / "installed", "".join(p.read_text() for p in lists)
    if not marker.exists() or not marker.read_text().startswith(wanted):
        note(f"installing Python packages in {VIRTUAL_ENVIRONMENT}")
        install_debian(["python3-venv"])
        run(sys.executable, "-m", "venv", "--clear", VIRTUAL_ENVIRONMENT)
        options = ["--quiet", "--disable-pip-version-check", "--no-compile"]
        options += [f"--requirement={path}" for path in lists]
        run(VIRTUAL_ENVIRONMENT / "bin/pip", "install", *options, seconds=BUILD_SECONDS)
        marker.write_text(wanted)
    sys.path.insert(0, sysconfig.get_path("purelib", "venv", {"base": str(VIRTUAL_ENVIRONMENT)}))


def conda_programs(name: str) -> Path | None:
    """Return the folder with the programs of an entry of CONDA, unless micromamba is missing."""
    folder = TOOLS / name
    if not (folder / "installed").exists():
        if not shutil.which("micromamba"):
            return None
        note(f"installing {CONDA[name]} in {folder}")
        shutil.rmtree(folder, ignore_errors=True)
        run("micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", *CONDA[name].split())
        (folder / "installed").touch()
    return folder / "bin"


def required_conda_programs(name: str) -> Path:
    return conda_programs(name) or skip_outside_ci(f"installing {name} needs micromamba")


def valkey_server() -> Path | None:
    """Return the valkey-server on the PATH, or else that of conda-forge if micromamba exists."""
    if found := shutil.which("valkey-server"):
        return Path(found)
    folder = conda_programs("valkey")
    return folder and folder / "valkey-server"


def etcd_programs() -> Path:
    """Return the folder with etcd and etcdctl. Debian 12 has only 3.4."""
    return unpacked_from_unstable("etcd", "etcd-server", "etcd-client") / "usr/bin"


def unpacked_from_unstable(name: str, *packages: str) -> Path:
    """Return the files of packages of Debian unstable.

    The download uses the system's mirror, but leaves its package lists unchanged.
    """
    folder = TOOLS / name
    if not folder.exists():
        note(f"unpacking {name} of Debian unstable in {folder}")
        with tempfile.TemporaryDirectory(dir=TOOLS) as scratch:
            script = """cd "$1"
                mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' |
                    grep '/debian/$' | sed -n 1p)
                keyring=/usr/share/keyrings/debian-archive-keyring.gpg
                echo "deb [signed-by=$keyring] $mirror sid main" >sid.list
                mkdir -p lists/partial
                apt=(apt-get -o "Dir::Etc::SourceList=$1/sid.list" -o Dir::Etc::SourceParts=-
                    -o "Dir::State::Lists=$1/lists" -o "Dir::Cache=$1" -o Acquire::Languages=none)
                "${apt[@]}" update
                "${apt[@]}" download "${@:2}"
                for package in ./*.deb; do dpkg-deb --extract "$package" files; done"""
            shell(script, scratch, *packages)
            Path(scratch, "files").rename(folder)
    return folder


def skip_outside_ci(reason: str) -> NoReturn:
    if "CI" in os.environ:
        pytest.fail(reason)
    pytest.skip(reason)
