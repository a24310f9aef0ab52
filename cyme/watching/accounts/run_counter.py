"""Finds the app and the release of each run, and counts it in the record and in the history."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from functools import lru_cache, partial
from typing import Final

from cyme.models.latest import Latest
from cyme.models.task_events import (
    LOST,
    RETRIED,
    SUCCEEDED,
    TaskEvent,
    TaskEventKind,
    unregistered_name,
)
from cyme.store.records import RecordStore
from cyme.watching.accounts.endings import ENDINGS, ending_of_event
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.record import FINAL_ERRORS_MAX, Accounts
from cyme.watching.accounts.work import Work
from cyme.watching.accounts.work_counter import WorkCounter
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.history.history import TaskHistory
from cyme.watching.ledger.collected import Reported
from cyme.watching.ledger.heard_workers import WORKERS_MAX
from cyme.watching.listing.filters import WorkerLocation
from cyme.watching.performance.attached_runs import AttachedRuns, UnnumberedRun
from cyme.watching.performance.runs import ENDS, FIRST_CODE, Series, ended_run
from cyme.watching.performance.worker_releases import release_of

_COUNTED: Final = ENDINGS | {TaskEventKind.REVOKED}

#: Thousands of runs and parents keep the same series and the same origin.
_series: Final = lru_cache(maxsize=4_096)(Series)
_origin: Final = lru_cache(maxsize=4_096)(Origin)


class RunCounter:
    def __init__(
        self,
        records: RecordStore,
        accounts: Accounts,
        history: TaskHistory,
        attached_runs: AttachedRuns,
        locate: Callable[[str], WorkerLocation],
    ) -> None:
        self.records = records
        self.accounts = accounts
        self.history = history
        self.attached_runs = attached_runs
        self.locate = locate
        self._work = WorkCounter(self.accounts)
        #: A worker keeps the release of its first event, while the records go on to the next one.
        self._releases: Latest[str, tuple[str, int | None]] = Latest(WORKERS_MAX)
        #: A task counts once for a worker, however often Celery reports its retry or its failure.
        self._unsuccessful: Latest[tuple[str, str, int, bool], None] = Latest(FINAL_ERRORS_MAX)

    def take(self, reported: Reported, now: float, *, is_biased: bool) -> None:
        task, event = reported[0]
        worker = _worker_of(task, event)
        if worker not in self._releases:
            self._releases[worker] = self._present_release(worker)
        if event.kind not in _COUNTED and not task.arrives_with(event):
            return
        label = task.release_of(event)
        app, release = self._release_of(worker, label)
        if release is not None:
            self._count(reported, worker, app, release, now, is_biased=is_biased)
            return
        for task, event in reported:
            enter = partial(self._count, [(copy(task), event)], worker, is_biased=is_biased)
            self.attached_runs.put_off(UnnumberedRun(worker, app, label, now, enter))

    def take_ignored(self, task: SeenTask, now: float) -> None:
        if not task.name:
            return
        enter = partial(self._count_ignored, task.name, task.worker_id)
        app, release = self._release_of(task.worker_id, task.release)
        if release is None:
            self.attached_runs.put_off(UnnumberedRun(task.worker_id, app, task.release, now, enter))
        else:
            enter(app, release, now)

    def _count(
        self,
        reported: Reported,
        worker: str,
        app: str,
        release: int,
        now: float,
        *,
        is_biased: bool,
    ) -> None:
        first, first_event = reported[0]
        series = _series(app, first.name, release)
        if not is_biased:  # without the successes, all tasks would seem to fail
            origin = _origin(series, self.attached_runs.group_of(worker))
            if first_event.kind is SUCCEEDED:
                self._count_successes(reported, origin, now)
            else:
                self._count_others(reported, origin, now)
        if first_event.kind in ENDS and first.name:
            series = _series(first.app, first.name, release) if first.app else series
            for task, event in reported:
                self.history.note_run(ended_run(task, event, series), task)

    def _count_successes(self, reported: Reported, origin: Origin, now: float) -> None:
        first, first_event = reported[0]
        app, name, release = origin.series
        uuids = [task.uuid for task, _ in reported]
        periods = self.accounts.take_successes(origin, first.queue, uuids, now)
        self._work.take(reported, origin, now, periods)
        worker = self.locate(first_event.node).instance or origin.group
        runs = Interval(now, now, len(reported))
        self.accounts.of(app, name).count_for_worker(worker, release, runs)

    def _count_others(self, reported: Reported, origin: Origin, now: float) -> None:
        _, first_event = reported[0]
        series, group = origin
        if first_event.kind in ENDINGS:
            for task, event in reported:
                ending = ending_of_event(task, event, series.app, series.release, group)
                self.accounts.take(ending, now)
            self._count_for_worker(reported, origin, now)
        self._work.take(reported, origin, now)

    def _count_for_worker(self, reported: Reported, origin: Origin, now: float) -> None:
        """Count the runs that have not succeeded."""
        _, first_event = reported[0]
        app, name, release = origin.series
        account = self.accounts.of(app, name or unregistered_name(first_event.exception))
        worker = self.locate(first_event.node).instance or origin.group
        is_retried = first_event.kind is RETRIED
        for task, _ in reported:
            key = task.uuid, worker, release, is_retried
            count = int(key not in self._unsuccessful)
            self._unsuccessful[key] = None
            if is_retried:
                counts = account.count_for_worker(
                    worker, release, Interval(now, now, retried=count)
                )
                counts.note_retry(task.uuid, now, task.retries)
            else:
                account.count_for_worker(worker, release, Interval(now, now, count, failed=count))

    def _count_ignored(self, name: str, worker: str, app: str, release: int, now: float) -> None:
        origin = Origin(Series(app, name, release), self.attached_runs.group_of(worker))
        self.accounts.add_work(origin, Work(ignored=1), now)

    def _release_of(self, worker: str, label: str) -> tuple[str, int | None]:
        """Return the app and the release of a worker; no release while that is not known."""
        app, release = self._releases.get(worker) or self._present_release(worker)
        if release is not None:
            return app, release
        app = self.locate(worker).app or app  # it may have answered since
        return app, self.attached_runs.number_of(worker, app, label)

    def _present_release(self, worker: str) -> tuple[str, int | None]:
        """Return the app and the release of a worker. A watched worker names its own release."""
        where = self.locate(worker)
        if where.app is None:
            return "", FIRST_CODE
        if where.instance is None:
            return where.app, None
        return where.app, release_of(where.instance, self.records.releases_of(where.app))


def _worker_of(task: SeenTask, event: TaskEvent) -> str:
    """Return the id of the worker of a run. The event of a loss has only its node name."""
    return (event.kind is LOST and task.worker_id) or event.worker_id
