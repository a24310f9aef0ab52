"""Sizes in bytes as people write them: ``1.5G``, ``512MiB``, ``2 GB``, ``1048576``.

Every unit is a power of 1024, as for Docker and systemd, so ``1G``, ``1GB`` and ``1GiB`` are equal.
"""

from __future__ import annotations

import re
from math import ceil

#: The page's JavaScript reads whole numbers of this size exactly.
SIZE_BYTES_MAX = 1024**5

_UNITS = {"T": 1024**4, "G": 1024**3, "M": 1024**2, "K": 1024}
_SIZE = re.compile(
    r"(?P<bytes>\d{1,20})\s*B?|(?P<count>\d{1,20}|\d{0,20}\.\d{1,20})\s*(?P<unit>[KMGT])I?B?",
    re.ASCII | re.IGNORECASE,
)


def bytes_in(text: str) -> int | None:
    """Return the bytes in a size, rounded down; None if the text is not a size."""
    match = _SIZE.fullmatch(" ".join(text.split()))
    if match is None:
        return None
    return int(match["bytes"] or float(match["count"]) * _UNITS[match["unit"].upper()])


def size_text(count: int) -> str:
    """Return a size in the largest unit in which ``bytes_in`` reads exactly that size."""
    for unit, factor in _UNITS.items():
        text = f"{round(count / factor, 2):g}{unit}"
        if count >= factor and bytes_in(text) == count:
            return text
    return str(count)


def rounded_size(count: float) -> str:
    """Return a measured size for a sentence: ``412M``, ``1.52G``.

    It is rounded up, so that a size over a limit does not read as the limit itself.
    """
    if count < _UNITS["G"]:
        return f"{ceil(count / _UNITS['M'])}M"
    return f"{ceil(100 * count / _UNITS['G']) / 100:g}G"


def size_form(least: int, most: int) -> str:
    """Return the words that complete "it must be ..." for a size."""
    return (
        f"a size such as 512M or 1.5G (1K is 1024 bytes) from {size_text(least)} to "
        f"{size_text(most)}; a plain number is bytes"
    )
