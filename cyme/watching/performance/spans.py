"""The spans that the figures cover, and the steps in which they are kept.

Old figures are kept in wider steps, so that a name has at most about 140 steps in a week. Each
width is a multiple of the one before it. All moments are seconds since 1970 UTC.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

HOUR_S: Final = 3600
DAY_S: Final = 24 * HOUR_S

#: The seconds in one step, by the hours of a span.
STEPS_S: Final = {1: 120, 24: HOUR_S, 168: 6 * HOUR_S}


class Selection(Struct, frozen=True, kw_only=True):
    """The steps that begin from ``since`` to before ``until``. None selects everything.

    Attributes:
        releases: Pairs of an app and the number of one of its releases.
    """

    since: int
    until: int | None = None
    app: str | None = None
    name: str | None = None
    releases: tuple[tuple[str, int], ...] | None = None


def start_of(hours: int, now: float) -> int:
    """Return where a span that ends now begins. That is the beginning of one of its steps."""
    return rounded_down(now - hours * HOUR_S, STEPS_S[hours])


def coarser_steps(now: float) -> tuple[tuple[int, int], ...]:
    """Return each wider step with the moment before which it is used, the widest first."""
    # A day is compared with the day before it, so both need hours.
    hours_since = start_of(24, now) - DAY_S
    return (
        (STEPS_S[168], rounded_down(hours_since, STEPS_S[168])),
        (STEPS_S[24], rounded_down(start_of(1, now), STEPS_S[24])),
    )


def kept_since(now: float) -> int:
    return start_of(max(STEPS_S), now)


def step_of(at: float, coarser: tuple[tuple[int, int], ...]) -> int:
    """Return the beginning of the step that has a moment, given the present ``coarser_steps``."""
    for step_s, before in coarser:
        if at < before:
            return rounded_down(at, step_s)
    return rounded_down(at, STEPS_S[1])


def rounded_down(at: float, step_s: int) -> int:
    return int(at // step_s) * step_s
