"""Tells whether a task that still runs began with code that was rolled back."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import pairwise
from typing import NamedTuple

from cyme.models.records import (
    Release,
    ReleaseState,
)
from cyme.models.releases import completed
from cyme.watching.performance.worker_releases import withdrawn


class _Period(NamedTuple):
    """From when to when some code ran, and on which instances; None for all."""

    since: float
    until: float
    instances: Collection[str] | None

    def covers(self, instance: str, at: float) -> bool:
        is_there = self.instances is None or instance in self.instances
        return is_there and self.since <= at <= self.until


class RejectedCode:
    """The code of the releases before one that were rolled back. It is not the earlier code."""

    def __init__(self, release: Release, latest_first: Sequence[Release]) -> None:
        self._periods: list[_Period] = []
        earlier = [each for each in latest_first if each.number < release.number]
        for successor, each in zip([release, *earlier], earlier, strict=False):
            if each.state is not ReleaseState.DONE:
                tried = None if each.has_passed else {*each.tried, *(each.trial or ())}
                # Overwritten files stay until the next release.
                until = successor.updated_at if each.is_in_place else each.updated_at
                self._periods.append(_Period(each.created_at, until, tried))
        undone = withdrawn(earlier)
        for successor, each in pairwise(completed(earlier)):
            if each.number in undone:
                self._periods.append(_Period(each.created_at, successor.updated_at, None))

    def ran(self, instance: str, at: float) -> bool:
        return any(each.covers(instance, at) for each in self._periods)
