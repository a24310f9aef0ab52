"""The interfaces for supervising a broker: remote control of its workers, and its queues."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from msgspec import Struct

from cyme.errors import Conflict, FailureKind
from cyme.models.broker import BrokerStorage, PolicyLoss
from cyme.models.inspection import (
    Failure,
    Inspection,
    StoredResults,
    StrayQueue,
    StraySearch,
    WorkerAnswer,
    WorkerSettings,
)
from cyme.models.records import Broker, Queue
from cyme.models.scaling import WorkerLoad
from cyme.models.stacks import StackFrame
from cyme.models.tasks import WaitingTask
from cyme.models.workers import Report, RunningTasks
from cyme.worker_protocol.sessions.identity import Identity

#: The error text for a queue that does not exist.
MISSING = "it does not exist on the broker yet; the first worker that consumes from it creates it"


class QueueStatus(Struct, frozen=True, kw_only=True):
    """The status of a queue, as its broker reports it.

    Attributes:
        depth: How many messages wait to be delivered; None if the broker does not report it.
        consumers: How many workers consume from the queue; None if unknown.
        oldest_at: When the oldest message was sent, according to its header, in seconds since 1970
            UTC; None if the queue is empty or the time is unknown.
        error: Why the broker reports no status, in words; otherwise empty.
        hidden: How many more messages it has, which are taken or delayed; None if unknown.
        depth_doubt: Why more messages than ``depth`` may wait, in words; otherwise empty.
    """

    depth: int | None = None
    consumers: int | None = None
    oldest_at: float | None = None
    error: str = ""
    hidden: int | None = None
    error_kind: FailureKind = FailureKind.UNKNOWN
    depth_doubt: str = ""

    @classmethod
    def of(cls, depth: int | str | None, hidden: int | None = None) -> QueueStatus:
        """Build a status from a depth, from why there is none, or from None for no queue."""
        if isinstance(depth, int):
            return cls(depth=depth, hidden=hidden)
        return cls(error=f"it cannot be read: {depth}" if depth else MISSING)

    @property
    def is_missing(self) -> bool:
        return self.error == MISSING

    def may_purge(self, queue: str, count_max: int) -> bool:
        """Return whether the queue exists. Raises ``Conflict`` if it may have too many messages."""
        if self.is_missing:
            return False
        if self.depth is None:
            raise Conflict(f"Nothing was removed from the queue {queue!r}: {self.error}.")
        if self.depth > count_max:
            raise Conflict(
                f"The queue {queue!r} now has {self.depth} messages, many more than you expected, "
                "so nothing was removed. Check the queue, and purge it with the current count."
            )
        return True


class BrokerView(Struct, frozen=True):
    """The observed state of a broker.

    Attributes:
        up: Whether it answers; None before the first attempt, and while it is only slow.
        since: Since when (monotonic seconds).
        reason: Why it is down, in words; empty when it is not.
        fault: A short form of ``reason``; empty if there is none.
        revived: Whether it was down before; its workers may still be reconnecting.
        is_full: Whether it has lately refused connections, which may be those of silent workers.
    """

    up: bool | None
    since: float
    reason: str = ""
    revived: bool = False
    fault: str = ""
    is_full: bool = False
    round_trip_s: float = 0.0


class ReturnedTasks(Struct, frozen=True):
    """The tasks of one dead worker that went back to their queues, and the proof of its death."""

    node: str
    reason: str
    count: int


class OwnWorkers(Protocol):
    """Knows the workers that this branch has started, also in its earlier runs."""

    @property
    def marker(self) -> str:
        """A text that the marks of their sessions contain."""

    def lives(self, worker: Identity) -> bool:
        """Return whether a worker is one of them, and its process exists."""

    def proof_of_death(self, worker: Identity) -> str:
        """Return why a worker is known to be dead; empty if that is not known."""


class Control(Protocol):
    """Remote control of the workers on one broker; calls are made one after the other.

    Every method raises ``BrokerUnavailable`` if the broker cannot be reached, or hangs. Methods
    that ask one worker raise ``DeadlineExceeded`` if it does not answer, and ``BrokerRefused`` with
    the worker's message if it refuses.
    """

    def poll(
        self, nodes: Sequence[str], *, with_limits: bool, timeout_s: float
    ) -> Mapping[str, Report]:
        """Ask all the nodes in one broadcast, and return the reports that arrive in time.

        The result also includes nodes whose answer to an earlier poll arrived since the last call.
        With no nodes, this broadcasts nothing and only checks that the broker answers.
        """

    def add_consumer(self, node: str, queue: Queue, *, timeout_s: float) -> None:
        """Make a worker consume from a queue, declaring it."""

    def cancel_consumer(self, node: str, queue: str, *, timeout_s: float) -> None:
        """Make a worker stop consuming from a queue."""

    def autoscale(self, node: str, minimum: int, maximum: int, *, timeout_s: float) -> None:
        """Set a worker's concurrency limits."""

    def stats(self, node: str, *, timeout_s: float) -> Mapping[str, object]:
        """Return a worker's answer to ``celery inspect stats``."""

    def held(self, node: str, *, timeout_s: float) -> int:
        """Return how many tasks a worker has received and not ended."""

    def running_tasks(self, node: str, *, timeout_s: float) -> RunningTasks:
        """Return the tasks that a worker is running."""

    def shutdown(self, nodes: Sequence[str], *, timeout_s: float) -> None:
        """Make workers finish their tasks and exit. Workers do not answer this command."""

    def ask(
        self,
        nodes: Sequence[str],
        command: str,
        arguments: Mapping[str, object],
        *,
        timeout_s: float,
    ) -> Mapping[str, object]:
        """Send a Celery command to workers, and return the answers that arrive in time."""

    def tell_all(self, command: str, arguments: Mapping[str, object], *, timeout_s: float) -> None:
        """Send a Celery command to all workers on the broker."""

    def check_queue(self, queue: Queue, *, timeout_s: float) -> None:
        """Try the declaration of a queue, so that a bad one harms no worker.

        Raises:
            BrokerRefused: The broker refuses the declaration; the message explains why.
        """

    def server(self, *, timeout_s: float) -> str:
        """Return a name of the server that the open connection leads to; empty if unknown."""

    def refuses_connections(self, *, timeout_s: float) -> bool:
        """Return whether the broker turns new clients away, or has since a recent call."""

    def return_tasks(self, own: OwnWorkers, *, timeout_s: float) -> Sequence[ReturnedTasks]:
        """Return the tasks of dead workers to their queues, on a broker that has sessions."""

    def close(self) -> None:
        """Close the connection; a later call opens a new one."""


class Inspections(Protocol):
    """Inspects workers, to diagnose why something is stuck."""

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        """Ask workers what they are doing, and return the answers that arrive in time."""

    def delivered(self, broker: Broker, *, timeout_s: float) -> frozenset[str] | None:
        """Return the ids of the unacknowledged tasks that a broker keeps even for a dead worker.

        The result is None if they are too many or cannot be read.
        """

    def allowance_s(self, broker: Broker) -> float:
        """Return by how much the distance of a broker may lengthen the timeout of a call."""

    def stack(
        self, broker: Broker, node: str, uuid: str, *, timeout_s: float
    ) -> Sequence[StackFrame]:
        """Return the calls of a task that runs in a greenlet of a worker, the innermost first.

        The result is empty if the worker reports no stack.
        """

    def reserved(
        self, broker: Broker, nodes: Sequence[str], *, with_rate_limits: bool, timeout_s: float
    ) -> Mapping[str, WorkerAnswer]:
        """Ask workers for their reserved tasks alone; return the answers that came in time."""

    def settings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerSettings]:
        """Ask workers how they and their tasks are set up; return the answers that came in time."""

    def stored_results(self, broker: Broker, *, timeout_s: float) -> StoredResults | None:
        """Estimate the results that a broker keeps in its memory; None if it shows none."""

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        """Return the stray queues that were found in time."""

    def swap_signs(
        self, broker: Broker, own: Sequence[str], wanted: Sequence[str], *, timeout_s: float
    ) -> Sequence[str]:
        """Leave short-lived signs at a broker, and return those of ``wanted`` that are there."""

    def backend_fault(self, url: str, *, timeout_s: float) -> Failure | None:
        """Return why a result backend cannot be used; None if no fault is seen."""

    def fetch_refusal(self, broker: Broker, *, timeout_s: float) -> str:
        """Return sentences on what a broker denies the reliable fetch; empty if nothing is seen."""


class LoadProbe(Protocol):
    """Measures the queues and the workers on one broker for the scaler.

    Both measurements raise ``BrokerUnavailable`` if the broker cannot be reached, or hangs.
    """

    def depths(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, int]:
        """Return the messages in each queue that could be read; a missing queue has none."""

    def loads(
        self, nodes: Sequence[str], *, with_scheduled: bool, timeout_s: float
    ) -> Mapping[str, WorkerLoad]:
        """Return the load of each worker that answers in time."""

    def close(self) -> None:
        """Close the connections."""


class QueueProbe(Protocol):
    """Inspects the queues of one broker; calls are made one after the other.

    Every method raises ``BrokerUnavailable`` if the broker cannot be reached, or hangs, and
    ``DeadlineExceeded`` if earlier calls used up the timeout.
    """

    def poll(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, QueueStatus]:
        """Return the status of each queue that could be read within the timeout."""

    def purge(self, queue: str, *, count_max: int, timeout_s: float) -> int:
        """Remove the waiting messages from a queue, and return their number.

        Raises:
            Conflict: There are more than ``count_max``; nothing was removed.
        """

    def waiting(self, queue: str, *, count: int, timeout_s: float) -> Sequence[WaitingTask]:
        """Return the first tasks that wait in a queue, without changing them.

        Raises:
            NotSupported: The broker cannot show messages without changing them.
        """

    def storage(self, *, timeout_s: float) -> BrokerStorage:
        """Return what Cyme keeps at the broker, and its budget."""

    def make_room(self, *, timeout_s: float) -> float:
        """Make that data give way as it must, and return the seconds until this is due again.

        It also keeps the data from expiring as unused, and finds out what a policy does to it.
        """

    def note_failure(self) -> None:
        """Note that a task has failed, so that the broker may have its copy."""

    def follow_lines(self, lengths: Mapping[str, int]) -> None:
        """Name the lines of limits that ``make_room`` checks for a policy, with their lengths."""

    def policy_losses(self) -> Sequence[PolicyLoss]:
        """Return the latest sign of each policy that drops Cyme's data, without any call."""

    def close(self) -> None:
        """Close the connection; a later call opens a new one."""


#: Makes the probe of a broker, which connects at its first call.
ProbeOf = Callable[[Broker], QueueProbe]
