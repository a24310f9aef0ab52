"""Instances: Celery workers under management."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from cyme.api import inputs
from cyme.api.conditions import CONDITIONS, preferred_wait_s, tag_of
from cyme.api.inputs import (
    Concurrency,
    Delay,
    DeletionParameters,
    Name,
    Until,
    WorkerListParameters,
    moment_ahead,
)
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, accepted, operation
from cyme.api.replies import Ok, created, ok_with, path_of, reply
from cyme.api.streaming.frames import EventReply
from cyme.api.workers import InstanceReply, instance_changes, instance_reply, stats_shown
from cyme.base.greenlets.cooperation import cooperatively
from cyme.controller.results import FreshStatus, Written
from cyme.errors import InvalidRequest
from cyme.models.pools import pool_named
from cyme.models.records import Instance

#: Timeout of a move, which waits for a worker to start on another branch, in seconds.
MOVE_TIMEOUT_S = 125.0

IDEMPOTENCY_KEY_CHARS_MAX = 255

_PREFER = {
    "Prefer": "With wait=N the branch answers once the worker runs, or after N seconds. With "
    "respond-async it answers at once."
}

_ONE = "/{app}/instances/{name}"


class InstanceParameters(inputs.InstanceParameters, kw_only=True):  # type: ignore[misc, call-arg]
    """The parameters of an instance. After ``until``, it finishes its tasks and is deleted."""

    until: Until | None = None


class NewInstanceParameters(InstanceParameters, kw_only=True):  # type: ignore[call-arg]
    """The parameters of an instance, and its name. The default name is a UUID."""

    name: Name | None = None


class StopParameters(msgspec.Struct, kw_only=True):
    """The time limit for the tasks of a stopping worker; None keeps the configured limit."""

    stop_timeout: Delay | None = None


class TimedStopParameters(StopParameters, kw_only=True):
    """The time limit of a stop, and when the instance starts again; None for never."""

    until: Until | None = None


class AutoscaleParameters(msgspec.Struct, kw_only=True):
    """The limits of an instance's concurrency."""

    max: Concurrency | None = None
    min: Concurrency | None = None


class MoveParameters(msgspec.Struct, kw_only=True):
    """The branch that an instance moves to; by default any suitable one."""

    branch: Name | None = None


class Limits(msgspec.Struct, frozen=True):
    """The limits of an instance's concurrency."""

    max: int
    min: int


class InstancesResource(Resource):
    @operation(
        "List the instances of an app, or of all apps",
        "GET /{app}/instances",
        "GET /instances",
        takes=WorkerListParameters,
    )
    def list_instances(
        self, req: ApiRequest, app: str | None = None
    ) -> Sequence[str | InstanceReply]:
        service = self._service
        if not req.given["details"]:
            return service.instances.names(app)
        return [
            self._shown(req, each, service.statuses.of(each))
            for each in cooperatively(service.instances.all(app))
        ]

    @operation("Show an instance", f"GET {_ONE}", "GET /instances/{name}")
    def show_instance(self, req: ApiRequest, name: str, app: str | None = None) -> InstanceReply:
        return self._tagged(req, self._service.find.instance(name, app))

    @operation(
        "Create an instance",
        "PUT /{app}/instances[/!]",
        takes=NewInstanceParameters,
        statuses=(200, 201),
        headers={
            "Idempotency-Key": "With the same key, a retry returns the instance that the first "
            "attempt created.",
            **_PREFER,
        },
    )
    def create_instance(self, req: ApiRequest, app: str) -> InstanceReply:
        given = dict(req.given)
        return self._put(req, app, given.pop("name", None), given)

    @operation(
        "Create or change an instance",
        "PUT /{app}/instances[/!]/{name}",
        "PUT /instances[/!]/{name}",
        takes=InstanceParameters,
        statuses=(200, 201),
        headers=CONDITIONS | _PREFER,
    )
    def put_instance(self, req: ApiRequest, name: str, app: str | None = None) -> InstanceReply:
        """Create or change an instance; without an app it must exist."""
        home = app or self._service.find.instance(name).app
        return self._put(req, home, name, req.given)

    @operation(
        "Delete an instance",
        "DELETE /{app}/instances[/!]/{name}",
        "DELETE /instances[/!]/{name}",
        takes=DeletionParameters,
        headers=CONDITIONS,
    )
    def delete_instance(self, req: ApiRequest, name: str, app: str | None = None) -> Ok:
        """Delete an instance; its worker finishes its tasks and ends."""
        find = partial(self._service.find.instance, name, app)
        home = app or find().app
        tasks = None if req.is_async else self._service.workers.running_tasks(name, app)
        delete = partial(self._service.instances.delete, name, app, force=req.given["force"])
        self._write(req, delete, home, "instances", name, find=find)
        return ok_with(tasks)

    @operation("Show the statistics of the worker of an instance", f"GET {_ONE}/stats")
    def show_stats(self, req: ApiRequest, app: str, name: str) -> Mapping[str, Any]:
        """Show the output of ``celery inspect stats`` for an instance's worker."""
        stats = self._service.workers.stats(app, name, timeout_s=CALL_TIMEOUT_S)
        return stats_shown(stats, req.caller.clearance)

    @operation("Show the concurrency limits of an instance", f"GET {_ONE}/autoscale")
    def show_limits(self, req: ApiRequest, app: str, name: str) -> Limits:
        return Limits(*self._service.workers.autoscale(app, name))

    @operation(
        "Set the concurrency limits of an instance",
        "PUT /{app}/instances[/!]/{name}/autoscale",
        takes=AutoscaleParameters,
    )
    def set_limits(self, req: ApiRequest, app: str, name: str) -> Limits:
        maximum = req.given.get("max")
        minimum = req.given.get("min")
        if maximum is None and minimum is None:
            raise InvalidRequest("Give max, min or both.")
        service = self._service
        limit = partial(service.workers.set_autoscale, app, name, maximum=maximum, minimum=minimum)

        def check() -> None:
            pool = pool_named(service.find.effective(service.find.instance(name, app)).pool)
            least = maximum if minimum is None and not pool.can_autoscale else minimum
            limits = {"max_concurrency": maximum, "min_concurrency": least}
            changes = {key: value for key, value in limits.items() if value is not None}
            service.dry_run(req.caller).put_instance(app, name, changes, branch=None)

        self._write(req, limit, app, "instances", name, check=check)
        return Limits(*service.workers.autoscale(app, name))

    @operation("Restart the worker of an instance", f"PUT {_ONE}/restart", takes=StopParameters)
    def restart(self, req: ApiRequest, app: str, name: str) -> Ok:
        """Restart an instance's worker gracefully, and reset its count of failures."""
        tasks = self._service.workers.running_tasks(name, app)
        note = self._service.hosting.restarts.note_of_restart(
            self._service.find.instance(name, app)
        )
        self._service.instances.restart(name, app, **req.call)
        self._limit_stop(req, name, app)
        return ok_with(tasks, note)

    @operation(
        "Stop an instance",
        f"PUT {_ONE}/stop",
        "PUT /instances/{name}/stop",
        takes=TimedStopParameters,
    )
    def stop(self, req: ApiRequest, name: str, app: str | None = None) -> Ok:
        """Stop an instance until it is enabled again; its worker finishes its tasks first.

        With ``stop_timeout``, this also applies to a deleted instance whose worker still finishes
        tasks.
        """
        if (
            req.given.get("stop_timeout") is not None
            and name not in self._service.instances.names()
        ):
            self._limit_stop(req, name, app)
            return Ok()
        tasks = self._service.workers.running_tasks(name, app)
        until = moment_ahead(req.given.get("until"), self._service.parts.clock.wall())
        written = self._service.instances.put(
            self._service.find.instance(name, app).app, name, {"is_enabled": False}, **req.call
        )
        self._service.scaling.stop_until(written.record, until, **req.call)
        self._limit_stop(req, name, app)
        return ok_with(tasks)

    @operation("List the events of an instance", f"GET {_ONE}/events")
    def show_events(self, req: ApiRequest, app: str, name: str) -> Sequence[EventReply]:
        """Show an instance's history, the oldest event first."""
        events = self._service.events.history(app, name, timeout_s=CALL_TIMEOUT_S)
        return [reply(EventReply, event) for event in events]

    @operation(
        "Move an instance to another branch",
        "PUT /{app}/instances[/!]/{name}/move",
        takes=MoveParameters,
    )
    def move(self, req: ApiRequest, app: str, name: str) -> InstanceReply:
        """Move an instance: its worker runs there before it stops here, unless it is stop-first."""
        self._service.find.instance(name, app)
        move = partial(self._service.hosting.moves.move, name, app, branch=req.given.get("branch"))
        moved = self._write(req, move, app, "instances", name, timeout_s=MOVE_TIMEOUT_S)
        return self._tagged(req, moved.record)

    def _limit_stop(self, req: ApiRequest, name: str, app: str | None) -> None:
        within_s = req.given.get("stop_timeout")
        if within_s is not None:
            self._service.workers.limit_stop(name, app, within_s=within_s, **req.call)

    def _put(
        self, req: ApiRequest, app: str, name: str | None, given: Mapping[str, Any]
    ) -> InstanceReply:
        service = self._service
        changes = instance_changes(service, app, name, given)
        service.watching.check_can_consume(app, changes)
        branch = changes.pop("branch", None)
        pinned = bool(changes.pop("pinned")) if "pinned" in changes else None
        wait_s = preferred_wait_s(req)
        put: Callable[..., Written[Instance]] = partial(
            service.instances.put, app, branch=branch, pinned=pinned
        )
        if "until" in changes:
            until = moment_ahead(changes.pop("until"), service.parts.clock.wall())
            put = partial(service.scaling.put_until, until, put)
        key = _idempotency_key(req) if name is None else None
        if key is not None:
            # Only the controller derives a name from a key, so this write is never deferred.
            written = put(None, changes, idempotency_key=key, **req.call)
            path = (app, "instances", written.record.name)
            if req.is_async:
                raise accepted(*path)
            if written.created:
                created(req.resp, path_of(*path))
        else:
            find = partial(service.find.instance, name, app) if name else None
            name = name or str(uuid.uuid4())
            written = self._write(
                req,
                partial(put, name, changes),
                app,
                "instances",
                name,
                find=find,
                check=lambda: service.dry_run(req.caller).put_instance(
                    app, name, changes, branch=branch
                ),
            )
        if wait_s is None:
            return self._tagged(req, written.record)
        req.resp.set_header("Preference-Applied", f"wait={wait_s:g}")
        status = service.statuses.wait_until_running(written.record, wait_s)
        return self._tagged(req, written.record, status)

    def _tagged(
        self, req: ApiRequest, instance: Instance, status: FreshStatus | None = None
    ) -> InstanceReply:
        """Return an instance's reply, and set its ``ETag`` and the ``Age`` of its status."""
        status = status or self._service.statuses.of(instance)
        req.resp.set_header("ETag", tag_of(instance))
        if status.age_s is not None:
            req.resp.set_header("Age", str(int(status.age_s)))
        return self._shown(req, instance, status)

    def _shown(self, req: ApiRequest, instance: Instance, status: FreshStatus) -> InstanceReply:
        spec = self._service.find.effective(instance)
        mark = self._service.scaling.mark(instance)
        return instance_reply(instance, spec, status, mark, req.clearance)


def _idempotency_key(req: ApiRequest) -> str | None:
    key: str | None = req.env.get("HTTP_IDEMPOTENCY_KEY")
    if key is not None and not 1 <= len(key) <= IDEMPOTENCY_KEY_CHARS_MAX:
        raise InvalidRequest.of(
            "Idempotency-Key", f"must have 1 to {IDEMPOTENCY_KEY_CHARS_MAX} characters"
        )
    return key
