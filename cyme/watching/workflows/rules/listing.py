"""Sums up a workflow as one row of a list."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.values import replace
from cyme.watching.attempts.workflows import Tally, Ties, WorkflowTask
from cyme.watching.history.missing_periods import Span
from cyme.watching.workflows.rules import gaps
from cyme.watching.workflows.rules.drawing import period_of
from cyme.watching.workflows.rules.shape import (
    FAILED,
    SUCCESS,
    UNKNOWN,
    Progress,
    progress_of,
    shape_of,
)
from cyme.worker_protocol.workflows import UNLOCK_TASK

RUNNING: Final = "STARTED"
FAILURE: Final = "FAILURE"

#: A row has this many of the names of its tasks.
NAMES_MAX: Final = 5

_STATES: Final = {
    **dict.fromkeys(("running", "started"), RUNNING),
    **dict.fromkeys(("failed", "failure"), FAILURE),
    **dict.fromkeys(("done", "succeeded", "success"), SUCCESS),
}


class Summary(Struct, frozen=True, kw_only=True):
    """A workflow in a list.

    Attributes:
        uuid: The id of its first task, or of the group that it begins with.
        names: Those of its tasks, in the order of their first appearance.
        ended_at: None while it runs. A failed workflow has that of its last event.
        is_exact: False if its tasks were only counted, or if some may be missing.
        may_have_ended: Whether the events of its open steps may have been dropped.
    """

    uuid: str
    names: tuple[str, ...]
    app: str | None
    began_at: float
    ended_at: float | None
    progress: Progress
    exception: str | None
    is_exact: bool
    may_have_ended: bool = False

    @property
    def state(self) -> str:
        return UNKNOWN if self.may_have_ended else self.progress.state


def state_named(word: str) -> str:
    """Return the state of a workflow for a user's word, or raise ``InvalidRequest``."""
    if word.lower() not in _STATES:
        raise InvalidRequest.of("state", "must be running, failed or done")
    return _STATES[word.lower()]


def ties_of(tasks: Collection[WorkflowTask]) -> Ties:
    """Return the ties that lead from some tasks of a workflow to the others."""
    roots = tuple({task.root or task.uuid for task in tasks})
    groups = {each for task in tasks for each in (task.group, task.outer_group) if each}
    return Ties(uuids=roots, roots=roots, groups=tuple(groups))


def summary_of(tasks: Collection[WorkflowTask], *, is_whole: bool, now: float) -> Summary:
    """Return the row of a workflow that has at least one task."""
    steps = shape_of(tasks).steps.values()
    ordered = sorted(tasks, key=lambda it: (it.name == UNLOCK_TASK, bool(it.root), it.began_at))
    first = ordered[0]
    progress = progress_of(steps)
    names = dict.fromkeys([task.name for task in ordered] + [step.name for step in steps])
    began_at, _ = period_of(steps, now) or (first.began_at, now)
    return Summary(
        uuid=first.root or first.outer_group or first.group or first.uuid,
        names=tuple(name for name in names if name not in {"", UNLOCK_TASK})[:NAMES_MAX],
        app=first.app or None,
        began_at=began_at,
        ended_at=None if progress.state == RUNNING else max(task.at for task in tasks),
        progress=progress,
        exception=next((it.exception for it in ordered if it.state in FAILED), "") or None,
        is_exact=is_whole,
    )


def with_tallies(summary: Summary, tallies: Iterable[Tally]) -> Summary:
    """Correct the row of a part of a workflow by the counts of all its tasks."""
    counted = sorted(tallies, key=lambda tally: tally.at)
    states: Counter[str] = Counter()
    for tally in counted:
        states[tally.state] += tally.count
    partial_progress = summary.progress
    progress = Progress(
        total=max(partial_progress.total, states.total()),
        succeeded=max(partial_progress.succeeded, states[SUCCESS]),
        failed=max(partial_progress.failed, sum(states[each] for each in FAILED)),
        not_sent=partial_progress.not_sent,
    )
    last_at = max(summary.ended_at or summary.began_at, counted[-1].at if counted else 0.0)
    failures = (each.exception for each in counted if each.state in FAILED)
    return replace(
        summary,
        progress=progress,
        ended_at=None if progress.state == RUNNING else last_at,
        exception=summary.exception or next(failures, "") or None,
    )


def with_drops(
    summary: Summary,
    tasks: Collection[WorkflowTask],
    drops: Collection[Span],
    tallies: Iterable[Tally] = (),
) -> Summary:
    """Correct a row for dropped tasks. Each tally stands for the latest task of its state."""
    tasks = [*tasks, *(WorkflowTask("", "", each.state, each.at) for each in tallies)]
    if gaps.may_have_ended(summary.state, tasks, drops):
        last_at = max(task.at for task in tasks)
        return replace(summary, may_have_ended=True, is_exact=False, ended_at=last_at)
    return replace(summary, is_exact=False) if gaps.may_lack_tasks(tasks, drops) else summary
