"""Compares the packages of a bundle with those that the project's Dockerfile installs."""

from __future__ import annotations

import re
import shlex
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any, Final

from packaging.utils import canonicalize_name

from cyme.base.text.words import first_few
from cyme.cli.importing.services import text_of
from cyme.cli.project.installs import Install, Tool, installs_in
from cyme.cli.project.reading import Reading
from cyme.client.replies.releases import BundleInfo

_LOCKS: Final = {"uv.lock": Tool.UV, "poetry.lock": Tool.POETRY, "Pipfile.lock": Tool.PIPENV}
_ITSELF: Final = re.compile(r"(?:\.|/)[\w./-]*\[(.*)\]")
_PACKAGE: Final = re.compile(r"([A-Za-z][\w-]*)(\[.*\])?([<>=~!].*)?")
#: Installers and web servers.
_NOT_FOR_TASKS: Final = frozenset({
    "pip", "pip-tools", "setuptools", "wheel", "virtualenv", "uv", "poetry", "pipenv", "pdm",
    "poetry-plugin-export", "gunicorn", "uwsgi", "uvicorn",
})  # fmt: skip
_FILES_SHOWN_MAX: Final = 2


@dataclass(frozen=True, slots=True)
class _Part:
    """What one command installs."""

    files: frozenset[str] = frozenset()
    extras: frozenset[str] = frozenset()
    groups: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """What production has and a bundle lacks. ``is_clear`` means that no doubt is left."""

    origin: str
    requirements: str | None
    extras: Sequence[str]
    groups: Sequence[str]
    is_clear: bool

    @property
    def flags(self) -> str:
        words = ["--requirements", self.requirements] if self.requirements else []
        for flag, names in (("--extra", self.extras), ("--group", self.groups)):
            words += [word for each in names for word in (flag, each)]
        return shlex.join(words)

    def choices(self, bundle: BundleInfo) -> dict[str, Any]:
        """Return the members of a request for a bundle that has all of it."""
        wanted = {
            "requirements": self.requirements,
            "extras": self.extras and [*bundle.extras, *self.extras],
            "groups": self.groups and [*bundle.groups, *self.groups],
        }
        return {name: each for name, each in wanted.items() if each}


def difference(reading: Reading, bundle: BundleInfo) -> Difference | None:
    """Return what the best Dockerfile with a known file of dependencies adds to a bundle."""
    if not bundle.file:
        return None
    project = _table(reading.tree.root / PurePosixPath(bundle.file).with_name("pyproject.toml"))
    tool = _LOCKS.get(PurePosixPath(bundle.file).name)
    for rank in installs_in(reading.tree, reading.application.workdir):
        # A lock's tool may write the requirements file that pip then reads.
        installs = [each for each in rank if each.tool is tool]
        installs = installs or [each for each in rank if each.tool is Tool.PIP]
        parts = [(each, part) for each in installs if (part := _part(each, bundle, project))]
        if parts:
            return _joined(parts, bundle, has_lock=tool is not None)
    return None


def unlisted(reading: Reading, bundle: BundleInfo) -> dict[str, list[str]]:
    """Return the packages that the best Dockerfiles name and a bundle's files lack, by file."""
    ranks = filter(None, installs_in(reading.tree, reading.application.workdir))
    installs = [each for each in next(ranks, ()) if each.tool is Tool.PIP]
    if not (bundle.file and installs):
        return {}
    file = reading.tree.root / bundle.file
    includes = file.parent.glob("*.txt") if file.suffix == ".txt" else ()
    text = " ".join(map(text_of, {file, *includes}))
    known: set[str] = {canonicalize_name(each) for each in re.findall(r"[\w.-]+", text)}
    known |= _NOT_FOR_TASKS
    found: dict[str, list[str]] = {}
    for install in installs:
        names = (it[1] for each in install.values("") if (it := _PACKAGE.fullmatch(each)))
        if lacking := [each for each in names if canonicalize_name(each) not in known]:
            found.setdefault(install.file, []).extend(lacking)
            known.update(map(canonicalize_name, lacking))
    return found


def _joined(
    parts: Sequence[tuple[Install, _Part]], bundle: BundleInfo, *, has_lock: bool
) -> Difference | None:
    files = {name for _, part in parts for name in part.files}
    others = sorted(files.intersection(bundle.unused_files))
    extras = {name for _, part in parts for name in part.extras if name in bundle.unused_extras}
    groups = {name for _, part in parts for name in part.groups if name in bundle.unused_groups}
    if not (others or extras or groups):
        return None
    agree = len({part for _, part in parts}) == 1
    has_doubt = any(each.is_doubtful for each, _ in parts)
    # A deploy takes one file, and leaves a lock only at the user's word.
    can_switch = len(files) == 1 and not (has_lock or extras or groups)
    return Difference(
        origin=first_few([*dict.fromkeys(each.file for each, _ in parts)], _FILES_SHOWN_MAX),
        requirements=None if extras or groups else others[0],
        extras=sorted(extras),
        groups=sorted(groups),
        is_clear=agree and not has_doubt and (can_switch or not others),
    )


def _part(install: Install, bundle: BundleInfo, project: Mapping[str, Any]) -> _Part | None:
    """Return None for a command that installs something else, such as a tool."""
    if install.tool is Tool.PIP:
        return _of_pip(install, bundle)
    extras = _names(install, "-E", "--extra", "--extras")
    if install.has("--all-extras"):
        extras = frozenset(bundle.unused_extras) - _names(install, "--no-extra")
    groups = _names(install, "--group", "--with", "--categories")
    groups |= _default_groups(install, bundle, project)
    if install.has("--all-groups"):
        groups = frozenset(bundle.unused_groups)
    if install.has("--dev"):
        groups |= {"dev"}
    if install.has("--no-dev"):
        groups -= {"dev"}
    groups = _names(install, "--only", "--only-group") or groups
    return _Part(extras=extras, groups=groups - _names(install, "--without", "--no-group"))


def _default_groups(install: Install, bundle: BundleInfo, project: Mapping[str, Any]) -> set[str]:
    if install.tool is Tool.UV and not install.has("--no-default-groups"):
        defaults = _at(project, "tool", "uv").get("default-groups", ["dev"])
        # A deploy has the other default groups anyway.
        return {"dev"} if defaults == "all" or "dev" in defaults else set()
    if install.tool is Tool.POETRY and install.action != "export" and not install.has("--no-dev"):
        groups = _at(project, "tool", "poetry", "group")
        optional = {canonicalize_name(each) for each in groups if _at(groups, each).get("optional")}
        return set(bundle.unused_groups) - optional
    return set()


def _of_pip(install: Install, bundle: BundleInfo) -> _Part | None:
    known = [str(bundle.file), *bundle.unused_files]
    named = install.values("-r", "--requirement")
    files = frozenset(filter(None, (_file(each, known) for each in named)))
    lists = (found[1] for each in install.values("") if (found := _ITSELF.fullmatch(each)))
    extras = frozenset(
        canonicalize_name(name.strip()) for each in lists for name in each.split(",")
    )
    groups = _names(install, "--group")
    return _Part(files, extras, groups) if files or extras or groups else None


def _file(path: str, known: Sequence[str]) -> str | None:
    """Return the project's file for a path in the image, where it may have another directory."""
    parts = PurePosixPath(path).parts
    for start in range(len(parts)):
        ending = "/".join(parts[start:])
        if found := [each for each in known if f"/{each}".endswith(f"/{ending}")]:
            return found[0]
    return None


def _names(install: Install, *options: str) -> frozenset[str]:
    return frozenset(
        map(canonicalize_name, " ".join(install.values(*options)).replace(",", " ").split())
    )


def _table(path: Path) -> Mapping[str, Any]:
    try:
        return tomllib.loads(text_of(path))
    except (ValueError, RecursionError):  # the branch has judged this file
        return {}


def _at(table: Mapping[str, Any], *keys: str) -> Mapping[str, Any]:
    for key in keys:
        inner = table.get(key)
        table = inner if isinstance(inner, dict) else {}
    return table
