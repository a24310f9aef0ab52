"""Drives releases: gathers reports, asks the rules for the next step, and writes it.

Two drivers at once are harmless; ``cyme.models.releases`` explains why.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial

from cyme.base.runtime.timers import timer_s
from cyme.brokers.monitors import Brokers
from cyme.controller.application.specs import broker_of
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, Unavailable
from cyme.hosting.deploys.checks import ReleaseChecks
from cyme.hosting.deploys.references import References
from cyme.hosting.deploys.stand_ins import StandIns
from cyme.hosting.deploys.trial_tasks import TrialTasks
from cyme.hosting.placement.partitions import Partitions
from cyme.hosting.shipping.rules.progress import is_ready
from cyme.hosting.shipping.shipments import Shipments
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
from cyme.peers.loop import AppLoop
from cyme.peers.remote import remote
from cyme.store.scaling import mark_of
from cyme.values import replace
from cyme.watching.releases.groups import enabled, loading
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.rules.fleet import AppInstances
from cyme.watching.releases.rules.rollout import is_loaded, next_step, stranded
from cyme.watching.releases.writer import WRITE_TIMEOUT_S, ReleaseWriter, without_secrets

logger = logging.getLogger(__name__)

#: Intervals between checks of a release, in seconds: for the driver of an open release, and for the
#: other branches and the driver of a release whose code does not load.
DRIVE_PERIOD_S = 0.25
STANDBY_S = timer_s(2.0)

#: Timeouts for a branch's report or record, for a worker's answer, and for writing a step, in
#: seconds.
BRANCH_ANSWER_S = 1.5
WORKER_ANSWER_S = 1.5

#: A release names this as its author when a concurrent write changed the app.
UNKNOWN_AUTHOR = "another branch"

CUT_OFF = "its branch seems cut off from the others; if those are gone, run 'cyme delete branch'"


class ReleaseDriver(UseCases):
    def __init__(
        self,
        context: Context,
        release_checks: ReleaseChecks,
        release_writer: ReleaseWriter,
        references: References,
        stand_ins: StandIns,
        trial_tasks: TrialTasks,
        inquiries: Inquiries,
        brokers: Brokers,
        shipments: Shipments,
        partitions: Partitions,
    ) -> None:
        super().__init__(context)
        self._release_checks = release_checks
        self._release_writer = release_writer
        self._references = references
        self._stand_ins = stand_ins
        self._trial_tasks = trial_tasks
        self._inquiries = inquiries
        self._brokers = brokers
        self._shipments = shipments
        self._partitions = partitions
        self._overtaken: set[str] = set()  # apps whose last check found a change without a release
        self.loop = AppLoop(
            name="releases",
            peers=self._peers,
            standby_s=STANDBY_S,
            is_due=self._needs_driver,
            is_able=self._can_write,
            check=self._check_drives,
            suits=self._sees_tasks,
            step=self.drive,
            on_done=self._forget,
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self.loop.start()
        self._on_records([each for each in self._records.records() if isinstance(each, App)], False)

    def stop(self, timeout_s: float) -> None:
        self.loop.stop(timeout_s)
        self._release_checks.stop(timeout_s)
        self._inquiries.stop(timeout_s)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, App | Release):
                app = record.name if isinstance(record, App) else record.app
                if self._needs_driver(app):
                    self.loop.watch(app)

    def _needs_driver(self, name: str) -> bool:
        app = self._records.app(name)
        release = self._records.release(name)
        if app is None or release is None:
            return bool(self._left_behind(name))
        return releases.needs_driver(app, release) or bool(self._stand_ins.of(name))

    def _left_behind(self, name: str) -> list[Release]:
        """Return releases left behind when an earlier Cyme deleted an app. They have secrets."""
        app = self._records.app_or_tombstone(name)
        if app is None:
            return []
        # A release that is newer than the app's record may belong to an app that is on its way.
        older = [each for each in self._records.releases_of(name) if app.stamp > each.app_stamp]
        if app.deleted:
            return older
        return [each for each in older if each.app_created_at != app.created_at]

    def _forget(self, app: str) -> None:
        self._overtaken.discard(app)
        self._trial_tasks.forget(app)
        self._inquiries.forget(app)
        self._release_checks.forget(app)

    def _sees_tasks(self, branch: BranchId, app: str) -> bool:
        return self._embedded.reaches(branch, app) or not self._records.instances_of(app)

    def _check_drives(self, branch: BranchId, app: str) -> None:
        latest = self._peers.ask(
            branch, self.latest_release_here, app=app, timeout_s=BRANCH_ANSWER_S
        )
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
        app = self._records.app(name)
        release = self._records.release(name)
        if app is None or release is None:
            gone = [self._writes.tombstone(each) for each in self._left_behind(name)]
            self._writes.commit(gone, self._deadlines.after(WRITE_TIMEOUT_S))
            return STANDBY_S
        was_overtaken = name in self._overtaken
        self._overtaken.discard(name)
        if releases.is_overtaken(app, release):
            self._overtaken.add(name)
            # The release of that change may still be on its way here.
            self._catch_up(name)
            if was_overtaken:
                self._start_again(app, release, UNKNOWN_AUTHOR)
            return STANDBY_S
        if self._is_cut_off(release):
            if release.waits_for != CUT_OFF:
                self._write(app, release, replace(release, waits_for=CUT_OFF))
            return STANDBY_S
        if release.waits_for == CUT_OFF:
            self._write(app, release, replace(release, waits_for=None))
            return DRIVE_PERIOD_S
        if not self._ship(app, release):
            return DRIVE_PERIOD_S
        return self._advance(app, release)

    def _is_cut_off(self, release: Release) -> bool:
        """A verdict from here could replace that of the other side when the network heals."""
        goes_back = release.state is ReleaseState.REVERTING or release.kind is ReleaseKind.ROLLBACK
        if goes_back or release.state not in OPEN:
            return False
        involved: set[str] = {each.owner for each in self._records.instances_of(release.app)}
        if shipment := release.shipment:
            involved.update(each.branch for each in (*shipment.builds, shipment.before) if each)
        return self._partitions.must_yield(involved)

    def _ship(self, app: App, release: Release) -> bool:
        """Take a step on the way of a release's bundle; return whether none was left."""
        if release.state is not ReleaseState.CHECKING or release.after.spec.bundle is None:
            return True
        step = self._shipments.next_step(app, release)
        if step != release:
            self._write(app, release, step)
        return step == release and is_ready(release)

    def _advance(self, app: App, release: Release) -> float:
        try:
            self._stand_ins.follow(app, release)
        except Conflict as exc:
            reason = f"release {release.number} cannot start a worker for its trial: {exc.detail}"
            self._write(app, release, replace(release, state=ReleaseState.FAILED, reason=reason))
            return DRIVE_PERIOD_S
        if not releases.needs_driver(app, release):
            return STANDBY_S
        fleet = self._fleet(app, release)
        if releases.is_blocked(release):
            if is_loaded(fleet):
                self._start_again(app, release, release.by)
            return STANDBY_S
        self._step(app, release, fleet)
        return DRIVE_PERIOD_S

    def _step(self, app: App, release: Release, fleet: AppInstances) -> None:
        fleet = self._with_review(app, release, fleet)
        noted = replace(release, known_findings=self._inquiries.known_findings(release))
        tasks = self._trial_tasks.compared(release, fleet)
        fleet = replace(fleet, tasks=tasks, health=self._inquiries.health(noted, tasks))
        step = next_step(noted, fleet)
        # The last step has to name the workers of absent branches. Asking them takes time, so the
        # rules first show that it is the last step, and then decide it again.
        if step.state is ReleaseState.DONE and (behind := self._behind(app, release, fleet)):
            step = next_step(noted, replace(fleet, behind=behind))
        if step.state not in OPEN and (lost := stranded(release, fleet)):
            step = self._end_without(lost, app, release, fleet)
        if step != release:
            self._write(app, release, step)

    def _with_review(self, app: App, release: Release, fleet: AppInstances) -> AppInstances:
        """Add the warnings about the new code, once all branches have loaded it."""
        if release.state is not ReleaseState.CHECKING:
            return fleet
        if not fleet.reports or not is_loaded(fleet):
            return fleet
        warnings, doubts, objection = self._references.review(app, release, fleet.checks.values())
        return replace(fleet, warnings=warnings, doubts=doubts, objection=objection)

    def _end_without(
        self, lost: Sequence[Instance], app: App, release: Release, fleet: AppInstances
    ) -> Release:
        """Shut stranded workers down, and return the last step of their release."""
        ended = tuple(each.name for each in lost if self._shut_down(app, release, each))
        # The reason names only those that were shut down, and the record keeps all that were tried.
        step = next_step(replace(release, tried=ended, trial=None), fleet)
        return replace(step, tried=release.tried, trial=release.trial)

    def _write(self, app: App, release: Release, step: Release) -> None:
        if step.state is not release.state:
            step = self._shipments.explained(step)
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, release):
                instances = self._records.instances_of(app.name)
                masked = partial(without_secrets, release=release, instances=instances)
                doubts = tuple(map(masked, step.doubts or ())) or None
                step = replace(step, reason=masked(step.reason), doubts=doubts)
                self._release_writer.take_step(app, release, step, deadline)

    def _behind(self, app: App, release: Release, fleet: AppInstances) -> tuple[str, ...]:
        """Return the instances of absent branches whose earlier workers are still at work."""
        old = replace(app, spec=release.before.spec)
        age_s = self._clock.wall() - release.created_at
        nodes: dict[Broker, dict[str, str]] = {}
        for each in fleet.instances:
            if fleet.is_away(each.owner) and releases.affects(release, each.spec):
                broker = broker_of(each, old, self._default_broker, self._find_application)
                nodes.setdefault(broker, {})[each.node] = each.name
        behind: set[str] = set()
        for broker, names in nodes.items():
            stats: Mapping[str, object] = {}
            with suppress(CymeError):
                control = self._brokers.control(broker)
                stats = control.ask([*names], "stats", {}, timeout_s=WORKER_ANSWER_S)
            behind.update(names[node] for node in stats if _is_older(stats[node], age_s))
            # Some pools do not answer while they run a task.
            silent = {names[node] for node in names.keys() - stats.keys()}
            silent -= set(releases.on_trial(release))
            behind |= self._trial_tasks.at_work(release, silent)
        return tuple(sorted(behind))

    def _shut_down(self, app: App, release: Release, instance: Instance) -> bool:
        """Shut a stranded worker down, unless its branch died before it restarted that worker."""
        new = replace(app, spec=release.after.spec)
        broker = broker_of(instance, new, self._default_broker, self._find_application)
        control = self._brokers.control(broker)
        with suppress(CymeError):  # a worker that hangs does not answer
            age_s = self._clock.wall() - release.created_at
            if _is_older(control.stats(instance.node, timeout_s=WORKER_ANSWER_S), age_s):
                return False
        try:
            control.shutdown([instance.node], timeout_s=WORKER_ANSWER_S)
        except CymeError as exc:
            logger.warning("worker %s was not shut down: %s", instance.node, exc.detail)
        return True

    def _is_unchanged(self, app: App, release: Release) -> bool:
        stored = self._records.app(app.name), self._records.release(app.name)
        return stored == (app, release) and self._can_write()

    def _start_again(self, app: App, release: Release, by: str) -> None:
        """Start a release for app settings that the workers do not have yet."""
        writer = self._release_writer
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if self._is_unchanged(app, release):
                new = writer.of_changed(app, releases.current(app, release), by)
                writer.start(app, new, deadline)

    def _catch_up(self, app: str) -> None:
        others = self._peers.others()
        latest = self._peers.ask_all(
            others, self.latest_release_here, app=app, timeout_s=BRANCH_ANSWER_S
        )
        self._owners.merge(latest.values())

    def _fleet(self, app: App, release: Release) -> AppInstances:
        instances = self._records.instances_of(app.name)
        owners = loading(app, release, instances)
        present = {each for each in owners if not self._peers.is_absent(each)}
        report_here = self._release_checks.release_report_here
        reports = self._peers.ask_all(
            sorted(present), report_here, app=app, release=release, timeout_s=BRANCH_ANSWER_S
        )
        if reports.failed_with(Conflict):  # those branches know a later step
            self._catch_up(app.name)
        return AppInstances(
            driver=self._records.branch_id,
            instances=enabled(app, instances),
            reports=dict(reports),
            silent=frozenset(present - reports.keys()),
            retiring=frozenset(
                each.name for each in instances if mark_of(self._records, each).is_retiring
            ),
            groups=self._stand_ins.groups(app),
        )


def _is_older(stats: object, age_s: float) -> bool:
    """Return whether the statistics of a worker show that it has run for longer than some time."""
    uptime_s = stats.get("uptime") if isinstance(stats, Mapping) else None
    return isinstance(uptime_s, int | float) and uptime_s > age_s
