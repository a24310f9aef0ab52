"""The interpreters of this machine, and environments of them that are kept in the user's cache."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import tomllib
from functools import cache
from pathlib import Path

from tests.house.checkout import ROOT
from tests.servers import require_package_index

OLDEST = (3, 8)
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "cyme-ci"
DEPENDENCIES = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]

#: Where pyenv, uv and conda keep interpreters.
_HOMES = (
    ".pyenv/versions/*/bin",
    ".local/share/uv/python/*/bin",
    *(f"{name}/bin" for name in ("miniconda3", "miniforge3", "anaconda3")),
)


@cache
def interpreters():
    """Return one interpreter for each version of Python that an application may run on."""
    homes = [place for pattern in _HOMES for place in sorted(Path.home().glob(pattern))]
    # A shim of pyenv exists also for a version that it refuses to run.
    on_path = [Path(each) for each in os.get_exec_path() if Path(each).name != "shims"]
    found = {}
    for place in (*homes, *on_path):
        for path in sorted(place.glob("python3.*")):
            if minor := re.fullmatch(r"python3\.(\d+)", path.name):
                found.setdefault((3, int(minor[1])), path.resolve())
    return {version: path for version, path in sorted(found.items()) if version >= OLDEST}


def environment(name, python, packages):
    """Return the interpreter of a virtual environment with some packages, and without Cyme."""

    def make(place):
        if shutil.which("uv"):
            _run("uv", "venv", "-q", "--python", python, place)
        else:
            _run(python, "-m", "venv", place)

    return _kept(name, Path(python).resolve(), make, packages)


def conda_environment(program, packages, version="3.12"):
    """Return the interpreter of an environment of conda or mamba with some packages."""

    def make(place):
        _run(program, "create", "-qy", "-p", place, "-c", "conda-forge", f"python={version}", "pip")

    return _kept(f"conda-{version}", program, make, packages)


def _kept(name, maker, make, packages):
    key = hashlib.sha256(repr((str(maker), list(packages))).encode()).hexdigest()[:12]
    place = CACHE / f"{name}-{key}"
    python, complete = place / "bin" / "python", place / "complete"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{place.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not complete.exists():
            require_package_index()
            shutil.rmtree(place, ignore_errors=True)
            make(place)
            if shutil.which("uv"):
                _run(
                    "uv",
                    "pip",
                    "install",
                    "-q",
                    "--compile-bytecode",
                    "--python",
                    python,
                    *packages,
                )
            else:
                _run(python, "-m", "pip", "install", "-qq", *packages)
            complete.touch()
    return python


def _run(*command):
    subprocess.run([str(word) for word in command], check=True)
