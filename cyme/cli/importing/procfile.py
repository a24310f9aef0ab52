"""Reads a Procfile, and the ``.env`` beside it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cyme.cli.importing.env_files import EnvFiles, imported_variables
from cyme.cli.importing.services import Service, Sources, absolute

LINE: Final = re.compile(r"^[ \t]*([\w.-]+)[ \t]*:[ \t]*(\S.*)$", re.MULTILINE)


def services(path: Path, sources: Sources) -> Iterator[Service]:
    """Yield a service for each line, with the variables of ``.env``."""
    file = path.with_name(".env")
    env = imported_variables(file, sources, EnvFiles(sources.environ)) if file.is_file() else {}
    return _services(path, sources, env)


def lines(path: Path, sources: Sources) -> Iterator[Service]:
    """Yield the same without ``.env``, for workers that get all of ``sources.environ`` anyway."""
    named = {name: each for name, each in sources.environ.items() if name == "CELERY_APP"}
    return _services(path, sources, named)


def _services(path: Path, sources: Sources, env: Mapping[str, str]) -> Iterator[Service]:
    text = sources.text(path)
    for number, line in enumerate(text.split("\n"), 1):
        if line.strip()[:1] not in {"", "#"} and not LINE.match(line):
            sources.notes.append((str(path), f"Line {number} is not 'name: command'."))
    for name, command in LINE.findall(text):
        yield Service(
            origin=f"{path}: {name}",
            name=name,
            commands=[["sh", "-c", command]],
            env=dict(env),
            variables=sources.environ,
            workdir=absolute(path.parent),
        )
