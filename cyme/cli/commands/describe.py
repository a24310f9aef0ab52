"""``cyme describe``: the details of an object."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from datetime import UTC, datetime, tzinfo
from typing import Any

from cyme.cli import (
    application,
    attempts,
    earlier_workers,
    inheritance,
    kinds,
    performance,
    scaling,
    storage,
    workflows,
)
from cyme.cli.cells import instance_queues, last_success, release_changes, when
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage
from cyme.cli.given import warn_of_ignored
from cyme.cli.options import OUTPUT, command
from cyme.cli.printing import form_of, print_rows, table, warn_of_periods
from cyme.cli.reading import rows_of, rows_to_describe, task_values
from cyme.cli.reading.cluster import vitals
from cyme.cli.reading.history import read_missing_periods
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.tasks import OTHER_HARM
from cyme.cli.rows import AnyRow, QueueRow, infos
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column, json_text, number, text_of
from cyme.cli.text.paint import Paint, state_paint
from cyme.cli.text.tables import Column, Row
from cyme.cli.type_names import split_types
from cyme.client.errors import ClientError, NotFound, Unavailable
from cyme.client.fleet.notations import NOTATIONS
from cyme.client.info import TypedInfo
from cyme.client.replies.apps import NextRunInfo, ScheduleInfo
from cyme.client.replies.health import ProcessMemoryInfo
from cyme.client.replies.performance import RankedNameInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.tasks import (
    FailureGroupInfo,
    ListedWorkflowInfo,
    SeenTaskInfo,
    TaskDetailsInfo,
)
from cyme.client.replies.workers import AppInfo, BrokerInfo, InstanceInfo
from cyme.errors import InvalidRequest

_EVENTS_MAX = 10
_TASKS_MAX = 20
#: Fields that are shown first.
_FIRST = ("state", "exception", "reason", "since", "trouble", "last_success", "when")
#: Advice for each kind and state.
_ADVICE: Mapping[kinds.ResourceKind[Any], Mapping[str, str]] = {
    kinds.INSTANCES: {
        "disabled": "'cyme logs {0}' shows its worker's log; fix the cause, then 'cyme start {0}'",
        "backoff": "it is tried again automatically; 'cyme logs {0}' shows its worker's log, "
        "'cyme start {0}' tries it now",
        "unresponsive": "it is restarted automatically if it hangs; 'cyme restart {0}' does it now",
        "unknown": "nothing is restarted while its broker or its branch does not answer; 'cyme "
        "status' shows which. If its branch has failed, 'cyme move {0}' moves it to "
        "another one",
        "stopped": "'cyme start {0}' starts it",
    },
    kinds.BRANCHES: {
        "suspect": "wait a few seconds, until it answers or counts as failed",
        "failed": "start it on its machine, and it adopts its workers; 'cyme get instances "
        "--branch {0}' lists its instances. If the machine is gone for good: 'cyme "
        "delete branch {0}'",
    },
}
#: Advice for each kind of queue alert.
_OF_QUEUES = {
    "queue-unconsumed": "'cyme why {0}' shows how to give it a worker, "
    "'cyme purge {0} -a {1}' deletes its messages",
    "queue-deep": "'cyme why {0}' shows why its tasks wait, and what to do",
}
#: Kinds whose description lists their instances.
_WITH_INSTANCES: Sequence[kinds.ResourceKind[Any]] = (kinds.APPS, kinds.QUEUES, kinds.BRANCHES)
_OF_INSTANCES = ("NAME", "STATE", "BRANCH", "QUEUES", "RESTARTS", "REASON")
_OF_PROCESSES: Sequence[Column[ProcessMemoryInfo]] = (
    number("PID", lambda it: it.pid),
    number("MEMORY (PSS)", lambda it: it.proportional_bytes, figures.size),
)
#: Fields that are shown in another form.
_SHOWN_BELOW: Mapping[kinds.ResourceKind[Any], Sequence[str]] = {
    **dict.fromkeys(_WITH_INSTANCES, ("alerts", "instances")),
    kinds.SCHEDULES: ("next_runs", "last_runs", "cron", "every", "solar"),
    kinds.TASKS: (
        *("attempts", "are_attempts_whole", "children", "workflow", "is_workflow_whole"),
        *task_values.NOTES,
    ),
    kinds.WORKFLOWS: ("rows", "progress"),
}
#: Timestamps, which are shown with their age.
_MOMENTS = frozenset(
    {
        "created_at",
        "updated_at",
        "as_of",
        "since",
        "at",
        "began_at",
        "seen_at",
        "sent_at",
        "received_at",
        "started_at",
        "ended_at",
        "first_at",
        "last_at",
    }
)
#: Labels for the members whose names in the API do not explain them.
_LABELS = {
    "told": "set explicitly",
    "own": "set explicitly",
    "proportional_bytes": "memory (PSS)",
    "cpu_s": "processor time",
    "peak_bytes": "peak memory",
    "kept_bytes": "kept memory",
}
#: Formatters for numeric fields.
_MEASURES: Mapping[str, Callable[[float], str]] = {
    "cpu": lambda cores: f"{cores:.2f} cores",
    **dict.fromkeys(
        ("memory_bytes", "proportional_bytes", "peak_bytes", "kept_bytes"), figures.size
    ),
    **{name: notation.write for name, notation in NOTATIONS.items()},
    **dict.fromkeys(("uptime_s", "oldest_s", "sup_interval"), figures.age),
    **dict.fromkeys(("heard_s", "hub_lag_s", "age_s"), figures.seconds),
    **dict.fromkeys(("runtime_s", "took_s", "waited_s", "cpu_s"), figures.seconds),
    **dict.fromkeys(("in_rate", "out_rate"), lambda rate: f"{figures.rate(rate)}/s"),
}


@command(
    "describe",
    "Show the details of an object of any type that 'cyme get' lists.",
    """
    cyme describe worker celery@web1            its queues, slots and failures
    cyme describe instance w1                   parameters, state, figures, what happened
    cyme describe app shop                      each setting, and its source
    cyme describe queue orders -a shop          with depth and rates
    cyme describe schedule nightly -a shop      its next and its last runs
    cyme describe branch branch1
    cyme describe release 43 -a shop
    cyme describe failure ID                    with its latest tasks
    cyme describe task UUID                     with its traceback, and its workflow as a tree
    cyme describe task shop.export --last week  the time and the memory that it takes
    """,
)
@typed_words(kinds.KINDS, "TYPE NAME...")
@OUTPUT
@performance.LAST
def describe(session: CommandSession, words: Sequence[str], span: str) -> None:
    kind, names = split_types(words, kinds.KINDS)
    if not names and kind is kinds.APPS and session.implied_app:
        names = [session.implied_app]
    if not names:
        how = " -o name" if kind in {kinds.EVENTS, kinds.AUDIT} else ""  # their tables have no ids
        raise BadUsage(f"Which {kind.singular}? 'cyme get {kind.plural}{how}' lists them.")
    if kind is kinds.WORKERS or words[0].lower() == kinds.WORKERS.plural:
        # Only a worker that Cyme did not start has a node name. An instance has more details.
        is_node = any("@" in name for name in names) or session.is_lone_watch
        kind = kinds.WORKERS if is_node else kinds.INSTANCES
    try:
        print_details(session, kind, names)
    except NotFound:
        if kind is not kinds.TASKS or not _print_task_names(session, names, span):
            raise
    else:
        warn_of_ignored("span")


def _print_task_names(session: CommandSession, names: Sequence[str], span: str) -> bool:
    """Print the figures of words that are no ids of tasks; return whether they are names."""
    figures_of = session.patient_client.performance.task
    hours = performance.HOURS[span]
    try:
        rows = [figures_of(name, hours=hours, app=session.app) for name in names]
    except ClientError as error:
        # Unlike an id, a name usually has a dot. Its error names the branches that are missing.
        if isinstance(error, NotFound) and any("." in name for name in names):
            raise
        return False
    performance.warn_of_missing(session, rows[0])
    warn_of_periods(session, read_missing_periods(session, RowFilter(since=hours * 3600.0)))
    if not form_of(session).is_table:
        print_rows(session, performance.NAMES, [*map(RankedNameInfo, rows)], single=len(rows) == 1)
        return True
    for index, row in enumerate(rows):
        if index:
            session.out("")
        session.out_lines(performance.lines_of(session, row, span))
    return True


def print_details(
    session: CommandSession, kind: kinds.ResourceKind[Any], names: Sequence[str]
) -> None:
    rows = rows_to_describe(session, kind, names)
    if not form_of(session).is_table:
        print_rows(session, kind, rows, single=len(rows) == 1)
        return
    for index, row in enumerate(rows):
        if index:
            session.out("")
        session.out_lines(_described(session, kind, row))


def _described(
    session: CommandSession, kind: kinds.ResourceKind[Any], row: TypedInfo
) -> Iterator[str]:
    yield session.painted(f"{kind.singular} {one_line(str(row[kind.key]))}", Paint.BOLD)
    shown = _in_words(row)
    if isinstance(row, TaskDetailsInfo):
        shown = task_values.explained(session, row, shown)
    first = {name: shown[name] for name in _FIRST if shown.get(name)}
    advice = _advice(kind, row)
    if advice:
        first["to_do"] = advice.format(one_line(str(row[kind.key])), one_line(str(AnyRow(row).app)))
    left_out = {kind.key, *_SHOWN_BELOW.get(kind, ()), "links"}
    if "branch" in shown and session.is_lone_watch:
        left_out.add("branch")
    yield from _members(session, {**first, **shown}, leave_out=left_out)
    yield from _links(row.get("links") or {})
    yield from _sections(session, kind, row)


def _in_words(row: TypedInfo) -> Row:
    """Return all fields of a row, with a text for those that need an explanation."""
    shown = dict(row)
    if isinstance(row, ScheduleInfo):
        shown = {"when": when(row), **row, **_arguments(row)}
        if "last_success" in row:
            shown.update(last_success=last_success(row))
        shown.pop("at", None)  # "when" already shows it
    elif isinstance(row, ReleaseInfo):
        shown.update(changes=release_changes(row))
    elif isinstance(row, TaskDetailsInfo):
        shown.update(_traceback(row))
    elif isinstance(row, InstanceInfo) and row.scaling:
        shown.update(scaling=scaling.mark_text(row.scaling))
    if isinstance(row, InstanceInfo) and not row.queues:
        shown.update(queues=instance_queues(row))
    if hint := inheritance.env_hint(InstanceInfo(row)):  # the row of a worker may be an instance
        shown.update(unset_env=f"* ({hint})")
    return shown


def _sections(
    session: CommandSession, kind: kinds.ResourceKind[Any], row: TypedInfo
) -> Iterator[str]:
    if isinstance(row, InstanceInfo):
        yield from _figures(session, row)
        yield from _running(session, row)
        yield from earlier_workers.lines_of(session, row.name)
        yield from _history(session, row)
    elif isinstance(row, ScheduleInfo):
        yield from _runs(session, row)
    elif kind in _WITH_INSTANCES:
        if isinstance(row, AppInfo):
            yield from application.lines_of(session, row.name)
            yield from storage.lines_of(session, row.name)
            yield from scaling.lines_of(session, row.name)
        yield from _instances(session, kind, row)
    elif isinstance(row, SeenTaskInfo | ListedWorkflowInfo):
        if isinstance(row, TaskDetailsInfo):
            yield from attempts.lines_of(row)
        yield from _relatives(session, row)
    elif isinstance(row, FailureGroupInfo):
        yield from _example(session, row)
        yield "latest tasks"
        tasks = _tasks_of(session, row)
        yield from table(session, kinds.TASKS.columns_for(wide=False), tasks, indent="  ")


def _links(links: Mapping[str, str]) -> Iterator[str]:
    if links:
        yield "links"
        width = max(map(len, links))
        yield from (one_line(f"  {name:{width}}  {url}") for name, url in links.items())


def _tasks_of(session: CommandSession, failure: FailureGroupInfo) -> list[SeenTaskInfo]:
    for state in (None, *OTHER_HARM):
        wanted = RowFilter(failure=failure.id, state=state, limit=_TASKS_MAX)
        if tasks := rows_of(session, kinds.TASKS, wanted):
            return tasks
    return []


def _example(session: CommandSession, failure: FailureGroupInfo) -> Iterator[str]:
    with suppress(NotFound, Unavailable):  # the history may have dropped the task, or be slow
        yield from _members(session, _traceback(session.client.task(failure.example)))


def _traceback(task: TaskDetailsInfo) -> Row:
    """Return a task's traceback with the exception at its end; the history keeps the two apart."""
    if not task.traceback:
        return {}
    return {"traceback": f"{task.traceback.rstrip()}\n{task.exception or ''}".rstrip()}


def _relatives(session: CommandSession, row: SeenTaskInfo | ListedWorkflowInfo) -> Iterator[str]:
    """Yield a task's workflow, or its children if the workflow cannot be read."""
    if lines := list(workflows.lines_of(session, row.uuid)):
        yield from lines
    elif isinstance(row, TaskDetailsInfo) and row.children:
        yield "children"
        columns = kinds.TASKS.titled("UUID", "NAME", "STATE")
        yield from table(session, columns, [*map(SeenTaskInfo, row.children)], indent="  ")


def _advice(kind: kinds.ResourceKind[Any], row: TypedInfo) -> str:
    if isinstance(row, QueueRow):
        return "; ".join(_OF_QUEUES[each] for each in row.alerts if each in _OF_QUEUES)
    if isinstance(row, ScheduleInfo) and not row.is_enabled:
        if row.source == "django":
            return "it has ended, or is disabled in Django's admin; enable it there"
        return "it is paused; 'cyme resume schedule {0} -a {1}' resumes it"
    return _ADVICE.get(kind, {}).get(AnyRow(row).state or "", "")


def _members(
    session: CommandSession, row: Mapping[str, Any], leave_out: Set[str] = frozenset()
) -> Iterator[str]:
    """Yield the fields that have a value."""
    shown = {name: value for name, value in row.items() if name not in leave_out and text_of(value)}
    width = max((len(_label(name)) for name in shown), default=0)
    for name, value in shown.items():
        title = f"  {_label(name):{width}}"
        if isinstance(value, str) and "\n" in value:
            yield title
            yield from (f"    {one_line(line)}" for line in value.split("\n"))
            continue
        text = one_line(_text(name, value))
        paint = state_paint(text) if name == "state" else None
        yield f"{title}  {session.painted(text, paint)}"


def _label(name: str) -> str:
    return _LABELS.get(name) or name.removesuffix("_bytes").removesuffix("_s").replace("_", " ")


def _text(name: str, value: object) -> str:
    if name == "broker" and isinstance(value, Mapping):
        return text_of(BrokerInfo(value).url)
    if name in _MOMENTS and figures.parsed(value) is not None:
        return f"{figures.clock_time(value)} ({figures.age_since(value, datetime.now(UTC))} ago)"
    if name in _MEASURES and isinstance(value, int | float):
        return _MEASURES[name](value)
    return text_of(value)


def _arguments(schedule: ScheduleInfo) -> Row:
    """Return a schedule's arguments as JSON text. The branch hides them from viewers."""
    given = {"args": schedule.args, "kwargs": schedule.kwargs}
    return {name: value and json_text(value) for name, value in given.items()}


def _runs(session: CommandSession, row: ScheduleInfo) -> Iterator[str]:
    """Yield a schedule's next runs, in its time zone and in local time, and its last runs."""
    zone = _zone_named(row.timezone)
    there: Column[NextRunInfo] = column(row.timezone, lambda it: figures.clock_time(it.at, zone))
    here: Column[NextRunInfo] = column("HERE", lambda it: it.at, figures.clock_time)
    note: Column[NextRunInfo] = column("NOTE", lambda it: it.note, flexible=True, folds=True)
    if runs := row.next_runs:
        yield "next runs"
        is_same = zone is None or all(there.value(run) == here.value(run) for run in runs)
        columns = [here] if is_same else [there, here]
        columns += [note] if any(run.note for run in runs) else []
        yield from table(session, columns, runs, indent="  ")
    if row.last_runs:
        yield "last runs"
        yield from table(session, kinds.PAST_RUNS, row.last_runs, indent="  ")


def _zone_named(name: str) -> tzinfo | None:
    """Return a time zone, or None if this machine does not know it."""
    from cyme.watching.schedules.rules.zones import zone_named  # noqa: PLC0415 - only for schedules

    try:
        return zone_named(name)
    except InvalidRequest:
        return None


def _instances(
    session: CommandSession, kind: kinds.ResourceKind[Any], row: TypedInfo
) -> Iterator[str]:
    """Yield the instances of an app or a branch, or those that consume from a queue."""
    name = str(row[kind.key])
    row_filter = RowFilter(
        queue=name if kind is kinds.QUEUES else None,
        branch=name if kind is kinds.BRANCHES else None,
    )
    if kind is kinds.APPS:  # it may be another one than the default app
        rows = infos(session.client.apps.of(session.need_app(name)).instances.all())
    else:
        rows = rows_of(session, kinds.INSTANCES, row_filter)
        rows = [each for each in rows if not isinstance(row, QueueRow) or each.app == row.app]
    if rows:
        yield "instances"
        yield from table(session, kinds.INSTANCES.titled(*_OF_INSTANCES), rows, indent="  ")


def _figures(session: CommandSession, row: InstanceInfo) -> Iterator[str]:
    """Yield the worker's resource usage; nothing if no branch reports it."""
    with suppress(ClientError):
        measured = vitals(session).instances.get(row.name)
        if measured:
            yield "figures"
            yield from _members(session, measured, leave_out={"by_process", "used_bytes"})
            if processes := measured.by_process:
                yield "processes"
                yield from table(session, _OF_PROCESSES, processes, indent="  ")


def _running(session: CommandSession, row: InstanceInfo) -> Iterator[str]:
    """Yield the worker's current tasks, the running ones first."""
    with suppress(ClientError):
        (worker,) = session.client.running_tasks(instance=row.name)
        if worker.tasks:
            yield "tasks"
            yield from table(session, kinds.HELD_TASKS, worker.tasks[:_TASKS_MAX], indent="  ")


def _history(session: CommandSession, row: InstanceInfo) -> Iterator[str]:
    """Yield an instance's events. If its branch is unavailable, use the cluster's events."""
    app = row.app
    name = row.name
    with suppress(ClientError):
        try:
            events = session.client.apps.of(app).instances.of(name).event_infos()
        except Unavailable:
            events = session.client.event_infos(app=app, instance=name, limit=_EVENTS_MAX)
        if events:
            yield "events"
            columns = kinds.EVENTS.titled("AT", "KIND", "REASON")
            latest = events[-_EVENTS_MAX:]
            yield from table(session, columns, latest, indent="  ", headers=False)
