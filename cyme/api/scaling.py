"""Scaling by waiting time: the policies of an app and its groups, and the workers that it needs."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Annotated, Any

from msgspec import Meta, Struct

from cyme.api.conditions import CONDITIONS, tag_of
from cyme.api.inputs import Concurrency, Flag, Text, Texts, Until, moment_ahead, whole
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.replies import Figures, Ok, reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.text.durations import seconds_in
from cyme.errors import BrokerUnavailable, InvalidRequest, NotFound
from cyme.models.groups import Queues, sorted_queues
from cyme.models.names import group_name
from cyme.models.parameters import QUEUES_PER_INSTANCE_MAX
from cyme.models.records import Policy
from cyme.models.scaling import (
    WORKERS_MAX,
    Bounds,
    GroupBounds,
    GroupScaling,
    Scaling,
)
from cyme.values import replace
from cyme.watching.scaling.rules.inputs import GroupReport

Span = Annotated[
    float,
    Meta(
        ge=1,
        le=86_400,
        description="a duration from 1 second to a day, in seconds or as 30s, 5m",
        extra={"read": seconds_in},
        extra_json_schema={"type": ["number", "string"]},
    ),
]

#: The fields of ``Bounds`` whose parameters have other names.
_FIELDS = {"wait_under": "wait_under_s", "calm": "calm_s"}
_PARAMETERS = {field: parameter for parameter, field in _FIELDS.items()}

_GROUP = "/{app}/scaling/queues/{queues}"


class ScalingParameters(Struct, kw_only=True):
    """The longest waiting time, and the limits of the number of workers, optionally for a time."""

    wait_under: Span | None = None
    min: Annotated[int, whole(0, WORKERS_MAX)] | None = None
    max: Annotated[int, whole(1, WORKERS_MAX)] | None = None
    max_concurrency: Concurrency | None = None
    calm: Span | None = None
    until: Until | None = None


class ScalingEndParameters(Struct, kw_only=True):
    """With ``keep_groups``, the groups that have their own policy continue to scale."""

    keep_groups: Flag = False


class PauseParameters(Struct, kw_only=True):
    """When the scaling resumes by itself; never by default."""

    until: Until | None = None


class PoliciesParameters(Struct, kw_only=True):
    """The apps whose policies are listed; all by default."""

    app: Texts | None = None


class WantedParameters(Struct, kw_only=True):
    """The queue or group whose workers count, and the waiting time for an app without a policy."""

    queue: Text | None = None
    wait_under: Span | None = None
    group: Text | None = None


class BoundsReply(Struct, frozen=True, kw_only=True, rename=_PARAMETERS):
    """The bounds of a scaling policy. Durations are in seconds."""

    wait_under_s: float
    min: int
    max: int
    max_concurrency: int | None
    calm_s: float


class ScalingReply(BoundsReply, frozen=True, kw_only=True):
    """The bounds that apply now. If they are temporary, ``standing`` applies after ``until``."""

    app: str
    until: datetime | None
    standing: BoundsReply | None
    is_paused: bool
    paused_until: datetime | None
    updated_at: datetime


class GroupBoundsReply(BoundsReply, frozen=True, kw_only=True):
    """The bounds of a group. ``own`` names those that it does not take from its app."""

    own: Sequence[str]


class GroupScalingReply(GroupBoundsReply, frozen=True, kw_only=True):
    """A scaling policy. If its bounds are temporary, ``standing`` applies after ``until``.

    Only the policy of a group has ``queues``. Its workers consume from exactly those.
    """

    app: str
    queues: Sequence[str]
    until: datetime | None
    standing: GroupBoundsReply | None
    is_paused: bool
    paused_until: datetime | None
    updated_at: datetime


class GroupReply(Figures, frozen=True, kw_only=True):
    """The load of one group of workers.

    ``needed`` is ``wanted`` without the policy's bounds and its calm time. ``wait_s`` is how long a
    task that is sent now will wait. ``arrival_rate`` is in tasks a second.
    """

    queues: Sequence[str]
    workers: int
    wanted: int
    needed: int
    slots: int
    waiting: int
    arrival_rate: float
    runtime_s: float | None
    wait_s: float | None
    obstacle: str
    name: str


class WantedReply(Struct, frozen=True, kw_only=True):
    """How many workers an app has, and how many it should have.

    ``obstacles`` explain why the waiting time is over its bound. ``branch`` measured it.
    ``is_outdated`` is always false.
    """

    app: str
    wanted: int
    workers: int
    waiting: int
    obstacles: Sequence[str]
    groups: Sequence[GroupReply]
    branch: str
    is_outdated: bool
    as_of: datetime


class ScalingResource(Resource):
    @operation(
        "List the scaling policies of all apps", "GET /cluster/scaling", takes=PoliciesParameters
    )
    def list_scaling(self, req: ApiRequest) -> Sequence[ScalingReply]:
        apps = req.given.get("app") or self._service.apps.names()
        scalings = map(self._service.scaling.find, cooperatively(apps))
        return [self._reply(*each) for each in scalings if each is not None]

    @operation("Show the scaling policy of an app", "GET /{app}/scaling")
    def show_scaling(self, req: ApiRequest, app: str) -> ScalingReply:
        return self._tagged(req, app)

    @operation(
        "Scale an app by waiting time",
        "PUT /{app}/scaling",
        takes=ScalingParameters,
        statuses=(200, 201),
        headers=CONDITIONS,
    )
    def put_scaling(self, req: ApiRequest, app: str) -> ScalingReply:
        """Set or change the policy. A parameter that is left out keeps its value."""
        service = self._service
        changes, until = self._changes(req)
        put = partial(service.scaling.put, app, changes, until=until)
        self._write(req, put, app, "scaling", find=lambda: service.scaling.get(app)[0])
        return self._tagged(req, app)

    @operation(
        "End the scaling of an app",
        "DELETE /{app}/scaling",
        takes=ScalingEndParameters,
        headers=CONDITIONS,
    )
    def delete_scaling(self, req: ApiRequest, app: str) -> Ok:
        """Delete the policies of the app and its groups. Added instances become ordinary ones."""
        scaling = self._service.scaling
        delete = partial(scaling.delete, app, keeps_groups=req.given["keep_groups"])
        self._write(req, delete, app, "scaling", find=lambda: scaling.get(app)[0])
        return Ok()

    @operation("Pause the scaling of an app", "POST /{app}/scaling/pause", takes=PauseParameters)
    def pause_scaling(self, req: ApiRequest, app: str) -> Ok:
        """Keep the policies, retire the instances that the scaler added, and add no others."""
        until = moment_ahead(req.given.get("until"), self._service.parts.clock.wall())
        self._service.scaling.pause(app, until=until, **req.call)
        return Ok()

    @operation("Resume the scaling of an app", "POST /{app}/scaling/resume")
    def resume_scaling(self, req: ApiRequest, app: str) -> Ok:
        self._service.scaling.resume(app, **req.call)
        return Ok()

    @operation(
        "List the scaling policies of the groups of all apps",
        "GET /cluster/scaling/queues",
        takes=PoliciesParameters,
    )
    def list_group_scaling(self, req: ApiRequest) -> Sequence[GroupScalingReply]:
        apps = req.given.get("app") or self._service.apps.names()
        groups_of_apps = map(self._service.scaling.groups, cooperatively(apps))
        return [self._group_reply(*each) for groups in groups_of_apps for each in groups]

    @operation("Show the scaling policy of a group", f"GET {_GROUP}")
    def show_group_scaling(self, req: ApiRequest, app: str, queues: str) -> GroupScalingReply:
        record, scaling = self._service.scaling.get_group(app, _group_in(queues))
        req.resp.set_header("ETag", tag_of(record))
        return self._group_reply(record, scaling)

    @operation(
        "Scale a group by waiting time",
        f"PUT {_GROUP}",
        takes=ScalingParameters,
        statuses=(200, 201),
        headers=CONDITIONS,
    )
    def put_group_scaling(self, req: ApiRequest, app: str, queues: str) -> GroupScalingReply:
        """Set the policy of the workers that consume from exactly some queues, given with commas.

        A parameter that is left out keeps its value, and an empty one takes that of the app.
        """
        scaling = self._service.scaling
        group = _group_in(queues)
        changes, until = self._changes(req)
        put = partial(scaling.put_group, app, group, changes, until=until)
        path = (app, "scaling", "queues", ",".join(group))
        self._write(req, put, *path, find=lambda: scaling.get_group(app, group)[0])
        record, written = scaling.get_group(app, group)
        req.resp.set_header("ETag", tag_of(record))
        return self._group_reply(record, written)

    @operation("Delete the scaling policy of a group", f"DELETE {_GROUP}", headers=CONDITIONS)
    def delete_group_scaling(self, req: ApiRequest, app: str, queues: str) -> Ok:
        """Leave the group to the app's policy. Without one, its instances become ordinary ones."""
        scaling = self._service.scaling
        group = _group_in(queues)
        delete = partial(scaling.delete_group, app, group)
        self._write(req, delete, app, "scaling", find=lambda: scaling.get_group(app, group)[0])
        return Ok()

    @operation("Show how many workers an app needs", "GET /{app}/wanted", takes=WantedParameters)
    def show_wanted(self, req: ApiRequest, app: str) -> WantedReply:
        """Return the workers that the app should have. It needs no policy for that."""
        queue = req.given.get("queue")
        group = req.given.get("group")
        if queue is not None:
            app = QueueApps(self._service, req).of_workers(app, queue)
            self._service.applications.insist_on(self._service.find.app(app), CALL_TIMEOUT_S)
            self._service.find.queue(app, queue)
        status = self._service.scaler.status(
            app,
            wait_under_s=req.given.get("wait_under"),
            queue=queue,
            group=group,
            timeout_s=CALL_TIMEOUT_S,
        )
        if status.is_blind:  # a zero would make an autoscaler remove all workers
            raise BrokerUnavailable(f"The app {app!r} cannot be scaled: {status.obstacle}")
        groups = [replace(each, name=group_name(each.queues, each.name)) for each in status.groups]
        if group is not None:
            groups = [_named(group, app, groups)]
        groups = [each for each in groups if queue is None or queue in each.queues]
        if queue is not None and not groups:
            who = "instance of the app" if group is None else f"worker of the group {group!r} of"
            raise NotFound(f"No {who} {app!r} consumes from the queue {queue!r}.")
        obstacles = (status.obstacle, *(each.obstacle for each in groups))
        return reply(
            WantedReply,
            status,
            app=app,
            wanted=sum(each.wanted for each in groups),
            workers=sum(each.workers for each in groups),
            waiting=sum(each.waiting for each in groups),
            obstacles=[each for each in obstacles if each],
            groups=groups,
            is_outdated=False,
        )

    def _tagged(self, req: ApiRequest, app: str) -> ScalingReply:
        record, scaling = self._service.scaling.get(app)
        req.resp.set_header("ETag", tag_of(record))
        return self._reply(record, scaling)

    def _changes(self, req: ApiRequest) -> tuple[dict[str, Any], float | None]:
        """Return the given fields of the bounds, and when they end."""
        changes = {_FIELDS.get(name, name): value for name, value in req.given.items()}
        return changes, moment_ahead(changes.pop("until", None), self._service.parts.clock.wall())

    def _reply(self, record: Policy, scaling: Scaling) -> ScalingReply:
        standing = scaling.temporary and scaling.standing
        return ScalingReply(
            **_members(scaling.bounds),
            **self._common(record, scaling.until),
            standing=BoundsReply(**_members(standing)) if standing else None,
        )

    def _group_reply(self, record: Policy, scaling: GroupScaling) -> GroupScalingReply:
        of_app = self._service.scaling.of_app(record.app)
        standing = None
        if scaling.until is not None and scaling.standing:
            then = of_app.at(scaling.until).bounds
            standing = GroupBoundsReply(**_group_members(scaling.standing, then))
        return GroupScalingReply(
            **_group_members(scaling.bounds or GroupBounds(), of_app.bounds),
            **self._common(record, scaling.until),
            queues=scaling.queues,
            standing=standing,
        )

    def _common(self, record: Policy, until: float | None) -> dict[str, Any]:
        pause = self._service.scaling.pause_of(record.app)
        return {
            "app": record.app,
            "until": _moment(until),
            "is_paused": pause is not None,
            "paused_until": _moment(pause.until if pause else None),
            "updated_at": _moment(record.updated_at),
        }


def _named(name: str, app: str, groups: Sequence[GroupReport]) -> GroupReport:
    for each in groups:
        if each.name == name:
            return each
    raise NotFound.of("group", name, f"'cyme get groups -a {app}' lists the groups.")


def _group_in(text: str) -> Queues:
    queues = sorted_queues(each.strip() for each in text.split(","))
    if "" in queues or len(queues) > QUEUES_PER_INSTANCE_MAX:
        raise InvalidRequest.of(
            "queues", f"must be 1 to {QUEUES_PER_INSTANCE_MAX} names, separated by commas"
        )
    return queues


def _members(bounds: Bounds | None) -> dict[str, Any]:
    return {name: getattr(bounds, name) for name in BoundsReply.__struct_fields__}


def _group_members(own: GroupBounds, of_app: Bounds | None) -> dict[str, Any]:
    names = [_PARAMETERS.get(each, each) for each in own.given]
    return {**_members(own.over(of_app)), "own": names}


def _moment(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC)
