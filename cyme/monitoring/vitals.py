"""How branches, instances, queues and tasks do: plain values, as branches tell each other.

None stands for what is not known; it is never 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field, replace

from cyme.lazy_dataclasses import dataclass
from cyme.models.branches import BranchVitals
from cyme.models.workers import EarlierWorker
from cyme.monitoring.alerts.rules import Alert

#: The memory of this many processes of a worker is listed; all are counted.
LISTED_PROCESSES_MAX = 64


@dataclass(frozen=True, slots=True)
class ProcessMemory:
    """The memory of one process, each shared page divided among its users (PSS)."""

    pid: int
    proportional_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceVitals:
    """What an instance's worker takes of its machine, and how busy it is.

    Attributes:
        cpu: Processors that it used lately, all its processes together: 1.0 is one whole
            processor. None until it was looked at twice.
        memory_bytes: The resident memory of all its processes together. What they share, as the
            children of a prefork pool do, counts once for each. None until it was read.
        earlier_workers: How many earlier workers still finish their tasks. Their memory and their
            processes are included.
        proportional_bytes: The memory of the present worker with shared pages counted once (PSS).
            None until it was measured.
        by_process: The same for each of its processes, the main one first.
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


def with_earlier_workers(
    instances: Iterable[InstanceVitals], earlier: Iterable[EarlierWorker]
) -> dict[str, InstanceVitals]:
    """Return the vitals of instances by their names, with what their earlier workers take."""
    found = {each.name: each for each in instances}
    for worker in earlier:
        if (vitals := found.get(worker.instance)) is not None:  # it may have been deleted
            found[worker.instance] = replace(
                vitals,
                memory_bytes=(vitals.memory_bytes or 0) + worker.memory_bytes,
                processes=vitals.processes + worker.processes,
                earlier_workers=vitals.earlier_workers + 1,
            )
    return found


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueVitals:
    """What waits in a queue, and what comes and goes.

    Attributes:
        broker: Where it is: the URL, its password masked.
        depth: The messages in the queue itself.
        reserved: The tasks of the queue that workers have taken and not begun.
        age_s: How long ago these figures were read, in seconds.
        is_growing: Whether the depth has risen for a while; a single burst does not count.
        oldest_s: How long the message that waits longest has waited, in seconds.
        in_rate: Messages that came, per second, lately; ``out_rate`` has those that went.
        error: Why the rest is not known, in words; empty if it is.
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

    @property
    def waiting(self) -> int | None:
        """The tasks that wait, in the queue and at workers."""
        return None if self.depth is None else self.depth + (self.reserved or 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskTotals:
    """How tasks went lately, as their events tell.

    Attributes:
        rate: Tasks that ended, well or not, per second over the last minute.
        succeeded: Tasks that succeeded within the ten minutes of ``series``.
        series: For each ten seconds, the oldest first, when they began (seconds since 1970 UTC),
            how many tasks succeeded and how many failed.
        events: Events that were taken in since the collector began.
        shed: Events that were left out since then, as there were too many; an estimate, as they
            were not read.
        unreadable: Messages since then that were no events.
        interruptions: How often since then the connection to the broker was lost, and whatever
            was sent meanwhile with it.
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


NO_TASKS = TaskTotals()


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSighting:
    """What is known of a task by its events; neither its arguments nor its result.

    Attributes:
        name: Its name; empty if the event that tells it was not seen.
        app: The app of the instance, or the one that the task was queued through; None if it is
            not known.
        instance: The instance that has it, or had it last; None if none took it yet, or a worker
            did that is none of the cluster's instances.
        worker: Celery's node name of the worker that has it, or had it last; empty if none took
            it yet.
        queue: The queue that it was sent to; None if who sent it did not tell.
        state: Celery's word for where it stands: ``PENDING``, ``RECEIVED``, ``STARTED``,
            ``SUCCESS``, ``FAILURE``, ``RETRY``, ``REVOKED`` or ``REJECTED``.
        at: When the latest was heard of it, seconds since 1970 UTC, as the moments below.
        runtime_s: How long it ran, in seconds, once it has succeeded.
        exception: What it failed with, or is tried again because of, cut short.
        url: Of a queued URL: what is requested, without its query, user and password.
        root: The first task of the workflow that it belongs to; None if that is itself.
        parent: The task that sent it, or that it follows in a chain.
        release: Which release of the code its worker runs, where that tells.
        place: The call in the application's code in which it failed.
        traceback: Where it failed. This and the arguments are told where one task is asked for.
        args: Its positional arguments, cut short as Celery's events tell them; None unless the
            settings of its app let them be shown.
    """

    uuid: str
    name: str = ""
    app: str | None = None
    instance: str | None = None
    worker: str = ""
    queue: str | None = None
    state: str = "PENDING"
    at: float = 0.0
    sent_at: float | None = None
    received_at: float | None = None
    started_at: float | None = None
    ended_at: float | None = None
    runtime_s: float | None = None
    exception: str | None = None
    retries: int = 0
    url: str | None = None
    root: str | None = None
    parent: str | None = None
    group: str | None = None
    resent_at: float | None = None
    release: str | None = None
    traceback: str | None = None
    args: str | None = None
    kwargs: str | None = None
    place: str | None = None

    @property
    def waited_s(self) -> float | None:
        """How long it waited to be started since it was sent or, if nobody told, received."""
        since = self.received_at if self.sent_at is None else self.sent_at
        if since is None or self.started_at is None:
            return None
        return round(max(0.0, self.started_at - since), 6)


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchShare:
    """What one branch tells of how things do.

    Attributes:
        queues: How the queues do on the brokers that it collects for all.
        tasks: How the tasks went whose events it collects, or collected lately.
        busy: On how many tasks the workers work whose events it collects, by their node names.
        newer_alerts: Alerts of the ``NEWER_KINDS``; an older release ignores this field.
    """

    branch: BranchVitals
    instances: tuple[InstanceVitals, ...]
    queues: tuple[QueueVitals, ...]
    tasks: TaskTotals = NO_TASKS
    busy: Mapping[str, int] = field(default_factory=dict)
    alerts: tuple[Alert, ...] = ()
    newer_alerts: tuple[Alert, ...] = ()
    earlier_workers: tuple[EarlierWorker, ...] = ()  # without their tasks


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchFigures:
    """What a branch knows by itself of what is its own.

    Attributes:
        states: How many instances that it owns are in each state.
        fenced: Whether it may not act, as it does not know yet what it owns.
    """

    branch: BranchVitals
    states: Mapping[str, int]
    workers: tuple[tuple[str, InstanceVitals], ...]
    queues: tuple[QueueVitals, ...]
    members: Mapping[str, int]
    fenced: bool
    alerts: Mapping[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterVitals:
    """How everything does, as far as branches told in time.

    Attributes:
        as_of: When it was gathered, seconds since 1970 UTC.
        alerts: What somebody should look at, the gravest first and then the newest.
        missing: The branches that did not tell; nothing is said of what is theirs.
    """

    as_of: float
    branches: Mapping[str, BranchVitals]
    instances: Mapping[str, InstanceVitals]
    queues: tuple[QueueVitals, ...]
    tasks: TaskTotals = NO_TASKS
    alerts: tuple[Alert, ...] = ()
    missing: tuple[str, ...] = ()
