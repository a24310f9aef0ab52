"""Writes releases and their steps, for the use cases, the driver and a changed app."""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter

from cyme.base.text.masking import masked_text
from cyme.controller.application.specs import effective_spec, pool_of
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, NotFound, Remedy
from cyme.models import releases
from cyme.models.changes import next_version, what_changed
from cyme.models.records import (
    App,
    DeployedCode,
    Instance,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
)
from cyme.models.releases import OPEN, RolloutOptions, Writer
from cyme.models.status import InstanceState
from cyme.store.group_releases import stored_histories
from cyme.values import replace
from cyme.watching.releases.rules import retention

#: Each app keeps this many releases, those of its kept bundles, and those that its groups run.
KEPT_MAX = 50
#: In these states an instance has a worker that a change could break.
_WORKING = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE})

_position = attrgetter("state", "reached", "reason")
_notes = attrgetter("waits_for", "known_findings", "shipment", "failed_once", "recovered")

REASON_CHARS_MAX = 4000

WRITE_TIMEOUT_S = 10.0


class ReleaseWriter(UseCases):
    def __init__(self, context: Context, statuses: InstanceStatuses) -> None:
        super().__init__(context)
        self._statuses = statuses

    def all(self, app: str) -> list[Release]:
        """Return the releases of an app, the latest first."""
        record = self._find.app(app)
        stored = self._records.releases_of(app)
        return [each for each in stored if each.app_created_at == record.created_at]

    def get(self, app: str, number: str) -> Release:
        release = next((each for each in self.all(app) if each.name == number), None)
        if release is None:
            raise NotFound.of("release", number, f"An app keeps its latest {KEPT_MAX} releases.")
        return release

    def cut_short_by(self, app: str, kind: ReleaseKind) -> Release | None:
        """Return the release under way that a new one of some kind would end unfinished."""
        latest = self._records.release(app)
        return latest if latest is not None and releases.is_cut_short(latest, kind) else None

    def check_turn(self, release: Release, replaces: int | None = None) -> None:
        """Raise ``Conflict`` if a new release would end another caller's without naming it."""
        other = self.cut_short_by(release.app, release.kind)
        if other is None or other.by == release.by or other.number == replaces:
            return
        remedy = Remedy(
            "replace-release", other.app, other.name, f"deploy with replace={other.name}"
        )
        raise Conflict(
            f"Release {other.number} by {other.by} is under way, and this would end it unfinished. "
            f"Nothing was changed. Wait for it, roll it back, or {remedy}."
        ).suggesting(remedy)

    # --- changes of the app ---------------------------------------------------------------------

    def of_change(self, before: App, after: App, by: str) -> Release | None:
        """Return the release for a change of an app; None if the change restarts no worker.

        Raises:
            Conflict: It would end the deploy or the rollback of another caller.
        """
        restarts = releases.restarts_workers(before.spec, after.spec)
        if not restarts and not self._resizes(before, after):
            return None
        latest = self._records.release(after.name)
        release = self.of_changed(after, releases.current(before, latest), by)
        self.check_turn(release)
        instances = self._records.instances_of(after.name)
        affected = [each for each in instances if releases.affects(release, each.spec)]
        states = {self._statuses.of(each).status.state for each in affected}
        replaces_open_one = latest is not None and latest.state in OPEN
        if states & _WORKING or replaces_open_one:
            return release
        return replace(release, state=ReleaseState.DONE, reason="no running worker had to restart")

    def of_changed(self, app: App, running: Revision, by: str) -> Release:
        """Return the release that applies the app's current settings to its workers."""
        revisions = releases.changed(running, app)
        return self.new(app, revisions, ReleaseKind.CHANGE, by, RolloutOptions())

    def _resizes(self, before: App, after: App) -> bool:
        """Return whether a change resizes a pool that can only be resized by a restart."""
        if before.spec.max_concurrency == after.spec.max_concurrency:
            return False
        instances = self._records.instances_of(after.name)
        following = (each for each in instances if each.spec.max_concurrency is None)
        specs = (effective_spec(each, after, None, self._find_application) for each in following)
        return any(not pool_of(spec).can_autoscale for spec in specs)

    # --- writing; the caller has the app's lock -------------------------------------------------

    def start(self, app: App, release: Release, deadline: float, *more: Record) -> Release:
        """Write a new release, and other records with it."""
        # Groups of attached workers may try releases of different names at the same time.
        latest = self._records.release(app.name)
        replaced = None if release.label and latest and latest.label else latest
        records = releases.starting(app, replaced, release, self._writer())
        stored = self._records.releases_of(app.name)
        histories = stored_histories(self._records, app.name).values()
        running = [releases.labelled(stored, history[0].label) for history in histories]
        lasting = [*retention.lasting(self.all(app.name)), *running]
        too_old = [each for each in stored[KEPT_MAX - 1 :] if each not in lasting]
        self._writes.commit([*more, *map(self._writes.tombstone, too_old), *records], deadline)
        for record in records[:-1]:  # the last is the release itself
            self._record_step(record, release)
        reason = f"release {release.title} by {release.by} {_purpose(release)}"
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

    def note_restarts(
        self, release: Release, restarted: tuple[DeployedCode, ...] | None, deadline: float
    ) -> Release:
        """Write which instances have followed a moved link since a release ended."""
        if release.state is ReleaseState.DONE:
            noted = replace(release, after=replace(release.after, restarted=restarted))
        else:
            noted = replace(release, before=replace(release.before, restarted=restarted))
        noted = next_version(noted, self._records.next_stamp(), release.updated_at)
        self._writes.commit([noted], deadline)
        return noted

    def _record_step(self, record: Record, cause: Release) -> None:
        if not isinstance(record, Release):
            names = what_changed(cause.before.spec, cause.after.spec)
            reason = f"{', '.join(names)} changed by release {cause.number}"
            self._record("app.changed", reason, cause)
            return
        if cause.warnings is None:  # only the step that brings the warnings records them
            for warning in record.warnings or ():
                self._record("release.warning", f"release {record.number}: {warning}", record)
        for doubt in (record.doubts or ())[len(cause.doubts or ()) :]:
            self._record("release.doubt", f"release {record.number}: {doubt}", record)
        has_new_notes = _notes(record) != _notes(cause)
        has_moved = _position(record) != _position(cause)
        if has_new_notes and not has_moved:
            if record.waits_for not in (None, cause.waits_for):
                self._record(
                    "release.waiting", f"release {record.number}: {record.waits_for}", record
                )
            return
        reason = record.reason
        if record.state is cause.state and record.reached != cause.reached:
            instances = self._records.instances_of(record.app)
            count = sum(releases.is_admitted(record, each.name) for each in instances)
            reason = f"{count} of {len(instances)} instances have it now"
        if not reason.startswith("release "):
            reason = f"release {record.title}: {reason}"
        self._record(f"release.{record.state}", reason, record)

    def _record(self, kind: str, reason: str, release: Release) -> None:
        changed = what_changed(release.before.spec, release.after.spec)
        self._journal.record(
            kind, reason, app=release.app, release=release.number, by=release.by, changed=changed
        )

    def new(
        self,
        app: App,
        revisions: tuple[Revision, Revision],
        kind: ReleaseKind,
        by: str,
        options: RolloutOptions,
    ) -> Release:
        return releases.new_release(
            app, self.next_number(app), revisions, self._writer(), kind=kind, by=by, options=options
        )

    def next_number(self, app: App) -> int:
        latest = self._records.release_or_tombstone(app.name)
        return 1 if latest is None else latest.number + 1

    def _writer(self) -> Writer:
        return Writer(stamp=self._records.next_stamp(), now=self._clock.wall())


def _purpose(release: Release) -> str:
    if release.undoes:
        return releases.rollback_purpose(release)
    if names := what_changed(release.before.spec, release.after.spec):
        return f"changes {', '.join(names)}"
    return "deploys new code"


def without_secrets(text: str, release: Release, instances: Iterable[Instance] = ()) -> str:
    """Mask and shorten an application's text for a reason, which every caller can read."""
    for spec in {release.before.spec, release.after.spec, *(each.spec for each in instances)}:
        text = masked_text(text, spec.secrets)
    text = text[:REASON_CHARS_MAX].replace("\0", "")
    return text.encode(errors="replace").decode()  # a lone surrogate cannot be stored
