"""Translates the locks of Poetry and Pipenv into the lines of a requirements file."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from cyme.features.shipping.programs import BuildFailed

_EXPORT_POETRY = "poetry export --output requirements.txt"
_EXPORT_PIPENV = "pipenv requirements > requirements.txt"

_EXTRA = re.compile(r"""extra == ["']([^"']+)["']""")
_BOUND = re.compile(r"\s*([<>]=?|[=!]=)?\s*(\d+\.\d+)(\.[\d*]+)?\s*")
_ALWAYS, _NEVER = 'python_version >= "3"', 'python_version < "3"'
#: Markers can multiply the ways through a lock.
_NEEDS_MAX = 20_000

#: The markers on one way from the project to a package. The way counts if all are true.
_Way = frozenset[str]
_Table = Mapping[str, Any]


def of_poetry(lock: _Table, project: _Table) -> list[str]:
    """Return the packages of the main group, without those of extras."""
    packages = lock.get("package", ())
    if all("groups" in each for each in packages):
        main = _main_group(packages)
    elif all("files" in each for each in packages):
        main = _needed_by(project["tool"]["poetry"]["dependencies"], packages)
    else:
        raise _needs_export("poetry.lock is older than Poetry 1.3", _EXPORT_POETRY)
    lines = []
    for package, marker in main:
        if "source" in package:
            raise _needs_export(f"{package['name']} has its own source", _EXPORT_POETRY)
        hashes = (each["hash"] for each in package.get("files", ()))
        lines.append(_line(f"{package['name']}=={package['version']}", marker, hashes))
    return lines


def _main_group(packages: Iterable[_Table]) -> Iterator[tuple[_Table, str | None]]:
    for package in packages:
        if "main" in package["groups"] and not package.get("optional"):
            markers = package.get("markers")
            yield package, markers.get("main") if isinstance(markers, Mapping) else markers


def _needed_by(main: _Table, packages: Iterable[_Table]) -> Iterator[tuple[_Table, str | None]]:
    """Follow the dependencies, because Poetry 1 locks neither groups nor a package's markers."""
    locked = defaultdict(list)
    for package in packages:
        locked[_normal(package["name"])].append(package)
    pending = [each for each in _needs(main, frozenset(), frozenset()) if each[0] != "python"]
    if missing := [name for name, _, _ in pending if name not in locked]:
        raise BuildFailed(f"poetry.lock lacks {missing[0]}. Update it: poetry lock")
    reached: defaultdict[str, set[tuple[frozenset[str], _Way]]] = defaultdict(set)
    for name, extras, way in pending:  # it grows meanwhile
        if name not in locked or any(extras <= had and by <= way for had, by in reached[name]):
            continue
        if len(locked[name]) > 1:
            raise _needs_export(f"poetry.lock has several versions of {name}", _EXPORT_POETRY)
        if len(pending) > _NEEDS_MAX:
            raise _needs_export("poetry.lock has too many markers", _EXPORT_POETRY)
        reached[name].add((extras, way))
        pending += _needs(locked[name][0].get("dependencies", {}), extras, way)
    for name in sorted(reached):
        ways = {way for _, way in reached[name]}
        texts = sorted(" and ".join(f"({each})" for each in sorted(way)) for way in ways)
        yield locked[name][0], " or ".join(texts) if all(ways) else None


def _needs(
    dependencies: _Table, extras: frozenset[str], way: _Way
) -> Iterator[tuple[str, frozenset[str], _Way]]:
    """Yield what a package with some extras needs: each name, its extras, and the way to it."""
    for name, choices in dependencies.items():
        for choice in choices if isinstance(choices, list) else [choices]:
            need = choice if isinstance(choice, Mapping) else {}
            marker = need.get("markers", "")
            if need.get("optional") and extras.isdisjoint(map(_normal, _EXTRA.findall(marker))):
                continue
            marker = _EXTRA.sub(lambda it: _ALWAYS if _normal(it[1]) in extras else _NEVER, marker)
            markers = {marker, *_python_markers(name, need.get("python", ""))} - {"", _ALWAYS}
            if "platform" in need:
                markers.add(f'sys_platform == "{need["platform"]}"')
            yield _normal(name), frozenset(map(_normal, need.get("extras", ()))), way | markers


def _python_markers(name: str, versions: str) -> Iterator[str]:
    if "|" in versions:
        raise _needs_export(f"{name} has several ranges of Python", _EXPORT_POETRY)
    for part in filter(None, python_range(versions).split(",")):
        if not (bound := _BOUND.fullmatch(part)):
            raise _needs_export(f"{name} has an unusual range of Python", _EXPORT_POETRY)
        sign, minor, patch = bound.groups("")
        yield f'python{"_full" if patch else ""}_version {sign or "=="} "{minor}{patch}"'


def _normal(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def of_pipenv(lock: _Table) -> list[str]:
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
