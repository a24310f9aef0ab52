"""Groups failed tasks by their exception class and the location in the code that raised it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import lru_cache
from hashlib import blake2b
from operator import attrgetter
from typing import Final

from msgspec import Struct

from cyme.models.task_events import exception_class
from cyme.watching.accounts.kinds import without_line
from cyme.watching.accounts.record import Account
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.performance.runs import FIRST_CODE

#: A group names at most this many tasks and apps, the most frequent first.
NAMED_MAX: Final = 10

#: The trend of a group has this many steps.
TREND_STEPS: Final = 24

_ID_BYTES: Final = 5
_IDS_KEPT: Final = 2_048

_AT: Final = attrgetter("at")


class FailureGroup(Struct, frozen=True, kw_only=True):
    """Tasks that failed in the same way.

    Attributes:
        id: The same on every branch and at any time.
        place: As from ``location_in``; None for tasks without a traceback, which are grouped by
            name.
        message: The whole exception of ``example``, the task that failed last.
        releases: Those that its workers have reported.
        moments: When each of its tasks failed.
    """

    id: str
    exception: str
    place: str | None
    count: int
    names: tuple[str, ...]
    apps: tuple[str, ...]
    first_at: float
    last_at: float
    example: str
    message: str
    releases: tuple[str, ...] = ()
    moments: tuple[float, ...] = ()


def failure_id(task: TaskSnapshot) -> str:
    """Return the id of the group that a failed task belongs to."""
    return _id_of(task.exception or "", task.place or task.name)


@lru_cache(maxsize=_IDS_KEPT)
def _id_of(exception: str, place: str) -> str:
    key = f"{exception_class(exception)}\n{place}"
    return blake2b(key.encode("utf-8", "replace"), digest_size=_ID_BYTES).hexdigest()


def grouped(tasks: Iterable[TaskSnapshot], limit: int | None = None) -> list[FailureGroup]:
    """Return the groups of failed tasks, or ``limit`` of them, the largest first."""
    members: dict[str, list[TaskSnapshot]] = {}
    for task in tasks:
        members.setdefault(failure_id(task), []).append(task)
    keys = sorted(members, key=lambda key: (-len(members[key]), -max(map(_AT, members[key]))))
    return [_group(key, members[key]) for key in keys[:limit]]


def trend_of(group: FailureGroup, since: float, until: float) -> list[int]:
    """Count the failures of a group in equal steps of a period, the oldest first."""
    step_s = max(until - since, 1.0) / TREND_STEPS
    steps = (int((at - since) / step_s) for at in group.moments)
    # The clock of a worker may be ahead.
    counts = Counter(min(max(step, 0), TREND_STEPS - 1) for step in steps)
    return [counts[step] for step in range(TREND_STEPS)]


def release_behind(group: FailureGroup, records: Iterable[Account]) -> int | None:
    """Return the release that first raised the error of a group, if earlier code ran without it."""
    own = [each for each in records if each.app in group.apps and each.name in group.names]
    error = group.exception, without_line(group.place or "")
    kinds = (it for each in own for it in each.kinds.values() if (it.class_name, it.place) == error)
    first = min((each.first_release for each in kinds), default=FIRST_CODE)
    ran_before = any(it.succeeded and it.release < first for each in own for it in each.periods)
    return first if ran_before else None


def _group(key: str, tasks: list[TaskSnapshot]) -> FailureGroup:
    latest = max(tasks, key=_AT)
    return FailureGroup(
        id=key,
        exception="Lost" if latest.state == "LOST" else exception_class(latest.exception or ""),
        place=latest.place,
        count=len(tasks),
        names=_frequent(each.name for each in tasks),
        apps=_frequent(each.app for each in tasks),
        first_at=min(each.at for each in tasks),
        last_at=latest.at,
        example=latest.uuid,
        message=latest.exception or "",
        releases=_frequent(each.release for each in tasks),
        moments=tuple(each.at for each in tasks),
    )


def _frequent(values: Iterable[str | None]) -> tuple[str, ...]:
    return tuple(value for value, _ in Counter(filter(None, values)).most_common(NAMED_MAX))
