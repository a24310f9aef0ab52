"""Use cases that deploy and roll back."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from cyme.controller.applications import Applications
from cyme.controller.proposals import Judge, allow_change
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict
from cyme.hosting.deploys.checks import ReleaseChecks
from cyme.hosting.deploys.links import Links
from cyme.hosting.deploys.loop import ReleaseDriver
from cyme.hosting.deploys.references import References
from cyme.hosting.deploys.stand_ins import StandIns
from cyme.hosting.shipping.shipments import Shipments
from cyme.models import releases
from cyme.models.access import Caller, Role, require
from cyme.models.changes import what_changed
from cyme.models.parameters import check_changes
from cyme.models.records import App, Release, ReleaseKind, ReleaseState, Revision
from cyme.models.releases import STRANDING, CodeLocations, RolloutOptions
from cyme.models.trust import changed_connections
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.releases.groups import enabled, loading
from cyme.watching.releases.listing import ReleaseLists
from cyme.watching.releases.rules import code
from cyme.watching.releases.rules.fleet import AppInstances, CodeCheck
from cyme.watching.releases.rules.rollout import next_step
from cyme.watching.releases.trial_lengths import TrialLengths
from cyme.watching.releases.writer import ReleaseWriter

#: A dry run waits this part of its remaining time for the code to load.
LOAD_PART = 0.5


class Releases(UseCases):
    """Starts releases. ``ReleaseDriver`` takes their further steps."""

    def __init__(
        self,
        context: Context,
        applications: Applications,
        release_checks: ReleaseChecks,
        release_driver: ReleaseDriver,
        release_writer: ReleaseWriter,
        lists: ReleaseLists,
        links: Links,
        references: References,
        stand_ins: StandIns,
        trial_lengths: TrialLengths,
        judge: Judge,
        shipments: Shipments,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._release_checks = release_checks
        self._release_driver = release_driver
        self._release_writer = release_writer
        self._lists = lists
        self._links = links
        self._references = references
        self._stand_ins = stand_ins
        self._trial_lengths = trial_lengths
        self._judge = judge
        self._shipments = shipments

    # --- deploy ---------------------------------------------------------------------------------

    def default_watch_s(self, app: str) -> float:
        """Return how long a deploy watches its first workers, unless its caller names a time."""
        return self._trial_lengths.default_watch_s(app)

    def deploy(
        self,
        app: str,
        changes: Mapping[str, object],
        options: RolloutOptions,
        *,
        dry_run: bool = False,
        if_match: int | None = None,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        """Start a release of changed settings or, without any, of new code in the same location.

        The ``warnings`` of the answer name the release that it ends unfinished.

        Raises:
            Conflict: That release is another caller's, and ``options`` do not name it.
        """
        require(caller, Role.OPERATOR, "deploy")
        if options.before:
            require(caller, Role.ADMIN, "run a command before a release")
        check_changes(changes)
        record = self._find.app(app)
        ended = self._release_writer.cut_short_by(app, ReleaseKind.DEPLOY)
        release = self._at_driver(
            record,
            self.deploy_here,
            changes=changes,
            options=options,
            dry_run=dry_run,
            if_match=if_match,
            caller=caller,
            timeout_s=timeout_s,
        )
        if ended is None:
            return release
        warning = f"It ends release {ended.number} by {ended.by}, which has not finished."
        return replace(release, warnings=(warning, *(release.warnings or ())))

    @remote(writes=True)
    def deploy_here(
        self,
        app: App,
        changes: Mapping[str, object],
        options: RolloutOptions,
        *,
        dry_run: bool,
        if_match: int | None,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        deadline = self._deadlines.after(timeout_s)
        check_changes(changes)  # the calling branch may know more parameters
        self._owners.merge([app])
        self._applications.learn_serializers(app.name, None, changes, caller.role)
        app = self._find.app(app.name)
        # This asks other branches, so it happens before the app is locked.
        locations = self._links.locations(app, self._judge.app_spec(app.spec, changes))
        with self._writes.holding_app(app.name, deadline, alone=True):
            app = self._find.app(app.name)
            check_match("app", app, if_match)
            release = self._new_deploy(app, changes, options, locations, caller)
            self._check(app, release, caller)
            self._release_writer.check_turn(release, options.replaces)
            if not dry_run:
                return self._deploy(app, release, deadline)
        return self._previewed(app, release, LOAD_PART * self._deadlines.left_s(deadline))

    def _new_deploy(
        self,
        app: App,
        changes: Mapping[str, object],
        options: RolloutOptions,
        locations: CodeLocations,
        caller: Caller,
    ) -> Release:
        """Return the record of a deploy, which is not written yet."""
        writer = self._release_writer
        running = releases.current(app, self._records.release(app.name))
        spec = self._judge.app_spec(app.spec, changes)
        spec = self._judge.connected_by(caller, app, spec, changed_connections(app.spec, spec))
        if spec.broker != app.spec.broker:  # a caller who names a broker moves on purpose
            options = replace(options, waived=tuple(sorted({*options.waived, STRANDING})))
        revisions = releases.deployed(running, spec, writer.next_number(app), locations)
        release = writer.new(app, revisions, ReleaseKind.DEPLOY, caller.name, options)

        is_same_spec = not releases.restarts_workers(running.spec, spec)
        shipment = self._shipments.planned(release, options)
        stand_ins = self._stand_ins.needed(replace(app, spec=spec), has_gate=bool(options.gate))
        return replace(
            release,
            is_in_place=is_same_spec and locations.has_unmoved and spec.bundle is None,
            shipment=shipment,
            trial=stand_ins or None,
        )

    def _previewed(self, app: App, release: Release, timeout_s: float) -> Release:
        """Return a dry run with what the branches find when they load its code."""
        if release.after.spec.bundle not in (None, release.before.spec.bundle):
            return release  # no branch has built it
        owners = loading(app, release, self._records.instances_of(app.name))
        present = sorted(each for each in owners if not self._peers.is_absent(each))
        check = self._release_checks.check_code_here
        answers = self._peers.ask_all(present, check, app=app, release=release, timeout_s=timeout_s)
        checks = {each: answers.get(each, CodeCheck()) for each in present}
        review = self._references.review(app, release, checks.values())
        return code.previewed(release, checks, review.warnings, review.objection)

    def _deploy(self, app: App, release: Release, deadline: float) -> Release:
        """Start a release. Without a worker to restart or code to load, it is done at once."""
        release = self._release_writer.start(app, release, deadline)
        app = self._find.app(app.name)  # the start may have changed it
        if self._has_work(app, release):
            return release
        nobody = AppInstances(driver=self._records.branch_id, instances=(), reports={})
        return self._release_writer.take_step(app, release, next_step(release, nobody), deadline)

    def _has_work(self, app: App, release: Release) -> bool:
        if release.trial or release.shipment:
            return True
        instances = self._records.instances_of(app.name)
        if enabled(app, instances):
            return True
        specs = (each for some in loading(app, release, instances).values() for each in some)
        return any(each.over(release.after.spec).application_name for each in specs)

    def _check(self, app: App, release: Release, caller: Caller) -> None:
        self._allow_urls(caller, app, release.before, release.after)
        self._judge.check_fits(replace(app, spec=release.after.spec))
        _allow(caller, release.before, release.after)

    def _allow_urls(self, caller: Caller, app: App, before: Revision, after: Revision) -> None:
        self._judge.connected_by(caller, replace(app, spec=before.spec), after.spec)

    # --- rollback -------------------------------------------------------------------------------

    def roll_back(
        self,
        app: str,
        *,
        number: int | None = None,
        at_a_time: str | None = None,
        dry_run: bool = False,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        """Revert the release in progress, or else undo the last completed one.

        If the latest release has failed, return it: nothing is left to take back. The last
        completed release is then undone only by its number.

        With ``number``, raise ``Conflict`` if a different release would be undone.
        """
        require(caller, Role.OPERATOR, "roll back")
        return self._at_driver(
            self._find.app(app),
            self.roll_back_here,
            number=number,
            at_a_time=at_a_time,
            dry_run=dry_run,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def roll_back_here(
        self,
        app: App,
        *,
        number: int | None,
        at_a_time: str | None,
        dry_run: bool,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        deadline = self._deadlines.after(timeout_s)
        self._owners.merge([app])
        latest = self._records.release(app.name)
        if latest is not None and releases.is_undone(latest) and number in (None, latest.number):
            return latest  # it has failed and gone back by itself
        if last := self.undoable(app.name):
            names = what_changed(last.before.spec, last.after.spec)
            self._applications.learn_serializers(app.name, None, names, caller.role)
        with self._writes.holding_app(app.name, deadline, alone=True):
            app = self._find.app(app.name)
            undone = self._undoable(app, number)
            if undone.state is ReleaseState.REVERTING:
                return undone
            at_a_time = at_a_time or undone.at_a_time
            if undone.state is ReleaseState.DONE:  # a new release undoes it
                release = self._rollback(app, undone, at_a_time, caller)
                self._check(app, release, caller)
                return release if dry_run else self._deploy(app, release, deadline)
            # A release that is not done turns round itself.
            _allow(caller, undone.after, undone.before)
            self._allow_urls(caller, app, undone.after, undone.before)
            step = releases.taken_back(undone, caller.name, at_a_time)
            return step if dry_run else self._release_writer.take_step(app, undone, step, deadline)

    def restore(
        self,
        app: str,
        number: int,
        *,
        at_a_time: str | None = None,
        dry_run: bool = False,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        """Start a release that returns to an earlier one. Return that one if the app has it."""
        require(caller, Role.OPERATOR, "roll back")
        return self._at_driver(
            self._find.app(app),
            self.restore_here,
            number=number,
            at_a_time=at_a_time,
            dry_run=dry_run,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def restore_here(
        self,
        app: App,
        *,
        number: int,
        at_a_time: str | None,
        dry_run: bool,
        caller: Caller,
        timeout_s: float,
    ) -> Release:
        deadline = self._deadlines.after(timeout_s)
        self._owners.merge([app])
        target = self._lists.get(app.name, str(number))
        names = what_changed(app.spec, target.after.spec)
        self._applications.learn_serializers(app.name, None, names, caller.role)
        with self._writes.holding_app(app.name, deadline, alone=True):
            app = self._find.app(app.name)
            history = self._lists.history(app.name)
            history.check(target)
            kept = history.kept_secrets(target)
            if not history.can_restore(target):
                return replace(target, warnings=kept or None)
            undone = history.since(target)
            release = self._rollback(app, undone, at_a_time or undone.at_a_time, caller)
            warnings = (*(release.warnings or ()), *kept)
            release = replace(release, restores=number, warnings=warnings or None)
            self._check(app, release, caller)
            return release if dry_run else self._deploy(app, release, deadline)

    def undoable(self, app: str) -> Release | None:
        """Return the release that a rollback would take back now."""
        return releases.undoable(self._lists.all(app))

    def _undoable(self, app: App, number: int | None) -> Release:
        undone = self.undoable(app.name)
        if undone is None:
            raise Conflict(f"The app {app.name!r} has no release to roll back.")
        if number not in (None, undone.number):
            raise Conflict(
                f"A rollback would now undo release {undone.number}, not release {number}. Check "
                "the releases again."
            )
        return undone

    def _rollback(self, app: App, undone: Release, at_a_time: str, caller: Caller) -> Release:
        running = releases.current(app, self._records.release(app.name))
        revisions = releases.rolled_back(running, undone, self._release_writer.next_number(app))
        options = RolloutOptions(at_a_time=at_a_time, start_timeout_s=undone.start_timeout_s)
        release = self._release_writer.new(
            app, revisions, ReleaseKind.ROLLBACK, caller.name, options
        )
        since = (
            it for it in releases.completed(self._lists.all(app.name)) if it.number >= undone.number
        )
        warnings = dict.fromkeys(line for each in since for line in releases.not_undone(each))
        return replace(release, undoes=undone.number, warnings=tuple(warnings) or None)

    def _at_driver(
        self, app: App, perform: Callable[..., Release], *, timeout_s: float, **arguments: object
    ) -> Release:
        """Have the driving branch start a release, so that two callers get two numbers."""
        deadline = self._deadlines.after(timeout_s)
        driver = self._release_driver.loop.in_charge(app.name)
        left_s = self._deadlines.left_s(deadline)
        release = self._peers.ask(driver, perform, app=app, timeout_s=left_s, **arguments)
        if not arguments["dry_run"]:
            self._owners.learn([release])
        return release


def _allow(caller: Caller, before: Revision, after: Revision) -> None:
    if before.spec.unknown != after.spec.unknown:
        require(caller, Role.ADMIN, "change parameters that this branch does not know")
    names = what_changed(before.spec, after.spec)
    allow_change(caller, {name: getattr(after.spec, name) for name in names})
