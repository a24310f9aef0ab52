"""Deploys and rollbacks of an app's instances."""

from __future__ import annotations

from functools import partial
from typing import Annotated

from msgspec import Meta, Struct

from cyme.api.conditions import CONDITIONS, expected_version
from cyme.api.inputs import (
    Delay,
    Flag,
    WorkerParameters,
    whole,
)
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.releases import ReleaseReply, releases_shown
from cyme.api.replies import path_of
from cyme.api.workers import app_changes
from cyme.errors import InvalidRequest
from cyme.models import releases
from cyme.models.records import Release
from cyme.models.releases import (
    COMPARISON,
    LOST_DATA,
    SAME_CODE,
    STRANDING,
    RolloutOptions,
    read_part,
)

Part = Annotated[
    Annotated[int, Meta(ge=1)] | Annotated[str, Meta(max_length=16)],
    Meta(description="a number of instances, a percentage such as 25%, or all"),
]
TaskName = Annotated[str, Meta(min_length=1, max_length=255, description="the name of a task")]
Command = Annotated[str, Meta(max_length=1024, description="a program with its arguments")]
Commit = Annotated[str, Meta(pattern="^[0-9a-f]{7,64}$", description="the hash of a commit")]

_WAIVERS = {
    "skip_comparison": COMPARISON,
    "allow_different_code": SAME_CODE,
    "allow_stranded_tasks": STRANDING,
    "allow_empty_data": LOST_DATA,
}


class DeployParameters(WorkerParameters, kw_only=True):  # type: ignore[misc, call-arg] # derived
    """The settings that a release changes, and how it is rolled out."""

    gate: TaskName | None = None
    at_a_time: Part | None = None
    watch: Delay | None = None
    start_timeout: Delay | None = None
    strict: Flag = False
    skip_comparison: Flag = False
    allow_different_code: Flag = False
    allow_stranded_tasks: Flag = False
    allow_empty_data: Flag = False
    before: Command | None = None
    commit: Commit | None = None
    has_changes: Flag = False
    replace: Annotated[int, whole(1, 2**53 - 1)] | None = None
    dry_run: Flag = False


class RollbackParameters(Struct, kw_only=True):
    """The release that the caller expects to undo, or else the one to return ``to``."""

    release: Annotated[int, whole(1, 2**53 - 1)] | None = None
    to: Annotated[int, whole(1, 2**53 - 1)] | None = None
    at_a_time: Part | None = None
    dry_run: Flag = False


class DeploysResource(Resource):
    @operation(
        "Deploy new settings or new code",
        "POST /{app}/releases",
        takes=DeployParameters,
        statuses=(202, 200),
        headers=CONDITIONS,
    )
    def deploy(self, req: ApiRequest, app: str) -> ReleaseReply:
        """Start a release. Without settings it restarts the workers for new code in place.

        It ends a release of another caller only if ``replace`` has the number of that release.
        """
        given = dict(req.given)
        part = given.pop("at_a_time", None)
        watch_s = given.pop("watch", None)
        options = RolloutOptions(
            gate=given.pop("gate", None),
            at_a_time=read_part(part or 1),
            watch_s=self._service.hosting.releases.default_watch_s(app)
            if watch_s is None
            else watch_s,
            start_timeout_s=given.pop("start_timeout", None),
            waived=tuple(check for flag, check in _WAIVERS.items() if given.pop(flag)),
            before=given.pop("before", None) or "",
            commit=given.pop("commit", None) or "",
            has_changes=given.pop("has_changes"),
            is_strict=given.pop("strict"),
            replaces=given.pop("replace", None),
        )
        dry_run = given.pop("dry_run")
        release = self._service.hosting.releases.deploy(
            app,
            app_changes(self._service, app, given),
            options,
            dry_run=dry_run,
            if_match=expected_version(req, lambda: self._service.find.app(app)),
            **req.call,
        )
        return self._started(req, release)

    @operation(
        "Roll back the last release",
        "POST /{app}/rollback",
        takes=RollbackParameters,
        statuses=(202, 200),
    )
    def roll_back(self, req: ApiRequest, app: str) -> ReleaseReply:
        """Revert the release in progress, or undo the last one with a new release.

        If the latest release has failed, nothing is left to take back, and the reply is that
        release with the status 200. ``release`` can still name the last completed release.

        With ``to``, return to that release. If the app has it already, it is the reply, with 200.
        """
        part, number, to = map(req.given.get, ("at_a_time", "release", "to"))
        if to and number:
            raise InvalidRequest.of("to", "cannot be combined with release")
        use_cases = self._service.hosting.releases
        roll_back = (
            partial(use_cases.restore, app, to)
            if to
            else partial(use_cases.roll_back, app, number=number)
        )
        release = roll_back(
            at_a_time=read_part(part) if part else None, dry_run=req.given["dry_run"], **req.call
        )
        return self._started(req, release)

    def _started(self, req: ApiRequest, release: Release) -> ReleaseReply:
        is_earlier = releases.is_undone(release) or release.number == req.given.get("to")
        if req.given["dry_run"] or is_earlier:
            req.resp.status = 200
        else:
            req.resp.set_header("Location", path_of(release.app, "releases", release.name))
        return releases_shown(self._service, req, release.app, [release])[0]
