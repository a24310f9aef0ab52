"""Use cases of releases: list them, deploy, and roll back."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from cyme.application.launch import effective_spec, pool_of
from cyme.controller.proposals import allow_change
from cyme.controller.use_cases import UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, NotFound
from cyme.features.releases.facts import enabled
from cyme.features.releases.rules.rollout import Fleet, next_step
from cyme.models import releases
from cyme.models.access import Caller, Role, require
from cyme.models.changes import what_changed
from cyme.models.parameters import check_changes
from cyme.models.records import App, Record, Release, ReleaseKind, ReleaseState, Revision
from cyme.models.releases import OPEN, Places, RolloutOptions, Writer
from cyme.models.status import InstanceState
from cyme.models.trust import changed_connections
from cyme.peers.remote import remote

#: Each app keeps this many releases.
KEPT_MAX = 50

#: Timeout for a branch to report the code locations of its workers, in seconds.
PLACES_S = 3.0

#: In these states an instance has a worker that a change could break.
_WORKING = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE})


class Releases(UseCases):
    """Starts releases. ``ReleaseDriver`` takes their further steps."""

    def all(self, app: str) -> list[Release]:
        """Return the releases of an app, the latest first."""
        record = self._find.app(app)
        known = self._records.releases_of(app)
        return [each for each in known if each.app_created_at == record.created_at]

    def get(self, app: str, number: str) -> Release:
        found = next((each for each in self.all(app) if each.name == number), None)
        if found is None:
            raise NotFound.of("release", number, f"An app keeps its latest {KEPT_MAX} releases.")
        return found

    # --- deploy ---------------------------------------------------------------------------------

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
        """Start a release of changed settings or, without any, of new code in the same place."""
        require(caller, Role.OPERATOR, "deploy")
        check_changes(changes)
        return self._at_driver(
            self._find.app(app),
            self.deploy_here,
            changes=changes,
            options=options,
            dry_run=dry_run,
            if_match=if_match,
            caller=caller,
            timeout_s=timeout_s,
        )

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
        self._controller.applications.learn_serializers(app.name, None, changes, caller.role)
        places = self._places(app.name, changes)
        with self._writes.holding_app(app.name, deadline, alone=True):
            app = self._find.app(app.name)
            check_match("app", app, if_match)
            running, number = (
                releases.current(app, self._records.release(app.name)),
                self._next(app),
            )
            spec = self._controller.judge.app_spec(app.spec, changes)
            named = changed_connections(app.spec, spec)
            spec = self._controller.judge.connected_by(caller, app, spec, named)
            revisions = releases.deployed(running, spec, number, places)
            release = self._new(app, revisions, ReleaseKind.DEPLOY, caller.name, options)
            is_same_place = not releases.restarts_workers(running.spec, spec)
            release = replace(release, is_in_place=is_same_place and places.has_unmoved)
            self._check(app, release, caller)
            return release if dry_run else self._deploy(app, release, deadline)

    def _deploy(self, app: App, release: Release, deadline: float) -> Release:
        """Start a release. Without a worker to restart it needs no driver, and is done at once."""
        release, app = self.start(app, release, deadline), self._find.app(app.name)
        if enabled(app, self._records.instances_of(app.name)):
            return release
        nobody = Fleet(driver=self._records.branch_id, instances=(), reports={})
        return self.take_step(app, release, next_step(release, nobody), deadline)

    def _places(self, app: str, changes: Mapping[str, object]) -> Places:
        """Ask the branches which symbolic links have moved since their workers started."""
        record = self._find.app(app)
        found = self._owners.gather(
            sorted({each.owner for each in self._records.instances_of(app)}),
            self._controller.release_checks.code_places_here,
            app=app,
            spec=self._controller.judge.app_spec(record.spec, changes),
            timeout_s=PLACES_S,
        )
        return Places(
            links=tuple(sorted({pair for each in found.values() for pair in each.links})),
            has_unmoved=any(each.has_unmoved for each in found.values()),
        )

    def _check(self, app: App, release: Release, caller: Caller) -> None:
        self._allow_urls(caller, app, release.before, release.after)
        self._controller.judge.check_fits(replace(app, spec=release.after.spec))
        _allow(caller, release.before, release.after)

    def _allow_urls(self, caller: Caller, app: App, before: Revision, after: Revision) -> None:
        self._controller.judge.connected_by(caller, replace(app, spec=before.spec), after.spec)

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
        if last := self.undoable(app.name):
            names = what_changed(last.before.spec, last.after.spec)
            self._controller.applications.learn_serializers(app.name, None, names, caller.role)
        with self._writes.holding_app(app.name, deadline, alone=True):
            app = self._find.app(app.name)
            undone = self._undoable(app, number)
            if undone.state is ReleaseState.REVERTING:
                return undone
            if undone.state is ReleaseState.DONE:
                release = self._rollback(app, undone, at_a_time or undone.at_a_time, caller)
                self._check(app, release, caller)
                return release if dry_run else self._deploy(app, release, deadline)
            _allow(caller, undone.after, undone.before)
            self._allow_urls(caller, app, undone.after, undone.before)
            step = releases.taken_back(undone, caller.name, at_a_time or undone.at_a_time)
            return step if dry_run else self.take_step(app, undone, step, deadline)

    def undoable(self, app: str) -> Release | None:
        """Return the release that a rollback would take back now."""
        return releases.undoable(self.all(app))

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
        revisions = releases.rolled_back(running, undone, self._next(app))
        options = RolloutOptions(at_a_time=at_a_time, start_timeout_s=undone.start_timeout_s)
        release = self._new(app, revisions, ReleaseKind.ROLLBACK, caller.name, options)
        return replace(release, undoes=undone.number)

    def _at_driver(
        self, app: App, perform: Callable[..., Release], *, timeout_s: float, **arguments: object
    ) -> Release:
        """Have the driving branch start a release, so that two callers get two numbers."""
        deadline = self._deadlines.after(timeout_s)
        driver = self._controller.release_driver.driver_of(app.name)
        left_s = self._deadlines.left_s(deadline)
        release = self._owners.at(driver, perform, app=app, timeout_s=left_s, **arguments)
        if not arguments["dry_run"]:
            self._owners.learn([release])
        return release

    # --- changes of the app ---------------------------------------------------------------------

    def of_change(self, before: App, after: App, by: str) -> Release | None:
        """Return the release for a change of an app; None if the change restarts no worker."""
        if not releases.restarts_workers(before.spec, after.spec) and not self._resizes(
            before, after
        ):
            return None
        latest = self._records.release(after.name)
        release = self.of_changed(after, releases.current(before, latest), by)
        instances = self._records.instances_of(after.name)
        affected = [each for each in instances if releases.affects(release, each.spec)]
        states = {self._controller.statuses.of(each).status.state for each in affected}
        if states & _WORKING or (latest is not None and latest.state in OPEN):
            return release
        return replace(release, state=ReleaseState.DONE, reason="no running worker had to restart")

    def of_changed(self, app: App, running: Revision, by: str) -> Release:
        """Return the release that applies the app's current settings to its workers."""
        revisions = releases.changed(running, app)
        return self._new(app, revisions, ReleaseKind.CHANGE, by, RolloutOptions())

    def _resizes(self, before: App, after: App) -> bool:
        """Return whether a change resizes a pool that can only be resized by a restart."""
        if before.spec.max_concurrency == after.spec.max_concurrency:
            return False
        return any(
            each.spec.max_concurrency is None
            and not pool_of(effective_spec(each, after, None, self._records.said)).can_autoscale
            for each in self._records.instances_of(after.name)
        )

    # --- writing; the caller has the app's lock -------------------------------------------------

    def start(self, app: App, release: Release, deadline: float, *more: Record) -> Release:
        """Write a new release, and other records with it."""
        records = releases.starting(app, self._records.release(app.name), release, self._writer())
        old = map(self._writes.tombstone, self._records.releases_of(app.name)[KEPT_MAX - 1 :])
        self._writes.commit([*more, *old, *records], deadline)
        for record in records[:-1]:
            self._record_step(record, release)
        names = what_changed(release.before.spec, release.after.spec)
        what = f"undoes release {release.undoes}" if release.undoes else "deploys new code"
        what = f"changes {', '.join(names)}" if names and not release.undoes else what
        reason = f"release {release.number} by {release.by} {what}"
        self._record("release.started", reason, release)
        if release.state not in OPEN:
            self._record_step(release, release)
        return self.get(app.name, release.name)

    def take_step(self, app: App, release: Release, step: Release, deadline: float) -> Release:
        records = releases.stepping(app, release, step, self._writer())
        self._writes.commit(records, deadline)
        for record in records:
            self._record_step(record, release)
        return self.get(app.name, release.name)

    def _record_step(self, record: Record, cause: Release) -> None:
        if not isinstance(record, Release):
            names = what_changed(cause.before.spec, cause.after.spec)
            reason = f"{', '.join(names)} changed by release {cause.number}"
            self._record("app.changed", reason, cause)
            return
        reason = record.reason
        if record.state is cause.state and record.state in OPEN and record.first == cause.first:
            instances = self._records.instances_of(record.app)
            count = sum(releases.is_admitted(record, each.name) for each in instances)
            reason = f"{count} of {len(instances)} instances have it now"
        if not reason.startswith("release "):
            reason = f"release {record.number}: {reason}"
        self._record(f"release.{record.state}", reason, record)

    def _record(self, kind: str, reason: str, release: Release) -> None:
        changed = what_changed(release.before.spec, release.after.spec)
        self._journal.record(
            kind, reason, app=release.app, release=release.number, by=release.by, changed=changed
        )

    def _new(
        self,
        app: App,
        revisions: tuple[Revision, Revision],
        kind: ReleaseKind,
        by: str,
        options: RolloutOptions,
    ) -> Release:
        return releases.new_release(
            app, self._next(app), revisions, self._writer(), kind=kind, by=by, options=options
        )

    def _next(self, app: App) -> int:
        latest = self._records.release_or_tombstone(app.name)
        return 1 if latest is None else latest.number + 1

    def _writer(self) -> Writer:
        return Writer(stamp=self._records.next_stamp(), now=self._clock.wall())


def _allow(caller: Caller, before: Revision, after: Revision) -> None:
    if before.spec.unknown != after.spec.unknown:
        require(caller, Role.ADMIN, "change parameters that this branch does not know")
    names = what_changed(before.spec, after.spec)
    allow_change(caller, {name: getattr(after.spec, name) for name in names})
