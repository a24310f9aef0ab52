"""Recognizes the format of each file, and reads its services."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from pathlib import Path

from cyme.importing import compose, procfile, supervisord, systemd
from cyme.importing.services import SERVICES_MAX, Service, Sources, Unreadable

_Reader = Callable[[Path, Sources], Iterator[Service]]


def services_in(paths: Sequence[Path], sources: Sources) -> list[Service]:
    """Return the services of some files. Compose files of one directory are one project.

    Raises:
        Unreadable: A file is missing, has none of the formats, or has a syntax error.
    """
    found: list[Service] = []
    projects: dict[Path, list[Path]] = {}
    for path in dict.fromkeys(paths):
        if reader := _reader_of(path, sources):
            found += islice(reader(path, sources), SERVICES_MAX + 1)
            if len(found) > SERVICES_MAX:
                raise Unreadable(f"the files have more than {SERVICES_MAX} processes")
        else:
            projects.setdefault(path.parent, []).append(path)
    return found + [
        each for files in projects.values() for each in compose.services(files, sources)
    ]


def _reader_of(path: Path, sources: Sources) -> _Reader | None:
    """Return the reader of a file; None for a compose file."""
    if path.suffix == ".service":
        return systemd.services
    text = sources.text(path)
    if path.suffix in {".yml", ".yaml"} or re.search(r"(?m)^services:\s*(#.*)?$", text):
        return None
    if re.search(r"(?m)^\s*\[Service\]", text):
        return systemd.services
    if re.search(r"(?m)^\s*\[(program:|supervisord\]|include\])", text):
        return supervisord.services
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    if "procfile" in path.name.lower() or (lines and all(map(procfile.LINE.match, lines))):
        return procfile.services
    raise Unreadable(
        f"{path} is not a systemd service, a supervisord.conf, a Procfile or a compose file"
    )
