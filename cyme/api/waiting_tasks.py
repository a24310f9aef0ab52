"""The search of the tasks that wait, in queues and at workers."""

from __future__ import annotations

from collections.abc import Sequence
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
    only a POST reads.
    """

    tasks: Sequence[WaitingMatchReply]
    count: int
    needs_peek: bool
    notes: Sequence[str]


class WaitingTasksResource(Resource):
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
    def peek(self, req: ApiRequest) -> WaitingMatchesReply:
        """Also search the messages in RabbitMQ, which marks them as redelivered."""
        return self._matches(req, may_take=True)

    def _matches(self, req: ApiRequest, *, may_take: bool) -> WaitingMatchesReply:
        service = self._service
        wanted = task_filter(req.given, service.events.now())
        apps = QueueApps(service, req).of_tasks(wanted.apps, wanted.queues)
        wanted = with_arguments(replace(wanted, apps=apps), req, service)
        found = service.waiting_search.search(wanted, may_take=may_take, caller=req.caller)
        return reply(WaitingMatchesReply, found)
