"""Flower's routes that read the task history."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import islice
from typing import Any, Final, TypeVar

import msgspec

from cyme.api.flower import search
from cyme.api.flower.arguments import Arguments, refusal
from cyme.api.flower.counters import EventCounters
from cyme.api.operations import ApiRequest, operation
from cyme.api.service.service import Service
from cyme.api.streaming.long_replies import LongReplies
from cyme.errors import NotFound
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.states import STATES
from cyme.watching.listing.filters import LIMIT_MAX, TaskFilter
from cyme.watching.listing.hints import Hint
from cyme.watching.listing.merging import PAGE_MAX
from cyme.watching.tasks.use_cases import FIND_S, FOUND_AT_A_TIME, SELECTED_MAX
from cyme.watching.workflows.children import Children
from cyme.watching.workflows.use_cases import RELATIVES_MAX

#: The keys that a list can be sorted by. A task without the value comes first.
_SORT_KEYS: Final[Mapping[str, Callable[[TaskSnapshot], Any]]] = {
    "name": lambda task: task.name.casefold(),
    "state": search.state_of,
    "received": lambda task: task.received_at or 0.0,
    "started": lambda task: task.started_at or 0.0,
}

_LATEST_FIRST: Final = frozenset({"-received", "-started"})

#: The field that has the time at which a task has reached a state.
_MOMENTS: Final[Mapping[str, str]] = {
    TaskState.SUCCESS: "succeeded",
    TaskState.FAILURE: "failed",
    TaskState.RETRY: "retried",
    TaskState.REVOKED: "revoked",
    TaskState.REJECTED: "rejected",
}

T = TypeVar("T")


class FlowerTask(msgspec.Struct, kw_only=True, gc=False):
    """A task with all of Flower's fields. The history does not keep the last four."""

    uuid: str
    name: str | None
    state: str
    worker: str | None
    args: str | None
    kwargs: str | None
    result: str | None
    exception: str | None
    traceback: str | None = None
    retries: int
    runtime: float | None
    eta: str | None = None
    routing_key: str | None = None
    timestamp: float
    sent: float | None = None
    received: float | None
    started: float | None
    succeeded: float | None = None
    failed: float | None = None
    retried: float | None = None
    revoked: float | None = None
    rejected: float | None = None
    root: str = ""
    root_id: str = ""
    parent: str | None = None
    parent_id: str | None = None
    children: Sequence[str]
    expires: None = None
    exchange: None = None
    clock: None = None
    client: None = None


class FlowerTasksResource:
    def __init__(self, service: Service, counters: EventCounters) -> None:
        self._service = service
        self._counters = counters
        self._long_replies = LongReplies()

    @operation("List tasks", "GET /api/tasks", takes=None)
    def list_tasks(self, req: ApiRequest) -> Mapping[str, object] | None:
        given = Arguments(req)
        limit = given.whole("limit")
        offset = _within_history(given.whole("offset") or 0)
        end = offset + _within_history(SELECTED_MAX if limit is None else limit)
        try:
            query = search.compiled(text) if (text := given.text("search")) else None
        except search.BadQuery as exc:
            req.resp.status = 400
            return {"error": str(exc)}
        tests = _tests_of(given, query)
        sort_by = given.text("sort_by")
        wanted = _filter_of(given, SELECTED_MAX if tests or sort_by else end)
        if query is not None:
            wanted = self._with_hint(wanted, Hint(texts=query.texts))
        elif sort_by and sort_by not in _LATEST_FIRST and not tests and end <= PAGE_MAX:
            wanted = self._with_hint(wanted, Hint(sort_by=sort_by, count=end))
        wanted = replace(wanted, is_brief=bool(sort_by) and query is None)
        matches = self._service.task_reports.matching(wanted)
        for test in tests:
            matches = filter(test, matches)
        if sort_by:
            tasks = self._looked_up(_first_sorted(matches, sort_by, end)[offset:])
        else:
            tasks = islice(matches, offset, end)
        self._long_replies.send(req, self._listed(tasks))
        return None

    def _with_hint(self, wanted: TaskFilter, hint: Hint) -> TaskFilter:
        """The limit does not count what a hint leaves out, so a time must end the search."""
        queries = self._service.telemetry.queries
        start = queries.start_of_newest(wanted, wanted.limit, timeout_s=FIND_S)
        return replace(wanted, hint=hint, since=max(start, wanted.since or 0.0) or None)

    def _looked_up(self, uuids: Iterable[str]) -> Iterator[TaskSnapshot]:
        for some in _portions(uuids):
            tasks = self._service.task_reports.snapshots(some, timeout_s=FIND_S)
            yield from (tasks[uuid] for uuid in some if uuid in tasks)

    def _listed(self, tasks: Iterable[TaskSnapshot]) -> Iterator[dict[str, FlowerTask]]:
        children = Children(self._service.workflows.below, SELECTED_MAX)
        tracebacks_left = LIMIT_MAX
        listed: set[str] = set()  # several histories may have a task, each on another page
        for portion in _portions(tasks):
            some = [task for task in portion if task.uuid not in listed]
            listed.update(task.uuid for task in some)
            # Only a lookup by id has the traceback.
            failed = [it.uuid for it in some if it.exception and not it.traceback][:tracebacks_left]
            tracebacks_left -= len(failed)
            details = self._service.task_reports.snapshots(failed) if failed else {}
            children.learn(some)
            yield {it.uuid: _shown(details.get(it.uuid, it), children.of(it.uuid)) for it in some}

    @operation("Show a task", "GET /api/task/info/{task}", takes=None)
    def show_task(self, req: ApiRequest, task: str) -> FlowerTask:
        try:
            seen = self._service.task_reports.find(task)
        except NotFound:
            raise refusal(404, f"Unknown task '{task}'") from None
        children = Children(self._service.workflows.below, RELATIVES_MAX)
        children.learn([seen])
        return _shown(seen, children.of(seen.uuid))

    @operation("List the names of the tasks that were seen", "GET /api/task/types", takes=None)
    def list_types(self, req: ApiRequest) -> Mapping[str, Sequence[str]]:
        names = self._service.task_charts.known_names() | {name for _, name in self._counters.rows}
        return {"task-types": sorted(filter(None, names))}


def _portions(items: Iterable[T]) -> Iterator[list[T]]:
    rest = iter(items)
    while some := list(islice(rest, FOUND_AT_A_TIME)):
        yield some


def _within_history(count: int) -> int:
    return min(max(0, count), SELECTED_MAX)


def _filter_of(given: Arguments, limit: int) -> TaskFilter:
    """Return the part of a request that the history can apply itself."""

    def one(name: str) -> tuple[str, ...] | None:
        value = given.text(name)
        return None if value is None or value == "All" else (value,)

    states = one("state")
    is_own = states is not None and states[0].upper() not in STATES.values()
    return TaskFilter(
        workers=one("workername"),
        names=one("taskname"),
        states=search.HELD if is_own else states and (states[0].upper(),),
        fields=(("own_state", (*states, states[0].upper())),) if states and is_own else (),
        since=_moment(given, "received_start"),  # no task is received after its latest event
        limit=limit,
    )


def _tests_of(given: Arguments, query: search.Query | None) -> list[search.Test]:
    """Return the tests for the rest. A task that no worker has received is in any period."""
    tests = [] if query is None else [query.test]
    if (given.text("state") or "").upper() in search.HELD:
        tests.append(lambda task: search.state_of(task) == task.state)
    if start := _moment(given, "received_start"):
        tests.append(lambda task: (task.received_at or start) >= start)
    if end := _moment(given, "received_end"):
        tests.append(lambda task: (task.received_at or end) <= end)
    return tests


def _moment(given: Arguments, name: str) -> float | None:
    """Read a time in the machine's zone."""
    text = given.text(name)
    try:
        return datetime.strptime(text, "%Y-%m-%d %H:%M").timestamp() if text else None  # noqa: DTZ007
    except (ValueError, OverflowError):
        raise refusal(400, f"Invalid {name}, expected format 'YYYY-MM-DD HH:MM'") from None


def _first_sorted(tasks: Iterator[TaskSnapshot], sort_by: str, count: int) -> list[str]:
    """Return the ids of the first tasks in an order. They come with their latest event first."""
    value_of = _SORT_KEYS.get(sort_by.lstrip("-"))
    if value_of is None:
        raise refusal(400, f"Invalid sort_by '{sort_by}', expected one of {', '.join(_SORT_KEYS)}")
    candidates: Iterable[TaskSnapshot] = tasks
    if sort_by in _LATEST_FIRST:
        candidates = _until_older(tasks, value_of, count)
    choose = heapq.nlargest if sort_by.startswith("-") else heapq.nsmallest
    return [uuid for _, uuid in choose(count, ((value_of(it), it.uuid) for it in candidates))]


def _until_older(
    tasks: Iterator[TaskSnapshot], moment_of: Callable[[TaskSnapshot], float], count: int
) -> Iterator[TaskSnapshot]:
    """Stop at a task whose last event precedes ``count`` moments, so a poll reads few tasks."""
    latest: list[float] = []
    for task in tasks:
        if len(latest) >= count and (not latest or task.at < latest[0]):
            return
        heapq.heappush(latest, moment_of(task))
        if len(latest) > count:
            heapq.heappop(latest)
        yield task


def _shown(task: TaskSnapshot, children: Sequence[str]) -> FlowerTask:
    shown = FlowerTask(
        uuid=task.uuid,
        name=task.shadow or task.name or None,
        state=search.state_of(task),
        worker=task.worker or None,
        args=task.args,
        kwargs=task.kwargs,
        result=task.result,
        exception=task.exception,
        retries=task.retries,
        runtime=task.runtime_s,
        timestamp=task.at,
        received=task.received_at,
        started=task.started_at,
        children=children,
    )
    shown.root = shown.root_id = task.root or task.uuid
    shown.parent = shown.parent_id = task.parent
    if task.sent_at:
        shown.sent = task.sent_at
        shown.routing_key = task.queue
    if task.due_at:
        shown.eta = datetime.fromtimestamp(task.due_at, UTC).isoformat()
    if task.traceback:
        shown.traceback = f"{task.traceback}\n{task.exception}\n"
    if task.state in _MOMENTS:
        setattr(shown, _MOMENTS[task.state], task.at)
    return shown
