"""Reads tasks, their failures and their workflows."""

from __future__ import annotations

import shlex
import time
from typing import TYPE_CHECKING

from cyme.base.text.words import counted
from cyme.cli.reading.lookup import rows_named
from cyme.cli.reading.row_filter import RowFilter
from cyme.client.arguments import TaskFilters
from cyme.client.errors import InvalidRequest
from cyme.client.replies.apps import PeriodicTaskInfo
from cyme.client.replies.tasks import (
    FailureGroupInfo,
    FailuresInfo,
    ListedWorkflowInfo,
    SeenTaskInfo,
)

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


#: The workflows of a list and of one page, and the seconds that the search for a page may take.
_WORKFLOWS = 25
_WORKFLOWS_MAX = 200
_WORKFLOWS_S = 3.0

#: The states that are shown beside the failures, and how many of their latest tasks.
OTHER_HARM = {"lost": "Lost with their workers", "cured": "Cured by a retry"}
_OTHER_HARM_MAX = 2_000

_SEARCHED = ("queue", "name", "since", "until")


def read_tasks(session: CommandSession, row_filter: RowFilter) -> list[SeenTaskInfo]:
    if row_filter.names:
        return [session.client.task(name) for name in row_filter.names]
    return session.client.all_tasks(**_filters(session, row_filter))


def read_sorted_tasks(
    session: CommandSession, row_filter: RowFilter, sort: str
) -> list[SeenTaskInfo]:
    """Return the first tasks of the whole history in an order."""
    return session.patient_client.sorted_tasks(sort, **_filters(session, row_filter))


def _filters(session: CommandSession, row_filter: RowFilter) -> TaskFilters:
    return TaskFilters(
        app=session.app,
        queue=row_filter.queue,
        state=row_filter.state,
        q=row_filter.text,
        limit=row_filter.limit,
        name=row_filter.name,
        hide=",".join(row_filter.hide) or None,
        since=row_filter.since,
        until=row_filter.until,
        release=row_filter.release,
        failure=row_filter.failure,
    )


def lacking_tasks(session: CommandSession, row_filter: RowFilter, listed: int) -> str:
    """Return in words how many matching tasks a list lacks."""
    if row_filter.failure is None:  # a count cannot filter by that
        total = session.patient_client.count_tasks(
            **_filters(session, row_filter._replace(limit=None))
        )
        if (more := total.count - listed) > 0:
            return f"{'' if total.is_exact else 'at least '}{counted(more, 'task')}"
    return "an unknown number of tasks"


def read_periodic_tasks(session: CommandSession, row_filter: RowFilter) -> list[PeriodicTaskInfo]:
    rows = [
        each for each in session.patient_client.periodic_tasks() if session.app in {None, each.app}
    ]
    return rows_named(rows, lambda it: it.name, row_filter.names, "There is no periodic task")


def read_failures(session: CommandSession, row_filter: RowFilter) -> list[FailureGroupInfo]:
    failures = _failures(session, row_filter)
    if not failures.is_complete:
        session.warn_of_lack(
            "There are too many failures to list them all; choose fewer with --since."
        )
    groups = {each.id: each for each in failures.groups}
    for state in () if row_filter.state else OTHER_HARM:
        if not groups.keys() >= set(row_filter.names):
            groups = {it.id: it for it in read_other_harm(session, row_filter, state)} | groups
    rows = list(groups.values())
    return rows_named(rows, lambda it: it.id, row_filter.names, "No failed task belongs to")


def read_other_harm(
    session: CommandSession, row_filter: RowFilter, state: str
) -> list[FailureGroupInfo]:
    """Return the groups of one state of ``OTHER_HARM``; none from a branch that lacks the state."""
    try:
        failures = _failures(session, row_filter._replace(state=state, limit=_OTHER_HARM_MAX))
    except InvalidRequest:
        return []
    if not failures.is_complete:
        session.info(f"Only the latest {state} tasks are counted; --state {state} counts more.")
    return list(failures.groups)


def _failures(session: CommandSession, row_filter: RowFilter) -> FailuresInfo:
    return session.client.failures(**_filters(session, row_filter))


def note_unsearched_arguments(session: CommandSession) -> None:
    """Warn if a search for tasks cannot find some arguments."""
    if note := session.patient_client.argument_search(app=session.app).note:
        session.warn(note)


def note_reach_of_search(session: CommandSession, row_filter: RowFilter) -> None:
    """Warn of all that a list of tasks has not searched."""
    filters = {name: getattr(row_filter, name) for name in _SEARCHED}
    search = session.patient_client.argument_search(app=session.app, **filters)
    for note in filter(None, (search.note, search.cut_note)):
        session.warn(note)
    if search.waiting_note:
        line = f"cyme get tasks --waiting -q {shlex.quote(row_filter.text or '')}"
        session.warn(f"{search.waiting_note} This lists those that match: {line}")


def note_unknown_queues(session: CommandSession, row_filter: RowFilter) -> None:
    """Warn if a filter by queue leaves out tasks whose queue is not known."""
    total = session.patient_client.count_tasks(
        app=session.app,
        queue=row_filter.queue,
        name=row_filter.name,
        since=row_filter.since,
        until=row_filter.until,
    )
    if total.note:
        session.warn(total.note)


def read_workflows(session: CommandSession, row_filter: RowFilter) -> list[ListedWorkflowInfo]:
    if row_filter.names:
        return [_workflow(session, name) for name in row_filter.names]
    limit = row_filter.limit or _WORKFLOWS
    rows = dict[str, ListedWorkflowInfo]()
    missing = set[str]()
    cursor = None
    deadline = time.monotonic() + _WORKFLOWS_S * max(1, limit / _WORKFLOWS_MAX)
    while True:
        page = session.patient_client.workflows(
            state=row_filter.state,
            app=session.app,
            queue=row_filter.queue,
            name=row_filter.name,
            q=row_filter.text,
            since=row_filter.since,
            until=row_filter.until,
            cursor=cursor,
            limit=min(limit, _WORKFLOWS_MAX),
        )
        missing.update(page.missing_branches)
        for row in page.workflows:
            rows.setdefault(row.uuid, row)
        if (cursor := page.cursor) is None or len(rows) >= limit:
            break
        if time.monotonic() > deadline:
            reached = page.searched_to
            session.warn_of_lack(
                f"The search went back to {reached}; --until {reached} continues it."
            )
            break
    if names := ", ".join(sorted(missing)):
        session.warn_of_lack(f"Workflows may be missing, because {names} did not answer.")
    return list(rows.values())[:limit]


def _workflow(session: CommandSession, uuid: str) -> ListedWorkflowInfo:
    """Return the workflow of any of its tasks or groups, with the fields of a list."""
    workflow = session.patient_client.workflow(uuid)
    steps = workflow.rows
    return ListedWorkflowInfo(
        {
            **workflow,
            "names": list(dict.fromkeys(each.name for each in steps if each.name)),
            "app": next((each.app for each in steps if each.app), None),
            "ended_at": None if workflow.state == "STARTED" else workflow.ended_at,
            "exception": next((each.exception for each in steps if each.exception), None),
            "is_exact": workflow.is_whole,
        }
    )
