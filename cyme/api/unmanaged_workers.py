"""Workers that use a broker of the cluster and that Cyme does not manage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import msgspec

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply


class UnmanagedTaskReply(msgspec.Struct, frozen=True, kw_only=True):
    """A task that an unmanaged worker runs."""

    uuid: str
    name: str
    began_at: datetime | None


class UnmanagedWorkerReply(msgspec.Struct, frozen=True, kw_only=True):
    """A worker that no branch has started; it is ``running``, ``silent`` or ``gone``.

    ``apps`` are those whose queues it consumes from, and ``missing_tasks`` their tasks that it has
    not registered. ``failures`` counts its failed tasks by exception class; ``discarded`` of them
    are messages that it could not run. ``problems`` has all that is wrong, in sentences. It
    runs ``busy`` tasks, and ``running`` has the oldest eight. ``is_watched`` is true under
    ``cyme watch``.
    """

    node: str
    broker: str
    state: str
    seen_at: datetime
    queues: Sequence[str]
    apps: Sequence[str]
    slots: int | None
    pid: int | None
    uptime_s: float | None
    taken: int | None
    sends_events: bool | None
    missing_tasks: Sequence[str]
    failures: Mapping[str, int]
    discarded: int
    problems: Sequence[str]
    is_watched: bool
    busy: int | None
    running: Sequence[UnmanagedTaskReply]


class UnmanagedWorkersResource(Resource):
    @operation("List the workers that Cyme does not manage", "GET /cluster/unmanaged-workers")
    def list_unmanaged(self, req: ApiRequest) -> Sequence[UnmanagedWorkerReply]:
        """Ask every broker for its workers, and list those that no branch has started."""
        found = self._service.unmanaged_workers.list()
        return [reply(UnmanagedWorkerReply, each) for each in found]
