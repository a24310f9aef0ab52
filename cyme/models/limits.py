"""Limits over all workers of an app. ``cyme.inside.worker.limits`` applies them.

A removed limit stays as a policy without numbers. Tasks may still wait for it at the broker, and
workers find them only by the name of its task.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from cyme.errors import InvalidRequest
from cyme.models.policies import value_of
from cyme.models.records import Policy

KIND: Final = "limit"

#: Each limit costs every worker of its app two queries a second.
LIMITS_PER_APP_MAX: Final = 100
AT_ONCE_MAX: Final = 10_000
#: The broker stores each start for one period.
STARTS_MAX: Final = 1_000_000
PERIOD_S_MAX: Final = 31 * 86_400
TASK_CHARS_MAX: Final = 255

_UNITS_S: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_RATE: Final = re.compile(
    r" *([0-9]{1,9})(?: */ *([0-9]{0,9}) *"
    r"(s|secs?|seconds?|m|mins?|minutes?|h|hours?|d|days?))? *",
    re.IGNORECASE | re.ASCII,
)


class Rate(NamedTuple):
    """At most ``starts`` starts in any period of ``period_s`` seconds."""

    starts: int
    period_s: int


def read_rate(text: str) -> Rate:
    """Read ``100/m`` or ``5/10s``. A number alone is per second, as in Celery."""
    found = _RATE.fullmatch(text)
    if found is None:
        raise InvalidRequest.of(
            "rate", "must be a whole number of starts in a period: 100/m, 5/10s, 1000/h or 1/d"
        )
    rate = Rate(int(found[1]), int(found[2] or 1) * _UNITS_S[(found[3] or "s")[0].lower()])
    if not 1 <= rate.starts <= STARTS_MAX:
        raise InvalidRequest.of("rate", f"must allow from 1 to {STARTS_MAX} starts")
    if not 1 <= rate.period_s <= PERIOD_S_MAX:
        raise InvalidRequest.of("rate", "must have a period from 1 second to 31 days")
    return rate


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskLimit:
    """A limit on one task. With ``per``, ``at_once`` and ``rate`` apply to each value."""

    task: str
    at_once: int | None = None
    rate: str | None = None
    per: str | None = None  # the name of an argument
    total: int | None = None  # at once, over all values of ``per``

    @property
    def is_removed(self) -> bool:
        return self.at_once is None and self.rate is None and self.total is None

    def __str__(self) -> str:
        at_once = [] if self.at_once is None else [f"{self.at_once} at once"]
        each = " and ".join([*at_once, *filter(None, [self.rate])])
        parts = [f"{each} per {self.per}" if each and self.per else each]
        total = [] if self.total is None else [f"{self.total} at once in total"]
        return ", ".join([*parts, *total])

    def for_workers(self, app: str) -> dict[str, Any]:
        """Return the fields of the workers' own ``TaskLimit``."""
        starts, period_s = (None, 0) if self.rate is None else read_rate(self.rate)
        numbers = {"at_once": self.at_once, "starts": starts, "total": self.total}
        return {"app": app, "task": self.task, "per": self.per, "period_s": period_s, **numbers}


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitUsage:
    """The tasks of a limit at the broker.

    Attributes:
        waiting: How many tasks wait, by the queue that they came from.
        ready: How many of those the limit would let start now. They wait for a free worker.
        values: For how many values of ``per`` tasks wait.
    """

    task: str
    in_use: int = 0
    waiting: Mapping[str, int] = field(default_factory=dict)
    ready: int = 0
    values: int = 0

    @property
    def waiting_count(self) -> int:
        return sum(self.waiting.values())

    def ready_in(self, queues: Iterable[str]) -> int:
        """Return the maximum number of tasks from the given queues that could start now."""
        return min(self.ready, sum(self.waiting.get(queue, 0) for queue in queues))


def changed_limit(before: TaskLimit, changes: Mapping[str, Any]) -> TaskLimit:
    """Return a limit with some fields changed; None removes a field."""
    after = replace(before, **changes)
    if not (after.task.isprintable() and after.task.strip() and len(after.task) <= TASK_CHARS_MAX):
        raise InvalidRequest.of("name", f"must have 1 to {TASK_CHARS_MAX} printable characters")
    for name in ("at_once", "total"):
        if (most := getattr(after, name)) is not None and not 1 <= most <= AT_ONCE_MAX:
            raise InvalidRequest.of(name, f"must be from 1 to {AT_ONCE_MAX}")
    if after.per is not None and not (
        after.per.isidentifier() and len(after.per) <= TASK_CHARS_MAX
    ):
        raise InvalidRequest.of("per", "must be the name of an argument of the task")
    if after.at_once is None and after.rate is None:
        raise InvalidRequest.of("at_once", "a limit needs at_once, rate, or both")
    if after.total is not None and after.per is None:
        raise InvalidRequest.of("total", "needs per; without per, at_once is the total")
    if after.rate is not None:
        read_rate(after.rate)  # it stays as it was written, so a fleet file finds it unchanged
    return after


def limits_in(policies: Iterable[Policy]) -> list[TaskLimit]:
    """Return the limits in the policies, including removed ones, sorted by task."""
    limits = filter(None, (value_of(each, TaskLimit) for each in policies))
    return sorted(limits, key=lambda limit: limit.task)


def workers_file(app: str, limits: Iterable[TaskLimit]) -> str:
    """Return the content of the file from which the workers of an app read its limits."""
    return json.dumps([limit.for_workers(app) for limit in limits])
