"""Releases: which settings and which code each worker of an app runs with.

A release has two revisions, ``before`` and ``after``, and admits instances to ``after`` step by
step. ``cyme.features.releases`` chooses the steps. This module defines what the record means,
how a release starts, and what it writes into its app.

Laws:

* Only the release with the highest number counts. It decides what every worker is started with.
* A worker gets all of one revision and nothing of the other.
* A release starts from the last revision that all workers ran with, never from an unfinished one.
* A caller who changes the app reads the change back at once. A deploy changes the app when it is
  done.
* A release never overwrites a caller's change of the app.
* From its first deploy on, an app's revisions name the directories that its links led to. A link
  that moves then changes nothing until a deploy, or a requested restart, follows it.

Why this is safe without consensus:

1. The whole state of a release is one record. ``revision_for`` is a function of the latest release
   that a branch knows and of the instance's name. So a branch follows exactly one release, and it
   starts a worker with exactly one revision, however old its knowledge is.
2. Records merge by a least upper bound in which the state only moves forward. Two branches that
   drive one release at once, as in a partition, write steps that both were allowed to take. When
   they meet, all branches keep the same step.
3. A release writes its app with the least possible stamp, so a concurrent write of a caller wins.
   Afterwards the app and the release may disagree. ``is_overtaken`` detects that, and the
   difference becomes the next release. The same happens when an earlier Cyme changes the app.

Two limits remain. During a partition each side follows the latest release that it knows. And a
branch that learns of an app's very first change before it learns of the release restarts its
workers one at a time, without a first worker.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any

from cyme.errors import Conflict, InvalidRequest
from cyme.models.changes import next_version, what_changed
from cyme.models.fields import Effect
from cyme.models.records import (
    App,
    DeployedCode,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    Stamp,
    Targets,
    WorkerSpec,
)
from cyme.models.trust import with_notes_of
from cyme.models.unknown import with_same_change
from cyme.models.worker_spec import WORKER_PARAMETERS

#: The settings that a worker applies only when it restarts.
STARTED_WITH = tuple(
    name for name, each in WORKER_PARAMETERS.items() if each.effect is Effect.RESTART
)

#: These belong to a release when they change with it, because they must fit its pool.
LIMITS = tuple(name for name, each in WORKER_PARAMETERS.items() if each.effect is Effect.POOL)

_started_with = attrgetter(*STARTED_WITH)
_limits = attrgetter(*LIMITS)

#: As ``Release.reached``, it admits every instance: it sorts after all names.
EVERYONE = "~"

OPEN = frozenset(
    {ReleaseState.CHECKING, ReleaseState.FIRST, ReleaseState.RUNNING, ReleaseState.REVERTING}
)

#: The first worker of a deploy is watched for at most this long by default, in seconds.
WATCH_S = 120.0

#: A release that failed is reported for this long, in seconds, unless another release follows.
FAILURE_SHOWN_S = 900.0

#: The checks that a deploy can leave out: that tasks go no worse than with the earlier code, that
#: all branches have the same code, and that no tasks are left where no worker takes them.
COMPARISON = "comparison"
SAME_CODE = "same-code"
STRANDING = "stranding"

#: The reasons of a release while it is checked.
BUILDING = "the branches build the bundle"
LOADING = "the branches load the new code"

_PART = re.compile(r"[1-9][0-9]{0,5}|([1-9][0-9]?|100)%")
_EVERYTHING = "100%"


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutOptions:
    """How a release is rolled out; the fields are those of ``Release``."""

    gate: str | None = None
    at_a_time: str = "1"
    watch_s: float = 0.0
    start_timeout_s: float | None = None
    waived: tuple[str, ...] = ()
    before: str = ""  # this and the next two become its ``shipment``
    commit: str = ""
    has_changes: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CodeLocation:
    """The directories that a worker runs from, with symbolic links resolved; None if unknown."""

    workdir: str | None = None
    environment: str | None = None  # the directory of its interpreter's virtual environment


@dataclass(frozen=True, slots=True, kw_only=True)
class CodeLocations:
    """Where running workers have their code, compared with where a new worker would find it."""

    links: tuple[tuple[str, str], ...] = ()  # the new and the old target of each moved link
    has_unmoved: bool = False  # whether some worker would restart in the directory that it is in
    running: tuple[DeployedCode, ...] = ()  # where workers have their code
    linked: tuple[DeployedCode, ...] = ()  # where the links lead now


@dataclass(frozen=True, slots=True, kw_only=True)
class Writer:
    """The branch that writes records, at one moment."""

    stamp: Stamp
    now: float


def read_part(given: int | str) -> str:
    """Return how many instances restart at a time, as a release stores it."""
    text = str(given).replace(" ", "").lower()
    if text == "all":
        return _EVERYTHING
    if not _PART.fullmatch(text):
        raise InvalidRequest.of(
            "at_a_time", "must be a number of instances, a percentage such as 25%, or all"
        )
    return text


def part_size(release: Release, instances: int) -> int:
    """Return how many of an app's instances restart at a time."""
    if not release.at_a_time.endswith("%"):
        return int(release.at_a_time)
    return max(1, math.floor(instances * int(release.at_a_time[:-1]) / 100))


# --- what a release means for a worker -----------------------------------------------------------


def is_admitted(release: Release, instance: str) -> bool:
    """Return whether an instance is to run with the new revision."""
    if release.state in OPEN:
        return instance <= release.reached or instance in on_trial(release)
    return release.state is ReleaseState.DONE


def on_trial(release: Release) -> tuple[str, ...]:
    """Return the instances that run an open release before the others, and test it."""
    first = (release.first,) if release.first else ()
    return first if release.state is ReleaseState.REVERTING else (*first, *(release.trial or ()))


def revision_for(release: Release, instance: str) -> Revision:
    return release.after if is_admitted(release, instance) else release.before


def why_changed(release: Release | None, instance: str) -> str:
    """Return why the worker of an instance differs from the one that is wanted now."""
    if release is None or release.state not in OPEN:
        return "its settings changed"
    if not is_admitted(release, instance):
        is_back = release.state is ReleaseState.REVERTING
        return f"release {release.number} is taken back" if is_back else "its settings changed"
    return {
        ReleaseKind.DEPLOY: f"release {release.number} is deployed",
        ReleaseKind.CHANGE: f"its settings changed in release {release.number}",
        ReleaseKind.ROLLBACK: f"release {release.number} undoes release {release.undoes}",
    }[release.kind]


def common_revision(release: Release) -> Revision:
    """Return the revision of the app as a whole: the last one that all workers ran with."""
    return release.after if _is_everywhere(release) else release.before


def released(app: App, release: Release | None, instance: str) -> App:
    """Return an app with the settings that its latest release gives to one instance."""
    if release is None:
        return app
    spec = _spec_with(app, release, revision_for(release, instance))
    return app if spec == app.spec else replace(app, spec=spec)


def _spec_with(app: App, release: Release, revision: Revision) -> WorkerSpec:
    # Limits that a caller has changed since apply at once, as all other settings do.
    is_ours = _limits(app.spec) in (_limits(release.before.spec), _limits(release.after.spec))
    is_behind = release.state in OPEN or is_blocked(release) or app.stamp < release.app_stamp
    # The limits of another pool wait for the release of that pool, which may still be on its way.
    is_other_pool = app.spec.pool != _expected(release).spec.pool
    if (is_ours and is_behind) or is_other_pool:
        return _taking(app.spec, revision.spec, (*STARTED_WITH, *LIMITS))
    return _taking(app.spec, revision.spec, STARTED_WITH)


def _taking(spec: WorkerSpec, source: WorkerSpec, names: Iterable[str]) -> WorkerSpec:
    """Return a spec with some settings taken from another."""
    if spec is source:
        return spec
    taken = with_notes_of(replace(spec, **_values(source, names)), spec, source)
    return source if taken == source else taken


def _values(spec: WorkerSpec, names: Iterable[str]) -> dict[str, Any]:
    return {name: getattr(spec, name) for name in names}


def _changed_alike(
    spec: WorkerSpec, old: WorkerSpec, new: WorkerSpec, names: Iterable[str]
) -> WorkerSpec:
    """Return a spec with some settings of ``new``, and with its changes of unknown ones."""
    unknown = with_same_change(spec.unknown, old.unknown, new.unknown)
    return with_notes_of(replace(spec, **_values(new, names), unknown=unknown), spec, new)


def affects(release: Release, own: WorkerSpec) -> bool:
    """Return whether a release changes the worker of an instance with these own settings."""
    if release.before.code != release.after.code:
        return True
    before, after = own.over(release.before.spec), own.over(release.after.spec)
    return restarts_workers(before, after) or _limits(before) != _limits(after)


def is_paced(release: Release, instance: str) -> bool:
    """Return whether the release decides when this instance restarts, so that it needs no turn."""
    is_going_back = release.state is ReleaseState.REVERTING
    return release.state in OPEN and is_admitted(release, instance) != is_going_back


def is_diagnosed(release: Release) -> bool:
    """Return whether a finding of the diagnosis can still fail a release."""
    is_advancing = release.state in OPEN and release.state is not ReleaseState.REVERTING
    is_waived = COMPARISON in (release.waived or ())
    return release.kind is ReleaseKind.DEPLOY and is_advancing and not is_waived


def is_pending(release: Release, instance: str) -> bool:
    """Return whether the app has settings that the release still keeps from an instance."""
    return release.is_declared and not is_admitted(release, instance)


def is_blocked(release: Release) -> bool:
    """Return whether the app keeps settings whose code does not load. They are tried again."""
    return release.state is ReleaseState.FAILED and release.is_declared


def has_gone_wrong(release: Release) -> bool:
    """Return whether a release was abandoned without a caller's request."""
    states = (ReleaseState.REVERTING, ReleaseState.REVERTED, ReleaseState.FAILED)
    return release.state in states and not release.taken_back_by and not is_blocked(release)


def needs_attention(release: Release, now: float) -> bool:
    """Return whether an app's latest release has failed lately, or has left workers behind."""
    # Code that was overwritten in place stays on the workers of the trial until the next release.
    is_left = release.state in OPEN or (release.is_in_place and bool(release.tried))
    return has_gone_wrong(release) and (is_left or now - release.updated_at < FAILURE_SHOWN_S)


def is_overtaken(app: App, release: Release) -> bool:
    """Return whether the app was changed without a release since this one."""
    return restarts_workers(_expected(release).spec, app.spec) and app.stamp >= release.app_stamp


def _expected(release: Release) -> Revision:
    """Return the revision whose settings the app's record had when the release last saw it."""
    return release.after if release.is_declared else release.before


def needs_driver(app: App, release: Release) -> bool:
    """Return whether an app's latest release needs a branch to drive it."""
    return release.state in OPEN or is_blocked(release) or is_overtaken(app, release)


def restarts_workers(before: WorkerSpec, after: WorkerSpec) -> bool:
    return _started_with(before) != _started_with(after)


# --- how a release starts ------------------------------------------------------------------------


def _is_everywhere(release: Release) -> bool:
    """Return whether the next release starts from this one's new revision."""
    is_through = release.state is ReleaseState.RUNNING and release.reached == EVERYONE
    return release.state is ReleaseState.DONE or (is_through and release.is_declared)


def current(app: App, latest: Release | None) -> Revision:
    """Return the last revision that all workers of an app ran with."""
    if latest is None:
        return Revision(spec=app.spec)
    revision = common_revision(latest)
    return replace(revision, spec=_spec_with(app, latest, revision))


def changed(running: Revision, app: App) -> tuple[Revision, Revision]:
    """Return the revisions of a release for an app that was changed already."""
    before = _taking(app.spec, running.spec, (*STARTED_WITH, *LIMITS))
    return replace(running, spec=before), replace(running, spec=app.spec)


def deployed(
    running: Revision, spec: WorkerSpec, number: int, locations: CodeLocations
) -> tuple[Revision, Revision]:
    """Return the revisions of a deploy. Without new settings it restarts workers for new code."""
    # Workers keep avoiding a rejected directory, unless the link no longer points to it.
    is_linked_back = locations.has_unmoved and not restarts_workers(running.spec, spec)
    links = locations.links or (() if is_linked_back else running.links)
    is_new_code = locations.links or running.links or not restarts_workers(running.spec, spec)
    code = number if is_new_code else running.code
    before = replace(running, links=links, deployed=running.deployed or locations.running or None)
    return before, Revision(spec=spec, code=code, deployed=locations.linked or None)


def grouped(code: Mapping[str, tuple[Targets, str]]) -> tuple[DeployedCode, ...]:
    """Return the targets and digests of branches or instances, with one entry for equal ones."""
    names: dict[tuple[Targets, str], list[str]] = {}
    for name, each in sorted(code.items()):
        names.setdefault(each, []).append(name)
    return tuple(DeployedCode(tuple(some), *each) for each, some in names.items())


def by_name(code: Iterable[DeployedCode] | None) -> dict[str, tuple[Targets, str]]:
    """The inverse of ``grouped``."""
    return {name: (each.targets, each.digest) for each in code or () for name in each.names}


def rolled_back(running: Revision, undone: Release, number: int) -> tuple[Revision, Revision]:
    """Return the revisions of a release that undoes a finished one.

    Raises:
        Conflict: That release changed nothing that can be restored.
    """
    if _ships_first_code(undone):
        raise Conflict(
            f"Release {undone.number} shipped the app's first code, so there is none to go back to."
        )
    if not can_go_back(undone):
        raise Conflict(
            f"Release {undone.number} changed no setting and moved no link, and Cyme has no copy "
            "of the earlier code. Restore the files and deploy again."
        )
    names = what_changed(undone.before.spec, undone.after.spec)
    spec = _changed_alike(running.spec, undone.after.spec, undone.before.spec, names)
    earlier = {new: old for old, new in moved_links(undone)}
    # A link may have moved on since, to code that was rejected. That code stays avoided.
    links = earlier | {new: earlier.get(old, old) for new, old in running.links}
    kept = tuple(sorted((new, old) for new, old in links.items() if new != old))
    if earlier:
        return running, Revision(
            spec=spec, code=number, links=kept, deployed=undone.before.deployed
        )
    code = undone.before.deployed or running.deployed
    return running, replace(running, spec=spec, links=kept, deployed=code)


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
    names = (*STARTED_WITH, *LIMITS)
    if not release.is_declared and _values(app.spec, names) != _values(release.before.spec, names):
        app = _with_spec(app, _taking(app.spec, release.before.spec, names), writer)
        records.append(app)
    return [*records, replace(release, app_stamp=app.stamp)]


def _replaced(latest: Release, successor: Release) -> Release:
    if _is_everywhere(latest):
        reason = f"every worker had it before release {successor.number} began"
        return replace(latest, state=ReleaseState.DONE, reason=reason)
    return superseded(latest)


def superseded(release: Release) -> Release:
    """Return a release as it is once a later one exists: it has ended."""
    if release.state is ReleaseState.REVERTING:
        return replace(release, state=ReleaseState.REVERTED)
    if release.state not in OPEN:
        return release
    reason = f"release {release.number} was replaced by a later release"
    return replace(release, state=ReleaseState.FAILED, reason=reason)


# --- how a release continues ---------------------------------------------------------------------


def stepping(app: App, release: Release, step: Release, writer: Writer) -> list[Record]:
    """Return the records that take a release to its next step; the release is last."""
    records: list[Record] = []
    if step.is_declared != release.is_declared:
        if app.stamp < release.app_stamp:
            # The release arrived before its app's record, which would undo the step on arrival.
            app = replace(app, spec=_expected(release).spec, stamp=release.app_stamp)
        old, new = step.before.spec, step.after.spec
        if not step.is_declared:
            old, new = new, old
        names = [
            name for name in what_changed(old, new) if getattr(app.spec, name) == getattr(old, name)
        ]
        spec = _changed_alike(app.spec, old, new, names)
        if spec != app.spec:
            app = _with_spec(app, spec, writer)
            records.append(app)
        step = replace(step, app_stamp=app.stamp)
    return [*records, next_version(step, writer.stamp, writer.now)]


def _with_spec(app: App, spec: WorkerSpec, writer: Writer) -> App:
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


def is_undone(release: Release) -> bool:
    """Return whether a new release has failed and ended, so that nothing of it is left to undo."""
    is_new = release.kind is not ReleaseKind.ROLLBACK
    return is_new and release.state not in OPEN and has_gone_wrong(release)


def undoable(known: Sequence[Release]) -> Release | None:
    """Return the release that a rollback can revert. ``known`` has the latest first."""
    if known and (known[0].state in OPEN or is_blocked(known[0])):
        return known[0]
    return next((each for each in known if each.state is ReleaseState.DONE), None)


def can_go_back(release: Release) -> bool:
    """Return whether reverting a release would change anything."""
    if release.state is ReleaseState.DONE:
        has_changed = release.before.spec != release.after.spec or bool(moved_links(release))
        return has_changed and not _ships_first_code(release)
    return release.state is not ReleaseState.REVERTING


def _ships_first_code(release: Release) -> bool:
    """Workers without the application would discard its tasks."""
    before, after = release.before.spec, release.after.spec
    return after.bundle is not None and not (before.bundle or before.application_name)


def moved_links(release: Release) -> list[tuple[str, str]]:
    """Return the directories that a release moves workers from and to by a symbolic link."""
    if release.before.deployed and release.after.deployed:
        olds, news = by_name(release.before.deployed), by_name(release.after.deployed)
        usual = release.before.deployed[0][1:]  # for a branch that had no worker then
        pairs = {
            (dict(olds.get(branch, usual)[0]).get(named, new), new)
            for branch, (targets, _) in news.items()
            for named, new in targets
        }
    else:
        before, after = dict(release.before.links), dict(release.after.links)
        pairs = {(before.get(new, new), after.get(new, new)) for new in {*before, *after}}
    moved = [(old, new) for old, new in pairs if old != new]
    # An environment that lies in the working directory moves with it.
    return sorted(one for one in moved if not any(one[0].startswith(f"{old}/") for old, _ in moved))


def way_back(release: Release) -> str:
    """Describe what a rollback of a release restores."""
    names = what_changed(release.before.spec, release.after.spec)
    sentences = [f"A rollback restores {', '.join(names)}."] if names else []
    sentences += [
        f"A rollback runs the code in {old} again; keep that directory."
        for old in sorted({old for old, _ in moved_links(release)})
    ]
    if release.is_in_place:
        sentences.append(
            "Workers restart in the same directory. A rollback cannot restore files there."
        )
    return " ".join([*sentences, *not_undone(release)])


def not_undone(release: Release) -> tuple[str, ...]:
    """Return a sentence about the command of a release, if it has one."""
    run = release.shipment.before if release.shipment else None
    return (f"A rollback does not undo '{run.command}'.",) if run else ()
