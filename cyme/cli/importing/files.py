"""Recognizes the format of each file, and reads its services."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import islice
from pathlib import Path
from typing import Final

from cyme.cli.importing import compose, procfile, supervisord, systemd
from cyme.cli.importing.services import SERVICES_MAX, Service, Sources, Unreadable


class Format(IntEnum):
    """An earlier member states more exactly which workers run."""

    PROCFILE = 0
    COMPOSE = 1
    SYSTEMD = 2
    SUPERVISORD = 3
    TEXT = 4


_READERS: Final[Mapping[Format, Callable[[Path, Sources], Iterator[Service]]]] = {
    Format.PROCFILE: procfile.services,
    Format.SYSTEMD: systemd.services,
    Format.SUPERVISORD: supervisord.services,
}
_OF_YAML: Final = frozenset({".yml", ".yaml"})
_OF_TEXTS: Final = frozenset({".md", ".mdx", ".rst", ".py", ".sh"})
#: In the files of other tools, ``services`` is a list.
_SERVICES: Final = re.compile(r"(?m)^services:[ \t]*(#.*)?$(?!(?:\s|#.*)*+-)")
#: Only the main file of supervisord has these sections.
_WHOLE: Final = re.compile(r"(?m)^\s*\[(supervisord|include)\]")


def services_in(paths: Sequence[Path], sources: Sources) -> list[Service]:
    """Return the services of some files. Compose files of one directory are one project.

    So are the files of one directory that a supervisord.conf would include.

    Raises:
        Unreadable: A file is missing, has none of the formats, or has a syntax error.
    """
    all_services: list[Service] = []
    for services in _read(list(dict.fromkeys(paths)), sources):
        all_services += islice(services, SERVICES_MAX + 1)
        if len(all_services) > SERVICES_MAX:
            raise Unreadable(f"the files have more than {SERVICES_MAX} processes")
    return all_services


def _read(paths: Sequence[Path], sources: Sources) -> Iterator[Iterator[Service]]:
    projects: dict[Path, list[Path]] = {}
    parts: dict[Path, list[Path]] = {}
    for path in paths:
        format_ = _format_of_named(path, sources)
        if format_ is Format.COMPOSE:
            projects.setdefault(path.parent, []).append(path)
        elif format_ is Format.SUPERVISORD and not _WHOLE.search(sources.text(path)):
            parts.setdefault(path.parent, []).append(path)
        else:
            yield _READERS[format_](path, sources)
    yield from (supervisord.services(first, sources, *more) for first, *more in parts.values())
    yield from (compose.services(files, sources) for files in projects.values())


def format_of(path: Path, text: str) -> Format:
    """Return the format that a file clearly has."""
    if path.suffix == ".service":
        return Format.SYSTEMD
    if path.suffix in _OF_TEXTS:  # it may quote a file of any format
        return Format.TEXT
    if _SERVICES.search(text) or (path.suffix in _OF_YAML and "compose" in path.name):
        return Format.COMPOSE
    if re.search(r"(?m)^[ \t]*\[Service\]", text):
        return Format.SYSTEMD
    if re.search(r"(?m)^[ \t]*\[(program:|supervisord\]|include\])", text):
        return Format.SUPERVISORD
    return Format.PROCFILE if "procfile" in path.name.lower() else Format.TEXT


def _format_of_named(path: Path, sources: Sources) -> Format:
    """Return the format of a file that should be that of a process manager."""
    text = "" if path.suffix == ".service" else sources.text(path)
    if path.suffix in _OF_YAML:
        return Format.COMPOSE
    if (format_ := format_of(path, text)) is not Format.TEXT:
        return format_
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    if lines and all(map(procfile.LINE.match, lines)):
        return Format.PROCFILE
    raise Unreadable(
        f"{path} is not a systemd service, a supervisord.conf, a Procfile or a compose file"
    )
