"""Finds the worker commands that a project's README, Makefile or scripts mention.

Such a text may be out of date. So a command counts only if the project has its module.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cyme.cli.dev.saves import files_in
from cyme.importing.services import Sources, Unreadable
from cyme.importing.workers import is_declarable

#: An application's module is at most this many directories below the project's.
DEPTH_MAX: Final = 3

_FILES: Final = re.compile(
    r"(?i)readme(\.md|\.rst|\.txt)?|(make|just|pip)file|.*dockerfile.*|.*\.(sh|service)"
    r"|(pyproject|fly|railway)\.toml|(render|taskfile|.*compose.*)\.ya?ml"
)
_COMMAND: Final = re.compile(r"\bcelery +((?:-|worker\b)[^\n`;&|#>]{,1000})")
_APPLICATION: Final = re.compile(r"(?<!\S)(?:-A *|--app[ =]+)([\w.:]{1,200})(?!\S)")
_QUEUES: Final = re.compile(r"(?<!\S)(?:-Q *|--queues[ =]+)([\w.,-]+)(?!\S)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Mention:
    file: Path
    celery_app: str
    root: Path  # the module is imported from here
    module: Path
    queues: Sequence[str]
    words: Sequence[str]  # after "celery"


def mentions_in(directory: Path) -> Iterator[Mention]:
    """Yield the worker commands, those at the top of the project first."""
    files = map(Path, files_in(directory, DEPTH_MAX, _FILES.fullmatch))
    for file in sorted(files, key=lambda each: (len(each.parts), each)):
        # A command may be a list of strings, as in a Dockerfile, or have several lines.
        text = re.sub(r"""["'],|["'\[\]\t\xa0]|\\\n|\n +(?=--?\w)""", " ", text_of(file))
        for command in _COMMAND.findall(text):
            named = _APPLICATION.search(command)
            if not named or {"worker", "multi"}.isdisjoint(command.replace(named[0], "").split()):
                continue
            root = root_of(named[1], (directory, file.parent))
            if root and (module := module_of(named[1], root)):
                queues = ",".join(_QUEUES.findall(command)).split(",")
                yield Mention(
                    file=file,
                    celery_app=named[1],
                    root=root,
                    module=module,
                    queues=[*filter(is_declarable, queues)],
                    words=re.sub("= +", "=", command).split(),
                )


def root_of(celery_app: str, directories: Iterable[Path]) -> Path | None:
    """Return the first directory with an application's module, or its only such subdirectory."""
    for directory in directories:
        if module_of(celery_app, directory):
            return directory
        inner = (*directory.glob("[!.]*/"), *directory.glob("[!.]*/src/"))
        places = (each for each in inner if not os.path.lexists(each / "__init__.py"))
        if len(roots := [each for each in places if module_of(celery_app, each)]) == 1:
            return roots[0]
    return None


def module_of(celery_app: str, root: Path) -> Path | None:
    """Return the file that ``-A`` names. Without a colon, the last name may be a variable."""
    module, has_colon, _ = celery_app.partition(":")
    path = root.joinpath(*module.split("."))
    paths = [path] if has_colon else [path, path.parent]
    for each in (it for it in paths if root in it.parents):
        for file in (Path(f"{each}.py"), each / "celery.py", each / "__init__.py"):
            text = text_of(file)
            if "elery" in text and (each == path or path.name in text):
                return file
    return None


def text_of(path: Path) -> str:
    try:
        return Sources({}).text(path)
    except Unreadable:
        return ""
