"""Drives releases: gathers reports, asks the rules for the next step, and writes it.

A rendezvous hash ranks the branches for each app. A branch drives when no branch before it answers,
so the next one takes over within seconds and without an election. Two drivers at once are harmless;
``cyme.models.releases`` explains why.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from gevent.pool import Pool

from cyme.application.launch import broker_of
from cyme.controller.use_cases import UseCases, is_alive
from cyme.errors import Conflict, CymeError, NotSupported, Unavailable
from cyme.features.releases.facts import enabled, without_secrets
from cyme.features.releases.rules.rollout import BranchReport, Fleet, is_loaded, next_step, stranded
from cyme.features.releases.rules.task_comparison import (
    HUNG_S,
    SLOW_S,
    Comparison,
    TaskRun,
    compare,
)
from cyme.greenlets.gather import for_all
from cyme.greenlets.periodic_task import PeriodicTask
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
from cyme.peers.ranking import leader_of
from cyme.peers.remote import remote

if TYPE_CHECKING:
    import gevent

    from cyme.branch.use_cases import Controller

logger = logging.getLogger(__name__)

#: Intervals between checks of a release, in seconds: for the driver of an open release, and for the
#: other branches and the driver of a release whose code does not load.
STEP_S = 0.25
STANDBY_S = 2.0

#: Tasks are compared this often, with those of the last ``EARLIER_S`` before the release.
COMPARE_S = 1.0
EARLIER_S = 3600.0
COMPARED_MAX = 200

#: Timeouts for a branch's answer and for writing a step, in seconds.
ASK_S = 1.5
WRITE_S = 10.0

#: Timeout for a branch to ask its worker whether tasks hang, in seconds.
CONFIRM_S = 6.0

#: Number of apps that are driven concurrently, and of branches that are asked for each.
AT_A_TIME = 32

#: A release names this as its author when an earlier Cyme, or a concurrent write, changed the app.
UNKNOWN_AUTHOR = "another branch"

_FAILED = frozenset({TaskState.FAILURE, TaskState.RETRY, TaskState.LOST})
_RUN = (TaskState.STARTED, TaskState.SUCCESS, *sorted(_FAILED))


@dataclass(slots=True, kw_only=True)
class _Attention:
    """An app whose latest release needs the driver. Times are monotonic seconds."""

    due_at: float = 0.0
    greenlet: gevent.Greenlet | None = None
    is_overtaken: bool = False  # whether the last check found a change without a release
    earlier: tuple[str, Sequence[TaskRun]] = ("", ())  # the tasks before a release, by its name
    known_to_end: set[str] = field(default_factory=set)  # tasks that a new worker has ended
    compared: tuple[Release | None, float, Comparison] = (None, 0.0, Comparison())


class ReleaseDriver(UseCases):
    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._apps: dict[str, _Attention] = {}
        self._pool = Pool(AT_A_TIME)
        self._loop = PeriodicTask(
            self._look, period_s=lambda: STEP_S if self._apps else None, what="driving releases"
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self._loop.start()
        self._on_records([each for each in self._records.records() if isinstance(each, App)], False)

    def stop(self, timeout_s: float) -> None:
        self._loop.stop(timeout_s)
        self._pool.kill(timeout=timeout_s)
        self._controller.release_checks.stop(timeout_s)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, App | Release):
                app = record.name if isinstance(record, App) else record.app
                if self._needs_driver(app):
                    self._apps.setdefault(app, _Attention())
                    self._loop.wake()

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

    def _look(self) -> None:
        now = self._clock.monotonic()
        for name, attention in list(self._apps.items()):
            if attention.greenlet or now < attention.due_at:  # a greenlet is true while it runs
                continue
            if self._needs_driver(name):
                attention.greenlet = self._pool.spawn(self._attend, name, attention)
            else:
                del self._apps[name]
                self._controller.release_checks.forget(name)

    def _attend(self, name: str, attention: _Attention) -> None:
        pause_s = STANDBY_S
        try:
            if self._can_drive() and self.driver_of(name) == self._records.branch_id:
                pause_s = self.drive(name)
        except CymeError as exc:
            logger.warning("the release of %s cannot continue now: %s", name, exc.detail)
        except Exception:  # the top of a greenlet; the next check tries again
            logger.exception("driving the release of %s failed", name)
        attention.due_at = self._clock.monotonic() + pause_s

    # --- choosing the driver --------------------------------------------------------------------

    def driver_of(self, app: str) -> BranchId:
        """Return the first branch in an app's ranking that is able to drive its releases."""
        here = self._records.branch_id
        infos = [info for each in self._members.ids() if (info := self._members.info(each))]
        infos = [info for info in infos if is_alive(info)]
        while (branch := leader_of(f"releases of {app}", infos)) not in (None, here):
            assert branch is not None
            try:
                latest = self._owners.at(branch, self.latest_release_here, app=app, timeout_s=ASK_S)
            except CymeError:  # it is silent, cannot write, or runs an earlier Cyme
                infos = [info for info in infos if info.id != branch]
            else:
                self._owners.merge([latest] if latest else [])
                return branch
        return here

    def _can_drive(self) -> bool:
        return self._members.is_unfenced() and self._records.storage_fault() is None

    @remote(writes=False)
    def latest_release_here(self, app: str) -> Release | None:
        """Return the latest release of an app, if this branch is able to drive it."""
        if not self._can_drive():
            raise Unavailable(f"Branch {self._records.branch_id!r} cannot drive releases now.")
        return self._records.release_or_tombstone(app)

    # --- one step -------------------------------------------------------------------------------

    def drive(self, name: str) -> float:
        """Take the next step of an app's release if it is due; return the pause after it."""
        attention = self._apps.setdefault(name, _Attention())
        app, release = self._records.app(name), self._records.release(name)
        if app is None or release is None:
            gone = [self._writes.tombstone(each) for each in self._left_behind(name)]
            self._writes.commit(gone, self._deadlines.after(WRITE_S))
            return STANDBY_S
        was_overtaken = attention.is_overtaken
        attention.is_overtaken = releases.is_overtaken(app, release)
        if attention.is_overtaken:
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
        step = next_step(release, replace(fleet, tasks=self._tasks(release, fleet, attention)))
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
                    self._controller.releases.take_step(app, release, step, deadline)
        return 0.0

    def _shut_down(self, app: App, release: Release, instance: Instance) -> bool:
        """Shut a stranded worker down, unless its branch died before it restarted that worker."""
        new = replace(app, spec=release.after.spec)
        broker = broker_of(instance, new, self._default_broker, self._records.said)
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
        return known == (app, release) and self._can_drive()

    def _start_again(self, app: App, release: Release, by: str) -> None:
        """Start a release for app settings that the workers do not have yet."""
        use_cases, deadline = self._controller.releases, self._deadlines.after(WRITE_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, release):
                new = use_cases.of_changed(app, releases.current(app, release), by)
                use_cases.start(app, new, deadline)

    def _catch_up(self, app: str) -> None:
        others = self._owners.others()
        known = self._owners.gather(others, self.latest_release_here, app=app, timeout_s=ASK_S)
        self._owners.merge([each for each in known.values() if each is not None])

    def _fleet(self, app: App, release: Release) -> Fleet:
        instances = enabled(app, self._records.instances_of(app.name))
        owners = {each.owner for each in instances}
        present = {each for each in owners if not self._owners.is_absent(each)}
        report_here = self._controller.release_checks.release_report_here
        reports: dict[BranchId, BranchReport] = {}
        older: set[BranchId] = set()
        ahead: set[BranchId] = set()

        def ask(branch: BranchId) -> None:
            try:
                reports[branch] = self._owners.at(
                    branch, report_here, app=app, release=release, timeout_s=ASK_S
                )
            except NotSupported:
                older.add(branch)
            except Conflict:
                ahead.add(branch)
            except CymeError as exc:
                logger.debug("cannot get a release report from branch %s: %s", branch, exc.detail)

        for_all(sorted(present), ask, at_once_max=AT_A_TIME, timeout_s=2 * ASK_S)
        if ahead:
            self._catch_up(app.name)
        return Fleet(
            driver=self._records.branch_id,
            instances=instances,
            reports=dict(reports),
            silent=frozenset(present - reports.keys() - older),
            older=frozenset(older),
        )

    # --- tasks ----------------------------------------------------------------------------------

    def _tasks(self, release: Release, fleet: Fleet, attention: _Attention) -> Comparison:
        is_tried = release.state in (ReleaseState.FIRST, ReleaseState.RUNNING)
        if not is_tried or release.kind is ReleaseKind.ROLLBACK:
            return Comparison()
        now = self._clock.monotonic()
        of_step, at, _ = attention.compared
        if of_step != release or now - at >= COMPARE_S:
            compared = self._confirmed(fleet, self._compare(release, fleet, attention), attention)
            attention.compared = release, self._clock.monotonic(), compared
        return attention.compared[2]

    def _confirmed(self, fleet: Fleet, tasks: Comparison, attention: _Attention) -> Comparison:
        """Report tasks as hung only if their worker confirms it. Until then they are undecided."""
        if not tasks.hung:
            return tasks
        hangs = None
        owner = next(each.owner for each in fleet.instances if each.name == tasks.hung)
        with suppress(CymeError):
            hangs = self._owners.at(
                owner,
                self._controller.release_checks.tasks_hang_here,
                instance=tasks.hung,
                task=tasks.hung_task,
                timeout_s=CONFIRM_S,
            )
        if hangs is False:
            attention.known_to_end.add(tasks.hung_task)
        return tasks if hangs else replace(tasks, fault="", hung="", hung_task="")

    def _compare(self, release: Release, fleet: Fleet, attention: _Attention) -> Comparison:
        if attention.earlier[0] != release.name:
            attention.known_to_end.clear()
        # A list is also empty if the branch that has the tasks did not answer in time.
        if attention.earlier[0] != release.name or not attention.earlier[1]:
            began = release.created_at
            wanted = TaskFilter(since=began - EARLIER_S, until=began, limit=LIMIT_MAX)
            runs = self._runs(release, self._seen(release, wanted))
            attention.earlier = release.name, [each for each in runs if each.has_ended]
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
        ending = {each.name for each in runs if each.has_ended} | attention.known_to_end
        if any(each.runtime_s >= SLOW_S and each.name not in ending for each in runs):
            of_old = self._without_ended(fleet, of_old)
        return compare(
            runs,
            self._runs(release, of_old),
            attention.earlier[1],
            is_strict=release.kind is ReleaseKind.DEPLOY,
            known_to_end=attention.known_to_end,
        )

    def _active(self, release: Release, fleet: Fleet) -> list[TaskRun]:
        """Ask the first worker for its tasks, whose events are lost if the event leader died."""
        ask = self._controller.release_checks.active_tasks_here
        for branch, report in fleet.reports.items():
            if any(each.instance == release.first and each.is_current for each in report.workers):
                with suppress(CymeError):
                    active = self._owners.at(branch, ask, instance=release.first, timeout_s=ASK_S)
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
        running: dict[str | None, set[object]] = {}
        for broker, names in nodes.items():
            with suppress(CymeError):
                control = self._brokers.control(broker)
                for node, active in control.ask([*names], "active", {}, timeout_s=ASK_S).items():
                    if isinstance(active, list):
                        running[names[node]] = {t.get("id") for t in active if isinstance(t, dict)}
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
        return self._controller.task_reports.recent(wanted, timeout_s=ASK_S)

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
