"""Searches the tasks that wait, for ``cyme get tasks --waiting``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyme.base.text.words import counted, listed
from cyme.cli import kinds
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.text.columns import column
from cyme.client.replies.tasks import WaitingMatchInfo
from cyme.client.task_methods import TASKS_IN_A_PAGE_MAX

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

WAITING_TASKS: kinds.ResourceKind[WaitingMatchInfo] = kinds.ResourceKind(
    WaitingMatchInfo, "waiting tasks", "waiting task", (), "uuid",
    (
        column("UUID", lambda it: it.uuid),
        column("NAME", lambda it: it.name, flexible=True),
        column("QUEUE", lambda it: it.queue, flexible=True),
        column("WORKER", lambda it: it.worker, flexible=True),
        column("ARGS", lambda it: it.args, flexible=True),
        column("KWARGS", lambda it: it.kwargs, flexible=True),
    ),
)  # fmt: skip


def read_waiting_tasks(
    session: CommandSession, row_filter: RowFilter, *, is_export: bool, redeliver: bool
) -> list[WaitingMatchInfo]:
    limit = TASKS_IN_A_PAGE_MAX if is_export else row_filter.limit
    found = session.client.waiting_tasks(
        app=session.app,
        queue=row_filter.queue,
        name=row_filter.name,
        q=row_filter.text,
        limit=limit and min(limit, TASKS_IN_A_PAGE_MAX),
        redeliver=redeliver,
    )
    for note in found.notes:
        session.warn_of_lack(note)
    if not row_filter.queue:
        known = listed(found.queues) or "none"
        session.info(f"The search covers only these queues: {known}. --queue NAME names another.")
    if found.needs_peek:
        session.info("--redeliver also reads those messages, which marks them as redelivered.")
    if more := found.count - len(found.tasks):
        is_cut = is_export or len(found.tasks) < (row_filter.limit or 0)
        report = session.warn_of_lack if is_cut else session.info
        report(f"The list lacks {counted(more, 'more waiting task')}.")
    return list(found.tasks)
