"""Reads a Procfile, with the ``.env`` beside it, as Heroku, honcho and foreman do."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cyme.importing.services import Dollars, Service, Sources, absolute

LINE: Final = re.compile(r"^[ \t]*([\w.-]+)[ \t]*:[ \t]*(\S.*)$", re.MULTILINE)


def services(path: Path, sources: Sources) -> Iterator[Service]:
    """Yield a service for each line."""
    file = path.with_name(".env")
    env = sources.dotenv(file, {}, Dollars.LITERAL) if file.is_file() else {}
    for name, command in LINE.findall(sources.text(path)):
        yield Service(
            origin=f"{path}: {name}",
            name=name,
            commands=[["sh", "-c", command]],
            env=dict(env),
            variables=sources.environ,
            workdir=absolute(path.parent),
        )
