"""The interpreters of this machine, and environments of them that are kept in the user's cache."""

import os
import re
import sys
import tomllib
from functools import cache
from pathlib import Path

from benchmarks.environments import cached_python, create_conda, create_venv
from tests.house.checkout import ROOT
from tests.servers import require_package_index

OLDEST = (3, 8)
OLDEST_CELERY = ("celery[redis]==5.2.7", "setuptools<80")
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


def oldest_celery():
    """Return an interpreter with the oldest Celery that applications may have."""
    return environment("oldest-celery", sys.executable, OLDEST_CELERY)


def environment(name, python, packages):
    """Return the interpreter of a virtual environment with some packages, and without Cyme."""

    def create(place):
        require_package_index()
        create_venv(python, place)

    return cached_python(name, Path(python).resolve(), create, packages)


def conda_environment(program, packages, version="3.12"):
    """Return the interpreter of an environment of conda or mamba with some packages."""

    def create(place):
        require_package_index()
        create_conda(program, (f"python={version}", "pip"), place)

    return cached_python(f"conda-{version}", program, create, packages)
