"""Drives releases: gathers reports, asks the rules for the next step, and writes it.

Two drivers at once are harmless; ``cyme.models.releases`` explains why.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from cyme.application.launch import broker_of
from cyme.brokers.answers import active_tasks
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, CymeError, NotSupported, Unavailable
from cyme.features.releases.facts import ReleaseChecks, enabled, without_secrets
from cyme.features.releases.rules.rollout import Fleet, is_loaded, next_step, stranded
from cyme.features.releases.rules.task_comparison import (
    HUNG_S,
    SLOW_S,
    Comparison,
    TaskRun,
    compare,
)
from cyme.features.releases.writer import ReleaseWriter
from cyme.models import releases
from cyme.models.records import (
    App,
    BranchId,
    Broker,
    Instance,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
)
from cyme.models.releases import OPEN
from cyme.models.tasks import TaskState
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter
from cyme.monitoring.vitals import TaskSighting
from cyme.peers.duty import Duty
from cyme.peers.remote import remote
from cyme.reports.tasks import TaskReports
from cyme.timers import timer_s

logger = logging.getLogger(__name__)

#: Intervals between checks of a release, in seconds: for the driver of an open release, and for the
#: other branches and the driver of a release whose code does not load.
STEP_S = 0.25
STANDBY_S = timer_s(2.0)

#: Tasks are compared this often, with those of the last ``EARLIER_S`` before the release.
COMPARE_S = 1.0
EARLIER_S = 3600.0
COMPARED_MAX = 200

#: Timeouts for a branch's answer and for writing a step, in seconds.
ASK_S = 1.5
WRITE_S = 10.0

#: Timeout for a branch to ask its worker whether tasks hang, in seconds.
CONFIRM_S = 6.0


#: A release names this as its author when an earlier Cyme, or a concurrent write, changed the app.
UNKNOWN_AUTHOR = "another branch"

_FAILED = frozenset({TaskState.FAILURE, TaskState.RETRY, TaskState.LOST})
_RUN = (TaskState.STARTED, TaskState.SUCCESS, *sorted(_FAILED))


@dataclass(slots=True, kw_only=True)
class _Memory:
    """What the driver remembers of an app between two steps. Times are monotonic seconds."""

    is_overtaken: bool = False  # whether the last check found a change without a release
    earlier: tuple[str, Sequence[TaskRun]] = ("", ())  # the tasks before a release, by its name
    known_to_end: set[str] = field(default_factory=set)  # tasks that a new worker has ended
    compared: tuple[Release | None, float, Comparison] = (None, 0.0, Comparison())


class ReleaseDriver(UseCases):
    _release_checks: ReleaseChecks
    _release_writer: ReleaseWriter
    _task_reports: TaskReports
    _brokers: Brokers

    def __post_init__(self) -> None:
        super().__post_init__()
        self._apps: dict[str, _Memory] = {}
        self.duty = Duty(
            name="releases",
            peers=self._peers,
            standby_s=STANDBY_S,
            is_due=self._needs_driver,
            is_able=self._can_write,
            check=self._check_drives,
            step=self.drive,
            on_done=self._forget,
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self.duty.start()
        self._on_records([each for each in self._records.records() if isinstance(each, App)], False)

    def stop(self, timeout_s: float) -> None:
        self.duty.stop(timeout_s)
        self._release_checks.stop(timeout_s)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, App | Release):
                app = record.name if isinstance(record, App) else record.app
                if self._needs_driver(app):
                    self.duty.watch(app)

    def _needs_driver(self, name: str) -> bool:
        app, release = self._records.app(name), self._records.release(name)
        if app is None or release is None:
            return bool(self._left_behind(name))
        return releases.needs_driver(app, release)

    def _left_behind(self, name: str) -> list[Release]:
        """Return releases left behind when an earlier Cyme deleted an app. They have secrets."""
        app = self._records.app_or_tombstone(name)
        return [
            each
            for each in self._records.releases_of(name)
            if app and app.stamp > each.app_stamp
            if app.deleted or app.created_at != each.app_created_at
        ]

    def _forget(self, app: str) -> None:
        self._apps.pop(app, None)
        self._release_checks.forget(app)

    def _check_drives(self, branch: BranchId, app: str) -> None:
        latest = self._peers.ask(branch, self.latest_release_here, app=app, timeout_s=ASK_S)
        self._owners.merge([latest])

    @remote(writes=False)
    def latest_release_here(self, app: str) -> Release | None:
        """Return the latest release of an app, if this branch is able to drive it."""
        if not self._can_write():
            raise Unavailable(f"Branch {self._records.branch_id!r} cannot drive releases now.")
        return self._records.release_or_tombstone(app)

    # --- one step -------------------------------------------------------------------------------

    def drive(self, name: str) -> float:
        """Take the next step of an app's release if it is due; return the pause after it."""
        memory = self._apps.setdefault(name, _Memory())
        app, release = self._records.app(name), self._records.release(name)
        if app is None or release is None:
            gone = [self._writes.tombstone(each) for each in self._left_behind(name)]
            self._writes.commit(gone, self._deadlines.after(WRITE_S))
            return STANDBY_S
        was_overtaken = memory.is_overtaken
        memory.is_overtaken = releases.is_overtaken(app, release)
        if memory.is_overtaken:
            # The release of that change may still be on its way here.
            self._catch_up(name)
            if was_overtaken:
                self._start_again(app, release, UNKNOWN_AUTHOR)
            return STANDBY_S
        fleet = self._fleet(app, release)
        if releases.is_blocked(release):
            if is_loaded(fleet):
                self._start_again(app, release, release.by)
            return STANDBY_S
        step = next_step(release, replace(fleet, tasks=self._tasks(release, fleet, memory)))
        if step.state not in OPEN and (lost := stranded(release, fleet)):
            ended = tuple(each.name for each in lost if self._shut_down(app, release, each))
            step = replace(next_step(replace(release, tried=ended), fleet), tried=release.tried)
        if step != release:
            deadline = self._deadlines.after(WRITE_S)
            with self._writes.holding_app(name, deadline, alone=True):
                if self._is_unchanged(app, release):
                    step = replace(
                        step, reason=without_secrets(step.reason, release, fleet.instances)
                    )
                    self._release_writer.take_step(app, release, step, deadline)
        return STEP_S

    def _shut_down(self, app: App, release: Release, instance: Instance) -> bool:
        """Shut a stranded worker down, unless its branch died before it restarted that worker."""
        new = replace(app, spec=release.after.spec)
        broker = broker_of(instance, new, self._default_broker, self._records.application)
        control = self._brokers.control(broker)
        with suppress(CymeError):  # a worker that hangs does not answer
            uptime_s = control.stats(instance.node, timeout_s=ASK_S).get("uptime")
            age_s = self._clock.wall() - release.created_at
            if isinstance(uptime_s, int | float) and uptime_s > age_s:
                return False
        try:
            control.shutdown([instance.node], timeout_s=ASK_S)
        except CymeError as exc:
            logger.warning("worker %s was not shut down: %s", instance.node, exc.detail)
        return True

    def _is_unchanged(self, app: App, release: Release) -> bool:
        known = self._records.app(app.name), self._records.release(app.name)
        return known == (app, release) and self._can_write()

    def _start_again(self, app: App, release: Release, by: str) -> None:
        """Start a release for app settings that the workers do not have yet."""
        writer, deadline = self._release_writer, self._deadlines.after(WRITE_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, release):
                new = writer.of_changed(app, releases.current(app, release), by)
                writer.start(app, new, deadline)

    def _catch_up(self, app: str) -> None:
        others = self._peers.others()
        known = self._peers.ask_all(others, self.latest_release_here, app=app, timeout_s=ASK_S)
        self._owners.merge(known.values())

    def _fleet(self, app: App, release: Release) -> Fleet:
        instances = enabled(app, self._records.instances_of(app.name))
        owners = {each.owner for each in instances}
        present = {each for each in owners if not self._peers.is_absent(each)}
        report_here = self._release_checks.release_report_here
        reports = self._peers.ask_all(
            sorted(present), report_here, app=app, release=release, timeout_s=ASK_S
        )
        if reports.failed_with(Conflict):  # those branches know a later step
            self._catch_up(app.name)
        older = reports.failed_with(NotSupported)
        return Fleet(
            driver=self._records.branch_id,
            instances=instances,
            reports=dict(reports),
            silent=frozenset(present - reports.keys() - older),
            older=older,
        )

    # --- tasks ----------------------------------------------------------------------------------

    def _tasks(self, release: Release, fleet: Fleet, memory: _Memory) -> Comparison:
        is_tried = release.state in (ReleaseState.FIRST, ReleaseState.RUNNING)
        if not is_tried or release.kind is ReleaseKind.ROLLBACK:
            return Comparison()
        now = self._clock.monotonic()
        of_step, at, _ = memory.compared
        if of_step != release or now - at >= COMPARE_S:
            compared = self._confirmed(fleet, self._compare(release, fleet, memory), memory)
            memory.compared = release, self._clock.monotonic(), compared
        return memory.compared[2]

    def _confirmed(self, fleet: Fleet, tasks: Comparison, memory: _Memory) -> Comparison:
        """Report tasks as hung only if their worker confirms it. Until then they are undecided."""
        if not tasks.hung:
            return tasks
        hangs = None
        owner = next(each.owner for each in fleet.instances if each.name == tasks.hung)
        with suppress(CymeError):
            hangs = self._peers.ask(
                owner,
                self._release_checks.tasks_hang_here,
                instance=tasks.hung,
                task=tasks.hung_task,
                timeout_s=CONFIRM_S,
            )
        if hangs is False:
            memory.known_to_end.add(tasks.hung_task)
        return tasks if hangs else replace(tasks, fault="", hung="", hung_task="")

    def _compare(self, release: Release, fleet: Fleet, memory: _Memory) -> Comparison:
        if memory.earlier[0] != release.name:
            memory.known_to_end.clear()
        # A list is also empty if the branch that has the tasks did not answer in time.
        if memory.earlier[0] != release.name or not memory.earlier[1]:
            began = release.created_at
            wanted = TaskFilter(since=began - EARLIER_S, until=began, limit=LIMIT_MAX)
            runs = self._runs(release, self._seen(release, wanted))
            memory.earlier = release.name, [each for each in runs if each.has_ended]
        # An instance's earlier worker has the same name, and may run any earlier release.
        starts: dict[str, float | None] = {release.first: release.updated_at}
        # Its last task may be reported after its successor began to load.
        starts |= {
            each.instance: each.started_at and each.started_at + each.start_took_s / 2
            for report in fleet.reports.values()
            for each in report.workers
        }
        new = {
            each.name
            for each in fleet.instances
            if releases.affects(release, each.spec) and releases.is_admitted(release, each.name)
        }
        # A first worker whose branch died still runs the release.
        old = {each.name for each in fleet.instances}.difference(new, release.tried)
        of_new = [
            task
            for task in self._lately(release, new)
            if (start := starts.get(task.instance or "")) and (task.started_at or 0.0) >= start
        ]
        of_old = [
            task
            for task in self._lately(release, old)
            if (task.started_at or 0.0) >= (starts.get(task.instance or "") or 0.0)
        ]
        runs = self._runs(release, of_new)
        if release.state is ReleaseState.FIRST and not any(each.has_ended for each in runs):
            runs = self._active(release, fleet) or runs
        ending = {each.name for each in runs if each.has_ended} | memory.known_to_end
        if any(each.runtime_s >= SLOW_S and each.name not in ending for each in runs):
            of_old = self._without_ended(fleet, of_old)
        return compare(
            runs,
            self._runs(release, of_old),
            memory.earlier[1],
            is_strict=release.kind is ReleaseKind.DEPLOY,
            known_to_end=memory.known_to_end,
        )

    def _active(self, release: Release, fleet: Fleet) -> list[TaskRun]:
        """Ask the first worker for its tasks, whose events are lost if the event leader died."""
        ask = self._release_checks.active_tasks_here
        for branch, report in fleet.reports.items():
            if any(each.instance == release.first and each.is_current for each in report.workers):
                with suppress(CymeError):
                    active = self._peers.ask(branch, ask, instance=release.first, timeout_s=ASK_S)
                    return [each for each in active or () if each.name != release.gate]
        return []

    def _without_ended(self, fleet: Fleet, tasks: Sequence[TaskSighting]) -> list[TaskSighting]:
        """Drop the tasks that only seem to run, because the event of their end was lost.

        They would make hung tasks look normal. The workers are asked directly, so a worker whose
        branch is gone answers too.
        """
        busy = {task.instance for task in tasks if task.state == TaskState.STARTED}
        nodes: dict[Broker, dict[str, str]] = {}
        for each in fleet.instances:
            if each.name in busy:
                nodes.setdefault(self._find.broker_of(each), {})[each.node] = each.name
        running: dict[str | None, set[str]] = {}
        for broker, names in nodes.items():
            with suppress(CymeError):
                control = self._brokers.control(broker)
                for node, active in active_tasks(control, [*names], timeout_s=ASK_S).items():
                    running[names[node]] = {each.uuid for each in active}
        return [
            task
            for task in tasks
            if task.state != TaskState.STARTED
            or task.uuid in running.get(task.instance, {task.uuid})
        ]

    def _lately(self, release: Release, instances: Iterable[str]) -> list[TaskSighting]:
        """Return the latest tasks of some instances, and their long-running tasks."""
        since = release.created_at
        latest = TaskFilter(instances=tuple(sorted(instances)), since=since, limit=COMPARED_MAX)
        until = self._clock.wall() - HUNG_S
        long = replace(latest, since=since - EARLIER_S, until=until, states=(TaskState.STARTED,))
        found = [*self._seen(release, long), *self._seen(release, latest)]
        return list({task.uuid: task for task in found}.values())

    def _seen(self, release: Release, wanted: TaskFilter) -> list[TaskSighting]:
        if wanted.instances == ():
            return []
        wanted = replace(wanted, apps=(release.app,), states=wanted.states or _RUN)
        return self._task_reports.recent(wanted, timeout_s=ASK_S)

    def _runs(self, release: Release, tasks: Sequence[TaskSighting]) -> list[TaskRun]:
        now = self._clock.wall()
        return [_run_of(task, now) for task in tasks if task.name != release.gate]


def _run_of(task: TaskSighting, now: float) -> TaskRun:
    has_ended = task.state != TaskState.STARTED
    runtime_s = (task.at if has_ended else now) - (task.started_at or task.at)
    return TaskRun(
        name=task.name,
        instance=task.instance or "",
        has_ended=has_ended,
        error=(task.exception or task.state.lower()) if task.state in _FAILED else None,
        runtime_s=runtime_s if task.runtime_s is None else task.runtime_s,
    )
