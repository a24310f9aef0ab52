"""Reads files of variables, such as ``.env``, for ``cyme deploy``, ``dev`` and ``import``.

python-dotenv splits the lines. Its own expansion is not used, because that turns an unset variable
into nothing without a word, and changes a password even in single quotes.

Only ``${...}`` is a reference, so that a password with a dollar sign stays whole. The exception is
a file that Compose or uv reads: the workers there have run with ``$NAME`` and ``$$`` replaced.

A ``${name}`` without a value keeps its text, because the application may fill it in.
"""

from __future__ import annotations

import io
import re
from collections import ChainMap
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cyme.cli.importing.services import (
    REFERENCE,
    UNKNOWN,
    VARIABLE,
    Sources,
    interpolated,
    substituted,
    value_of,
)

_BRACED: Final = re.compile(rf"(?=\$\{{){REFERENCE.pattern}")
_BARE: Final = re.compile(rf"\$(?!_\b)({VARIABLE})")


@dataclass(slots=True)
class EnvFiles:
    """The variables of some files; a later line wins. No sentence here contains a value.

    Attributes:
        outer: Variables that the files may refer to, such as those of the shell.
        outer_wins: Whether a reference prefers those to an earlier line.
        as_compose: Whether ``$NAME`` is a reference too, and ``$$`` a dollar sign.
        keeps_unset: Whether an unset ``${NAME}`` is text. It never is with ``as_compose``.
        values: Any other reference without a value, such as ``${NAME:?}``, is ``UNKNOWN`` in them.
        faults: The file and the number of each line that cannot be read.
        doubts: A sentence for each line that another program would read differently.
    """

    outer: Mapping[str, str] = field(repr=False)
    outer_wins: bool = False
    as_compose: bool = False
    keeps_unset: bool = True
    values: dict[str, str] = field(default_factory=dict, repr=False)
    faults: list[tuple[str, int]] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    _places: dict[str, str] = field(default_factory=dict)

    def read(self, text: str, file: str) -> None:
        """Add the variables of a file, or raise ``Unreadable`` if one grows too long."""
        from dotenv.parser import parse_stream  # noqa: PLC0415 - few commands need it

        scopes = [self.values, dict(self.outer)]
        known = ChainMap(*(scopes[::-1] if self.outer_wins else scopes))
        for name, value, (written, start), is_bad in parse_stream(io.StringIO(text, newline=None)):
            line = start + written.removesuffix(written.lstrip()).count("\n")
            place = f"{file}, line {line}"
            if is_bad:
                self.faults.append((file, line))
            elif name is not None and value is not None:
                self._places[name] = f"{place}: {name}"
                quote = written.partition("=")[2].lstrip()[:1]
                self.values[name] = self._expanded(name, value, quote, known)
            elif name in known and self.as_compose:
                self.values[name] = known[name]
            elif name is not None and not self.as_compose:
                self.doubts.append(f"{place} has no '=', so it sets nothing.")

    def unset(self) -> list[str]:
        """Return a sentence for each value that has an ``UNKNOWN``."""
        return [
            self._lacks(name, it[1])
            for name, value in self.values.items()
            if (it := UNKNOWN.search(value))
        ]

    def _lacks(self, name: str, variable: str) -> str:
        # A name in small letters may be a part of a password.
        shown = variable if variable.isupper() else "a variable"
        return (
            f"{self._places[name]} refers to {shown}, which has no value in an earlier line or in "
            "your shell."
        )

    def _expanded(self, name: str, value: str, quote: str, known: Mapping[str, str]) -> str:
        if quote == "'":
            references = () if self.as_compose else _BRACED.finditer(value)
            if any(each[2] in known or each[3] for each in references):
                self.doubts.append(f"{self._places[name]} has single quotes, so ${{...}} is text.")
            return value
        escaped = value.replace("\\$", "$$") if quote == '"' else value
        if self.as_compose:
            return interpolated(escaped, known)
        if "$$" in escaped or any(each in known for each in _BARE.findall(value)):
            self.doubts.append(
                f"{self._places[name]} keeps a dollar sign that Compose would replace. Write "
                "${NAME} for a variable, or put plain text in single quotes."
            )
        return self._braced(name, value, known)

    def _braced(self, name: str, text: str, known: Mapping[str, str]) -> str:
        kept = []

        def expand(text: str, variables: Mapping[str, str]) -> str:
            return substituted(_BRACED, lambda it: replacement(it, variables), text)

        def replacement(reference: re.Match[str], variables: Mapping[str, str]) -> str:
            variable = reference[2]
            operator = reference[3]
            if operator or variable in variables or not self.keeps_unset:
                return value_of(reference, variables, expand)
            kept.append(variable)
            return reference[0]

        value = expand(text, known)
        if kept:
            self.doubts.append(f"{self._lacks(name, kept[0])} The text stays as it is.")
        return value


def imported_variables(path: Path, sources: Sources, files: EnvFiles) -> dict[str, str]:
    """Read one more file of an import, and return the variables so far."""
    files.read(sources.text(path), str(path))
    sources.notes += [(file, f"Line {line} is not NAME=value.") for file, line in files.faults]
    sources.notes += [(str(path), each.removeprefix(f"{path}, ")) for each in files.doubts]
    sources.private.update(files.values.items())
    return files.values
