"""The releases of an app, and the verdict on one."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Annotated, Any

from msgspec import Meta, Struct

from cyme.api.inputs import (
    Flag,
    ListParameters,
    Since,
    Text,
    Texts,
    moment_meant,
)
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.api.workers import BrokerReply, spec_shown
from cyme.base.greenlets.cooperation import cooperatively
from cyme.controller.application.locations import with_targets
from cyme.errors import InvalidRequest
from cyme.models import releases
from cyme.models.access import Caller, Clearance, Role
from cyme.models.changes import what_changed
from cyme.models.parameters.roles import role_needed
from cyme.models.records import Broker, Release, ReleaseKind, ReleaseState, Revision
from cyme.models.releases import (
    OPEN,
    CodeState,
    History,
    Verdict,
)
from cyme.models.running_workers import RELEASE_CHARS_MAX
from cyme.values import replace

ReleaseName = Annotated[
    str, Meta(min_length=1, max_length=RELEASE_CHARS_MAX, description="the name of a release")
]
VerdictWait = Annotated[float, Meta(ge=0, le=600, description="a number of seconds from 0 to 600")]

LISTED_MAX = 500

#: Settings whose entries are shown one by one, as ``env.DEBUG``.
_MAPS = ("env", "labels", "links")


class ClusterReleasesParameters(Struct, kw_only=True):
    """Which releases of the cluster are listed."""

    app: Texts | None = None
    since: Since | None = None


class VerdictParameters(Struct, kw_only=True):
    """The name of a release, and how long to wait. With ``strict``, a doubt fails it.

    With ``group``, the verdict is that of one group of workers.
    """

    release: ReleaseName
    timeout: VerdictWait = 0.0
    strict: Flag = False
    group: Text | None = None


class GroupVerdictReply(Struct, frozen=True, kw_only=True):
    """The verdict in one group. ``name`` is empty for workers whose queues are not known."""

    name: str
    verdict: Verdict
    reason: str
    has_workers: bool
    doubts: Sequence[str]


class VerdictReply(Struct, frozen=True, kw_only=True):
    """The verdict on a release of attached workers. ``number`` is null while it is absent.

    ``is_suspect`` marks an ``unknown`` or ``absent`` release that a gate must not pass. It has
    shown signs of harm, or Cyme has lost sight of its workers.
    """

    app: str
    release: str
    verdict: Verdict
    reason: str
    number: int | None
    doubts: Sequence[str]
    unseen: Sequence[str]
    groups: Sequence[GroupVerdictReply]
    is_suspect: bool


class ChangeReply(Struct, frozen=True):
    """One setting that a release changes. ``link`` is the target of a symbolic link."""

    parameter: str
    before: Any
    after: Any


class CodeReply(Struct, frozen=True):
    """The code on some branches, with symbolic links resolved.

    ``python`` is null for the interpreter of the branch. ``digest`` covers the Python files of the
    application's own packages; it is null until the branches have loaded them.
    """

    branches: Sequence[str]
    workdir: str | None
    python: str | None
    digest: str | None


class BuildReply(Struct, frozen=True, kw_only=True):
    """How far a branch has prepared a bundle. ``log`` is null for a viewer."""

    branch: str
    state: str
    detail: str
    log: str | None


class CommandReply(Struct, frozen=True, kw_only=True):
    """The command before a release. ``output`` lacks ``skipped`` lines; a viewer gets null."""

    command: str
    branch: str
    state: str
    output: str | None
    skipped: int


class ShipmentReply(Struct, frozen=True, kw_only=True):
    """The shipped code of a release. ``has_changes`` is true if it differed from its commit."""

    bundle: str | None
    commit: str | None
    has_changes: bool
    builds: Sequence[BuildReply]
    before: CommandReply | None


class ReleaseReply(Struct, frozen=True, kw_only=True):
    """A release: what it changes, who started it, and its progress.

    ``updated`` counts the app's instances that the release has reached. ``passed`` is true once
    the first worker has passed. ``way_back`` describes what going back restores, and
    ``can_go_back`` whether a rollback would take back this release now. ``driver`` is the branch
    that wrote its latest step. ``tried`` names the instances of its trial, ``warnings`` what the
    new code changes for tasks that are in use, and ``waits_for`` what delays it. A release that is
    done has succeeded only in part if ``behind`` names instances: their branches were cut off, and
    their workers still took tasks with the earlier code. ``shipment`` is null for code in place.
    ``doubts`` has the evidence that was too thin to fail it, and ``unseen`` the tasks that had not
    run on it when it was done.

    ``code_state`` is null unless it is done. ``can_restore`` is whether a rollback can return to
    it, and ``restores`` names the release that it has returned to. ``go_back_role`` and
    ``restore_role`` are the roles that those two rollbacks need; null if they are not possible.

    ``label`` and ``verdict`` are null unless a platform rolls it out to attached workers.
    """

    number: int
    app: str
    kind: ReleaseKind
    state: ReleaseState
    reason: str
    by: str
    changes: Sequence[ChangeReply]
    undoes: int | None
    gate: str | None
    at_a_time: str
    first: str | None
    tried: Sequence[str]
    code: Sequence[CodeReply]
    warnings: Sequence[str]
    waits_for: str | None
    behind: Sequence[str]
    doubts: Sequence[str]
    unseen: Sequence[str]
    passed: bool
    updated: int
    instances: int
    way_back: str
    can_go_back: bool
    driver: str
    created_at: datetime
    ended_at: datetime | None
    shipment: ShipmentReply | None
    restores: int | None
    code_state: CodeState | None
    can_restore: bool
    go_back_role: str | None
    restore_role: str | None
    label: str | None
    verdict: Verdict | None


class ReleasesResource(Resource):
    @operation("List the releases of an app", "GET /{app}/releases", takes=ListParameters)
    def list_releases(self, req: ApiRequest, app: str) -> Sequence[ReleaseReply]:
        """Return the releases in full, the latest first."""
        return releases_shown(self._service, req, app, self._service.release_lists.all(app))

    @operation(
        "List the releases of all apps", "GET /cluster/releases", takes=ClusterReleasesParameters
    )
    def list_all_releases(self, req: ApiRequest) -> Sequence[ReleaseReply]:
        """Return at most the latest 500 releases, the latest first."""
        since = moment_meant(req.given.get("since"), self._service.parts.clock.wall()) or 0.0
        apps = req.given.get("app")
        use_cases = self._service.release_lists
        names = [name for name in self._service.apps.names() if not apps or name in apps]
        all_releases = [each for name in cooperatively(names) for each in use_cases.all(name)]
        latest = sorted(all_releases, key=lambda each: -each.created_at)[:LISTED_MAX]
        recent = [each for each in latest if each.created_at >= since]
        return [
            releases_shown(self._service, req, each.app, [each])[0]
            for each in cooperatively(recent)
        ]

    @operation("Show a release", "GET /{app}/releases/{number}")
    def show_release(self, req: ApiRequest, app: str, number: str) -> ReleaseReply:
        return releases_shown(
            self._service, req, app, [self._service.release_lists.get(app, number)]
        )[0]

    @operation("Wait for the verdict on a release", "GET /{app}/verdict", takes=VerdictParameters)
    def await_verdict(self, req: ApiRequest, app: str) -> VerdictReply:
        """Judge a release that a platform rolls out. Every verdict has the status 200."""
        label, is_strict, wait_s = (req.given[each] for each in ("release", "strict", "timeout"))
        judgement = self._service.verdicts.wait(
            app, label, group=req.given.get("group"), is_strict=is_strict, wait_s=wait_s
        )
        return reply(VerdictReply, judgement, app=app, release=label)


def releases_shown(
    service: Service, req: ApiRequest, app: str, shown: Sequence[Release]
) -> list[ReleaseReply]:
    names = service.instances.names(app)
    history = service.release_lists.history(app)
    undoable = releases.undoable(history.latest_first)
    latest = history.latest_first[0].number if history.latest_first else 0
    return [
        _release_reply(
            # Groups of attached workers may try several releases at a time.
            releases.superseded(each) if each.number < latest and not each.label else each,
            names,
            req.caller,
            history,
            default_broker=service.parts.default_broker,
            away=service.release_lists.out_of_reach(each) if each.number == latest else (),
            can_go_back=each == undoable and releases.can_go_back(each),
        )
        for each in cooperatively(shown)
    ]


def _release_reply(
    release: Release,
    instances: Sequence[str],
    caller: Caller,
    history: History,
    *,
    default_broker: Broker | None,
    away: Collection[str],
    can_go_back: bool,
) -> ReleaseReply:
    can_restore = history.can_restore(release)
    return reply(
        ReleaseReply,
        release,
        changes=_changes(release, caller.clearance, default_broker),
        shipment=_shipment_reply(release, caller),
        undoes=release.undoes or None,
        first=release.tried[-1] if release.tried else None,
        tried=list(dict.fromkeys([*release.tried, *(release.trial or ())])),
        code=code_replies(release.after),
        warnings=release.warnings or (),
        waits_for=release.waits_for if release.state in OPEN else None,
        behind=release.behind or (),
        doubts=release.doubts or (),
        unseen=release.unseen or (),
        passed=release.has_passed,
        updated=sum(releases.is_admitted(release, name) for name in {*instances}.difference(away)),
        instances=len(instances),
        way_back=releases.way_back(release),
        can_go_back=can_go_back,
        driver=release.stamp.origin,
        ended_at=None if release.state in OPEN else release.updated_at,
        code_state=history.code_state(release),
        can_restore=can_restore,
        verdict=releases.verdict_of(release) if release.label else None,
        go_back_role=_role_to_undo(release) if can_go_back else None,
        restore_role=_role_to_undo(history.since(release)) if can_restore else None,
    )


def _role_to_undo(release: Release) -> str:
    before = release.before.spec
    names = what_changed(before, release.after.spec)
    try:
        role, _ = role_needed({name: getattr(before, name) for name in names})
    except InvalidRequest:  # a newer Cyme wrote these options
        role = Role.ADMIN
    return role.label


def _shipment_reply(release: Release, caller: Caller) -> ShipmentReply | None:
    if release.shipment is None:
        return None

    def shown(output: str) -> str | None:
        return output if caller.role >= Role.OPERATOR else None

    shipment = release.shipment
    run = release.shipment.before
    return ShipmentReply(
        bundle=release.after.spec.bundle,
        commit=shipment.commit or None,
        has_changes=shipment.has_changes,
        builds=[reply(BuildReply, each, log=shown(each.log)) for each in shipment.builds],
        before=reply(CommandReply, run, output=shown(run.output)) if run else None,
    )


def code_replies(revision: Revision | None) -> list[CodeReply]:
    if revision is None:
        return []
    specs = ((each, with_targets(revision.spec, each.targets)) for each in revision.deployed or ())
    return [
        CodeReply(each.names, spec.workdir, spec.python, each.digest or None)
        for each, spec in specs
    ]


def _changes(
    release: Release, clearance: Clearance, default_broker: Broker | None
) -> list[ChangeReply]:
    first = release.before.spec
    last = release.after.spec
    if first.application_name is None and (first.broker, last.broker) == (default_broker, None):
        first = replace(first, broker=None)  # the default only stood in for the application's own
    specs = first, last
    before, after = (spec_shown(spec, clearance) for spec in specs)
    changes = []
    for name in what_changed(*specs):
        if name not in _MAPS:
            changes.append(ChangeReply(name, _plain(before[name]), _plain(after[name])))
            continue
        old, new = (set(getattr(spec, name) or ()) for spec in specs)
        changes += [
            ChangeReply(
                f"{name}.{key}", (before[name] or {}).get(key), (after[name] or {}).get(key)
            )
            for key in sorted({key for key, _ in old ^ new})
        ]
    return changes + [ChangeReply("link", *pair) for pair in releases.moved_links(release)]


def _plain(value: object) -> object:
    return value.url if isinstance(value, BrokerReply) else value
