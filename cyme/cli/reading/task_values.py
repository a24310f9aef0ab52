"""The arguments and the result of a task, as the commands show them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from cyme.cli.session import CommandSession
from cyme.client.errors import ClientError
from cyme.client.replies.tasks import ChosenTaskInfo, TaskDetailsInfo

#: The fields that ``explained`` shows in place of the unknown values.
NOTES = ("arguments_note", "result_note", "wait_note")


def explained(
    session: CommandSession, task: TaskDetailsInfo, shown: Mapping[str, Any]
) -> dict[str, Any]:
    """Add the reason for each unknown value, and the whole arguments of a failed task."""
    fields = dict(shown)
    if task.arguments_note:
        fields["args"] = f"unknown: {task.arguments_note}"
    if task.result_note:
        fields["result"] = f"unknown: {task.result_note}"
    if task.wait_note:
        fields["waited_in_queue"] = f"unknown: {task.wait_note}"
    is_whole = task.args and "..." not in f"{task.args}{task.kwargs}"
    if task.state == "FAILURE" and not is_whole:
        fields |= _kept(session, task)
    return fields


def _kept(session: CommandSession, task: TaskDetailsInfo) -> dict[str, str]:
    try:
        whole = session.client.task_arguments(task.uuid)
    except ClientError:
        return {}  # the row has what the events have reported, or the reason why it has nothing
    if whole.note:
        session.warn(whole.note)
    return {"args": whole.args, "kwargs": whole.kwargs}


def list_taken(session: CommandSession, tasks: Sequence[ChosenTaskInfo], count: int) -> None:
    """List the tasks of an action. They are no result, which scripts read from the output."""
    for task in tasks:
        arguments = (each for each in (task.args, task.kwargs) if each not in {None, "()", "{}"})
        session.info("  ".join(filter(None, (task.uuid, task.name, *arguments))))
    if tasks and count > len(tasks):
        session.info(f"... and {count - len(tasks)} more.")
