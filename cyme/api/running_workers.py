"""The running workers and their groups, whoever has started them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated, Any

import msgspec

from cyme.api.inputs import Name, Text, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, reply
from cyme.api.task_actions import Seconds
from cyme.api.workers import stats_shown
from cyme.base.text.masking import harmless_options, masked_settings
from cyme.models.access import Clearance
from cyme.models.worker_spec import CONCURRENCY_MAX
from cyme.watching.watch.rules import COMMANDS
from cyme.watching.workers.use_cases import GroupReport


class WorkerFilter(msgspec.Struct, kw_only=True):
    """The app whose workers or groups are listed; by default all."""

    app: Name | None = None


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
    ``cyme watch``. ``load`` has the load averages of its machine. An attached worker has
    ``additions``, its ``CYME_APP`` as ``announced_app``, and an ``announced_release``.
    ``missing_additions`` are those that it has not installed. It belongs to ``app`` and ``group``,
    which are empty if they are not known.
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
    load: Sequence[float]
    announced_app: str
    additions: Sequence[str]
    announced_release: str
    missing_additions: Sequence[str]
    is_attached: bool
    app: str
    group: str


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


class TakenTaskReply(UnmanagedTaskReply, frozen=True, kw_only=True):
    """A task that a worker has taken and not ended, without its arguments."""

    eta: datetime | None
    queue: str
    is_acknowledged: bool
    pid: int | None


class WorkerDetailsReply(msgspec.Struct, frozen=True, kw_only=True):
    """A watched worker's answers to ``celery inspect``. ``registered`` has each task's limits.

    In ``conf``, a caller who may see no secrets gets only numbers and flags. Other callers get
    masks for the settings whose names suggest a secret, and for the passwords in URLs.
    """

    node: str
    stats: Mapping[str, Any]
    queues: Sequence[Mapping[str, Any]]
    registered: Mapping[str, Mapping[str, str]]
    active: Sequence[TakenTaskReply]
    reserved: Sequence[TakenTaskReply]
    scheduled: Sequence[TakenTaskReply]
    revoked: Sequence[str]
    conf: Mapping[str, Any]


class ControlParameters(msgspec.Struct, kw_only=True):
    """One of Celery's commands, and the parameters that it takes."""

    command: Annotated[str, msgspec.Meta(description=f"one of {', '.join(COMMANDS)}")]
    n: Annotated[int, whole(1, CONCURRENCY_MAX)] | None = None
    max: Annotated[int, whole(1, CONCURRENCY_MAX)] | None = None
    min: Annotated[int, whole(0, CONCURRENCY_MAX)] | None = None
    queue: Text | None = None
    task: Text | None = None
    rate: Text | None = None
    hard: Seconds | None = None
    soft: Seconds | None = None


class ControlReply(msgspec.Struct, frozen=True):
    """A worker's answer to a command."""

    node: str
    answer: str


class RunningWorkersResource(Resource):
    @operation("List the workers", "GET /cluster/workers", takes=WorkerFilter)
    def list_workers(self, req: ApiRequest) -> Sequence[RunningWorkerReply]:
        """List the workers of instances, and those that something else has started."""
        app = req.given.get("app")
        workers = self._service.running_workers
        found = workers.all() if app is None else workers.of_app(app)
        return [reply(RunningWorkerReply, each) for each in found]

    @operation("List the workers that Cyme does not manage", "GET /cluster/unmanaged-workers")
    def list_unmanaged(self, req: ApiRequest) -> Sequence[UnmanagedWorkerReply]:
        """List those of ``GET /cluster/workers`` that have no instance, with fewer fields."""
        workers = self._service.running_workers.unsupervised()
        return [reply(UnmanagedWorkerReply, each) for each in workers]

    @operation("Show the details of a watched worker", "GET /cluster/unmanaged-workers/{node}")
    def show_watched(self, req: ApiRequest, node: str) -> WorkerDetailsReply:
        details = self._service.watched_workers.details(node)
        sees_texts = req.clearance is Clearance.ALL
        return reply(
            WorkerDetailsReply,
            details,
            stats=stats_shown(details.stats, req.clearance),
            conf=masked_settings(details.conf if sees_texts else harmless_options(details.conf)),
        )

    @operation(
        "Send a command to a watched worker",
        "POST /cluster/unmanaged-workers/{node}/control",
        takes=ControlParameters,
    )
    def control_watched(self, req: ApiRequest, node: str) -> ControlReply:
        """Send one of Celery's commands. Its effect lasts until the worker restarts."""
        given = dict(req.given)
        workers = self._service.watched_workers
        command = given.pop("command")
        return ControlReply(node, workers.control(node, command, given, caller=req.caller))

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
