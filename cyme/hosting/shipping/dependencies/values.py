"""What a deploy selects from a project, and what the project then asks for."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable
from enum import StrEnum
from pathlib import Path

from msgspec import Struct, field

from cyme.values import repr_without

OPTION = re.compile(r"-(?!e|r|c|-editable|-requirement|-constraint)")
LOCAL = re.compile(
    r"(-e|--editable|-f|--find-links)(?!.*://)"
    r"|(-e|--editable)?[\s=]*(\.|file:|[\w.+-]+(/|\.(whl|zip|tar\.gz)\b))"
    r"|.*@\s*(file:|\.|\$\{PROJECT_ROOT)"
)
_LOCAL_LINKS = re.compile(r"(?:-f|--find-links)[\s=]*(?!.*(?:://|\$))(.+)")
LOGIN = re.compile(r"""(?:(?<=http://)|(?<=https://))(?![^\s/@]*\$\{)[^\s/"']+(?=@)""")


class Format(StrEnum):
    UV = "uv"
    PYLOCK = "pylock"
    REQUIREMENTS = "requirements"
    NONE = "none"  # the app has its own interpreter


class Selection(Struct, frozen=True, kw_only=True):
    """The part of a file's packages that an app gets. The names are normalized."""

    python: str  # with its patch
    extras: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    member: str = ""  # the directory of one project in a workspace of uv; empty for all


class Dependencies(Struct, kw_only=True):
    """What a project asks for. Paths are relative to the top of its archive."""

    file: str
    directory: str  # in which uv runs
    format: Format = Format.REQUIREMENTS
    options: list[str] = field(default_factory=list)  # the lines that choose indexes
    requirements: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)
    is_pinned: bool = False  # whether nothing is left to resolve
    is_project: bool = False  # whether uv reads the requirements from ``pyproject.toml``
    has_local: bool = False  # whether a package is installed from the archive itself
    settings: object = None  # all else that decides what is installed
    #: The logins in the URLs of packages, by the variables that stand for them in a lock.
    logins: dict[str, str] = field(default_factory=dict)
    arguments: list[str] = field(default_factory=list)  # for uv
    #: The name and the URL of an index, by the packages that must come from it.
    indexes: dict[str, tuple[str, str]] = field(default_factory=dict)
    installs_itself: bool = False  # whether its tool adds the project, which the file omits
    #: The packages of each extra and of each group. ``extras`` is None if only a build knows them.
    extras: dict[str, set[str]] | None = field(default_factory=dict)
    groups: dict[str, set[str]] = field(default_factory=dict)
    #: The packages that each package needs, if a lock names them.
    needs: dict[str, set[str]] = field(default_factory=dict)
    #: The hosts of the files that a lock names by their URLs.
    hosts: set[str] = field(default_factory=set)
    paths: set[str] = field(default_factory=set)  # of the local packages in such a lock

    __repr__ = repr_without("logins", "extras", "groups", "needs", "hosts", "paths")

    def add(self, lines: Iterable[str]) -> None:
        """Add lines of a requirements file."""
        for line in lines:
            (self.options if OPTION.match(line) else self.requirements).append(line)
            self.has_local |= LOCAL.match(line) is not None

    @property
    def digest(self) -> str:
        return hashlib.sha256(repr(self).encode()).hexdigest()

    def without_logins(self, text: str) -> str:
        variables = {login: f"${{{name}}}" for name, login in self.logins.items()}
        return LOGIN.sub(lambda login: variables.get(login[0], login[0]), text)

    def sources(self) -> str:
        """Return a ``pyproject.toml`` that ties packages to indexes, as no requirement can."""
        names = {it: re.sub(r"\W", "-", it) for it, _ in self.indexes.values()}
        sources = {name: names[index] for name, (index, _) in self.indexes.items()}
        lines = ["[project]", 'name = "cyme-sources"', 'version = "0"']
        lines += [f"dependencies = {json.dumps(list(sources))}", "[tool.uv.sources]"]
        lines += [f'{package} = {{index = "{index}"}}' for package, index in sources.items()]
        for index, url in dict(self.indexes.values()).items():
            lines += ["[[tool.uv.index]]", f'name = "{names[index]}"', f"url = {json.dumps(url)}"]
            lines += ["explicit = true"]
        return "\n".join(lines)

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
