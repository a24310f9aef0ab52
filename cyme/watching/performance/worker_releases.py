"""Which release of its app a worker runs, and which two releases are compared."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.models.records import Release, ReleaseState
from cyme.models.releases import OPEN, completed, is_admitted, undone_by
from cyme.watching.performance.runs import FIRST_CODE

_ADVANCING = frozenset({ReleaseState.FIRST, ReleaseState.RUNNING})


def release_of(instance: str, releases: Sequence[Release]) -> int:
    """Return the release that a new worker of an instance gets. Releases come latest first."""
    if releases and is_admitted(releases[0], instance):
        return releases[0].number
    for each in releases:
        # Overwritten files stay after their release has failed.
        keeps_code = each.is_in_place and _has_reached(each, instance)
        if each.state is ReleaseState.DONE or keeps_code:
            return each.number
    return FIRST_CODE


def release_at(moment: float, instance: str, releases: Sequence[Release]) -> int:
    """Estimate the release that an instance ran at an earlier moment."""
    begun = [each for each in releases if each.created_at <= moment]
    if begun and moment <= begun[0].updated_at and _has_reached(begun[0], instance):
        return begun[0].number
    return release_of(instance, begun)


def certain_release_at(moment: float, instance: str, releases: Sequence[Release]) -> int | None:
    """Like ``release_at``, but None before the first release and while one was under way."""
    for each in releases:
        if each.created_at <= moment and (each.state in OPEN or moment <= each.updated_at):
            return None
    number = release_at(moment, instance, releases)
    return None if number == FIRST_CODE else number


def withdrawn(releases: Sequence[Release]) -> frozenset[int]:
    """Return the releases that have gone back, or that a rollback has undone."""
    own = (each for each in releases if not each.label)  # a platform's workers may run on
    reverted = {each.number for each in own if each.state is ReleaseState.REVERTED}
    undone: set[int] = set()
    for each in reversed(completed(releases)):
        undone = undone.union(undone_by(each)) - {each.restores}
    return frozenset(reverted | undone)


def rejected(releases: Sequence[Release]) -> frozenset[int]:
    """Return the releases that do not count as earlier code."""
    numbers = {each.number for each in releases if each.state is not ReleaseState.DONE}
    if releases and releases[0].label:
        numbers.add(FIRST_CODE)  # it has the runs of any worker whose release was not known yet
    return withdrawn(releases) | numbers


def _has_reached(release: Release, instance: str) -> bool:
    return instance in (*release.tried, *(release.trial or ()))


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
