"""Shows earlier workers with their tasks, and ends them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli import kinds
from cyme.cli.actions import each_of
from cyme.cli.exits import BadUsage
from cyme.cli.printing import table
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import age, column, number
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError
from cyme.client.replies.workers import EarlierWorkerInfo, FinishingTaskInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


class _Task(FinishingTaskInfo):
    pid: int  # of its worker


_TASKS_MAX = 20
_TASKS: Sequence[Column[_Task]] = (
    number("PID", lambda it: it.pid),
    column("UUID", lambda it: it.uuid),
    column("NAME", lambda it: it.name, flexible=True),
    age("RUNS", lambda it: it.began_at),
)


def lines_of(session: CommandSession, instance: str) -> Iterator[str]:
    """Yield the earlier workers of an instance and their tasks; nothing if it has none."""
    workers: Sequence[EarlierWorkerInfo] = ()
    with suppress(ClientError):  # the rest of the description does not depend on them
        workers = session.client.instances.of(instance).earlier_workers()
    if not workers:
        return
    yield f"earlier workers ('cyme delete earlier-workers {one_line(instance)}' ends them)"
    columns = kinds.EARLIER_WORKERS.titled("PID", "BRANCH", "STATE", "AGE", "MEMORY", "TASKS")
    yield from table(session, columns, workers, indent="  ")
    tasks = [_Task({**task, "pid": each.pid}) for each in workers for task in each.tasks]
    if tasks:
        yield "tasks of earlier workers"
        yield from table(session, _TASKS, tasks[:_TASKS_MAX], indent="  ")


def end(session: CommandSession, words: Sequence[str]) -> int:
    """End earlier workers. ``words`` are an instance and, optionally, the pids to end."""
    if not words or not all(word.isascii() and word.isdigit() for word in words[1:]):
        raise BadUsage("Use: cyme delete earlier-workers INSTANCE [PID]...")
    instance, *pids = words
    session.confirm(f"End earlier workers of {instance} and drop their tasks", 1)

    def end_one(pid: int | None) -> None:
        ended = session.client.instances.of(instance).end_earlier_workers(pid)
        for worker in ended:
            count = worker.task_count
            tasks = "its tasks" if count is None else f"{count} task{'' if count == 1 else 's'}"
            session.info(f"The earlier worker {worker.pid} of {instance} ends and drops {tasks}.")
        if not ended:
            session.info(f"The instance {instance} has no earlier worker.")

    return each_of(session, [int(each) for each in pids] or [None], end_one)
