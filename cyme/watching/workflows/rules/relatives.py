"""The relatives of a task: the tasks that it sent, and the progress of its group and workflow."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.workflows.rules.shape import Progress, progress_of, shape_of


class Relatives(Struct, frozen=True, kw_only=True):
    """The tasks that are related to a task.

    Attributes:
        children: The tasks that it sent, or that follow it in a chain, the oldest first.
        siblings: The progress of its group, or of the tasks with the same parent, including itself.
            None if it has neither a group nor a parent.
        is_whole: Whether the figures cover the whole workflow.
    """

    children: Sequence[WorkflowTask]
    siblings: Progress | None
    workflow: Progress
    is_whole: bool


def relatives_of(task: WorkflowTask, tasks: Sequence[WorkflowTask], *, is_whole: bool) -> Relatives:
    steps = shape_of(tasks).steps
    reported = [(step, step.task) for step in steps.values() if step.task is not None]
    if task.group:
        # Celery gives a chord's callback the id of the group that it follows.
        group = steps.get(task.group)
        siblings = [
            step for step, each in reported if each.group == task.group and step.after is not group
        ]
    else:
        siblings = [step for step, each in reported if task.parent and each.parent == task.parent]
    return Relatives(
        children=[each for _, each in reported if each.parent == task.uuid != each.uuid],
        siblings=progress_of(siblings) if siblings else None,
        workflow=progress_of(steps.values()),
        is_whole=is_whole,
    )
