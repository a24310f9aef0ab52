"""The reports of workers about their tasks, for the diagnosis: plain values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import cached_property
from typing import Final

from msgspec import Struct, field, structs

from cyme.errors import BrokerUnavailable, CymeError, FailureKind

#: Maximum number of tasks that are kept from one worker's answer. The rest are only counted.
TASKS_MAX = 200


class Holding(StrEnum):
    """Why a worker holds a task: it runs, waits for a slot, or waits for its ETA."""

    ACTIVE = "active"
    RESERVED = "reserved"
    SCHEDULED = "scheduled"


class Failure(Struct, frozen=True):
    """Why a server cannot be used: in words for people, and as a kind for decisions."""

    reason: str
    kind: FailureKind = FailureKind.UNKNOWN

    @classmethod
    def of(cls, error: CymeError) -> Failure:
        if isinstance(error, BrokerUnavailable):
            return cls(error.reason or error.detail, error.kind)
        return cls(error.detail)


class HeldTask(Struct, frozen=True, kw_only=True, gc=False):
    """A task that a worker has received and not finished, without its arguments."""

    uuid: str
    name: str
    holding: Holding = Holding.ACTIVE
    began_at: float | None = None  # when it started, seconds since 1970 UTC; None until then
    #: Its earliest start, in seconds since 1970 UTC; None if it may start at once.
    eta: float | None = None
    #: Its routing key, which is the queue's name unless the task was routed.
    queue: str = ""
    is_acknowledged: bool = False  # whether the broker has forgotten it
    pid: int | None = None
    #: That of its queue, in seconds; None unless each queue has its own, and it is known.
    visibility_timeout_s: float | None = None
    shadow: str = ""


class OutboxReport(Struct, frozen=True, kw_only=True):
    """The state of a worker's outbox. ``cyme.worker_protocol.outbox`` describes the fields."""

    waiting_events: int = 0
    dropped_events: int = 0
    dropped_failures: int = 0
    dropped_copies: int = 0
    events_trouble: str = ""
    events_error: str = ""
    copies_trouble: str = ""
    copies_error: str = ""


class OwnCount(Struct, frozen=True, kw_only=True):
    """How many tasks a worker's process has started, without those that send no events.

    Attributes:
        clock: Its logical clock at that moment.
        unordered: The count may include so many tasks whose events have a later clock.
        has_silent_tasks: Whether a task sets ``send_events = False``. Heartbeats count those too.
        outbox: None for a worker that has none.
    """

    count: int
    pid: int
    clock: int
    uptime_s: float
    unordered: float = 0
    has_silent_tasks: bool = False
    outbox: OutboxReport | None = None


class WorkerAnswer(Struct, frozen=True, kw_only=True, dict=True):
    """A worker's report about itself and its tasks."""

    queues: tuple[str, ...] = ()
    #: Its tasks, the running ones first; at most ``TASKS_MAX``.
    tasks: tuple[HeldTask, ...] = ()
    reserved: int = 0  # how many wait for a slot
    scheduled: int = 0  # how many wait for their ETA
    slots: int | None = None  # how many it can run at a time; None if it does not report that
    #: The maximum number of unacknowledged messages that it gets; None for no limit.
    prefetch: int | None = None
    registered: tuple[str, ...] = ()
    rate_limits: Mapping[str, str] = field(default_factory=dict)
    #: Seconds until Redis redelivers an unacknowledged message; None if the worker does not report
    #: it.
    visibility_timeout_s: float | None = None
    #: Seconds for which it keeps a message hidden at SQS; None if it does not extend that time.
    hides_messages_s: float | None = None
    #: The additions of Cyme that it lacks, each with the reason.
    missing_additions: Mapping[str, str] = field(default_factory=dict)
    #: The additions that fail at the broker, each with its words if a permission is missing.
    broker_faults: Mapping[str, str] = field(default_factory=dict)
    keeps_messages: bool = False  # beyond the visibility timeout
    #: Those of its missing additions that a parameter has switched off.
    disabled_additions: tuple[str, ...] = ()
    own_count: OwnCount | None = None
    #: How many tasks of each name it has taken for which Celery sends no events.
    eventless: Mapping[str, int] = field(default_factory=dict)
    #: The lists of tasks that it has not given. ``tasks`` and the counts say nothing about these.
    missing: frozenset[Holding] = frozenset()

    def tasks_with(self, seen: Iterable[HeldTask]) -> tuple[HeldTask, ...]:
        """Return its tasks, and for each missing list those that its events show.

        A task keeps its shadow name if its events have no other, because its figures have that too.
        """
        if not (self.missing or self._has_shadows):
            return self.tasks
        by_id = {each.uuid: each for each in seen}
        tasks = []
        for task in self.tasks:
            heard = by_id.pop(task.uuid, task)
            is_shadowed = task.shadow and heard.name == task.shadow
            tasks.append(structs.replace(task, name=task.shadow) if is_shadowed else task)
        return (*tasks, *(each for each in by_id.values() if each.holding in self.missing))

    @cached_property
    def _has_shadows(self) -> bool:
        return any(each.shadow for each in self.tasks)

    @cached_property
    def active(self) -> tuple[HeldTask, ...]:
        active = Holding.ACTIVE
        return tuple([each for each in self.tasks if each.holding is active])


class TaskOptions(Struct, frozen=True, kw_only=True):
    """How a worker has set a task up.

    Attributes:
        has_backoff: Whether it has ``retry_backoff``, which applies only to ``autoretry_for``.
        max_retries: None if it may retry for ever.
        queue: Empty unless the task itself names one.
    """

    acks_late: bool = False
    has_time_limit: bool = False
    has_backoff: bool = False
    has_autoretry: bool = False
    max_retries: int | None = None
    queue: str = ""


class Container(Struct, frozen=True, kw_only=True):
    """The limits of a worker's control group. 0 stands for no limit.

    Attributes:
        periods: In how many periods of the scheduler it has run. In the ``throttled`` ones, it has
            used up its quota of ``processors``.
    """

    processors: float = 0.0
    memory_bytes: int = 0
    periods: int = 0
    throttled: int = 0


class WorkerSettings(Struct, frozen=True, kw_only=True):
    """A worker's report about its set-up.

    Attributes:
        begun: The names of the tasks that it has run.
        has_processes: Whether each slot of its pool is a process.
        has_time_limit: Whether its pool has one for all tasks; None if it does not report that.
        main_bytes: The most memory that its main process has had.
        container: None for a plain worker, which does not report it.
        least_slots: The minimum of its autoscaler; None if it has none.
    """

    tasks: Mapping[str, TaskOptions] = field(default_factory=dict)
    begun: frozenset[str] = frozenset()
    has_processes: bool = False
    has_time_limit: bool | None = None
    visibility_timeout_s: float | None = None
    main_bytes: int = 0
    container: Container | None = None
    least_slots: int | None = None


class StoredResults(Struct, frozen=True, kw_only=True):
    """An estimate of the results in the largest database of a Redis.

    Attributes:
        expires_s: The longest time that one of them has left; None if most never expire.
    """

    database: int
    size_bytes: int
    expires_s: int | None


class StraySearch(Struct, frozen=True, kw_only=True):
    """Where to look for stray queues.

    Attributes:
        known: The queues of the cluster on this broker; they are not strays.
        queues: The known queues to look for in other namespaces on the server.
        guesses: Other names to try on this broker, where it cannot list its queues.
        virtual_hosts: The other virtual hosts of the server that are known.
    """

    known: frozenset[str] = frozenset()
    queues: tuple[str, ...] = ()
    guesses: tuple[str, ...] = ()
    virtual_hosts: tuple[str, ...] = ()


#: Celery's queue for tasks without a route.
DEFAULT_QUEUE: Final = "celery"

#: The sign that a watch keeps at its broker while a queue there has no worker.
WATCH_SIGN: Final = "watch"


class StrayQueue(Struct, frozen=True, kw_only=True):
    """A queue with messages in a namespace where the cluster's workers do not consume.

    Attributes:
        location: The virtual host, database or prefix in words; empty for the broker itself.
        task: The name of its next task, where the broker shows it.
        has_workers: Whether other workers seem to consume there, or a watch waits for them.
        is_priority: Whether ``location`` is a list for a priority that the workers do not have.
        idle_s: For how many seconds at least nobody has sent to it; None if that is not known.
    """

    name: str
    depth: int
    location: str = ""
    task: str = ""
    has_workers: bool = False
    is_priority: bool = False
    idle_s: float | None = None


class DeliveredTask(Struct, frozen=True, kw_only=True):
    """A task that the broker has delivered to a worker and that is not acknowledged."""

    uuid: str
    name: str
    queue: str
    delivered_at: float  # seconds since 1970 UTC
    deaths: int = 0  # of workers while they ran it
    dead_node: str = ""  # the node name of the last worker that died with it


class RedisInfo(Struct, frozen=True, kw_only=True):
    """Figures of a Redis that show whether it has dropped keys, or soon will."""

    server: str = ""
    evicted: int = 0  # keys since its start
    policy: str = ""
    used_part: float = 0.0  # of its ``maxmemory``
    empty_start_s: float | None = None  # its uptime, if it started without data
    flushes: int = 0  # of any of its databases, since its start
    used_bytes: int = 0
    max_bytes: int = 0  # its ``maxmemory``; 0 for none
    machine_bytes: int = 0

    @property
    def room_bytes(self) -> int:
        """The memory that it may use; 0 if that is not known."""
        return self.max_bytes or self.machine_bytes


class Inspection(Struct, frozen=True, kw_only=True):
    """The answers of the workers on a broker."""

    #: The answers by node name. Workers that did not answer in time are missing.
    workers: Mapping[str, WorkerAnswer] = field(default_factory=dict)
    #: Tasks that Redis has delivered to workers, the oldest first.
    unacknowledged: tuple[DeliveredTask, ...] = ()
    redis: RedisInfo = RedisInfo()
    failure: Failure | None = None  # why the broker could not be asked
    server: str = ""  # a name of the server that was reached; empty if it has none
    rabbitmq_version: tuple[int, ...] = ()  # major and minor; empty for other brokers
    #: Whether no worker was asked, because the application with their serializer is loading.
    is_loading: bool = False
