"""The tasks that only one code of a release knows. Their messages wait for a worker of that code.

``cyme.inside.worker.limits.awaited`` is the workers' part.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import NamedTuple

from cyme.models.records import Release, ReleaseKind, ReleaseState
from cyme.models.releases.meaning import OPEN
from cyme.models.releases.values import COMPARISON

#: A release records at most this many added tasks, and as many removed ones.
TASK_NAMES_MAX = 1000

#: Workers look for waiting messages until this many further releases have begun.
LATER_RELEASES = 3


class AwaitedTasks(NamedTuple):
    """``reported`` has those of the ``names`` whose messages count against the release."""

    names: frozenset[str] = frozenset()
    reported: frozenset[str] = frozenset()


def awaited_tasks(releases: Sequence[Release]) -> AwaitedTasks | None:
    """Return the tasks that wait, given an app's releases with the latest first.

    Returns:
        No names if messages may be left of an ended release, and None if not even that.
    """
    names: set[str] = set()
    if releases and releases[0].state in OPEN:
        # The workers of a release that this one has replaced may still run.
        unfinished = takewhile(lambda each: each.state is not ReleaseState.DONE, releases)
        names.update(*map(_changed_tasks, unfinished))
    if names:
        return AwaitedTasks(frozenset(names), _reported(releases[0]))
    return AwaitedTasks() if any(map(_changed_tasks, releases[:LATER_RELEASES])) else None


def _changed_tasks(release: Release) -> tuple[str, ...]:
    return (*(release.added_tasks or ()), *(release.removed_tasks or ()))


def _reported(release: Release) -> frozenset[str]:
    goes_back = release.kind is ReleaseKind.ROLLBACK or release.state is ReleaseState.REVERTING
    is_judged = not goes_back and COMPARISON not in (release.waived or ())
    return frozenset(release.removed_tasks or ()) if is_judged else frozenset()
