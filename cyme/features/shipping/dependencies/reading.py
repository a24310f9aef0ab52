"""Finds and reads the files in which a project names its dependencies and its Python."""

from __future__ import annotations

import hashlib
import json
import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any

from cyme.features.shipping.dependencies import poetry
from cyme.features.shipping.programs import BuildFailed
from cyme.text.decoding import decoded

FILE_BYTES_MAX = 16 * 1024 * 1024

#: The first of these files that a project has names its dependencies.
FILES = (
    *("uv.lock", "pylock.toml", "requirements.txt", "poetry.lock", "Pipfile.lock"),
    *("requirements/production.txt", "requirements/prod.txt", "requirements/base.txt"),
    *("pyproject.toml", "setup.py", "Pipfile"),
)

_COMMENT = re.compile(r"(?m)(^|[ \t])#.*$")
_INCLUDE = re.compile(r"(-r|--requirement|-c|--constraint)[\s=]*(?!.*://)(.+)")
_OPTION = re.compile(r"-(?!e|r|c|-editable|-requirement|-constraint)")
_LOCAL = re.compile(
    r"(-e|--editable|-f|--find-links)(?!.*://)"
    r"|(-e|--editable)?[\s=]*(\.|file:|[\w.+-]+(/|\.(whl|zip|tar\.gz)\b))"
    r"|.*@\s*(file:|\.|\$\{PROJECT_ROOT)"
)
_LOCAL_LINKS = re.compile(r"(?:-f|--find-links)[\s=]*(?!.*(?:://|\$))(.+)")
_LOGIN = re.compile(r"""(?:(?<=http://)|(?<=https://))(?![^\s/@]*\$\{)[^\s/"']+(?=@)""")
_PINNED_LOGIN = re.compile(rf"(?m)^([\w.-]+) @ [\w+]+://({_LOGIN.pattern})")
_VERSION = re.compile(r"(?m)^\s*(?:c?python[-@]?)?(3\.\d+)")

#: Begins the variable for a login that only the metadata of a package has.
INDIRECT_LOGIN = "CYME_URL_AUTH_OF_"


class Format(StrEnum):
    UV = "uv"
    PYLOCK = "pylock"
    REQUIREMENTS = "requirements"


@dataclass(slots=True, kw_only=True)
class Dependencies:
    """What a project asks for. Paths are relative to the top of its archive."""

    file: str
    directory: str  # in which uv runs
    format: Format = Format.REQUIREMENTS
    python: str = ""  # a version or a range; empty if any will do
    options: list[str] = field(default_factory=list)  # the lines that choose indexes
    requirements: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)
    is_pinned: bool = False  # whether nothing is left to resolve
    is_project: bool = False  # whether uv reads the requirements from ``pyproject.toml``
    has_local: bool = False  # whether a package is installed from the archive itself
    settings: object = None  # all else that decides what is installed
    #: The logins in the URLs of packages, by the variables that stand for them in a lock.
    logins: dict[str, str] = field(default_factory=dict, repr=False)

    @property
    def digest(self) -> str:
        return hashlib.sha256(repr(self).encode()).hexdigest()

    def without_logins(self, text: str) -> str:
        variables = {login: f"${{{name}}}" for name, login in self.logins.items()}
        return _LOGIN.sub(lambda login: variables.get(login[0], login[0]), text)

    def options_in(self, root: Path) -> list[str]:
        """Return the options for a requirements file that is outside of the project."""

        def absolute(line: str) -> str:
            if not (links := _LOCAL_LINKS.fullmatch(line)):
                return line
            # pip looks beside the file first, and then where it runs.
            beside = (root / self.file).parent / links[1]
            path = beside if beside.exists() else root / self.directory / links[1]
            return f"--find-links {path.as_uri()}"

        return list(map(absolute, self.options))


def read_dependencies(root: Path, workdir: str, chosen: str | None) -> Dependencies:
    """Read the chosen file, or the nearest one from ``workdir`` upwards; raise ``BuildFailed``."""
    directories = [root / each for each in (Path(workdir), *Path(workdir).parents)]
    try:
        path = _inside(root, root / chosen) if chosen else _find(directories)
        directory = path.parent.parent if path.parent.name == "requirements" else path.parent
        dependencies = Dependencies(
            file=str(path.relative_to(root)), directory=str(directory.relative_to(root))
        )
        _read(root, path, dependencies)
        _take_logins(_project(directory), dependencies)
        dependencies.python = _python([directory, *directories], dependencies.python)
    except (AttributeError, KeyError, TypeError, RecursionError) as exc:
        raise BuildFailed(f"the dependencies have an unexpected structure ({exc!r})") from exc
    return dependencies


def _find(directories: list[Path]) -> Path:
    paths = [each / name for each in directories for name in FILES if (each / name).is_file()]
    if any(each.name == "uv.lock" for each in paths):
        # The lock of a workspace is above the ``pyproject.toml`` of its member.
        paths.sort(key=lambda each: each.name == "pyproject.toml")
    for path in paths:
        if path.name == "setup.py" and "project" in _project(path.parent):
            continue
        if path.name != "pyproject.toml" or _is_package(_table(path)):
            return path
    raise BuildFailed(
        "the project has no uv.lock, pylock.toml, requirements.txt or pyproject.toml. Name its "
        "file with --requirements, or give the app an interpreter of its own with python=PATH"
    )


def _is_package(project: Mapping[str, Any]) -> bool:
    return "project" in project or "poetry" in project.get("tool", {})


def _read(root: Path, path: Path, into: Dependencies) -> None:
    project = _project(root / into.directory)
    into.settings = project.get("tool", {}).get("uv")
    if path.name == "uv.lock":
        _read_lock(path, Format.UV, into)
    elif path.match("pylock*.toml"):
        _read_lock(path, Format.PYLOCK, into)
    elif path.name == "poetry.lock":
        _add(poetry.of_poetry(_table(path), project), into)
        into.is_pinned = True
    elif path.name == "Pipfile.lock":
        lock = _table(path)
        _add(poetry.of_pipenv(lock), into)
        into.python = lock["_meta"].get("requires", {}).get("python_version", "")
        into.is_pinned = True
    elif path.name == "Pipfile":
        raise BuildFailed("the Pipfile has no lock. Create it: pipenv lock")
    elif path.name == "pyproject.toml":
        _read_project(project, into)
    elif path.name == "setup.py":
        _add(["-e ."], into)
    else:
        _read_requirements(root, path, into)


def _take_logins(project: Mapping[str, Any], into: Dependencies) -> None:
    """Replace the logins with variables, which uv keeps in the versions that it resolves."""
    sources = project.get("tool", {}).get("uv", {}).get("sources")
    named = into.requirements, into.constraints, project.get("project"), sources
    logins = dict.fromkeys(_LOGIN.findall(repr(named)))
    into.logins = {f"CYME_URL_AUTH_{number}": login for number, login in enumerate(logins)}
    into.requirements = list(map(into.without_logins, into.requirements))


def split_logins(pins: str) -> tuple[str, dict[str, str]]:
    """Return resolved versions with a variable for each login that is left, and those logins."""
    logins = {}

    def with_variable(pin: re.Match[str]) -> str:
        package, login = pin.groups()
        name = INDIRECT_LOGIN + re.sub(r"\W", "_", package.upper())
        logins[name] = login
        return f"{pin[0].removesuffix(login)}${{{name}}}"

    return _PINNED_LOGIN.sub(with_variable, pins), logins


def _read_requirements(root: Path, path: Path, into: Dependencies) -> None:
    for is_constraint, line in _lines(root, path, set(), is_constraint=False):
        if is_constraint and not _OPTION.match(line):
            into.constraints.append(line)
        else:
            _add([line], into)
    # A file with hashes is a lock. A resolution would replace them with those of the index.
    indexed = [each for each in into.requirements if not _LOCAL.match(each) and "://" not in each]
    into.is_pinned = bool(indexed) and all("--hash" in each for each in indexed)


def _add(lines: list[str], into: Dependencies) -> None:
    for line in lines:
        (into.options if _OPTION.match(line) else into.requirements).append(line)
        into.has_local |= _LOCAL.match(line) is not None


def _read_lock(path: Path, format_: Format, into: Dependencies) -> None:
    lock = _table(path)
    packages = lock.get("package" if format_ is Format.UV else "packages", ())
    sources = (each.get("source", each) for each in packages)
    into.format, into.is_pinned, into.python = format_, True, lock.get("requires-python", "")
    into.has_local = any(each.keys() & {"editable", "directory"} for each in sources)
    into.settings = into.settings, hashlib.sha256(path.read_bytes()).hexdigest()


def _read_project(project: Mapping[str, Any], into: Dependencies) -> None:
    tools, own = project.get("tool", {}), project.get("project", {})
    if "poetry" in tools and "dependencies" not in own:
        raise BuildFailed("the project of Poetry has no lock. Create it: poetry lock")
    uv = tools.get("uv", {})
    is_built = "build-system" in project and "poetry" not in tools
    if uv.get("package", is_built) or "dependencies" in own.get("dynamic", ()):
        _add(["-e ."], into)
        return
    into.is_project, into.settings = True, (uv, own.get("dependencies"))
    into.has_local = bool(uv.get("sources")) or any(map(_LOCAL.match, own.get("dependencies", ())))


def _lines(
    root: Path, path: Path, seen: set[tuple[Path, bool]], *, is_constraint: bool
) -> Iterator[tuple[bool, str]]:
    """Yield the lines of a requirements file and of its includes, and which are constraints."""
    if (path, is_constraint) in seen:
        return
    seen.add((path, is_constraint))
    text = _COMMENT.sub("", "\n".join(_text(path).splitlines()))
    for line in filter(None, map(str.strip, re.sub(r"\\[ \t]*\n", " ", text).splitlines())):
        if include := _INCLUDE.fullmatch(line):
            included = _inside(root, path.parent / include[2].strip("\"'").replace("\\", "/"))
            constrains = is_constraint or include[1] in {"-c", "--constraint"}
            yield from _lines(root, included, seen, is_constraint=constrains)
        else:
            yield is_constraint, line


def _python(directories: list[Path], of_lock: str) -> str:
    for path in (
        each / name for each in directories for name in (".python-version", "runtime.txt")
    ):
        if path.is_file() and (version := _VERSION.search(_text(path))):
            return version[1]
    project = _project(directories[0])
    of_poetry = project.get("tool", {}).get("poetry", {}).get("dependencies", {}).get("python", "")
    required = project.get("project", {}).get("requires-python")
    return str(required or of_lock or poetry.python_range(of_poetry))


def _inside(root: Path, path: Path) -> Path:
    path = Path(os.path.normpath(path))
    if not (path.is_relative_to(root) and path.is_file()):
        raise BuildFailed(f"{os.path.relpath(path, root)} is not among the shipped files")
    return path


def _project(directory: Path) -> Mapping[str, Any]:
    path = directory / "pyproject.toml"
    return _table(path) if path.is_file() else {}


def _table(path: Path) -> Mapping[str, Any]:
    try:
        text = _text(path)
        return dict(json.loads(text) if path.name == "Pipfile.lock" else tomllib.loads(text))
    except ValueError as exc:
        raise BuildFailed(f"{path.name} cannot be read: {exc}") from exc


def _text(path: Path) -> str:
    if path.stat().st_size > FILE_BYTES_MAX:
        raise BuildFailed(f"{path.name} is larger than 16 MiB")
    content = path.read_bytes()
    try:
        return decoded(content)
    except ValueError as exc:
        if b"\0" in content:
            raise BuildFailed(f"{path.name} cannot be read: {exc}") from exc
        return content.decode("cp1252", errors="replace")  # only comments need more than ASCII


def recode_tables(directory: Path) -> None:
    """Rewrite the TOML files of an unpacked project in UTF-8, as uv and build tools need them."""
    for pattern in ("pyproject.toml", "uv.toml", "uv.lock", "pylock*.toml"):
        for path in directory.glob(pattern):
            if (content := _text(path).encode()) != path.read_bytes():
                path.write_bytes(content)
