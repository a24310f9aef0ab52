"""The relatives of a task: the tasks that it sent, and the progress of its group.

Events name a task's parent and the first task of its workflow, the root. Events of workers that
Cyme started also name its group. Tasks that are sent together have the same parent, so the parent
is used if no group is known.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from cyme.monitoring.vitals import TaskSighting


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """The progress of several tasks.

    Attributes:
        failed: How many have ended without success.
    """

    total: int = 0
    succeeded: int = 0
    failed: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Relatives:
    """The tasks that are related to a task.

    Attributes:
        children: The tasks that it sent, or that follow it in a chain, the oldest first.
        siblings: The progress of its group, or of the tasks with the same parent, including itself.
            None if it has neither a group nor a parent.
        workflow: The progress of all tasks with the same root.
    """

    children: tuple[TaskSighting, ...]
    siblings: Progress | None
    workflow: Progress


def relatives_of(
    task: TaskSighting, workflow: Iterable[TaskSighting], group: Collection[TaskSighting] = ()
) -> Relatives:
    """Return the relatives of a task."""
    every = tuple(workflow)[::-1]
    siblings = group or [each for each in every if each.parent == task.parent]
    return Relatives(
        children=tuple(each for each in every if each.parent == task.uuid),
        siblings=_progress(siblings) if group or task.parent else None,
        workflow=_progress(every),
    )


def _progress(tasks: Iterable[TaskSighting]) -> Progress:
    states = [task.state for task in tasks]
    return Progress(
        total=len(states),
        succeeded=states.count("SUCCESS"),
        failed=sum(state in _FAILED for state in states),
    )


_FAILED = frozenset({"FAILURE", "REVOKED", "REJECTED", "LOST"})
