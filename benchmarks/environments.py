"""Environments with other versions of packages and servers, which the user's cache keeps."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "cyme-ci"
INSTALL_TIMEOUT_S = 1800.0


def cached(name: str, make: Callable[[Path], None]) -> Path:
    """Return a directory of the cache. ``make`` creates it, unless an earlier call has."""
    place = CACHE / name
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "complete").exists():
            shutil.rmtree(place, ignore_errors=True)
            make(place)
            (place / "complete").touch()
    return place


def cached_python(
    name: str, base: Path | str, create: Callable[[Path], None], packages: Sequence[str]
) -> Path:
    """Return the interpreter of an environment with some packages.

    ``create`` makes the empty environment from the program ``base``.
    """

    def make(place: Path) -> None:
        create(place)
        python = place / "bin" / "python"
        if shutil.which("uv"):
            _run("uv", "pip", "install", "-q", "--compile-bytecode", "--python", python, *packages)
        else:
            _run(python, "-m", "pip", "install", "-qq", *packages)

    key = hashlib.sha256(repr((str(base), list(packages))).encode()).hexdigest()[:12]
    return cached(f"{name}-{key}", make) / "bin" / "python"


def create_venv(python: Path, place: Path) -> None:
    if shutil.which("uv"):
        _run("uv", "venv", "-q", "--python", python, place)
    else:
        _run(python, "-m", "venv", place)


def create_conda(program: str, packages: Sequence[str], place: Path) -> None:
    _run(program, "create", "-qy", "-p", place, "-c", "conda-forge", *packages)


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, timeout=INSTALL_TIMEOUT_S)
