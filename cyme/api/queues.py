"""Queues: their declarations, statistics, pauses and purges."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Annotated, Any

import msgspec

from cyme.api.conditions import CONDITIONS, send_tag, tag_of
from cyme.api.inputs import DeletionParameters, ListParameters, Name, QueueParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, Reply, reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.api.vitals import QueueVitalsReply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.errors import InvalidRequest
from cyme.models.application import Declaration
from cyme.models.records import Queue
from cyme.store.pauses import stored_pauses
from cyme.values import replace
from cyme.watching.watch.pauses import Switched

#: Timeout for a live query to a broker, in seconds.
STATS_TIMEOUT_S = 5.0


class NewQueueParameters(QueueParameters, kw_only=True):  # type: ignore[misc, call-arg]
    """A queue declaration, and its name."""

    name: Name


class NamedDeletionParameters(DeletionParameters, kw_only=True):
    """The queue to delete. Without ``name``, nothing is deleted."""

    name: Name | None = None


class PurgeParameters(msgspec.Struct, kw_only=True):
    """The number of messages that the caller expects in the queue."""

    expect: Annotated[
        int,
        msgspec.Meta(
            ge=0,
            le=2**53 - 1,
            description="a whole number, 0 or more: the number of messages that you expect",
        ),
    ]


class QueueReply(msgspec.Struct, frozen=True, kw_only=True):
    """A queue declaration. A null field has its default."""

    name: str
    exchange: str | None
    exchange_type: str | None
    routing_key: str | None
    options: Any


class ListedQueueReply(QueueReply, frozen=True, kw_only=True):
    """The declaration of a queue. Only a list that spans several apps has ``app``."""

    app: str


class Purged(msgspec.Struct, frozen=True):
    """How many tasks were removed, from the queue and from the lines of limits and pauses.

    ``limited`` is present if the lines could not be purged, and counts the tasks that stay there.
    It is null if their number is not known.
    """

    purged: int
    limited: int | msgspec.UnsetType | None = msgspec.UNSET


class ConsumersCancelled(Ok, frozen=True):
    """The reply to a stop, a restart, a pause or a deletion.

    ``warning`` names instances that now consume from their application's queues.
    ``ended_policies`` has the groups whose scaling policies were deleted with a queue.
    ``is_partial`` is true if a pause or a resume has missed workers, or if a deleted queue will
    come back. ``note`` explains that.
    """

    warning: str | msgspec.UnsetType = msgspec.UNSET
    ended_policies: Sequence[str] | msgspec.UnsetType = msgspec.UNSET
    is_partial: bool | msgspec.UnsetType = msgspec.UNSET


def queue_reply(kind: type[Reply], queue: Queue | Declaration) -> Reply:
    options = None if queue.options is None else msgspec.Raw(queue.options.encode())
    return reply(kind, queue, options=options)


class QueuesResource(Resource):
    @operation("List the queues of an app", "GET /{app}/queues", takes=ListParameters)
    def list_queues(self, req: ApiRequest, app: str) -> Sequence[str | ListedQueueReply]:
        if not req.given["details"]:
            return self._service.queues.names(app)
        return self._listed(app)

    @operation("List the queues of all apps", "GET /queues", takes=ListParameters)
    def list_all(self, req: ApiRequest) -> Sequence[ListedQueueReply]:
        """List the queues, always in full, because a name alone does not identify the app."""
        return self._listed(None)

    @operation("Show a queue", "GET /{app}/queues/{name}", statuses=(200, 304))
    def show_queue(self, req: ApiRequest, app: str, name: str) -> QueueReply:
        app = QueueApps(self._service, req).of_declaration(app, name)
        queue = self._service.queues.get(app, name)
        send_tag(req, req.resp, tag_of(queue))
        return queue_reply(QueueReply, queue)

    @operation(
        "Declare or change a queue",
        "PUT /{app}/queues[/!]/{name}",
        takes=QueueParameters,
        statuses=(200, 201),
        headers=CONDITIONS,
    )
    def put_queue(self, req: ApiRequest, app: str, name: str) -> QueueReply:
        return self._put(req, app, name, req.given)

    @operation(
        "Declare a queue by the name in the parameters",
        "PUT /{app}/queues[/!]",
        takes=NewQueueParameters,
        statuses=(200, 201),
    )
    def put_named(self, req: ApiRequest, app: str) -> QueueReply:
        given = dict(req.given)
        return self._put(req, app, given.pop("name"), given)

    @operation(
        "Delete a queue",
        "DELETE /{app}/queues[/!]/{name}",
        takes=DeletionParameters,
        headers=CONDITIONS,
    )
    def delete_queue(self, req: ApiRequest, app: str, name: str) -> ConsumersCancelled:
        return self._delete(req, app, name)

    @operation(
        "Delete a queue by the name in the parameters",
        "DELETE /{app}/queues[/!]",
        takes=NamedDeletionParameters,
    )
    def delete_named(self, req: ApiRequest, app: str) -> ConsumersCancelled:
        """Delete one queue of an app; never all of them."""
        name = req.given.get("name")
        if name is None:
            raise InvalidRequest.of(
                "name",
                "is missing, so nothing was deleted; call "
                f"DELETE /{app}/queues/<queue>/ or DELETE /{app}/queues/?name=<queue>",
            )
        return self._delete(req, app, name)

    @operation("Show the statistics of a queue", "GET /{app}/queues/{name}/stats")
    def show_stats(self, req: ApiRequest, app: str, name: str) -> QueueVitalsReply:
        """Ask the broker for the current figures of a queue."""
        app = QueueApps(self._service, req).of_workers(app, name)
        vitals = self._service.vitals.queue(app, name, timeout_s=STATS_TIMEOUT_S)
        in_lines = partial(self._service.purges.in_lines, timeout_s=STATS_TIMEOUT_S)
        limited = 0 if vitals.error else in_lines(app, name)
        return replace(reply(QueueVitalsReply, vitals), limited=_unless_zero(limited))

    @operation(
        "Remove all messages that wait in a queue",
        "PUT /{app}/queues/{name}/purge",
        takes=PurgeParameters,
    )
    def purge_queue(self, req: ApiRequest, app: str, name: str) -> Purged:
        """Purge a queue and its lines, unless they have many more tasks than the caller expects."""
        app = QueueApps(self._service, req).of_declaration(app, name)
        done = self._service.purges.purge(app, name, expect=req.given["expect"], **req.call)
        return Purged(done.purged, _unless_zero(done.left))

    @operation("Pause a queue", "POST /{app}/queues/{name}/pause")
    def pause_queue(self, req: ApiRequest, app: str, name: str) -> ConsumersCancelled:
        """Pause a queue. ``note`` names the workers that only a running watch keeps from it."""
        app = QueueApps(self._service, req).of_workers(app, name)
        return _switched(self._service.queue_pauses.pause(app, name, **req.call))

    @operation("Resume a paused queue", "POST /{app}/queues/{name}/resume")
    def resume_queue(self, req: ApiRequest, app: str, name: str) -> ConsumersCancelled:
        own = stored_pauses(self._service.parts.records, app).get(name)
        if own is None or not own.is_paused:
            app = QueueApps(self._service, req).of_workers(app, name)
        return _switched(self._service.queue_pauses.resume(app, name, **req.call))

    def _listed(self, app: str | None) -> Sequence[ListedQueueReply]:
        queues = self._service.queues.all(app)
        return [queue_reply(ListedQueueReply, each) for each in cooperatively(queues)]

    def _put(self, req: ApiRequest, app: str, name: str, given: Mapping[str, Any]) -> QueueReply:
        declared = declaration(given)

        def check() -> None:
            self._service.find.app(app)
            self._service.dry_run(req.caller).put_queue(app, name, declared)

        written = self._write(
            req,
            partial(self._service.queues.put, app, name, **declared),
            *(app, "queues", name),
            find=partial(self._service.queues.explicit, app, name),
            check=check,
        )
        send_tag(req, req.resp, tag_of(written.record))
        return queue_reply(QueueReply, written.record)

    def _delete(self, req: ApiRequest, app: str, name: str) -> ConsumersCancelled:
        pauses = self._service.queue_pauses
        delete = partial(pauses.delete, app, name, force=req.given["force"])
        check = partial(pauses.check_deletion, app, name)
        find = partial(self._service.queues.get, app, name)
        done = self._write(req, delete, app, "queues", name, find=find, check=check)
        return ConsumersCancelled(
            note=done.note or msgspec.UNSET,
            is_partial=done.is_partial or msgspec.UNSET,
            warning=done.warning or msgspec.UNSET,
            ended_policies=done.groups or msgspec.UNSET,
        )


def declaration(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``QueueParameters`` as they are stored, the options as a JSON text."""
    if given.get("options") is None:
        return dict(given)
    try:
        return {**given, "options": msgspec.json.encode(given["options"]).decode()}
    except (ValueError, OverflowError, RecursionError) as exc:
        raise InvalidRequest.of("options", "has a value that is not valid in JSON") from exc


def _switched(done: Switched) -> ConsumersCancelled:
    return ConsumersCancelled(
        note=done.note or msgspec.UNSET, is_partial=done.is_partial or msgspec.UNSET
    )


def _unless_zero(count: int | None) -> int | msgspec.UnsetType | None:
    return msgspec.UNSET if count == 0 else count
