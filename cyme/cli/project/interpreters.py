"""Finds the environments of a project on this machine."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Final

from cyme.cli.exits import BadUsage
from cyme.cli.importing.services import absolute, text_of
from cyme.values import replace

_PROGRAM_S: Final = 30.0
#: A tool, the file that shows its use, and the arguments that print its environments.
_QUESTIONS: Final = (
    ("Poetry", "poetry.lock", ("env", "info", "--path")),
    # That prints nothing if the environment has another Python than the shell.
    ("Poetry", "poetry.lock", ("env", "list", "--full-path")),
    ("Pipenv", "Pipfile", ("--venv",)),
)
_ACTIVATED: Final = " (Activated)"
#: The command that creates an environment, by the file that it reads.
_INSTALLERS: Final = {
    "uv.lock": "uv sync",
    "poetry.lock": "poetry install",
    "pdm.lock": "pdm install",
    "Pipfile": "pipenv install",
    "requirements.txt": "python -m venv .venv && .venv/bin/pip install -r requirements.txt",
    "pyproject.toml": "python -m venv .venv && .venv/bin/pip install -e .",
}


@dataclass(frozen=True, slots=True)
class Interpreter:
    """``is_guess`` means that the project has no environment, so this is Cyme's own."""

    path: str
    origin: str
    others: Sequence[str] = ()
    is_guess: bool = False
    doubt: str = ""  # why it is not the one that the project states

    def has_version(self, version: str) -> bool:
        wanted = tuple(map(int, version.split(".")))
        return not self.fails_at(
            f"import sys; sys.exit(sys.version_info[:{len(wanted)}] != {wanted})"
        )

    def version(self) -> str:
        """Return its minor version, such as 3.12; empty if it does not answer."""
        command = [self.path, "-c", "import sys; print('%d.%d' % sys.version_info[:2])"]
        return _answer(command, Path.cwd(), {})

    def fails_at(self, statement: str) -> bool:
        with suppress(OSError, subprocess.TimeoutExpired):
            command = [self.path, "-c", statement]
            done = subprocess.run(command, capture_output=True, timeout=_PROGRAM_S, check=False)  # noqa: S603 - the user's interpreter
            return done.returncode != 0
        return False


def is_version(python: str) -> bool:
    return re.fullmatch(r"3\.\d+(\.\d+)?", python) is not None


def find_python(
    directories: Sequence[Path], named: str | None, environ: Mapping[str, str]
) -> Interpreter:
    """Return the named interpreter, the active one, or that of the first directory with one."""
    if named is not None:
        path = shutil.which(named, path=environ.get("PATH"))
        if path is None:
            raise BadUsage(f"--python: {named} is not a program.")
        return Interpreter(absolute(path), "--python")
    own = (each / name for each in directories for name in (".venv", "venv", "env"))
    places = [
        (environ.get("VIRTUAL_ENV"), "the active environment"),
        *((str(each), "the project's environment") for each in own),
    ]
    for group in chain([places], _other_environments(directories, environ)):
        if found := list(_existing(group)):
            others = dict.fromkeys(each.path for each in found if each.path != found[0].path)
            return Interpreter(found[0].path, found[0].origin, [*others])
    return Interpreter(sys.executable, "a guess: that of Cyme, as no other is found", is_guess=True)


def as_stated(found: Interpreter, stated: str, project: Path) -> Interpreter:
    """Return the interpreter that ``[tool.cyme]`` states by its version or its path.

    A deploy may read the same key, so the found one stays if this machine has no such interpreter.
    """
    if is_version(stated):
        candidates = [found, *(Interpreter(each, "[tool.cyme]") for each in found.others)]
        fitting = next((each for each in candidates if each.has_version(stated)), None)
    else:
        path = absolute(stated, project)
        fitting = Interpreter(path, "[tool.cyme]") if os.access(path, os.X_OK) else None
    doubt = f"[tool.cyme] has the Python {stated}, which is not here; --python names one"
    return fitting or replace(found, doubt=doubt)


def installer(directories: Sequence[Path]) -> str:
    """Return the command that creates the project's environment; empty if no file shows it."""
    for directory in directories:
        for file, command in _INSTALLERS.items():
            if (directory / file).is_file():
                place = os.path.relpath(directory)
                return command if place == "." else f"(cd {place} && {command})"
    return ""


def _existing(places: Sequence[tuple[str | None, str]]) -> Iterator[Interpreter]:
    for place, origin in places:
        if place and os.access(python := absolute("bin/python", place), os.X_OK):
            yield Interpreter(python, origin)


def _other_environments(
    directories: Sequence[Path], environ: Mapping[str, str]
) -> Iterator[list[tuple[str | None, str]]]:
    """Yield the environments outside of the project. Only their tools know where they are."""
    for directory in directories:
        has_poetry = "[tool.poetry" in text_of(directory / "pyproject.toml")
        for tool, lock, question in _QUESTIONS:
            is_used = (directory / lock).is_file() or (tool == "Poetry" and has_poetry)
            if is_used and (program := shutil.which(tool.lower(), path=environ.get("PATH"))):
                lines = _answer([program, *question], directory, environ).splitlines()
                lines.sort(key=lambda each: not each.endswith(_ACTIVATED))
                yield [(each.removesuffix(_ACTIVATED), f"{tool}'s environment") for each in lines]
    # Many shells activate conda's base environment, whatever the project uses.
    yield [(environ.get("CONDA_PREFIX"), "the active environment")]


def _answer(command: Sequence[str], directory: Path, environ: Mapping[str, str]) -> str:
    with suppress(OSError, subprocess.TimeoutExpired):
        done = subprocess.run(  # noqa: S603 - the user's own tool
            command,
            cwd=directory,
            # Poetry would take any active environment of conda for the project's.
            env={name: each for name, each in environ.items() if name != "CONDA_PREFIX"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_PROGRAM_S,
            check=False,
        )
        return done.stdout.strip()
    return ""
