"""Prints a workflow as a tree."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from cyme.cli.cells import progress_text, task_arguments
from cyme.cli.printing import table
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column, number, state
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError
from cyme.client.replies.tasks import WorkflowRowInfo

_WORDS = {"NOT_SENT": "not sent", "PLANNED": "planned"}


def lines_of(session: CommandSession, uuid: str) -> Iterator[str]:
    """Yield the workflow of a task; nothing if it is in none, or if the request fails."""
    with suppress(ClientError):
        workflow = session.patient_client.workflow(uuid)
        if workflow.progress.total > 1:
            part = "" if workflow.is_whole else " (some tasks may be missing)"
            yield f"workflow: {progress_text(workflow.progress)}{part}"
            yield from table(session, _columns(uuid), workflow.rows, indent="  ")
            if workflow.may_continue:
                yield f"  'cyme continue {one_line(uuid)}' runs the failed tasks and the rest"


def _columns(own: str) -> Sequence[Column[WorkflowRowInfo]]:
    return (
        column("STEP", lambda it: f"{_step(it)} *" if it.uuid == own else _step(it)),
        state(lambda it: _WORDS.get(it.state, it.state)),
        Column("WAITED", _waited, right=True),
        number("RAN", lambda it: _seconds(it, "run", "try"), figures.seconds),
        column("UUID", lambda it: it.uuid),
        Column("ARGUMENTS", task_arguments, flexible=True),
        column("NOTE", _note, flexible=True),
    )


def _step(row: WorkflowRowInfo) -> str:
    name = row.name or "unknown task"
    if row.progress is not None:
        name = "group" if row.kind == "group" else f"{row.progress.total} more"
    return f"{'| ' * row.depth}{'-> ' * row.follows}{name}"


def _waited(row: WorkflowRowInfo) -> str:
    seconds = _seconds(row, "wait")
    if seconds is None:
        return ""
    return figures.seconds(seconds) if row.has_whole_wait else f">={figures.seconds(seconds)}"


def _note(row: WorkflowRowInfo) -> str:
    if row.progress is not None:
        return progress_text(row.progress)
    return "; ".join(
        filter(None, [f"retries: {row.retries}" if row.retries else "", row.exception])
    )


def _seconds(row: WorkflowRowInfo, *span_kinds: str) -> float | None:
    spans = [
        (figures.parsed(each.began_at), figures.parsed(each.ended_at))
        for each in row.spans
        if each.kind in span_kinds
    ]
    lengths = [(ended - began).total_seconds() for began, ended in spans if began and ended]
    return sum(lengths) if lengths else None
