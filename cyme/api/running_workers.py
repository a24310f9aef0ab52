"""The running workers and their groups, whoever has started them."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import Name
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, reply
from cyme.api.unmanaged_workers import UnmanagedWorkerReply
from cyme.watching.workers.use_cases import GroupReport


class WorkerFilter(msgspec.Struct, kw_only=True):
    """The app whose workers or groups are listed; by default all."""

    app: Name | None = None


class RunningWorkerReply(UnmanagedWorkerReply, frozen=True, kw_only=True):
    """A worker; it is ``running``, ``silent`` or ``gone``.

    Several workers may have one ``node``, and ``id`` tells those of a broker apart.
    It runs for an ``instance`` on a ``branch``, or both are null and something else has started
    it. ``app``, ``group``, ``release`` and ``pool`` are empty if they are not known. ``abilities``
    names what Cyme can do with it: ``limits``, ``retries``, ``stacks``, ``commands``, ``logs`` and
    ``restarts``. It runs ``busy`` tasks, and ``running`` has the oldest eight; for an instance,
    the vitals have these. ``problems`` has all that is wrong, in sentences. A worker without an
    instance has begun ``taken`` tasks, of which ``failed`` failed while Cyme listened. Another
    ``failed_earlier`` failed on the workers that had its name before. It reports its machine's
    ``load``. It is ``gone`` once it announces its shutdown, and may still run ``unfinished`` tasks.
    The other fields mean the same as in ``GET /cluster/unmanaged-workers``.
    """

    release: str
    pool: str
    abilities: Sequence[str]
    instance: str | None
    branch: str | None
    celery: str
    began_at: datetime | None
    failed: int
    id: str
    failed_earlier: int
    unfinished: int


class WorkerGroupReply(msgspec.Struct, frozen=True, kw_only=True):
    """The workers of an app that do the same job. ``workers`` has their node names.

    Its newest worker gives it its ``queues``, ``pool``, ``release`` and ``slots``, which are those
    of one worker. A group without workers keeps those, and its ``last_workers``. Its last worker
    was seen at ``seen_at``. That is up to an hour too early if no watch ran when the worker ended.
    """

    name: str
    app: str
    queues: Sequence[str]
    pool: str
    slots: int | None
    release: str
    workers: Sequence[str]
    last_workers: Sequence[str]
    seen_at: datetime


class RunningWorkersResource(Resource):
    @operation("List the workers", "GET /cluster/workers", takes=WorkerFilter)
    def list_workers(self, req: ApiRequest) -> Sequence[RunningWorkerReply]:
        """List the workers of instances, and those that something else has started."""
        app = req.given.get("app")
        workers = self._service.running_workers
        found = workers.all() if app is None else workers.of_app(app)
        return [reply(RunningWorkerReply, each) for each in found]

    @operation("List the groups of workers", "GET /cluster/groups", takes=WorkerFilter)
    def list_groups(self, req: ApiRequest) -> Sequence[WorkerGroupReply]:
        """List the groups, also those that are scaled to zero."""
        reports = self._service.running_workers.groups(req.given.get("app"))
        return [_group_reply(each) for each in reports]

    @operation("Forget a group", "DELETE /{app}/groups/{name}")
    def delete_group(self, req: ApiRequest, app: str, name: str) -> Ok:
        """Forget a group that has no worker. Its queues stay."""
        self._service.groups.forget(app, name, caller=req.caller)
        return Ok()


def _group_reply(report: GroupReport) -> WorkerGroupReply:
    nodes = [each.node for each in report.workers]
    return reply(WorkerGroupReply, report.group, app=report.app, workers=nodes)
