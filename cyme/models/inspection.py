"""The reports of workers about their tasks, for the diagnosis: plain values."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from cyme.lazy_dataclasses import dataclass

#: Tasks that are kept of one worker's answer; of more their number is known.
TASKS_MAX = 200


class Holding(StrEnum):
    """Why a worker holds a task: it runs, waits for a slot, or waits for its ETA."""

    ACTIVE = "active"
    RESERVED = "reserved"
    SCHEDULED = "scheduled"


#: Begins the error of a queue whose node of a RabbitMQ cluster is down.
UNREACHABLE = "it exists, but the broker cannot reach it"

#: The fault of a result backend that is none if the application has a password in its settings.
NEEDS_PASSWORD = "it asks for a password, and the URL has none"  # noqa: S105 - a sentence


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldTask:
    """A task that a worker has received and not ended, without its arguments."""

    uuid: str
    name: str
    holding: Holding = Holding.ACTIVE
    began_at: float | None = None  # when it began to run, seconds since 1970 UTC; None before
    #: When it may run at the earliest, seconds since 1970 UTC; None for at once.
    eta: float | None = None
    #: The routing key that it came by, which is the queue's name unless it was routed.
    queue: str = ""
    is_acknowledged: bool = False  # whether the broker has forgotten it
    pid: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerAnswer:
    """What a worker says of itself and its tasks."""

    queues: tuple[str, ...] = ()
    #: The tasks that it holds, those that run first; ``TASKS_MAX`` at most.
    tasks: tuple[HeldTask, ...] = ()
    reserved: int = 0  # how many wait for a slot
    scheduled: int = 0  # how many wait for their ETA
    slots: int | None = None  # how many it can run at a time; None if it does not tell
    #: How many unacknowledged messages the broker gives it at most; None for any number.
    prefetch: int | None = None
    registered: tuple[str, ...] = ()
    rate_limits: Mapping[str, str] = field(default_factory=dict)
    #: After how long Redis delivers again what it has not acknowledged; None where it does not say
    #: so.
    visibility_timeout_s: float | None = None

    @property
    def active(self) -> tuple[HeldTask, ...]:
        return tuple(each for each in self.tasks if each.holding is Holding.ACTIVE)


@dataclass(frozen=True, slots=True, kw_only=True)
class StraySearch:
    """Where to look for stray queues.

    Attributes:
        known: The queues of the cluster on this broker; they are no strays.
        queues: Those of them that are looked for in other places on the server.
        guesses: Other names to try on this broker, where it cannot list its queues.
        virtual_hosts: The other virtual hosts of the server that are known.
    """

    known: frozenset[str] = frozenset()
    queues: tuple[str, ...] = ()
    guesses: tuple[str, ...] = ()
    virtual_hosts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StrayQueue:
    """A queue with messages, where the workers of the cluster do not look.

    Attributes:
        place: The virtual host, database or prefix in words; empty for the broker itself.
        task: The name of its next task, where the broker shows it.
        has_workers: Whether other workers seem to consume there.
        is_priority: Whether the place is a list for a priority that the workers do not have.
    """

    name: str
    depth: int
    place: str = ""
    task: str = ""
    has_workers: bool = False
    is_priority: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveredTask:
    """A task that the broker has given to a worker, and was not told to forget."""

    uuid: str
    name: str
    queue: str
    delivered_at: float  # seconds since 1970 UTC


@dataclass(frozen=True, slots=True, kw_only=True)
class Inspection:
    """What the workers on a broker answered."""

    #: Their answers, by node name; who did not answer in time is left out.
    workers: Mapping[str, WorkerAnswer] = field(default_factory=dict)
    #: Tasks that Redis has given to workers, those of long ago first.
    unacknowledged: tuple[DeliveredTask, ...] = ()
    failure: str = ""  # why the broker could not be asked, in words; empty if it could
    rabbitmq_version: tuple[int, ...] = ()  # major and minor; empty for other brokers
