"""Gathers how this branch's workers fare with a release. It changes no worker and no record."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from msgspec import Struct, field

from cyme.base.runtime.timers import timer_s
from cyme.brokers.answers import active_tasks
from cyme.brokers.monitors import Brokers
from cyme.controller.application.specs import pool_of
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import Context, UseCases
from cyme.models import releases
from cyme.models.records import (
    App,
    Broker,
    Instance,
    Release,
    ReleaseState,
)
from cyme.models.releases.outages import Outages
from cyme.models.tasks import TaskState
from cyme.models.workers import FinishingTask, WorkerProgress
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.releases.groups import enabled
from cyme.watching.releases.rules.fleet import GateRun
from cyme.watching.releases.rules.hangs import TaskRun
from cyme.watching.releases.running import tasks_hang
from cyme.watching.tasks.use_cases import TaskReports

#: A branch reports at most this many of a worker's running tasks.
ACTIVE_MAX = 200

#: A release names the task that it has waited for this long. It looks for that task for at most
#: ``SEARCH_TIMEOUT_S``. Both in seconds.
LONG_WAIT_S = timer_s(10.0)
SEARCH_TIMEOUT_S = 0.5


class _TrialStart(NamedTuple):
    """The first worker of an instance with the release."""

    up_since: float  # when it answered, in monotonic seconds
    started_at: float | None


class WorkerHistory(Struct, kw_only=True):
    """The figures of the earlier reports of one release, by instance."""

    starts_took_s: dict[str, float] = field(default_factory=dict)  # complete starts
    overflows_s: dict[str, float] = field(default_factory=dict)  # ``earlier_overflow_s``
    trials: dict[str, _TrialStart] = field(default_factory=dict)


class ReleaseFacts(UseCases):
    def __init__(
        self, context: Context, task_reports: TaskReports, supervisor: Supervision, brokers: Brokers
    ) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._supervisor = supervisor
        self._brokers = brokers

    def instances_here(self, app: App) -> list[Instance]:
        """Return the enabled instances of an app that this branch owns."""
        instances = enabled(app, self._records.instances_of(app.name))
        return [each for each in instances if each.owner == self._records.branch_id]

    def broker_back_s(self, release: Release, instances: Iterable[Instance]) -> float | None:
        """Return ``BranchReport.broker_back_s``, of the broker that came back last."""
        age_s = self._clock.wall() - release.created_at
        backs_s = []
        for broker in self._brokers_of(release, instances):
            is_down = self._brokers.view_of(broker).up is False
            back_s = 0.0 if is_down else self._brokers.back_s(broker)
            if back_s is not None and back_s < age_s:
                backs_s.append(back_s)
        return min(backs_s, default=None)

    def outages_s(self, release: Release, instances: Iterable[Instance]) -> Outages:
        brokers = self._brokers_of(release, instances)
        return tuple(each for broker in brokers for each in self._brokers.outages_s(broker))

    def _brokers_of(self, release: Release, instances: Iterable[Instance]) -> set[Broker]:
        admitted = (each for each in instances if releases.is_admitted(release, each.name))
        return {self._find.broker_of(each) for each in admitted}

    # --- the progress of a worker ---------------------------------------------------------------

    def progress(
        self, release: Release, instance: str, history: WorkerHistory, broker_back_s: float | None
    ) -> WorkerProgress:
        """Return the progress of an instance, and add it to ``history``."""
        worker = self._supervisor.progress(instance)
        worker = _with_complete_start(instance, worker, history)
        worker = _with_own_overflow(release, instance, worker, history)
        worker = self._since_first_worker(release, instance, worker, history)
        return _since_broker_returned(worker, broker_back_s)

    def _since_first_worker(
        self, release: Release, instance: str, worker: WorkerProgress, history: WorkerHistory
    ) -> WorkerProgress:
        """Return a progress that counts from the instance's first worker with the release.

        A worker may be replaced without a failure, as for ``max_memory``. Its successor continues
        the trial, which would otherwise never end.
        """
        if not releases.is_admitted(release, instance):
            history.trials.pop(instance, None)
            return worker
        if worker.is_current:
            up_since = self._clock.monotonic() - worker.up_s
            history.trials.setdefault(instance, _TrialStart(up_since, worker.started_at))
        first = history.trials.get(instance)
        if first is None:
            return worker
        up_s = self._clock.monotonic() - first.up_since if worker.is_current else 0.0
        return replace(worker, up_s=up_s, started_at=first.started_at or worker.started_at)

    # --- the tasks of a worker ------------------------------------------------------------------

    def finishing(self, app: App) -> tuple[TaskRun, ...]:
        """Return the tasks that the replaced workers of an app still run."""
        now = self._clock.wall()
        runs = [
            _running(task.name, worker.instance, now - task.began_at)
            for worker in self._supervisor.earlier_workers()
            if worker.app == app.name
            for task in worker.tasks
            if task.began_at is not None
        ]
        return tuple(runs[:ACTIVE_MAX])

    def waits_for(self, release: Release, workers: Iterable[WorkerProgress], gate: GateRun) -> str:
        """Return which task keeps a worker from its restart or its gate, and how to end that."""
        is_gate_kept_waiting = not gate.has_ended and gate.waits_s - gate.runs_s >= LONG_WAIT_S
        for worker in workers:
            name = worker.instance
            if worker.stopping_s >= LONG_WAIT_S and releases.is_paced(release, name):
                task = worker.stopping_for or self._long_task(name)
                what = _named(task) if task else "its tasks"
                return f"{name} waits for {what}; 'cyme restart {name} --stop-timeout 0' ends that"
            is_busy = is_gate_kept_waiting and awaits_gate(release, name)
            if is_busy and (task := self._long_task(name)):
                command = f"'cyme cancel {task.uuid} --terminate' ends that"
                return f"the gate on {name} waits for {_named(task)}; {command}"
        return ""

    def _long_task(self, instance: str) -> TaskSnapshot | None:
        """Return the oldest task that an instance has run for at least ``LONG_WAIT_S``."""
        long_running = TaskFilter(
            instances=(instance,),
            states=(TaskState.STARTED,),
            until=self._clock.wall() - LONG_WAIT_S,
        )
        newest_first = self._task_reports.recent(long_running, timeout_s=SEARCH_TIMEOUT_S)
        return newest_first[-1] if newest_first else None

    @remote(writes=False)
    def active_tasks_here(self, instance: str, *, timeout_s: float) -> tuple[TaskRun, ...] | None:
        """Ask a worker which tasks it runs; return None if it does not answer."""
        record = self._find.owned(instance)
        control = self._brokers.control(self._find.broker_of(record))
        active = active_tasks(control, [record.node], timeout_s=timeout_s / 2).get(record.node)
        if active is None:
            return None
        now = self._clock.wall()
        runs = [
            _running(each.name, instance, now - each.began_at)
            for each in active
            if each.began_at is not None
        ]
        return tuple(runs[:ACTIVE_MAX])

    @remote(writes=False)
    def tasks_hang_here(self, instance: str, task: str, *, timeout_s: float) -> bool | None:
        """Return whether a worker runs tasks of a name and has ended none; None if silent."""
        record = self._find.owned(instance)
        control = self._brokers.control(self._find.broker_of(record))
        answers = pool_of(self._find.effective(record)).answers_when_busy
        return tasks_hang(
            control, record.node, task, self._clock, answers_when_busy=answers, timeout_s=timeout_s
        )


def awaits_gate(release: Release, instance: str) -> bool:
    if not release.gate:
        return False
    return release.state is ReleaseState.FIRST and release.first == instance


def _with_complete_start(
    instance: str, worker: WorkerProgress, history: WorkerHistory
) -> WorkerProgress:
    """A start that hangs until it is given up must not lengthen the time limit of the next."""
    if worker.is_current or instance not in history.starts_took_s:
        history.starts_took_s[instance] = worker.start_took_s
    return replace(worker, start_took_s=history.starts_took_s[instance])


def _with_own_overflow(
    release: Release, instance: str, worker: WorkerProgress, history: WorkerHistory
) -> WorkerProgress:
    """Tell an excess of ``max_memory`` with the release from one with the earlier code."""
    is_ours = False
    if worker.overflow:
        life_s, at = worker.overflow
        if releases.is_admitted(release, instance):
            # An earlier release with the same settings may have left its overflow.
            is_ours = at >= release.created_at
        else:
            history.overflows_s[instance] = life_s
    return replace(
        worker,
        overflow=worker.overflow if is_ours else None,
        earlier_overflow_s=history.overflows_s.get(instance),
    )


def _since_broker_returned(worker: WorkerProgress, back_s: float | None) -> WorkerProgress:
    """Return a progress that counts from the return of the broker, as nothing was seen before."""
    if back_s is None:
        return worker
    return replace(worker, up_s=min(worker.up_s, back_s), silent_s=min(worker.silent_s, back_s))


def _running(name: str, instance: str, runtime_s: float) -> TaskRun:
    return TaskRun(name=name, instance=instance, has_ended=False, runtime_s=max(0.0, runtime_s))


def _named(task: FinishingTask | TaskSnapshot) -> str:
    return f"the task {task.name} ({task.uuid})"
