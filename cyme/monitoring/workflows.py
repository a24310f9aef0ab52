"""What the tasks around a task tell of it: what it sent, and how far its group is.

Events name the parent of a task and the first task of all, its root, and those of workers that
Cyme has started name its group. What a task sends together has one parent, so that counts where no
group is known.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from cyme.lazy_dataclasses import dataclass
from cyme.monitoring.vitals import TaskSighting


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """How far several tasks are.

    Attributes:
        failed: How many are over and did not succeed.
    """

    total: int = 0
    succeeded: int = 0
    failed: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Relatives:
    """The tasks around a task.

    Attributes:
        children: The tasks that it sent, or that follow it in a chain, the oldest first.
        siblings: How far its group is, or the tasks with the same parent, itself among them; None
            without any.
        workflow: How far all are that have the same root.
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
