"""When a broker was away."""

from __future__ import annotations

from math import inf
from typing import Final

#: So many outages are kept apart. Beyond that, the two oldest are joined.
OUTAGES_MAX: Final = 16

#: The last sign of a broker before each outage, and its return: infinity while it is away.
Outages = tuple[tuple[float, float], ...]


def begun(outages: Outages, last_sign_at: float) -> Outages:
    """Return the outages with a new one, unless one lasts already."""
    if outages and outages[-1][1] == inf:
        return outages
    if len(outages) >= OUTAGES_MAX:
        (since, _), (_, until), *later = outages
        outages = ((since, until), *later)
    return (*outages, (last_sign_at, inf))


def ended(outages: Outages, now: float) -> Outages:
    return tuple((since, now if until == inf else until) for since, until in outages)


def ages_s(outages: Outages, now: float) -> Outages:
    """Return how long ago each outage began and ended, which needs no common clock."""
    return tuple((now - since, max(0.0, now - until)) for since, until in outages)
