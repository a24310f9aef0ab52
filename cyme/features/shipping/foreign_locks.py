"""Translates the locks of Poetry and Pipenv into the lines of a requirements file."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from cyme.features.shipping.programs import BuildFailed

_EXPORT_POETRY = "poetry export --output requirements.txt"
_EXPORT_PIPENV = "pipenv requirements > requirements.txt"


def of_poetry(lock: Mapping[str, Any]) -> list[str]:
    """Return the packages of the main group, without those of extras."""
    lines = []
    for package in lock.get("package", ()):
        if "groups" not in package:
            raise _needs_export("poetry.lock is older than Poetry 2", _EXPORT_POETRY)
        if "main" not in package["groups"] or package.get("optional"):
            continue
        if "source" in package:
            raise _needs_export(f"{package['name']} has its own source", _EXPORT_POETRY)
        markers = package.get("markers")
        marker = markers.get("main") if isinstance(markers, Mapping) else markers
        hashes = (each["hash"] for each in package.get("files", ()))
        lines.append(_line(f"{package['name']}=={package['version']}", marker, hashes))
    return lines


def of_pipenv(lock: Mapping[str, Any]) -> list[str]:
    """Return the default packages."""
    # Pipenv names its default source "pypi". The machine's own default may be a mirror of that.
    sources = (each["url"] for each in lock["_meta"].get("sources", ()) if each["name"] != "pypi")
    # Pipenv also expands $NAME, and uv only ${NAME}.
    lines = ["--extra-index-url " + re.sub(r"\$([A-Z_]\w*)", r"${\1}", url) for url in sources]
    for name, package in lock["default"].items():
        if "version" not in package or package.keys() & {"git", "path", "file"}:
            raise _needs_export(f"{name} has its own source", _EXPORT_PIPENV)
        requirement = f"{name}{package['version']}"
        lines.append(_line(requirement, package.get("markers"), package.get("hashes", ())))
    return lines


def python_range(of_poetry: str) -> str:
    """Return Poetry's ``^3.10``, ``~3.11`` or ``3.11.*`` as uv reads it."""
    if exact := re.fullmatch(r"~?(3\.\d+)(\.[\d*]+)?", of_poetry.strip()):
        return exact[1]
    return "" if "|" in of_poetry else of_poetry.replace("^", ">=").strip("* ")


def _line(requirement: str, marker: str | None, hashes: Iterable[str]) -> str:
    condition = [f"; {marker}"] if marker else []
    return " ".join([requirement, *condition, *(f"--hash={each}" for each in hashes)])


def _needs_export(why: str, command: str) -> BuildFailed:
    return BuildFailed(f"{why}. Export the lock, and deploy again: {command}")
