"""Reads the files of an unpacked project."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cyme.base.text.decoding import decoded
from cyme.hosting.shipping.programs import BuildFailed

FILE_BYTES_MAX = 16 * 1024 * 1024

Table = Mapping[str, Any]


class NotUnderstood(BuildFailed):
    """Cyme cannot read a file, which may be valid for its own tool."""


def at(table: Table, *keys: str) -> Any:
    """Return a value of nested tables; an empty table if it is missing."""
    for key in keys:
        table = table.get(key, {})
    return table


@contextmanager
def well_formed() -> Iterator[None]:
    """Turn the errors of a file with an unexpected structure into ``BuildFailed``."""
    try:
        yield
    except (AttributeError, LookupError, TypeError, ValueError, RecursionError) as exc:
        fault = f"{type(exc).__name__}: {exc}".splitlines()[0]  # the next may quote a password
        raise NotUnderstood(f"the dependencies have an unexpected structure ({fault})") from exc


def inside(root: Path, path: Path) -> Path:
    path = Path(os.path.normpath(path))
    if not (path.is_relative_to(root) and path.is_file()):
        raise BuildFailed(f"{os.path.relpath(path, root)} is not among the shipped files")
    return path


def project_in(directory: Path) -> Table:
    path = directory / "pyproject.toml"
    return table_of(path) if path.is_file() else {}


def table_of(path: Path) -> Table:
    """Read TOML 1.1, as uv does and formatters write. ``tomllib`` knows only 1.0."""
    import tomli  # noqa: PLC0415 - only a deploy needs it

    try:
        text = text_of(path)
        return dict(json.loads(text) if path.name == "Pipfile.lock" else tomli.loads(text))
    except ValueError as exc:
        raise BuildFailed(f"{path.name} cannot be read: {exc}") from exc


def text_of(path: Path) -> str:
    if path.stat().st_size > FILE_BYTES_MAX:
        raise BuildFailed(f"{path.name} is larger than 16 MiB")
    try:
        return re.sub(r"\r(?!\n)", "\n", decoded(path.read_bytes()))
    except ValueError as exc:
        raise BuildFailed(f"{path.name} cannot be read: {exc}") from exc


def recode_tables(directory: Path) -> None:
    """Rewrite the files of an unpacked project in UTF-8, as uv and build tools need them."""
    for pattern in ("pyproject.toml", "uv.toml", "uv.lock", "pylock*.toml", ".python-version"):
        for path in directory.glob(pattern):
            if (content := text_of(path).encode()) != path.read_bytes():
                path.write_bytes(content)
