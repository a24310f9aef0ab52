"""A task as part of a workflow, and the ids that tie such tasks together.

A Celery workflow has no id. The tasks of a chain share a root, but each member of a group that a
web server sends is its own root. So a workflow is every task that a shared root or group leads to.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from msgspec import Struct

from cyme.models.task_events import Try
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot


class WorkflowTask(NamedTuple):
    """A task, with the attributes of ``TaskSnapshot``; empty where those are None.

    It is a tuple because a workflow may have tens of thousands.
    """

    uuid: str
    name: str = ""
    state: str = "PENDING"
    at: float = 0.0
    app: str = ""
    instance: str = ""
    root: str = ""
    parent: str = ""
    group: str = ""
    outer_group: str = ""
    plan: str = ""
    sent_at: float | None = None
    received_at: float | None = None
    started_at: float | None = None
    ended_at: float | None = None
    retries: int = 0
    exception: str = ""
    tries: tuple[Try, ...] = ()

    @property
    def began_at(self) -> float:
        """The earliest known time of the task."""
        first = self.tries[0][0] if self.tries else self.received_at or self.started_at or self.at
        return min(first, self.sent_at or first)

    def completed(self, earlier: WorkflowTask) -> WorkflowTask:
        """Fill in what only the first events report, which another branch may have collected."""
        if self.name:
            return self if self.tries or not earlier.tries else self._replace(tries=earlier.tries)
        return WorkflowTask(*(own or other for own, other in zip(self, earlier, strict=True)))  # type: ignore[arg-type]


class Ties(Struct, frozen=True, kw_only=True):
    """Selects the tasks that have one of these ids, roots or groups."""

    uuids: tuple[str, ...] = ()
    roots: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()

    def matcher(self) -> Callable[[SeenTask | WorkflowTask], bool]:
        uuids = set(self.uuids)
        roots = set(self.roots)
        groups = set(self.groups)
        return lambda task: (
            task.uuid in uuids
            or task.root in roots
            or task.group in groups
            or task.outer_group in groups
        )


class Lead(Struct, frozen=True, order=True):
    """A task that belongs to a workflow: its position, and an id that leads to the workflow."""

    position: int
    key: str


class Leads(Struct, frozen=True, kw_only=True):
    """The leads of one branch. It has not looked below ``cursor``, unless that is None."""

    leads: tuple[Lead, ...] = ()
    cursor: int | None = None


class Tally(Struct, frozen=True):
    """How many tasks are in a state, and the time and the exception of the latest."""

    state: str
    count: int
    at: float
    exception: str = ""


def key_of(task: SeenTask | TaskSnapshot) -> str | None:
    """Return the id that most tasks of a task's workflow share; None if the task names none."""
    return task.outer_group or task.group or task.root or (task.uuid if task.plan else None)


def workflow_task(
    task: SeenTask | TaskSnapshot, app: str | None, instance: str | None
) -> WorkflowTask:
    """Return a task from memory, or one that a branch of an earlier release has listed."""
    converted = WorkflowTask(
        task.uuid,
        task.name,
        task.state,
        task.at,
        task.app or app or "",
        instance or "",
        task.root or "",
        task.parent or "",
        task.group or "",
        task.outer_group or "",
        task.plan or "",
        task.sent_at,
        task.received_at,
        task.started_at,
        task.ended_at,
        task.retries,
        task.exception or "",
        task.tries,
    )
    if not (isinstance(task, SeenTask) and task.waits_again):
        return converted
    tries = task.tries_with_last(task.ended_at or task.at)
    return converted._replace(
        received_at=None, started_at=None, ended_at=None, exception="", tries=tries
    )
