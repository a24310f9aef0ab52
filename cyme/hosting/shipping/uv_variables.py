"""Translates the variables of other tools, and what they know, into those of uv and of builds."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path

from cyme.base.formats.archives import GIT_ARCHIVAL

#: uv does not read pip's variables, and would look for a private package on the public index.
_OF_PIP = {
    "PIP_INDEX_URL": "UV_INDEX_URL",
    "PIP_EXTRA_INDEX_URL": "UV_EXTRA_INDEX_URL",
    "PIP_TRUSTED_HOST": "UV_INSECURE_HOST",
}
_OF_POETRY = "POETRY_HTTP_BASIC_"
_OF_OTHER_ENVIRONMENTS = ("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH", "UV_SYSTEM_PYTHON")
_DESCRIBED = re.compile(rb"describe-name: \D*(\d+(?:\.\d+)*)(\S*)-(\d+)-(g\w+)")


def translated(given: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a branch and an app as uv needs them."""
    # The branch's own Python comes first if it is in the project's range.
    path = Path(sys.executable).resolve().parent, given.get("PATH", os.defpath), os.defpath
    logins = (name for name in given if name.startswith(_OF_POETRY))
    return {
        "UV_COMPILE_BYTECODE": "1",
        "UV_PYTHON_PREFERENCE": "system",
        **{ours: given[pips] for pips, ours in _OF_PIP.items() if pips in given},
        **{name.replace(_OF_POETRY, "UV_INDEX_"): given[name] for name in logins},
        **{name: given[name] for name in given if name not in _OF_OTHER_ENVIRONMENTS},
        "PATH": os.pathsep.join(map(str, path)),
    }


def of_pyenv(variables: Mapping[str, str]) -> dict[str, str]:
    """Return a ``PATH`` with the Pythons of pyenv, whose shims run only the active version."""
    root = Path(variables.get("PYENV_ROOT") or Path(variables.get("HOME", "/"), ".pyenv"))
    # Unlike Path.glob, os.walk skips a directory that the branch may not read.
    names = next(os.walk(root / "versions"), ("", [], []))[1]
    versions = [each for each in names if re.fullmatch(r"3\.\d+\.\d+", each)]
    versions.sort(key=lambda each: list(map(int, each.split("."))), reverse=True)
    directories = (f"{root}/versions/{each}/bin" for each in versions)
    return {"PATH": os.pathsep.join([variables["PATH"], *directories])}


def of_version(directory: Path) -> dict[str, str]:
    """Return the version from git for PDM's build tool. The others read the file themselves."""
    path = directory / GIT_ARCHIVAL
    if not (path.is_file() and (described := _DESCRIBED.search(path.read_bytes()))):
        return {}
    release, rest, distance, commit = map(os.fsdecode, described.groups())
    version = release + rest
    if distance != "0":
        following = re.sub(r"\d+$", lambda last: str(int(last[0]) + 1), version)
        version = f"{following}.dev{distance}+{commit[:8]}"
    return {"PDM_BUILD_SCM_VERSION": version}
