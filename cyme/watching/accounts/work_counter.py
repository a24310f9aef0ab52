"""Enters the work of tasks into the record, from their events."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.models.task_events import EXPIRED, FAILED, RETRIED, SUCCEEDED, TaskEvent, TaskEventKind
from cyme.watching.accounts.parents import Origin, Parents
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.record import Accounts
from cyme.watching.accounts.work import HELD_S, Discard, Work
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.performance.runs import ENDS


class WorkCounter:
    def __init__(self, record: Accounts) -> None:
        self._record = record
        self._parents = Parents()

    def take(
        self,
        reported: Sequence[tuple[SeenTask, TaskEvent]],
        origin: Origin,
        now: float,
        periods: Sequence[Period] = (),
    ) -> None:
        """Count the latest events of some tasks that have one name and one queue.

        Args:
            periods: Those that count this moment, if the caller has them already.
        """
        if not periods:
            first, event = reported[0]
            if not _is_work(first, event):
                return
            periods = self._record.periods_to_change(origin, first.queue, now)
        for task, event in reported:
            has_arrived = task.arrives_with(event)
            for period in periods:
                _count(period.work, task, event, has_arrived=has_arrived)
            if has_arrived and task.parent:
                self._count_for_parent(task, now)
            if event.kind is SUCCEEDED:
                for name, sends in self._parents.note_success(event.uuid, origin).items():
                    for period in periods:
                        period.work.count_sends(name, sends)

    def _count_for_parent(self, task: SeenTask, now: float) -> None:
        if match := self._parents.note_child(task.parent, task.name):
            parent, sends = match
            self._record.add_work(parent, Work(sent={task.name: sends}), now)


def _is_work(task: SeenTask, event: TaskEvent) -> bool:
    """Return whether the latest event of a task adds to the work of its name."""
    # A plain worker does not name a task that it discards. Any other name was lost on its way.
    if event.kind is TaskEventKind.REVOKED:
        return True
    return bool(task.name) and (event.kind in ENDS or task.arrives_with(event))


def _count(work: Work, task: SeenTask, event: TaskEvent, *, has_arrived: bool) -> None:
    if has_arrived:
        work.arrived += 1
        if event.eta and event.eta >= event.at + HELD_S:
            work.held += 1
    if event.kind is SUCCEEDED:
        kept_bytes = event.kept_alone_bytes
        if kept_bytes is None and event.usage:
            kept_bytes = event.usage.kept_bytes
        work.count_success(event.runtime_s, kept_bytes)
        work.repeated += task.retries > 0
    elif event.kind in {FAILED, RETRIED}:
        _, _, started_at = task.times_of(event)
        work.count_other_run(event.at - (started_at or event.at))
        work.repeated += event.kind is RETRIED
    elif event.kind is TaskEventKind.REVOKED:
        work.count_discard(Discard.EXPIRED if event.exception == EXPIRED else Discard.REVOKED)
