"""The tasks that wait in queues and at workers: those of one queue, and those of a search."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated

from msgspec import Struct

from cyme.api.history.task_filters import task_filter, with_arguments
from cyme.api.inputs import Text, Texts, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.models.access import Role
from cyme.values import replace
from cyme.watching.listing.filters import LIMIT_MAX

#: Maximum number of waiting tasks in one list.
WAITING_MAX = 100


class WaitingParameters(Struct, kw_only=True):
    """How many tasks are listed."""

    limit: Annotated[int, whole(1, WAITING_MAX)] = 20


class WaitingTaskReply(Struct, frozen=True, kw_only=True):
    """A task that waits in a queue; ``uuid`` is empty for a message that cannot be read."""

    uuid: str
    name: str
    sent_at: datetime | None
    eta: datetime | None
    expires: datetime | None
    retries: int
    args: str | None
    kwargs: str | None


class QueueTaskReply(Struct, frozen=True, kw_only=True):
    """An unfinished task. Its ``stage`` is one of the fields of ``counts``.

    ``uuid`` is empty for a message that cannot be read. A task with ``is_cancelled`` keeps its
    place until a worker discards it.
    """

    uuid: str
    name: str
    stage: str
    worker: str | None
    sent_at: datetime | None
    eta: datetime | None
    runs_s: float | None
    retries: int
    args: str | None
    kwargs: str | None
    is_cancelled: bool


class StageCountsReply(Struct, frozen=True, kw_only=True):
    """The number of all tasks at each stage; null if it is not known.

    Workers have the ``running`` and ``reserved`` tasks, and keep the ``scheduled`` ones until their
    ETA. ``queued`` tasks are in the queue. The others wait for a limit, or their task is paused.
    """

    running: int | None
    reserved: int | None
    queued: int | None
    limited: int | None
    paused: int | None
    scheduled: int | None


class QueueContentsReply(Struct, frozen=True, kw_only=True):
    """The first tasks of each stage, and the number of all.

    With ``needs_peek``, the broker has tasks that only a peek lists. ``notes`` has the other
    reasons why tasks are missing.
    """

    tasks: Sequence[QueueTaskReply]
    counts: StageCountsReply
    needs_peek: bool
    notes: Sequence[str]


class WaitingSearchParameters(Struct, kw_only=True):
    """Filters for waiting tasks, as in the list of tasks. A task must match all of them."""

    app: Texts | None = None
    queue: Texts | None = None
    name: Texts | None = None
    q: Text | None = None
    limit: Annotated[int, whole(1, LIMIT_MAX)] = 50


class WaitingMatchReply(Struct, frozen=True, kw_only=True):
    """A task that has not started, with the beginning of its masked arguments.

    ``worker`` is null while it is at the broker.
    """

    uuid: str
    name: str
    queue: str | None
    worker: str | None
    args: str | None
    kwargs: str | None


class WaitingMatchesReply(Struct, frozen=True, kw_only=True):
    """The first ``tasks`` that match, and the ``count`` of all. Cancelled tasks are left out.

    ``notes`` say why matches may be missing. With ``needs_peek``, the broker has messages that
    only a POST reads. The search has covered the ``queues``, and the broker may have others.
    """

    tasks: Sequence[WaitingMatchReply]
    count: int
    needs_peek: bool
    notes: Sequence[str]
    queues: Sequence[str]


class WaitingTasksResource(Resource):
    @operation(
        "List the tasks that wait in a queue",
        "GET /{app}/queues/{name}/tasks",
        takes=WaitingParameters,
    )
    def list_waiting(self, req: ApiRequest, app: str, name: str) -> Sequence[WaitingTaskReply]:
        """List the first waiting tasks in order, without changing them.

        RabbitMQ cannot show a message without changing it, so the request is refused there.
        """
        app = QueueApps(self._service, req).of_declaration(app, name)
        count = req.given["limit"]
        tasks = self._service.queue_tasks.queued(app, name, count=count, caller=req.caller)
        return [reply(WaitingTaskReply, each) for each in tasks]

    @operation(
        "List the unfinished tasks of a queue",
        "GET /{app}/queues/{name}/contents",
        takes=WaitingParameters,
    )
    def show_contents(self, req: ApiRequest, app: str, name: str) -> QueueContentsReply:
        """List up to ``limit`` tasks of each stage. No message is changed."""
        return self._contents(req, app, name, may_take=False)

    @operation(
        "Peek at the messages of a queue",
        "POST /{app}/queues/{name}/peek",
        takes=WaitingParameters,
    )
    def peek(self, req: ApiRequest, app: str, name: str) -> QueueContentsReply:
        """List the same with the messages that RabbitMQ has. It marks them as redelivered."""
        return self._contents(req, app, name, may_take=True)

    @operation(
        "Search the waiting tasks",
        "GET /cluster/tasks/waiting",
        role=Role.SUPPORT,
        takes=WaitingSearchParameters,
    )
    def search(self, req: ApiRequest) -> WaitingMatchesReply:
        """Search the tasks in queues and at workers. That changes no message."""
        return self._matches(req, may_take=False)

    @operation(
        "Search the waiting tasks, and redeliver them",
        "POST /cluster/tasks/waiting",
        takes=WaitingSearchParameters,
    )
    def search_by_peek(self, req: ApiRequest) -> WaitingMatchesReply:
        """Also search the messages in RabbitMQ, which marks them as redelivered."""
        return self._matches(req, may_take=True)

    def _contents(
        self, req: ApiRequest, app: str, name: str, *, may_take: bool
    ) -> QueueContentsReply:
        app = QueueApps(self._service, req).of_workers(app, name)
        contents = self._service.queue_tasks.contents(
            app, name, count=req.given["limit"], may_take=may_take, caller=req.caller
        )
        return QueueContentsReply(
            tasks=[reply(QueueTaskReply, each) for each in contents.tasks],
            counts=StageCountsReply(**contents.counts),
            needs_peek=contents.needs_peek,
            notes=contents.notes,
        )

    def _matches(self, req: ApiRequest, *, may_take: bool) -> WaitingMatchesReply:
        service = self._service
        wanted = task_filter(req.given, service.events.now())
        apps = QueueApps(service, req).of_tasks(wanted.apps, wanted.queues)
        wanted = with_arguments(replace(wanted, apps=apps), req, service)
        found = service.waiting_search.search(wanted, may_take=may_take, caller=req.caller)
        return reply(WaitingMatchesReply, found)
