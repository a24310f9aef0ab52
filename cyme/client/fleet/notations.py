"""Numbers that people write with units, in fleet files and on the command line."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from cyme.base.text.durations import duration_text, seconds_in
from cyme.base.text.sizes import bytes_in, size_text
from cyme.models.fields import Kind
from cyme.models.records import parameters_of_kind


@dataclass(frozen=True, slots=True)
class Notation:
    """How one kind of number is read and written."""

    read: Callable[[str], float | None]  # returns None for a text that is not in this notation
    write: Callable[[Any], str]
    form: str  # completes "it must be ..."


_BY_KIND = {
    Kind.DURATION: Notation(seconds_in, duration_text, "a duration such as 90s, 5m, 1h30m or 2d"),
    Kind.SIZE: Notation(bytes_in, size_text, "a size such as 512M or 1.5G (1K is 1024 bytes)"),
}

#: The notations by the names of their parameters.
NOTATIONS: Mapping[str, Notation] = {
    name: notation for kind, notation in _BY_KIND.items() for name in parameters_of_kind(kind)
} | dict.fromkeys(("wait_under", "calm"), _BY_KIND[Kind.DURATION])
