"""The variables that ``cyme dev`` takes from files. Those of the shell win."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cyme.base.text.words import listed
from cyme.cli.importing.env_files import EnvFiles
from cyme.cli.importing.services import UNKNOWN, Sources, Unreadable


@dataclass(frozen=True, slots=True, kw_only=True)
class Variables:
    values: Mapping[str, str] = field(repr=False)
    summary: str = field(compare=False)  # empty without a file
    warnings: Sequence[str]


def variables_in(paths: Sequence[Path], environ: Mapping[str, str]) -> Variables:
    """Read the files that exist. A fault is only a warning, because the next save may mend it."""
    files = EnvFiles(environ, outer_wins=True)
    warnings = []
    # A virtual environment is often named .env too.
    names = [os.path.relpath(each) for each in dict.fromkeys(paths) if each.is_file()]
    for name in names:
        try:
            files.read(Sources({}).text(Path(name)), name)
        except Unreadable as exc:
            warnings.append(f"Variables are missing: {exc.detail}.")
    hidden = [name for name, each in files.values.items() if environ.get(name, each) != each]
    files.values = {name: each for name, each in files.values.items() if name not in environ}
    warnings += (f"{file}, line {line} is not NAME=value." for file, line in files.faults)
    summary = f"{len(files.values)} from {listed(names)}" if names else ""
    return Variables(
        values={name: UNKNOWN.sub("", each) for name, each in files.values.items()},
        summary=summary + (f"; your shell overrides {listed(hidden)}" if hidden else ""),
        warnings=[*warnings, *files.unset(), *files.doubts],
    )
