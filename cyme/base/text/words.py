"""Formats durations, numbers and lists for sentences."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

_MINUTE_S: Final = 60
_HOUR_S: Final = 60 * _MINUTE_S
_DAY_S: Final = 24 * _HOUR_S

#: A unit is used only for at least this many of it. Below that, it is too coarse.
_FEW: Final = 2

_FINE_S: Final = 9.5

#: How similar a word must be to count as a typo, from 0 to 1.
_CLOSE: Final = 0.5

#: Maximum number of names that a sentence lists.
NAMES_MAX: Final = 5


def duration(seconds: float) -> str:
    """Return a duration in one unit: ``45 s``, ``12 min``, ``3 h``, ``4 days``."""
    for unit_s, unit in ((_DAY_S, "days"), (_HOUR_S, "h"), (_MINUTE_S, "min")):
        if seconds >= _FEW * unit_s:
            return f"{seconds / unit_s:.0f} {unit}"
    return f"{max(0.0, seconds):.0f} s"


def fine_duration(seconds: float) -> str:
    """Return a duration like ``duration``, and a short one with two digits: ``0.21 s``."""
    return duration(seconds) if seconds >= _FINE_S else f"{seconds:.2g} s"


def counted(count: int, noun: str) -> str:
    """Return a number of things: ``1 message``, ``3 messages``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def listed(names: Sequence[str]) -> str:
    """Join names for a sentence. Names beyond ``NAMES_MAX`` are only counted."""
    if len(names) > NAMES_MAX:
        return first_few(names, NAMES_MAX)
    return " and ".join(part for part in (", ".join(names[:-1]), *names[-1:]) if part)


def first_few(names: Sequence[str], most: int) -> str:
    """Join at most ``most`` names with commas, and count the others."""
    more = len(names) - most
    return ", ".join(names[:most]) + (f" and {more} more" if more > 0 else "")


def does(names: Sequence[str], verb: str) -> str:
    """Return names with a verb that agrees with them: ``w1 runs``, ``w1 and w2 run``."""
    if len(names) == 1:
        verb = "has" if verb == "have" else f"{verb}s"
    return f"{listed(names)} {verb}"


def did_you_mean(wrong: str, known: Iterable[str]) -> str:
    """Return ``" Did you mean 'x'?"`` if a known word is similar, else an empty string."""
    import difflib  # noqa: PLC0415 - only after a typo

    by_lower = {each.lower(): each for each in known}
    close = difflib.get_close_matches(wrong.lower(), by_lower, n=1, cutoff=_CLOSE)
    if not close:
        starts = sorted(each for each in by_lower if wrong and each.startswith(wrong.lower()))
        close = starts[:1]
    return f" Did you mean {by_lower[close[0]]!r}?" if close else ""
