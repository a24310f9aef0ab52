"""The URLs that alerts are sent to, and how the lists of several branches merge.

The last change of a target wins. A deleted target stays as a tombstone without a URL, so that a
branch that was away does not bring it back.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from cyme.values import repr_without

TARGETS_MAX: Final = 20
TOMBSTONES_MAX: Final = 1_000
URL_CHARS_MAX: Final = 2_000


class AlertTarget(Struct, frozen=True, kw_only=True):
    """A target. Its URL is a secret: the path of a chat's webhook is its password."""

    name: str
    url: str = ""  # empty in a tombstone
    format: str = "auto"
    changed_at: float = 0.0

    __repr__ = repr_without("url")


class TargetStatus(Struct, frozen=True, kw_only=True):
    """The parts of a target that callers may see, and its deliveries from one branch."""

    name: str
    origin: str  # the scheme, host and port of its URL
    format: str
    is_auto: bool  # whether its URL decides the format
    is_fixed: bool  # whether --alert-url names it
    delivered: int
    waiting: int
    error: str  # why the last delivery failed; empty if it did not


class TargetAnswer(Struct, frozen=True, kw_only=True):
    """The answer of a target to a test."""

    name: str
    ok: bool
    status: int | None  # None if no HTTP answer came
    text: str  # the beginning of the body, or the error
    took_s: float


def merged(*lists: Iterable[AlertTarget]) -> tuple[AlertTarget, ...]:
    """Return the latest change of each target, by name. The order of the lists does not matter."""
    changes = sorted(
        (each for targets in lists for each in targets),
        key=lambda each: (each.changed_at, each.name, each.url, each.format),
    )
    latest = {each.name: each for each in changes}
    tombstones = [each for each in changes if not each.url and latest[each.name] is each]
    for old in list(dict.fromkeys(tombstones))[:-TOMBSTONES_MAX]:
        del latest[old.name]
    return tuple(latest[name] for name in sorted(latest))
