"""Scaling by waiting time: the policy of an app, and the number of workers that it needs."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Annotated

from msgspec import Meta, Struct

from cyme.api.conditions import CONDITIONS, tag_of
from cyme.api.inputs import Concurrency, Text, Texts, Until, moment_ahead, whole
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.replies import Figures, Ok, cooperatively, reply
from cyme.errors import BrokerUnavailable, NotFound
from cyme.models.records import Policy
from cyme.models.scaling import WORKERS_MAX, Scaling
from cyme.text.durations import seconds_in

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


class ScalingParameters(Struct, kw_only=True):
    """The longest waiting time, and the limits of the number of workers, optionally for a time."""

    wait_under: Span | None = None
    min: Annotated[int, whole(0, WORKERS_MAX)] | None = None
    max: Annotated[int, whole(1, WORKERS_MAX)] | None = None
    max_concurrency: Concurrency | None = None
    calm: Span | None = None
    until: Until | None = None


class PoliciesParameters(Struct, kw_only=True):
    """The apps whose policies are listed; all by default."""

    app: Texts | None = None


class WantedParameters(Struct, kw_only=True):
    """The queue whose workers are counted, and the waiting time for an app without a policy."""

    queue: Text | None = None
    wait_under: Span | None = None


class BoundsReply(Struct, frozen=True, kw_only=True, rename={v: k for k, v in _FIELDS.items()}):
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
    updated_at: datetime


class GroupReply(Figures, frozen=True, kw_only=True):
    """The workers that consume from the same queues.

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


class WantedReply(Struct, frozen=True, kw_only=True):
    """How many workers an app has, and how many it should have.

    ``obstacles`` explain why the waiting time is over its bound. ``branch`` measured it.
    """

    app: str
    wanted: int
    workers: int
    waiting: int
    obstacles: Sequence[str]
    groups: Sequence[GroupReply]
    branch: str
    as_of: datetime


class ScalingResource(Resource):
    @operation(
        "List the scaling policies of all apps", "GET /cluster/scaling", takes=PoliciesParameters
    )
    def list_scaling(self, req: ApiRequest) -> Sequence[ScalingReply]:
        apps = req.given.get("app") or self._service.apps.names()
        found = map(self._service.scaling.find, cooperatively(apps))
        return [_scaling_reply(*each) for each in found if each is not None]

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
        changes = {_FIELDS.get(name, name): value for name, value in req.given.items()}
        until = moment_ahead(changes.pop("until", None), service.parts.clock.wall())
        put = partial(service.scaling.put, app, changes, until=until)
        self._write(req, put, app, "scaling", find=lambda: service.scaling.get(app)[0])
        return self._tagged(req, app)

    @operation("End the scaling of an app", "DELETE /{app}/scaling", headers=CONDITIONS)
    def delete_scaling(self, req: ApiRequest, app: str) -> Ok:
        """Delete the policy. The instances that the scaler added stay, as ordinary instances."""
        scaling = self._service.scaling
        delete = partial(scaling.delete, app)
        self._write(req, delete, app, "scaling", find=lambda: scaling.get(app)[0])
        return Ok()

    @operation("Show how many workers an app needs", "GET /{app}/wanted", takes=WantedParameters)
    def show_wanted(self, req: ApiRequest, app: str) -> WantedReply:
        """Return the workers that the app should have. It needs no policy for that."""
        queue = req.given.get("queue")
        if queue is not None:
            self._service.applications.insist_on(self._service.find.app(app), CALL_TIMEOUT_S)
            self._service.find.queue(app, queue)
        status = self._service.scaler.status(
            app, wait_under_s=req.given.get("wait_under"), queue=queue, timeout_s=CALL_TIMEOUT_S
        )
        if status.is_blind:  # a zero would make an autoscaler remove all workers
            raise BrokerUnavailable(f"The app {app!r} cannot be scaled: {status.obstacle}")
        groups = [each for each in status.groups if queue is None or queue in each.queues]
        if queue is not None and not groups:
            raise NotFound(f"No instance of the app {app!r} consumes from the queue {queue!r}.")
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
        )

    def _tagged(self, req: ApiRequest, app: str) -> ScalingReply:
        record, scaling = self._service.scaling.get(app)
        req.resp.set_header("ETag", tag_of(record))
        return _scaling_reply(record, scaling)


def _scaling_reply(record: Policy, scaling: Scaling) -> ScalingReply:
    names = BoundsReply.__struct_fields__
    standing = None
    if scaling.temporary and scaling.standing:
        standing = BoundsReply(**{name: getattr(scaling.standing, name) for name in names})
    return ScalingReply(
        **{name: getattr(scaling.bounds, name) for name in names},
        app=record.app,
        until=None if scaling.until is None else datetime.fromtimestamp(scaling.until, UTC),
        standing=standing,
        updated_at=datetime.fromtimestamp(record.updated_at, UTC),
    )
