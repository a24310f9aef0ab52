"""The values that the readers of all formats share, and their access to files."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cyme.base.text.decoding import decoded
from cyme.errors import CymeError

FILE_BYTES_MAX: Final = 1024 * 1024
TEXT_CHARS_MAX: Final = 256 * 1024
REPLICAS_MAX: Final = 1_000
SERVICES_MAX: Final = 10_000

VARIABLE: Final = r"[A-Za-z_][A-Za-z0-9_]*"

#: Stands in a text for a variable that no file sets. Without a name, it stands for the output of a
#: command. The markers are private-use characters of Unicode.
UNKNOWN: Final = re.compile("\ue000(\\w*)\ue001")


class Unreadable(CymeError):
    """A file or a service cannot be imported; the message is the reason."""


@dataclass(slots=True, kw_only=True)
class Service:
    """One program that a process manager runs.

    Attributes:
        origin: The file and the name in it, for notes.
        commands: Its command lines, as lists of words.
        variables: Variables that its commands can use, and that a worker does not get from Cyme.
        parameters: Parameters of an instance that the manager's own settings give.
        workdir: Its directory; None if the file names none.
        mounts: For a container, the directories of this machine by their paths in it; else None.
        stop: The line that keeps the manager from running it.
        hides_queues: Whether its command has lost a ``-Q`` whose value is not known.
    """

    origin: str
    name: str
    commands: Sequence[Sequence[str]] = ()
    env: dict[str, str] = field(default_factory=dict, repr=False)
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    parameters: dict[str, Any] = field(default_factory=dict)
    workdir: str | None = None
    mounts: Mapping[str, str] | None = None
    replicas: int = 1
    user: str = ""
    stop: str = ""
    hides_queues: bool = False
    notes: list[str] = field(default_factory=list)

    def note_ignored(self, settings: Iterable[str]) -> None:
        """Note the settings of its manager that no parameter replaces."""
        if names := sorted(set(settings)):
            self.notes.append(f"Cyme has no counterpart of {', '.join(names)}.")


@dataclass(slots=True)
class Sources:
    """Reads the files of one import, and remembers the values that came from files of variables.

    People keep their secrets in such files and in the environment, under any name.
    """

    environ: Mapping[str, str] = field(repr=False)
    private: set[tuple[str, str]] = field(default_factory=set, repr=False)
    notes: list[tuple[str, str]] = field(default_factory=list)  # about whole files

    def text(self, path: Path) -> str:
        """Return the text of a file, with Unix line ends."""
        try:
            if path.exists() and not path.is_file():  # a pipe or a device might never end
                raise Unreadable(f"{path} is not a regular file")
            with path.open("rb") as file:
                content = file.read(FILE_BYTES_MAX + 1)
            if len(content) > FILE_BYTES_MAX:
                raise Unreadable(f"{path} is larger than 1 MiB")
            return re.sub("\r\n?", "\n", decoded(content))
        except (OSError, ValueError) as exc:
            raise Unreadable(f"{path} cannot be read: {getattr(exc, 'strerror', exc)}") from exc


def unknown(name: str = "") -> str:
    return f"\ue000{name}\ue001"


def absolute(path: str | Path, base: str | Path = "") -> str:
    """Return a path without ``..``; symbolic links stay, because a deploy moves them.

    It has forward slashes on Windows too, and a path such as a container's ``/app`` gets no drive.
    """
    joined = Path(base, path)
    return Path(os.path.normpath(joined if joined.root else joined.absolute())).as_posix()


def bounded(text: str) -> str:
    """Return a text, or raise ``Unreadable`` if variable expansion has made it too long."""
    if len(text) > TEXT_CHARS_MAX:
        raise Unreadable("a value is longer than 256 KiB")
    return text


def substituted(pattern: re.Pattern[str], value: Callable[[re.Match[str]], str], text: str) -> str:
    """Return ``pattern.sub(value, text)``, but stop as soon as the values are too long."""
    size = 0

    def counted(match: re.Match[str]) -> str:
        nonlocal size
        result = value(match)
        size += len(result)
        return result if size <= TEXT_CHARS_MAX else bounded(" " * size)

    return pattern.sub(counted, text)


_NESTED: Final = r"(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*+"
#: ``$NAME``, ``${NAME}`` and ``${NAME:-default}``, as shells and Compose have them.
REFERENCE: Final = re.compile(rf"\$(?:({VARIABLE})|\{{({VARIABLE})(?:(:?[-=+?])({_NESTED}))?\}})")
_REFERENCE_OR_DOLLAR: Final = re.compile(rf"{REFERENCE.pattern}|\$\$")


def interpolated(text: str, variables: Mapping[str, str]) -> str:
    """Return a text with the values of its variables; ``$$`` is ``$``."""
    return substituted(
        _REFERENCE_OR_DOLLAR, lambda it: "$" if it[0] == "$$" else value_of(it, variables), text
    )


def value_of(
    reference: re.Match[str],
    variables: Mapping[str, str],
    expand: Callable[[str, Mapping[str, str]], str] = interpolated,
) -> str:
    """Return the value of a match of ``REFERENCE``. ``expand`` reads the text of a default."""
    name = reference[1] or reference[2]
    operator = reference[3] or ""
    other = reference[4] or ""
    value = variables.get(name)
    is_set = bool(value) if operator.startswith(":") else value is not None
    if operator.endswith("+"):
        return expand(other, variables) if is_set else ""
    if operator.endswith(("-", "=")) and not is_set:
        return expand(other, variables)
    return unknown(name) if value is None or (operator == ":?" and not value) else value


def text_of(path: Path) -> str:
    """Return the text of a file; empty if it cannot be read."""
    try:
        return Sources({}).text(path)
    except Unreadable:
        return ""
