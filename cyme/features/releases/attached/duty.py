"""Writes the releases of attached workers, and the steps of their trials.

The event leader of the watched broker does this, because only it knows the workers. After a restart
it continues a trial from the record, the task history and the error record.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from cyme.controller.use_cases import UseCases
from cyme.features.releases.attached.facts import AttachedFacts
from cyme.features.releases.code_check import without_secrets
from cyme.features.releases.duty import WRITE_TIMEOUT_S
from cyme.features.releases.rules.attached_trial import next_step
from cyme.features.releases.rules.noticing import REPLACED_S, AttachedWorker, noticed
from cyme.features.releases.trial_tasks import TrialTasks
from cyme.features.releases.writer import ReleaseWriter
from cyme.models import releases
from cyme.models.records import App, Release, ReleaseKind
from cyme.models.releases import OPEN, PLATFORM, RolloutOptions
from cyme.monitoring.tasks import TaskMonitor
from cyme.reports.unmanaged_workers import UnmanagedWorkers
from cyme.timers import timer_s

#: Seconds between two steps. A step reads every worker, also those that have left. So outside a
#: trial, each of them adds to the pause. The longest pause is well below ``UNNUMBERED_S``.
NOTICE_PERIOD_S: Final = 1.0
NOTICE_PERIOD_S_EACH: Final = 0.01
NOTICE_PERIOD_S_MAX: Final = 10.0
#: Workers are back this many seconds after an outage. Celery pauses for up to 32 between attempts.
WORKERS_RECONNECT_S: Final = 40.0


class AttachedReleases(UseCases):
    _attached_facts: AttachedFacts
    _release_writer: ReleaseWriter
    _trial_tasks: TrialTasks
    _unmanaged_workers: UnmanagedWorkers
    _telemetry: TaskMonitor

    def __post_init__(self) -> None:
        super().__post_init__()
        self._blind_at = self._clock.monotonic()  # when this branch last did not see the workers
        self._pause_s = NOTICE_PERIOD_S

    def pause_s(self) -> float:
        return self._pause_s

    def step(self) -> None:
        self._pause_s = NOTICE_PERIOD_S
        broker = self._unmanaged_workers.watched_broker
        app = self._records.app(self._unmanaged_workers.watched_app_on(broker))
        if app is None:
            return
        workers = self._attached_facts.workers(app.name)
        if self._records.instances_of(app.name):  # the releases of such an app are Cyme's own
            workers = [replace(each, label="") for each in workers]
        self._number_runs(app, workers)
        is_able = self._leaders.is_here(broker) and self._can_write()
        if not (is_able and self._attached_facts.broker_back_s()):
            self._blind_at = self._clock.monotonic()
            return
        latest = self._records.release(app.name)
        if latest is not None and latest.label and latest.state in OPEN:
            self._judge(app, latest, workers)
        if any(each.label for each in workers) and self._notice(app, workers):
            self._number_runs(app, workers)
        elif latest is None or latest.state not in OPEN:
            pause_s = max(NOTICE_PERIOD_S, NOTICE_PERIOD_S_EACH * len(workers))
            self._pause_s = min(pause_s, NOTICE_PERIOD_S_MAX)

    @property
    def _seen_s(self) -> float:
        return self._clock.monotonic() - self._blind_at

    def _number_runs(self, app: App, workers: Sequence[AttachedWorker]) -> None:
        oldest_first = reversed(self._release_writer.all(app.name))
        numbers = {each.label: each.number for each in oldest_first if each.label}
        labels = {each.node: each.label for each in workers}
        self._telemetry.attached_runs.learn(labels, numbers, self._clock.wall())

    def _notice(self, app: App, workers: Sequence[AttachedWorker]) -> bool:
        writer, latest = self._release_writer, self._records.release(app.name)
        running = releases.current(app, latest)
        blank = writer.new(app, (running, running), ReleaseKind.DEPLOY, PLATFORM, RolloutOptions())
        release = noticed(blank, writer.all(app.name), workers, self._clock.wall())
        # Workers that this branch has not found yet would seem to be gone.
        may_reconnect = self._attached_facts.broker_back_s() < WORKERS_RECONNECT_S
        if release is None or (release.undoes and (may_reconnect or self._seen_s < REPLACED_S)):
            return False
        release = replace(release, watch_s=timer_s(self._trial_tasks.default_watch_s(app.name)))
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, latest):
                writer.start(app, release, deadline)
        return True

    def _judge(self, app: App, release: Release, workers: Sequence[AttachedWorker]) -> None:
        tasks, now = self._attached_facts.compared(release, workers), self._clock.wall()
        back_s = self._attached_facts.broker_back_s()
        watched_s = min(self._seen_s, back_s, now - release.created_at)
        step = next_step(
            release, workers, tasks, watched_s=watched_s, now=now, back_at=now - back_s
        )
        if step == release:
            return
        masked = partial(without_secrets, release=release, instances=())
        doubts = tuple(map(masked, step.doubts or ())) or None
        step = replace(step, reason=masked(step.reason), doubts=doubts)
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, release):
                self._release_writer.take_step(app, release, step, deadline)

    def _is_unchanged(self, app: App, latest: Release | None) -> bool:
        return (self._records.app(app.name), self._records.release(app.name)) == (app, latest)
