"""Reads text and environment variables from a file or from standard input.

A project's ``.env`` has the format of ``cli.importing.env_files``. The file that ``cyme export``
writes for ``cyme apply`` is for shells too, so ``read_variables`` follows their quoting.
"""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from cyme.base.text.decoding import decoded
from cyme.cli import environment
from cyme.cli.exits import BadUsage

BYTES_MAX = 16 * 1024 * 1024

_GAP = re.compile(r"(?:\s+|#[^\r\n]*)+")
_LINE_END = re.compile(r"\r\n?|\n")
_WORD = re.compile(r"""(?:[^\s'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+""", re.DOTALL)
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*=")


def read_bytes(name: str) -> bytes:
    """Return a file's content; ``-`` is standard input."""
    try:
        if name != "-":
            with Path(name).open("rb") as file:
                content = file.read(BYTES_MAX + 1)
        else:
            content = sys.stdin.buffer.read(BYTES_MAX + 1)
    except OSError as exc:
        raise _illegible(name, exc.strerror) from exc
    if len(content) > BYTES_MAX:
        raise _illegible(name, "it is larger than 16 MiB")
    return content


def read_text(name: str) -> str:
    """Return the text in a file; ``-`` is standard input."""
    try:
        return decoded(read_bytes(name))
    except ValueError as exc:
        raise _illegible(name, exc) from exc


def _illegible(name: str, why: object) -> BadUsage:
    return BadUsage(f"{'Standard input' if name == '-' else name} cannot be read: {why}.")


def read_variables(*paths: str) -> dict[str, str]:
    """Return the variables in some files; a later one wins. No error contains a value."""
    return {name: each for path in paths if path for name, each in _assignments(path).items()}


def _assignments(path: str) -> dict[str, str]:
    text = read_text(path)
    variables = {}
    end = 0
    while end < len(text):
        if gap := _GAP.match(text, end):
            end = gap.end()
            continue
        word = _WORD.match(text, end)
        if word is None or text[word.end() : word.end() + 1] in {"'", '"'}:
            raise BadUsage(f"{path}, line {_line_at(text, end)}: a quote is not closed.")
        if _VARIABLE.match(word[0]):
            name, _, value = "".join(shlex.split(word[0])).partition("=")
            variables[name] = value
        elif word[0] != "export":
            raise BadUsage(
                f"{path}, line {_line_at(text, end)}: it must be NAME='value'; quote a value that "
                "has spaces, and put none around the '='."
            )
        end = word.end()
    return variables


def _line_at(text: str, offset: int) -> int:
    return len(_LINE_END.findall(text, 0, offset)) + 1


def read_env_files(paths: Iterable[str], warn: Callable[[str], None]) -> dict[str, str]:
    """Return the variables of ``.env`` files. A later file wins."""
    return env_variables([(path, read_text(path)) for path in paths], warn)


def env_variables(texts: Iterable[tuple[str, str]], warn: Callable[[str], None]) -> dict[str, str]:
    """Return the same for files that have been read, each as its path and its text."""
    from cyme.cli.importing.env_files import EnvFiles  # noqa: PLC0415 - few commands need it
    from cyme.cli.importing.services import Unreadable  # noqa: PLC0415 - as above

    files = EnvFiles(environment.whole())
    for path, text in texts:
        try:
            files.read(text, path)
        except Unreadable as exc:
            raise _illegible(path, exc.detail) from exc
        if files.faults:
            raise BadUsage(f"{path}, line {files.faults[0][1]}: it must be NAME=value.")
    if unset := files.unset():
        raise BadUsage(f"{unset[0]} The '?' in the reference demands one.")
    for doubt in files.doubts:
        warn(doubt)
    return files.values
