"""Builds the programs of the working tree and of other commits."""

import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from System.processes import CACHE, ROOT, Failure, note, run, shell

PROGRAMS = ("kvnode", "kvctl", "kvbench")
UNOPTIMIZED = "-Xswiftc -Onone -Xswiftc -no-emit-module-separately-wmo -debug-info-format none"


def executable(path: Path) -> Path:
    if not path.is_file() or not os.access(path, os.X_OK):
        raise Failure(f"there is no program {path}")
    return path.absolute()


def build(source: Path, name: str, programs: Sequence[str] = PROGRAMS, flags: str = "") -> Path:
    note(f"building {name}; the first build takes several minutes")
    script = 'install_dependencies; build_with_mimalloc; cd "$1"; for p in "${@:2}"; do'
    script += ' "${with_mimalloc[@]}" swift build -c release'
    shell(f'{script} {flags} --product "$p"; done', source, *programs)
    return source / ".build/release"


def build_fault_library(output: Path) -> None:
    """Call the C compiler, because `swift build` links every shared library with libswiftCore."""
    targets = [ROOT / "Jepsen-lite" / name for name in ("FaultControl", "FaultInjector")]
    sources = sorted(source for target in targets for source in target.glob("*.c"))
    includes = [f"-I{target}/include" for target in targets]
    compiler = shutil.which("clang") or "cc"
    run(compiler, "-O2", "-s", "-shared", "-fPIC", *includes, *sources, "-o", output)
    output.chmod(0o644)


def build_commit(name: str, is_optimized: bool = True) -> Path:
    """Return the folder with the programs of a commit. Its name starts with the full hash."""
    try:
        commit = run("git", "-C", ROOT, "rev-parse", "--verify", f"{name}^{{commit}}").strip()
    except Failure:
        raise Failure(f"'{name}' is not a commit of this repository; fetch it first") from None
    folder = CACHE / (commit if is_optimized else f"{commit}-unoptimized")
    if not folder.exists():
        CACHE.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(None, "source-", CACHE) as source:
            shell('git -C "$1" archive "$2" | tar -x -C "$3"', ROOT, commit, source)
            built = build(Path(source), name, flags="" if is_optimized else UNOPTIMIZED)
            programs = Path(tempfile.mkdtemp(dir=source))
            for program in PROGRAMS:
                shutil.copy(built / program, programs)
            programs.rename(folder)
    return folder
