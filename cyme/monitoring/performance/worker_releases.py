"""Which release of its app a worker runs, and which two releases are compared."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.models.records import Release, ReleaseState
from cyme.models.releases import is_admitted
from cyme.monitoring.performance.runs import FIRST_CODE

_ADVANCING = frozenset({ReleaseState.FIRST, ReleaseState.RUNNING})


def release_of(instance: str, releases: Sequence[Release]) -> int:
    """Return the release that a new worker of an instance gets. Releases come latest first."""
    if releases and is_admitted(releases[0], instance):
        return releases[0].number
    return next(iter(_completed(releases)), FIRST_CODE)


def last_two(releases: Sequence[Release]) -> tuple[int, int] | None:
    """Return the release that workers run or are getting, after the one that it replaced.

    Releases that have failed or were rolled back are left out.
    """
    numbers = [*_completed(releases), FIRST_CODE]
    if releases and releases[0].state in _ADVANCING:
        numbers.insert(0, releases[0].number)
    return (numbers[1], numbers[0]) if len(numbers) > 1 else None


def _completed(releases: Sequence[Release]) -> list[int]:
    return [each.number for each in releases if each.state is ReleaseState.DONE]
