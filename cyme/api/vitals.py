"""The current vitals of branches, workers, queues and tasks. Unknown figures are null."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import msgspec

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, reply


class ProcessMemoryReply(msgspec.Struct, frozen=True):
    """The memory of one process, each shared page divided among its users (PSS)."""

    pid: int
    proportional_bytes: int


class InstanceVitalsReply(Figures, frozen=True, kw_only=True):
    """The resource usage of an instance's worker, and how busy it is.

    ``memory_bytes`` counts a shared page for each process, and ``used_bytes`` counts it once.
    """

    cpu: float | None
    memory_bytes: int | None
    used_bytes: int | None
    processes: int
    uptime_s: float | None
    slots: int | None
    busy: int | None
    earlier_workers: int
    proportional_bytes: int | None
    by_process: Sequence[ProcessMemoryReply]


class QueueVitalsReply(Figures, frozen=True, kw_only=True):
    """The waiting tasks of a queue, and its rates of incoming and outgoing tasks per second.

    ``waiting`` is the sum of ``depth``, the messages in the queue, and ``reserved``, the tasks that
    workers have taken but not started. ``age_s`` is the age of these figures. If the broker
    ``is_relayed``, the figures are those of one app, and ``consumers`` counts only its instances.
    On SQS, ``hidden`` counts the messages that are taken or delayed, and not yet deleted.
    ``rates_max`` has upper bounds of both rates, if the events do not name the queues of tasks.
    ``depth_doubt`` says why more messages than ``depth`` may wait. It is empty if none do.
    In a queue's ``stats``, ``limited`` counts its tasks in the lines of limits and pauses, if there
    are any. It is null if their number is not known.
    """

    app: str
    name: str
    broker: str
    waiting: int | None
    depth: int | None
    reserved: int | None
    consumers: int | None
    oldest_s: float | None
    in_rate: float | None
    out_rate: float | None
    age_s: float | None
    error: str
    is_relayed: bool
    hidden: int | None
    rates_max: tuple[float, float] | None
    depth_doubt: str
    limited: int | msgspec.UnsetType | None = msgspec.UNSET


class TaskTotalsReply(Figures, frozen=True, kw_only=True):
    """Recent tasks: rates per second, totals for ten minutes, and a series in ten-second steps.

    After a start, the totals cover only ``counted_s`` seconds. That is 0 if it is not known.
    """

    rate: float
    failure_rate: float
    succeeded: int
    failed: int
    retried: int
    series: Sequence[tuple[int, int, int]]
    counted_s: float


class BranchVitalsReply(Figures, frozen=True, kw_only=True):
    """The vitals of a branch. The memory is that of its own process, without its workers."""

    load: float
    hub_lag_s: float
    instances: int
    memory_bytes: int


class AlertReply(msgspec.Struct, frozen=True, kw_only=True):
    """An alert. ``holds`` is false once its finding has ended."""

    kind: str
    subject: str
    app: str | None
    reason: str
    since: datetime
    holds: bool
    is_muted: bool


class ClusterVitalsReply(msgspec.Struct, frozen=True, kw_only=True):
    """The vitals of the cluster, from the branches that answered within a second.

    ``tasks`` counts those of all apps, so it is null for the token of one app.
    """

    as_of: datetime
    instances: Mapping[str, InstanceVitalsReply]
    queues: Sequence[QueueVitalsReply]
    tasks: TaskTotalsReply | None
    branches: Mapping[str, BranchVitalsReply]
    alerts: Sequence[AlertReply]
    missing: Sequence[str]


class VitalsResource(Resource):
    @operation("Show the health of the cluster", "GET /cluster/vitals")
    def show_vitals(self, req: ApiRequest) -> ClusterVitalsReply:
        """Show the vitals. ``missing`` names the branches that did not answer within a second."""
        return reply(ClusterVitalsReply, self._service.vitals.cluster())
