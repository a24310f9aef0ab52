"""Chooses the file that names a project's dependencies."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cyme.base.text.stages import Stage, stage_of
from cyme.hosting.shipping.dependencies import pyproject, requirements, uv
from cyme.hosting.shipping.dependencies.files import (
    at,
    inside,
    project_in,
    table_of,
    text_of,
    well_formed,
)
from cyme.hosting.shipping.programs import BuildFailed

LOCKS = ("uv.lock", "pylock.toml", "poetry.lock", "pdm.lock", "Pipfile.lock")
#: In one directory, the first of these files counts.
FILES = (
    *LOCKS,
    "requirements.txt",
    *("requirements/production.txt", "requirements/prod.txt", "requirements/base.txt"),
    *("pyproject.toml", "setup.py", "Pipfile"),
)
#: These count only if a deploy names them.
_OTHERS = ("*requirements*.txt", "requirements/*.txt", "pylock.*.toml")
_CELERY = re.compile(r"(?im)^celery\b")
_NOT_THE_APP = frozenset({"doc", "docs", "example", "examples", "test", "tests"})


class Found(NamedTuple):
    """Paths are relative to the top of the archive."""

    file: str
    reason: str
    unused: tuple[str, ...]
    preferred: str  # the file that a new app would get


def directory_of(file: Path) -> Path:
    """Return the directory of the project that a file belongs to."""
    return file.parent.parent if file.parent.name == "requirements" else file.parent


def upwards(root: Path, workdir: str) -> list[Path]:
    return [root / each for each in (Path(workdir), *Path(workdir).parents)]


@well_formed()
def find(root: Path, workdir: str, named: str | None = None, earlier: str | None = None) -> Found:
    """Return the named file, or else the app's earlier one, or else the best one."""
    directories = upwards(root, workdir)
    paths = _candidates(directories) or _below(directories[0]) or _with_groups(directories)
    is_guess = not paths
    paths = paths or _with_celery(root)
    if named:
        path = inside(root, root / named)
        reason = "--requirements names it"
    elif not paths:
        raise BuildFailed(
            "the project has no lock, requirements.txt or pyproject.toml. Name its file with "
            "--requirements, or give the app an interpreter of its own with python=PATH"
        )
    elif earlier and root / earlier in paths[1:] and not _locks(paths[0], root / earlier):
        path = root / earlier
        reason = "the app keeps its file"
    else:
        path = paths[0]
        reason = "it is the project's lock" if path.name in LOCKS else ""
        reason = "a guess, because it names Celery" if is_guess else reason
    others = sorted(it for pattern in _OTHERS for it in directory_of(path).glob(pattern))
    used = {path, *(requirements.files_of(root, path) if path.suffix == ".txt" else ())}
    if path.name in LOCKS:
        used |= {each for each in paths if each.name in {"pyproject.toml", "Pipfile"}}
    unused = (each for each in dict.fromkeys([*paths, *others]) if each not in used)
    file, preferred, *names = (
        str(each.relative_to(root)) for each in (path, path if named else paths[0], *unused)
    )
    return Found(file, reason, tuple(names), preferred)


@well_formed()
def member_of(root: Path, file: str, workdir: str) -> str:
    """Return the project in a workspace of uv that has the app; empty if it needs all."""
    top = (root / file).parent
    if Path(file).name != "uv.lock" or len(members := uv.members_of(top)) == 1:
        return ""
    places = (os.path.relpath(each, top) for each in upwards(root, workdir))
    member = next((each for each in places if each in members), ".")
    return member if uv.has_celery(table_of(root / file), members[member]) else ""


def _locks(lock: Path, earlier: Path) -> bool:
    """Return whether a project has got a lock. A pdm.lock may be older than the app's versions."""
    return earlier.name == "pyproject.toml" and lock.name in LOCKS and lock.name != "pdm.lock"


def _candidates(directories: Sequence[Path]) -> list[Path]:
    paths = [each / name for each in directories for name in FILES if (each / name).is_file()]
    paths = sorted(filter(_declares, paths), key=_is_leftover)
    for lock in (each for each in paths[1:] if each.name == "uv.lock"):
        nearest = os.path.relpath(directory_of(paths[0]), lock.parent)
        if nearest != "." and nearest in uv.members_of(lock.parent):
            return sorted(paths, key=lambda each: each != lock)
    return paths


def _below(directory: Path) -> list[Path]:
    """Return the files of the only subdirectory that has some."""
    places = (it for it in directory.glob("[!.]*/") if it.name not in _NOT_THE_APP)
    found = [paths for each in places if (paths := _candidates([each]))]
    return found[0] if len(found) == 1 else []


def _with_groups(directories: Sequence[Path]) -> list[Path]:
    """Groups alone come last, because they often have only the tools of developers."""
    return [it / "pyproject.toml" for it in directories if "dependency-groups" in project_in(it)]


def _with_celery(root: Path) -> list[Path]:
    """Return the requirements files of any name and depth that have Celery, production's first."""
    ranks = {}
    for path in root.rglob("*.txt"):
        name = str(path.relative_to(root).with_suffix(""))
        if "requirements" in name and (stage := stage_of(name)) <= Stage.UNSTATED:
            with suppress(BuildFailed, OSError):
                if any(_CELERY.search(text_of(it)) for it in requirements.files_of(root, path)):
                    ranks[path] = stage, len(path.parts), len(name), name
    return sorted(ranks, key=ranks.__getitem__)


@well_formed()
def main_groups(path: Path) -> tuple[str, ...]:
    """Return the group with Celery, if the project has nothing but groups and only one fits."""
    project = table_of(path) if path.name == "pyproject.toml" else {}
    if not pyproject.has_only_groups(project):
        return ()
    groups = pyproject.groups_of(project)
    names = [it for it in groups if "celery" in pyproject.names_in(groups[it])]
    names = [each for each in names if stage_of(each) <= Stage.UNSTATED]
    return tuple(names) if len(names) == 1 else ()


def _declares(path: Path) -> bool:
    if path.name not in {"setup.py", "pyproject.toml"}:
        return True
    project = project_in(path.parent)
    if path.name == "setup.py":
        return "project" not in project
    return "project" in project or "poetry" in at(project, "tool")


def _is_leftover(path: Path) -> bool:
    """Return whether a lock has lost its project, or has no package, as after ``uv init``."""
    with suppress(BuildFailed):  # the error comes if this lock is chosen
        if path.name == "Pipfile.lock":
            return not (path.with_name("Pipfile").exists() and table_of(path).get("default"))
        if path.name in {"uv.lock", "poetry.lock", "pdm.lock"}:
            project = project_in(path.parent)
            entries = table_of(path).get("package", ())
            tool = at(project, "tool", path.stem)
            if at(project, "project", "dependencies") or tool.get("workspace"):
                return False
            is_empty = all(each["name"] == pyproject.name_of(project) for each in entries)
            return is_empty or not ("project" in project or tool)
    return False
