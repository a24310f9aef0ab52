"""Filters for lists of tasks."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import FIELDS, TaskSnapshot
from cyme.watching.attempts.states import STATES
from cyme.watching.listing.hints import Hint
from cyme.watching.listing.positions import POSITION_MAX, first_position, position_of
from cyme.watching.values.matching import has_gap, has_part, has_text, has_value

LIMIT_MAX: Final = 500

#: A branch counts at most this many tasks.
COUNTED_MAX: Final = 100_000

#: Filters and counts use this for a task whose ETA has not come. Its own state stays Celery's.
SCHEDULED: Final = "SCHEDULED"

#: Likewise for a task that has succeeded at a retry after an error. It comes with that error.
CURED: Final = "CURED"

#: A search of arguments finds a task by a part of its id only from this length on.
ID_PART_CHARS_MIN: Final = 8

#: At least the first group of a UUID.
UUID_BEGINNING: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{0,12}){0,4}", re.IGNORECASE)

_BY_WORD: Final = {
    **{state.lower(): state for state in STATES.values()},
    **{kind.value: state for kind, state in STATES.items()},
}


class TaskFilter(Struct, frozen=True, kw_only=True):
    """The criteria of a search for tasks. None matches anything.

    Attributes:
        apps: The task's app must be one of these. A task with an unknown app does not match.
        text: Text that must occur in the id, the name, the URL, the queue, the worker, its release
            or the exception, ignoring case. For a task that ended long ago, see ``id_beginning``.
        in_arguments: Whether ``text`` may also be in the arguments and the result. ``is_in_texts``
            defines a match in these, the URL and the exception.
        limit: The maximum number of tasks, 1 to ``LIMIT_MAX``.
        workers: Celery's node names of the workers that have the task, or had it last.
        since: Its latest event was at this time or later, in seconds since 1970 UTC.
        until: Its latest event was before this time.
        root: The first task of the workflow that it belongs to.
        failure: The id of a group of failures. ``TaskReports`` applies it; ``matcher`` does not.
        cursor: The position of the last task of the previous page, from ``position_of``.
        due_after: Its ETA is later than this time.
        fields: Further fields, each with its allowed values. Only lists use them.
        is_deep: Only a branch of 0.7 reads it, and searches less of the arguments without it.
        is_wide: Whether ``text`` is that of a list, which finds more than an action takes.
        has_gap: Whether a part of its arguments must be missing.
        hidden: Its name must be none of these. Only lists use them.
        is_brief: Whether the tasks may come without their values, such as arguments and results.
        hint: Which of the matching tasks a branch may leave out.
    """

    apps: tuple[str, ...] | None = None
    instances: tuple[str, ...] | None = None
    queues: tuple[str, ...] | None = None
    states: tuple[str, ...] | None = None
    text: str | None = None
    limit: int = 50
    names: tuple[str, ...] | None = None
    workers: tuple[str, ...] | None = None
    releases: tuple[str, ...] | None = None
    since: float | None = None
    until: float | None = None
    root: str | None = None
    group: str | None = None
    cursor: int | None = None
    in_arguments: bool = False
    failure: str | None = None
    due_after: float | None = None
    fields: tuple[tuple[str, tuple[str, ...]], ...] = ()
    is_deep: bool = False
    is_wide: bool = False
    has_gap: bool = False
    hidden: tuple[str, ...] = ()
    is_brief: bool = False
    hint: Hint | None = None

    def choices(self) -> dict[str, tuple[str, ...]]:
        """Return the values that some fields of a task must have one of, by the field."""
        named = ((name, it.filter) for name, it in FIELDS.items() if isinstance(it.filter, str))
        choices = {name: getattr(self, plural) for name, plural in named}
        # A later release may filter by a field that no task has here.
        choices |= dict(each if each[0] in FIELDS else ("name", ()) for each in self.fields)
        return {name: values for name, values in choices.items() if values is not None}


class TaskCount(Struct, frozen=True):
    """A number of tasks. If it is not exact, there are at least that many."""

    count: int = 0
    is_exact: bool = True

    def __add__(self, other: TaskCount) -> TaskCount:
        return TaskCount(self.count + other.count, self.is_exact and other.is_exact)


class WorkerLocation(Struct, frozen=True, gc=False):
    """The instance, app and branch of a worker. They are None if it is no known instance."""

    instance: str | None = None
    app: str | None = None
    branch: str | None = None


NOWHERE: Final = WorkerLocation()


def state_of(word: str) -> str:
    """Return Celery's name of a state: ``SUCCESS`` for ``success`` or ``succeeded``.

    Raises:
        InvalidRequest: The word is not a state.
    """
    state = _BY_WORD.get(word.lower())
    if state is None:
        choices = ", ".join(dict.fromkeys(STATES.values()))
        raise InvalidRequest.of(
            "state", f"{word[:64]!r} is not a task state; use one of: {choices}"
        )
    return state


def only_scheduled(wanted: TaskFilter, now: float) -> TaskFilter:
    return replace(wanted, states=("PENDING", "RECEIVED"), due_after=now)


def by_state(wanted: TaskFilter, now: float, *, all_open: bool = False) -> dict[str, TaskFilter]:
    """Return a filter for each state, with the other criteria of ``wanted``.

    With ``all_open``, a task that has not ended matches however old its latest event is.
    """
    of_open = replace(wanted, since=None) if all_open else wanted
    filters = {
        each: replace(
            wanted if TaskState(each).is_final else of_open, states=(each,), due_after=None
        )
        for each in STATES.values()
    }
    return filters | {SCHEDULED: only_scheduled(of_open, now)}


def matcher(
    wanted: TaskFilter, locate: Callable[[str], WorkerLocation]
) -> Callable[[SeenTask | TaskSnapshot], bool]:
    """Return a predicate for the tasks that match a filter."""
    if wanted.states == (CURED,):
        has_succeeded = matcher(replace(wanted, states=("SUCCESS",)), locate)
        return lambda task: bool(task.exception) and has_succeeded(task)
    checks = _checks_of_fields(wanted)
    if (apps := wanted.apps) is not None:
        checks.append(lambda task: (task.app or locate(_worker_of(task)).app) in apps)
    if (instances := wanted.instances) is not None:
        checks.append(lambda task: locate(task.worker).instance in instances)
    if (root := wanted.root) is not None:
        checks.append(lambda task: root in (task.root, task.uuid))
    if (group := wanted.group) is not None:
        checks.append(lambda task: task.group == group)
    if (due_after := wanted.due_after) is not None:
        checks.append(lambda task: (task.due_at or 0.0) > max(due_after, task.sent_at or 0.0))
    if wanted.since is not None or wanted.until is not None or wanted.cursor is not None:
        first, end = bounds_of(wanted)
        checks.append(lambda task: first <= position_of(task.at, task.uuid) < end)
    if wanted.has_gap:
        checks.append(lambda task: has_gap(task.args, task.kwargs))
    if wanted.text:
        checks.append(partial(_contains, wanted))
    return partial(_passes, checks)


def _passes(checks: list[Callable[[Any], bool]], task: SeenTask | TaskSnapshot) -> bool:
    for check in checks:  # noqa: SIM110 - a generator takes longer than the checks
        if not check(task):
            return False
    return True


def _checks_of_fields(wanted: TaskFilter) -> list[Callable[[Any], bool]]:
    checks: list[Callable[[Any], bool]] = [
        partial(_is_one_of, attrgetter(name), frozenset(values))
        for name, values in wanted.choices().items()
        if name not in {"app", "instance", "name"}  # ``matcher`` locates the first two
    ]
    if (names := wanted.choices().get("name")) is not None:
        named = frozenset(names)
        checks.append(lambda task: task.name in named or (task.shadow or None) in named)
    if wanted.hidden:
        checks.append(lambda task: task.name not in wanted.hidden)
    return checks


def bounds_of(wanted: TaskFilter) -> tuple[int, int]:
    """Return the half-open range of positions that a filter selects."""
    first = 0 if wanted.since is None else first_position(wanted.since)
    end = POSITION_MAX if wanted.until is None else first_position(wanted.until)
    return first, end if wanted.cursor is None else min(end, wanted.cursor)


def _worker_of(task: SeenTask | TaskSnapshot) -> str:
    """A snapshot has no id of its worker, because it has its app already."""
    return (isinstance(task, SeenTask) and task.worker_id) or task.worker


def _is_one_of(value_of: Callable[[Any], object], values: frozenset[str], task: object) -> bool:
    return value_of(task) in values


def _contains(wanted: TaskFilter, task: SeenTask | TaskSnapshot) -> bool:
    text = (wanted.text or "").lower()
    names = (each for each in (task.name, task.shadow, task.queue) if each)
    if any(text in each.lower() if wanted.is_wide else has_text(text, each) for each in names):
        return True
    if is_on_worker(wanted, task.worker, task.release):
        return True
    return _is_in_id(wanted, task.uuid) or is_in_texts(
        wanted, task.exception, task.url, task.args, task.kwargs, task.result
    )


def id_beginning(wanted: TaskFilter) -> str:
    """Return the text of a filter if it may be a short id, as the page prints them; else empty."""
    text = (wanted.text or "").removesuffix("\N{HORIZONTAL ELLIPSIS}")
    if len(text) < ID_PART_CHARS_MIN:
        return ""
    # An action must not take the task ``order-4711`` for ``order-471``.
    is_allowed = wanted.is_wide or (wanted.in_arguments and UUID_BEGINNING.fullmatch(text))
    return text if is_allowed else ""


def _is_in_id(wanted: TaskFilter, uuid: str) -> bool:
    text = (wanted.text or "").lower()
    is_long = len(text) >= min(ID_PART_CHARS_MIN, len(uuid))
    if beginning := id_beginning(wanted).lower():
        is_of_uuid = UUID_BEGINNING.fullmatch(uuid) is not None
        if uuid.lower().startswith(beginning) and (wanted.is_wide or is_of_uuid):
            return True
    if not wanted.is_wide:
        return is_long and has_text(text, uuid)
    return (is_long and uuid.lower().startswith(text)) or has_part(text, uuid)


def is_on_worker(wanted: TaskFilter, worker: str | None, release: str | None) -> bool:
    text = wanted.text or ""
    if text.isdecimal() and not wanted.is_wide:
        return False  # the names of workers and releases contain numbers by chance
    has = has_part if wanted.is_wide else has_text
    return any(has(text, each) for each in (worker, release) if each)


def is_in_texts(
    wanted: TaskFilter,
    exception: str | None,
    url: str | None,
    args: str | None,
    kwargs: str | None,
    result: str | None,
) -> bool:
    """Return whether the text of a filter is in the texts of a task."""
    text = wanted.text or ""
    has = has_part if wanted.is_wide else has_text
    if any(has(text, each) for each in (exception, url) if each):
        return True
    return wanted.in_arguments and has_value(text, args or "", kwargs or "", result or "")
