"""The figures of branches, instances, queues and tasks: plain values that branches exchange.

An unknown value is None, never 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct, field, structs

from cyme.errors import FailureKind
from cyme.models.alerts import Alert
from cyme.models.branches import BranchVitals
from cyme.models.workers import EarlierWorker
from cyme.values import replace

#: The memory of this many processes of a worker is listed; all are counted.
LISTED_PROCESSES_MAX = 64


class ProcessMemory(Struct, frozen=True):
    """The memory of one process, each shared page divided among its users (PSS)."""

    pid: int
    proportional_bytes: int


class InstanceVitals(Struct, frozen=True, kw_only=True):
    """The resource usage of an instance's worker, and how busy it is.

    Attributes:
        cpu: The recent CPU usage of all its processes together; 1.0 is one whole processor. None
            until it was sampled twice.
        memory_bytes: The resident memory of all its processes together. Shared memory, as in a
            prefork pool, counts once for each process. None until it was read.
        earlier_workers: How many earlier workers still finish their tasks. Their memory and their
            processes are included.
        proportional_bytes: The memory of the present worker with shared pages counted once (PSS).
            None until it was measured.
        by_process: The same for each of its processes, the main one first.
        keeper: A clause that names the task which keeps most of its memory; empty if none does.
    """

    name: str
    cpu: float | None = None
    memory_bytes: int | None = None
    processes: int = 0
    uptime_s: float | None = None
    slots: int | None = None
    busy: int | None = None
    earlier_workers: int = 0
    proportional_bytes: int | None = None
    by_process: tuple[ProcessMemory, ...] = ()
    keeper: str = ""


class InstanceUsage(InstanceVitals, frozen=True, kw_only=True):
    """Vitals with a figure that the asked branch derives, so that no message has to carry it.

    Attributes:
        used_bytes: ``proportional_bytes``, plus the resident memory of its earlier workers.
    """

    used_bytes: int | None = None

    @classmethod
    def of(cls, vitals: InstanceVitals) -> InstanceUsage:
        return cls(**structs.asdict(vitals), used_bytes=vitals.proportional_bytes)


def with_earlier_workers(
    instances: Iterable[InstanceVitals], earlier: Iterable[EarlierWorker]
) -> dict[str, InstanceUsage]:
    """Return the vitals of instances by name, including the usage of their earlier workers."""
    vitals_by_name = {each.name: InstanceUsage.of(each) for each in instances}
    for worker in earlier:
        if (vitals := vitals_by_name.get(worker.instance)) is not None:  # it may have been deleted
            vitals_by_name[worker.instance] = replace(
                vitals,
                memory_bytes=(vitals.memory_bytes or 0) + worker.memory_bytes,
                used_bytes=(vitals.used_bytes or 0) + worker.memory_bytes,
                processes=vitals.processes + worker.processes,
                earlier_workers=vitals.earlier_workers + 1,
            )
    return vitals_by_name


class QueueVitals(Struct, frozen=True, kw_only=True):
    """The depth and the rates of a queue.

    Attributes:
        broker: The URL of its broker, with the password masked.
        depth: The messages in the queue itself.
        reserved: The tasks of the queue that workers have taken and not begun.
        hidden: The messages that the broker has beside ``depth``, because they are taken or
            delayed; None where it does not count them.
        age_s: How long ago these figures were read, in seconds.
        is_growing: Whether the depth has risen for a while; a single burst does not count.
        oldest_s: The age of the oldest message, in seconds.
        in_rate: Recent incoming messages per second; ``out_rate`` has the outgoing ones.
        rates_max: Upper bounds of these two, if they are unknown because a consumer of several
            queues does not report which one a task came from.
        error: Why the figures are not known; empty if they are.
        is_missing: Whether the reason is that the broker does not have the queue yet.
        is_relayed: Whether its broker is relayed. The figures are then those of its app alone, and
            ``consumers`` lacks the workers that Cyme did not start.
        depth_doubt: Why more messages than ``depth`` may wait; empty if the depth is complete.
    """

    app: str
    name: str
    broker: str
    depth: int | None = None
    consumers: int | None = None
    oldest_s: float | None = None
    in_rate: float | None = None
    out_rate: float | None = None
    error: str = ""
    reserved: int | None = None
    age_s: float | None = None
    is_growing: bool = False
    is_relayed: bool = False
    hidden: int | None = None
    is_missing: bool = False
    error_kind: FailureKind = FailureKind.UNKNOWN
    rates_max: tuple[float, float] | None = None
    depth_doubt: str = ""

    def place(self, broker: str) -> str:
        """Return a name of its broker. If that is relayed, each app has its own queues and name."""
        return f"{broker}?app={self.app}" if self.is_relayed else broker

    @property
    def waiting(self) -> int | None:
        """The tasks that wait, in the queue and at workers."""
        return None if self.depth is None else self.depth + (self.reserved or 0)


class TaskTotals(Struct, frozen=True, kw_only=True):
    """The recent totals of tasks, according to their events.

    Attributes:
        rate: Tasks that succeeded or failed, per second over the last minute.
        succeeded: Tasks that succeeded within the ten minutes of ``series``.
        series: For each ten seconds, the oldest first, when they began (seconds since 1970 UTC),
            how many tasks succeeded and how many failed.
        events: Events that were recorded since the collector began.
        shed: Events that were dropped since then because there were too many. It is an estimate,
            because they were not read.
        unreadable: Messages since then that were not events.
        interruptions: How often since then the connection to the broker was lost. The events sent
            meanwhile are lost too.
        counted_s: How many seconds of the ten minutes have passed since then; 0 if not known.
    """

    rate: float = 0.0
    failure_rate: float = 0.0
    succeeded: int = 0
    failed: int = 0
    retried: int = 0
    series: tuple[tuple[int, int, int], ...] = ()
    events: int = 0
    shed: int = 0
    unreadable: int = 0
    interruptions: int = 0
    counted_s: float = 0.0


NO_TASKS = TaskTotals()


class BranchShare(Struct, frozen=True, kw_only=True):
    """One branch's part of the cluster's vitals.

    Attributes:
        queues: The queues on the brokers for which it is the event leader.
        tasks: The totals of the tasks whose events it collects or recently collected.
        busy: The number of active tasks of each worker whose events it collects, by node name.
        newer_alerts: Cyme 0.7 sends some kinds of alerts here, and not in ``alerts``.
        latest_alerts: The same.
        alerts_since_0_6: The same.
    """

    branch: BranchVitals
    instances: tuple[InstanceVitals, ...]
    queues: tuple[QueueVitals, ...]
    tasks: TaskTotals = NO_TASKS
    busy: Mapping[str, int] = field(default_factory=dict)
    alerts: tuple[Alert, ...] = ()
    newer_alerts: tuple[Alert, ...] = ()
    latest_alerts: tuple[Alert, ...] = ()
    earlier_workers: tuple[EarlierWorker, ...] = ()  # without their tasks
    alerts_since_0_6: tuple[Alert, ...] = ()


class BranchFigures(Struct, frozen=True, kw_only=True):
    """The figures that a branch has about itself, without asking other branches.

    Attributes:
        states: How many instances that it owns are in each state.
        fenced: Whether it may not act because it does not know yet which instances it owns.
    """

    branch: BranchVitals
    states: Mapping[str, int]
    workers: tuple[tuple[str, InstanceUsage], ...]
    queues: tuple[QueueVitals, ...]
    members: Mapping[str, int]
    fenced: bool
    alerts: Mapping[str, int]


class ClusterVitals(Struct, frozen=True, kw_only=True):
    """The vitals of the whole cluster, from the branches that answered in time.

    Attributes:
        as_of: When it was gathered, seconds since 1970 UTC.
        alerts: The open alerts, sorted by severity and then the newest first.
        missing: The branches that did not answer. Their figures are left out.
    """

    as_of: float
    branches: Mapping[str, BranchVitals]
    instances: Mapping[str, InstanceUsage]
    queues: tuple[QueueVitals, ...]
    tasks: TaskTotals = NO_TASKS
    alerts: tuple[Alert, ...] = ()
    missing: tuple[str, ...] = ()
