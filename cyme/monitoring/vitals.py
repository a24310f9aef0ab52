"""The figures of branches, instances, queues and tasks: plain values that branches exchange.

An unknown value is None, never 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated

from msgspec import Struct, field, structs

from cyme.errors import FailureKind
from cyme.models.alerts import Alert
from cyme.models.branches import BranchVitals
from cyme.models.workers import EarlierWorker
from cyme.monitoring.attempts.fields import Field, Kind, Scope, Shown, declarations_of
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

_CALL = Scope.CALL
_BEGINNING = Scope.BEGINNING
_OUTCOME = Scope.OUTCOME
_LISTS = Shown.IN_LISTS
_ALONE = Shown.ALONE


class TaskSighting(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """A task as its events show it. The declaration of a field gives its row, reply and filter.

    Attributes:
        name: Its name; empty if no event with the name was seen.
        app: The app of the instance, or the one that the task was queued through; None if it is
            not known.
        instance: The instance that has it, or had it last; None if none took it yet, or if an
            unmanaged worker did.
        worker: Celery's node name of the worker that has it, or had it last; empty if none took
            it yet.
        queue: The queue that it was sent to; None if no event has reported it.
        state: Celery's name for its state (``PENDING``, ``RECEIVED``, ``STARTED``, ``SUCCESS``,
            ``FAILURE``, ``RETRY``, ``REVOKED`` or ``REJECTED``), or ``LOST`` or ``UNKNOWN``.
        at: The time of its latest event. All times are seconds since 1970 UTC.
        runtime_s: How long it ran, in seconds, once it has succeeded.
        exception: The exception of its failure or retry, truncated.
        url: For a queued URL, the requested URL without its query, user and password.
        root: The first task of the workflow that it belongs to; None if that is itself.
        parent: The task that sent it, or that it follows in a chain.
        release: Which release of the code its worker runs, if the worker reports that.
        place: The call in the application's code in which it failed.
        returned: Why it last returned to its queue from a dead worker.
        traceback: Where it failed. It is set only in a lookup by id.
        args: Its positional arguments, as ``ArgumentMask`` leaves them. None unless its app's
            settings allow showing them. The same holds for ``kwargs`` and ``result``.
        plan: As in ``TaskEvent``, like ``outer_group``. These and the earlier ``tries`` are set
            only in a lookup by id.
        cpu_s: As in ``Usage``, like ``peak_bytes`` and ``kept_bytes``, for its last run.
        due_at: When its last try could start at the earliest, if that is not ``sent_at``: its ETA,
            or the time of its retry.
        own_state: The last state that this try has reported itself, and ``progress`` its fields.
        shadow: The name that its sender has given this call. A filter by name finds that too.
        is_broadcast: Whether it is known that each worker of its queue gets a copy.
        is_expected: Whether its task has the exception of its failure in ``throws``.
    """

    uuid: Annotated[str, Field(Kind.ID, "uuid", shown=_LISTS)]
    name: Annotated[str, Field(Kind.LABEL, "name", _CALL, _LISTS, filter="names")] = ""
    app: Annotated[str | None, Field(Kind.LABEL, "app", _CALL, _LISTS, filter="apps")] = None
    instance: Annotated[
        str | None, Field(Kind.LABEL, "instance", shown=_LISTS, filter="instances")
    ] = None
    worker: Annotated[str, Field(Kind.LABEL, "worker", shown=_LISTS, filter="workers")] = ""
    queue: Annotated[str | None, Field(Kind.LABEL, "queue", _CALL, _LISTS, filter="queues")] = None
    state: Annotated[str, Field(Kind.LABEL, "state", shown=_LISTS, filter="states")] = "PENDING"
    at: Annotated[float, Field(Kind.MOMENT, shown=_LISTS)] = 0.0
    sent_at: Annotated[float | None, Field(Kind.MOMENT, "sent", _CALL, _LISTS)] = None
    received_at: Annotated[float | None, Field(Kind.MOMENT, "received", _BEGINNING, _LISTS)] = None
    started_at: Annotated[float | None, Field(Kind.MOMENT, "started", _BEGINNING, _LISTS)] = None
    ended_at: Annotated[float | None, Field(Kind.MOMENT, scope=_OUTCOME, shown=_LISTS)] = None
    runtime_s: Annotated[float | None, Field(Kind.SECONDS, "run_us", _OUTCOME, _LISTS)] = None
    exception: Annotated[str | None, Field(Kind.SHARED_TEXT, "exception", _OUTCOME, _LISTS)] = None
    retries: Annotated[int, Field(Kind.COUNT, "retries", shown=_LISTS)] = 0
    url: Annotated[str | None, Field(Kind.SHARED_TEXT, "url", _CALL, _LISTS)] = None
    root: Annotated[str | None, Field(Kind.ID, "root", _CALL, _ALONE)] = None
    parent: Annotated[str | None, Field(Kind.ID, "parent", _CALL, _ALONE)] = None
    group: Annotated[str | None, Field(Kind.ID, "in_group", _CALL)] = None
    resent_at: Annotated[float | None, Field(Kind.MOMENT)] = None
    release: Annotated[
        str | None, Field(Kind.LABEL, "release", shown=_LISTS, filter="releases")
    ] = None
    traceback: Annotated[
        str | None,
        Field(
            Kind.SHARED_TEXT,
            "traceback",
            _OUTCOME,
            _ALONE,
            is_for_operators=True,
            is_for_lookups=True,
        ),
    ] = None
    args: Annotated[str | None, Field(Kind.TEXT, "args", _CALL, _LISTS, is_for_operators=True)] = (
        None
    )
    kwargs: Annotated[
        str | None, Field(Kind.TEXT, "kwargs", _CALL, _LISTS, is_for_operators=True)
    ] = None
    place: Annotated[str | None, Field(scope=_OUTCOME)] = None
    plan: Annotated[str | None, Field(Kind.TEXT, "plan", _CALL, is_for_lookups=True)] = None
    outer_group: Annotated[
        str | None, Field(Kind.ID, "outer_group", _CALL, is_for_lookups=True)
    ] = None
    tries: Annotated[
        tuple[tuple[float, float, float, str], ...],
        Field(Kind.ROWS, "tries", _CALL, is_for_lookups=True),
    ] = ()
    returned: Annotated[str | None, Field(Kind.TEXT, "returned", _CALL, _LISTS)] = None
    cpu_s: Annotated[float | None, Field(Kind.SECONDS, "cpu_us", _OUTCOME, _ALONE)] = None
    peak_bytes: Annotated[int | None, Field(Kind.BYTES, "peak_kib", _OUTCOME, _ALONE)] = None
    kept_bytes: Annotated[int | None, Field(Kind.BYTES, "kept_kib", _OUTCOME, _ALONE)] = None
    due_at: Annotated[float | None, Field(Kind.MOMENT, scope=_BEGINNING, shown=_LISTS)] = None
    result: Annotated[
        str | None, Field(Kind.TEXT, "result", _OUTCOME, _LISTS, is_for_operators=True)
    ] = None
    own_state: Annotated[
        str | None, Field(Kind.TEXT, "own_state", _OUTCOME, _LISTS, filter=True)
    ] = None
    progress: Annotated[
        str | None, Field(Kind.TEXT, "progress", _OUTCOME, _LISTS, is_for_operators=True)
    ] = None
    shadow: Annotated[str | None, Field(Kind.TEXT, "shadow", _CALL, _LISTS, filter=True)] = None
    is_broadcast: Annotated[bool, Field(Kind.FLAG, "is_broadcast", _CALL, _ALONE)] = False
    is_expected: Annotated[bool, Field(Kind.FLAG, "is_expected", _OUTCOME, _ALONE)] = False

    @property
    def waited_s(self) -> float | None:
        """Seconds until its start: from its ETA, else from its sending, else from its receipt."""
        since = self.due_at or (self.received_at if self.sent_at is None else self.sent_at)
        if since is None or self.started_at is None:
            return None
        return round(max(0.0, self.started_at - since), 6)

    @property
    def took_s(self) -> float | None:
        """Seconds of its last run, once it has ended. Celery reports them only for a success."""
        if self.state != "FAILURE" or self.runtime_s is not None or self.started_at is None:
            return self.runtime_s
        return round(max(0.0, self.at - self.started_at), 6)


FIELDS = declarations_of(TaskSighting)


def fields_of(*scopes: Scope) -> tuple[str, ...]:
    return tuple(name for name, each in FIELDS.items() if each.scope in scopes)


#: The fields that only a lookup by id has.
FOR_LOOKUPS = tuple(name for name, each in FIELDS.items() if each.is_for_lookups)

#: The fields of a list that have the values of a task.
VALUES = tuple(name for name, it in FIELDS.items() if it.is_for_operators and not it.is_for_lookups)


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
