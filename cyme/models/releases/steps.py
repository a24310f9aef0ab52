"""How a release starts and continues, and what it writes into its app."""

from __future__ import annotations

from msgspec import Struct

from cyme.models.changes import next_version, what_changed
from cyme.models.records import (
    App,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    Stamp,
    WorkerSpec,
)
from cyme.models.releases.attached import PLATFORM
from cyme.models.releases.meaning import (
    OPEN,
    changed_alike,
    expected_revision,
    has_settings_of,
    is_blocked,
    is_everywhere,
    restarts_workers,
    with_settings_of,
)
from cyme.models.releases.values import CodeLocations, RolloutOptions
from cyme.values import replace

#: The reasons of a release while it is checked.
BUILDING = "the branches build the bundle"
LOADING = "the branches load the new code"


class Writer(Struct, frozen=True, kw_only=True):
    """The branch that writes records, at one moment."""

    stamp: Stamp
    now: float


# --- how a release starts ------------------------------------------------------------------------


def changed(running: Revision, app: App) -> tuple[Revision, Revision]:
    """Return the revisions of a release for an app that was changed already."""
    before = with_settings_of(app.spec, running.spec)
    return replace(running, spec=before), replace(running, spec=app.spec)


def deployed(
    running: Revision, spec: WorkerSpec, number: int, locations: CodeLocations
) -> tuple[Revision, Revision]:
    """Return the revisions of a deploy. Without new settings it restarts workers for new code."""
    # Workers keep avoiding a rejected directory, unless the link no longer points to it.
    is_same_spec = not restarts_workers(running.spec, spec)
    is_linked_back = locations.has_unmoved and is_same_spec
    links = locations.links or (() if is_linked_back else running.links)
    is_new_code = locations.links or running.links or is_same_spec
    code = number if is_new_code else running.code
    before = replace(running, links=links, deployed=running.deployed or locations.running or None)
    return before, Revision(spec=spec, code=code, deployed=locations.linked or None)


def new_release(
    app: App,
    number: int,
    revisions: tuple[Revision, Revision],
    writer: Writer,
    *,
    kind: ReleaseKind,
    by: str,
    options: RolloutOptions,
) -> Release:
    return Release(
        app=app.name,
        name=str(number),
        kind=kind,
        by=by,
        before=revisions[0],
        after=revisions[1],
        app_created_at=app.created_at,
        app_stamp=app.stamp,
        is_declared=kind is ReleaseKind.CHANGE,
        gate=options.gate,
        at_a_time=options.at_a_time,
        watch_s=options.watch_s,
        start_timeout_s=options.start_timeout_s,
        waived=options.waived or None,
        is_strict=options.is_strict or None,
        reason=BUILDING if revisions[1].spec.bundle else LOADING,
        stamp=writer.stamp,
        created_at=writer.now,
        updated_at=writer.now,
    )


def starting(app: App, latest: Release | None, release: Release, writer: Writer) -> list[Record]:
    """Return the records that start a release and end the one before it; the release is last."""
    records: list[Record] = []
    if latest is not None and latest.state in OPEN:
        records.append(next_version(_replaced(latest, release), writer.stamp, writer.now))
    if not release.is_declared and not has_settings_of(app.spec, release.before.spec):
        # The app has settings of an unfinished release, which this one does not start from.
        app = _with_spec(app, with_settings_of(app.spec, release.before.spec), writer)
        records.append(app)
    return [*records, replace(release, app_stamp=app.stamp)]


def _replaced(latest: Release, successor: Release) -> Release:
    if is_everywhere(latest):
        reason = f"every worker had it before release {successor.number} began"
        return replace(latest, state=ReleaseState.DONE, reason=reason)
    ended = superseded(latest)
    if ended.state is ReleaseState.FAILED:
        later = f"release {successor.number} of {successor.by}"
        return replace(ended, reason=f"release {latest.title} was replaced by {later}")
    return ended


def is_cut_short(latest: Release, kind: ReleaseKind) -> bool:
    """Return whether a new release of some kind would drop what the latest one brings."""
    if latest.label or latest.state not in OPEN or latest.state is ReleaseState.REVERTING:
        return False
    is_carried_on = latest.kind is kind is ReleaseKind.CHANGE  # the app's record has both changes
    return not (is_carried_on or is_everywhere(latest))


def superseded(release: Release) -> Release:
    """Return a release as it is once a later one exists: it has ended."""
    if release.state is ReleaseState.REVERTING:
        return replace(release, state=ReleaseState.REVERTED)
    if release.state not in OPEN:
        return release
    reason = f"release {release.title} was replaced by a later release"
    if release.label:
        ended = replace(release, state=ReleaseState.REVERTED, taken_back_by=PLATFORM)
        return replace(ended, reason=reason, waits_for=None)
    return replace(release, state=ReleaseState.FAILED, reason=reason)


# --- how a release continues ---------------------------------------------------------------------


def stepping(app: App, release: Release, step: Release, writer: Writer) -> list[Record]:
    """Return the records that take a release to its next step; the release is last."""
    records: list[Record] = []
    if step.is_declared != release.is_declared:
        if app.stamp < release.app_stamp:
            # The release arrived before its app's record, which would undo the step on arrival.
            app = replace(app, spec=expected_revision(release).spec, stamp=release.app_stamp)
        old = step.before.spec
        new = step.after.spec
        if not step.is_declared:
            old, new = new, old
        # A setting that a caller has changed meanwhile stays as it is.
        names = [
            name for name in what_changed(old, new) if getattr(app.spec, name) == getattr(old, name)
        ]
        spec = changed_alike(app.spec, old, new, names)
        if spec != app.spec:
            app = _with_spec(app, spec, writer)
            records.append(app)
        step = replace(step, app_stamp=app.stamp)
    elif step.state not in OPEN:
        records += _in_place_of_missing_app(app, step, writer)
    return [*records, next_version(step, writer.stamp, writer.now)]


def _in_place_of_missing_app(app: App, release: Release, writer: Writer) -> list[App]:
    """Return the app with the settings of a release, if the record with them has not arrived.

    That record may be lost with its branch. If it still arrives, it wins by its stamp.
    """
    spec = with_settings_of(app.spec, expected_revision(release).spec)
    written = _with_spec(app, spec, writer)
    return [written] if spec != app.spec and written.stamp < release.app_stamp else []


def _with_spec(app: App, spec: WorkerSpec, writer: Writer) -> App:
    """Return an app with the least possible stamp, so that a caller's concurrent write wins."""
    return next_version(app, app.stamp.next(0, writer.stamp.origin), writer.now, spec=spec)


def going_back(release: Release, reason: str) -> Release:
    """Return the step that reverts an open release and its change of the app."""
    state = ReleaseState.REVERTING
    return replace(release, state=state, reason=reason, is_declared=False, first="", waits_for=None)


def taken_back(release: Release, by: str, at_a_time: str) -> Release:
    """Return the step by which a caller reverts an open or blocked release."""
    release = replace(release, taken_back_by=by)
    if is_blocked(release):
        return replace(
            release, is_declared=False, reason=f"{release.reason}; {by} rolled the app back"
        )
    reason = f"release {release.number} was rolled back by {by}"
    return replace(going_back(release, reason), at_a_time=at_a_time)
