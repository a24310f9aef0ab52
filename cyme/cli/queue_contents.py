"""Prints all unfinished tasks of a queue, for ``cyme peek --all``."""

from __future__ import annotations

import shlex

from cyme.cli import kinds
from cyme.cli.printing import print_rows
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.cli.text.columns import age, column, number
from cyme.client.replies.apps import QueueTaskInfo, StageCountsInfo

_TASKS: kinds.ResourceKind[QueueTaskInfo] = kinds.ResourceKind(
    QueueTaskInfo, "tasks", "task", (), "uuid",
    (
        column("UUID", lambda it: it.uuid),
        column("NAME", lambda it: it.name, flexible=True),
        column("STAGE", lambda it: f"{it.stage}, cancelled" if it.is_cancelled else it.stage),
        age("AGE", lambda it: it.sent_at),
        column("RUNS", lambda it: it.runs_s, write=figures.age),
        column("ETA", lambda it: it.eta, write=figures.clock_time),
        column("WORKER", lambda it: it.worker, flexible=True),
        number("RETRIES", lambda it: it.retries, wide=True),
        column("ARGS", lambda it: it.args, wide=True, flexible=True),
        column("KWARGS", lambda it: it.kwargs, wide=True, flexible=True),
    ),
)  # fmt: skip


def print_contents(
    session: CommandSession, app: str, queue: str, limit: int, *, redeliver: bool
) -> None:
    contents = session.client.apps.of(app).queues.of(queue).contents(limit, redeliver=redeliver)
    counts = _counts_text(contents.counts)
    nothing = "No task is listed." if counts else f"The queue {queue} has no unfinished task."
    print_rows(session, _TASKS, contents.tasks, nothing=nothing)
    if counts:
        session.info(f"In all: {counts}.")
    if contents.needs_peek:
        session.info(
            f"'cyme peek {shlex.quote(queue)} -a {app} --redeliver' also lists the messages at "
            "the broker, which marks them as redelivered."
        )
    for note in contents.notes:
        session.warn(note)


def _counts_text(counts: StageCountsInfo) -> str:
    return ", ".join(
        f"{'an unknown number' if count is None else count} {stage}"
        for stage, count in counts.items()
        if count != 0
    )
