"""Workers that use a broker of the cluster and that Cyme does not manage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated, Any

import msgspec

from cyme.api.inputs import Text, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.task_actions import Seconds
from cyme.api.workers import stats_shown
from cyme.base.text.masking import harmless_options, masked_settings
from cyme.models.access import Clearance
from cyme.models.worker_spec import CONCURRENCY_MAX
from cyme.watching.watch.rules import COMMANDS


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


class UnmanagedWorkersResource(Resource):
    @operation("List the workers that Cyme does not manage", "GET /cluster/unmanaged-workers")
    def list_unmanaged(self, req: ApiRequest) -> Sequence[UnmanagedWorkerReply]:
        """Ask every broker for its workers, and list those that no branch has started."""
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
