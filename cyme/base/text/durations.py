"""Durations as people write them: ``90``, ``5m``, ``1h30m``, ``2d``."""

from __future__ import annotations

import re

_UNITS_S = {"w": 7 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1}
_COUNT = r"[0-9]+(?:\.[0-9]+)?"
_DURATION = re.compile("".join(rf"(?:({_COUNT}){unit})?" for unit in _UNITS_S) + r"\Z")
_SECONDS = re.compile(rf"{_COUNT}\Z")


def seconds_in(text: str) -> float | None:
    """Return the seconds in a duration, or None if it is invalid. A bare number is seconds."""
    text = text.strip()
    if _SECONDS.match(text):
        return float(text)
    match = _DURATION.match(text)
    if match is None or not text:
        return None
    return sum(
        float(count) * unit_s
        for count, unit_s in zip(match.groups(), _UNITS_S.values(), strict=True)
        if count
    )


def duration_text(seconds: float) -> str:
    """Format a duration so that ``seconds_in`` reads back the same value."""
    if seconds != int(seconds):
        digits, _, exponent = str(seconds).partition("e-")  # Python writes 0.00001 as 1e-05
        if exponent:
            digits = "0." + "0" * (int(exponent) - 1) + digits.replace(".", "")
        return f"{digits}s"
    parts = []
    rest = int(seconds)
    for unit in ("d", "h", "m", "s"):
        count, rest = divmod(rest, _UNITS_S[unit])
        parts += [f"{count}{unit}"] if count else []
    return "".join(parts) or "0s"
