"""What missing events mean for a workflow: a step that seems to be due may have run unseen."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.history.missing_periods import Span
from cyme.watching.workflows.rules.shape import FAILED, SUCCESS, UNKNOWN


def may_lack_tasks(tasks: Collection[WorkflowTask], drops: Iterable[Span]) -> bool:
    """Return whether something was dropped between the first and the last event of some tasks."""
    first = min(task.began_at for task in tasks)
    last = max(task.at for task in tasks)
    return any(each.since <= last and first <= each.until for each in drops)


def may_have_ended(state: str, tasks: Collection[WorkflowTask], drops: Iterable[Span]) -> bool:
    """Return whether a workflow only seems to run, as far as anybody can tell."""
    under_way = [task for task in tasks if task.state not in {SUCCESS, UNKNOWN, *FAILED}]
    if state == "STARTED" and not under_way and any(task.state == UNKNOWN for task in tasks):
        return True
    # The history keeps the rows of planned steps when it omits those of other successes.
    dropped_at = max((each.until for each in drops if each.lacks_counts), default=None)
    if state != "STARTED" or dropped_at is None:
        return False
    runs = any(task.at > dropped_at for task in under_way)
    return not runs and any(task.began_at <= dropped_at for task in tasks)
