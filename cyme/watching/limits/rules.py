"""Validates the change of a limit, and derives what the workers read."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from cyme.errors import Conflict, InvalidRequest
from cyme.models.limits import TaskLimit, read_rate
from cyme.models.policies import value_of
from cyme.models.records import Policy
from cyme.values import replace

KIND: Final = "limit"

#: Each limit costs every worker of its app two queries a second.
LIMITS_PER_APP_MAX: Final = 100

AT_ONCE_MAX: Final = 10_000

TASK_CHARS_MAX: Final = 255

#: Each paused value has a line of its own, which is a queue on RabbitMQ.
PAUSED_VALUES_MAX: Final = 50


def changed_limit(before: TaskLimit, changes: Mapping[str, Any]) -> TaskLimit:
    """Return a limit with some fields changed; None removes a field."""
    after = replace(before, **changes)
    _check_task(after.task)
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


def with_pause(before: TaskLimit, only: str | None) -> TaskLimit:
    """Return a limit that pauses its task, or ``only`` the calls with one value of an argument."""
    _check_task(before.task)
    if only is None:
        return replace(before, is_paused=True)
    _check_value(only)
    paused_for = tuple(sorted({*before.paused_for, only}))
    if len(paused_for) > PAUSED_VALUES_MAX:
        raise InvalidRequest.of(
            "only", f"is one too many: {before.task} is paused for {PAUSED_VALUES_MAX} values"
        )
    return replace(before, paused_for=paused_for)


def without_pause(before: TaskLimit, only: str | None) -> TaskLimit:
    """Return a limit without any pause, or ``only`` without that of one value."""
    if only is None:
        return replace(before, is_paused=False, paused_for=())
    _check_value(only)
    if only in before.paused_for:
        return replace(before, paused_for=tuple(it for it in before.paused_for if it != only))
    if before.has_pause:
        raise Conflict(
            f"{before.task} is {before.pause_text}, and has no pause of its own for {only}. "
            "Resume one of its paused values, or the whole task."
        )
    return before


def _check_task(task: str) -> None:
    if not (task.isprintable() and task.strip() and len(task) <= TASK_CHARS_MAX):
        raise InvalidRequest.of("name", f"must have 1 to {TASK_CHARS_MAX} printable characters")


def _check_value(only: str) -> None:
    argument, _, value = only.partition("=")
    if not (argument.isidentifier() and value and only.isprintable()):
        raise InvalidRequest.of("only", "must be an argument and its value, such as tenant=acme")
    if len(only) > TASK_CHARS_MAX:
        raise InvalidRequest.of("only", f"must have at most {TASK_CHARS_MAX} characters")


def limits_in(policies: Iterable[Policy]) -> list[TaskLimit]:
    """Return the limits in the policies, including removed ones, sorted by task."""
    limits = filter(None, (value_of(each, TaskLimit) for each in policies))
    return sorted(limits, key=lambda limit: limit.task)


def workers_file(app: str, limits: Iterable[TaskLimit], *more: Mapping[str, Any]) -> str:
    """Return the content of the file from which the workers of an app read its limits."""
    return json.dumps([*(limit.for_workers(app) for limit in limits), *more])
