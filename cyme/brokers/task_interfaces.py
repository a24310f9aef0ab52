"""Ports of tasks: how they are sent, and what is told of them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import field
from typing import Protocol

from cyme.brokers.connection.serializers import Serialized
from cyme.greenlets.part import Part
from cyme.lazy_dataclasses import dataclass
from cyme.models.application import ApplicationSource
from cyme.models.prepared_tasks import (
    AppCode,
    BeatSchedule,
    Preparation,
    PreparedTask,
    RunRequest,
    Sending,
)
from cyme.models.records import Broker, Queue
from cyme.models.task_events import TaskEvent, WorkerEvent
from cyme.models.tasks import SendOptions, TaskOutcome, TaskRequest, WebhookRequest


@dataclass(frozen=True, slots=True)
class FailedTask:
    """A task that has failed for good, and whose message is kept.

    Attributes:
        id: Its id.
        failed_at: When it failed, seconds since 1970 UTC by the clock of its worker.
        message: What the broker has of it.
    """

    id: str
    failed_at: float
    message: object = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptDetails:
    """What the kept message of a failed task says of it; empty if it does not say."""

    name: str = ""
    queue: str = ""  # empty if an exchange routed the task
    group: str = ""
    worker: str = ""
    is_in_chord: bool = False  # whether a chord waited for it, and has failed with it


class FailedTasks(Protocol):
    """One pass over the failed tasks that are kept at a broker, those that failed first at first.

    Attributes:
        sent: The ids of those that were sent again, and that the broker has taken.
        refused: The ids of those that no queue takes any more; they stay.
        unsure: The ids of those that were sent, and of which the broker has not said yet whether
            it has taken them.
    """

    sent: set[str]
    refused: set[str]

    @property
    def unsure(self) -> frozenset[str]: ...

    def __iter__(self) -> Iterator[FailedTask]: ...

    def details(self, task: FailedTask) -> KeptDetails: ...

    def send(self, task: FailedTask) -> None:
        """Send a task again as it was sent; it is not kept any more once the broker has it."""

    def drop(self, task: FailedTask) -> None:
        """Keep a task no longer."""

    def wait(self, duration_s: float) -> None:
        """Let time pass between two tasks."""

    def settle(self) -> None:
        """Wait until the broker has said what it took."""


class TaskGateway(Protocol):
    """Sends tasks and learns what became of them.

    Every method that waits raises ``BrokerUnavailable`` where the broker, the result store or the
    application that it needs cannot be reached, loaded or used in time.
    """

    def new_id(self) -> str:
        """Return a task id: a UUID of version 8 that carries a hint of this branch."""

    def send(
        self,
        task_id: str,
        *,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        request: WebhookRequest,
        options: SendOptions,
        timeout_s: float,
    ) -> None:
        """Declare the queue and publish the task; the broker has it when this returns.

        Raises:
            BrokerRefused: The broker refuses the queue's declaration, or the message.
        """

    def outcome(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        """Return what is known of a task now.

        Raises:
            NotSupported: Results cannot be read from such a result store.
        """

    def wait(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        """Return the task's outcome once it is final, or what is known at the deadline.

        Holds no thread and no connection of its own while it waits; raises as ``outcome``.
        """

    def application_outcome(
        self, task_id: str, *, source: ApplicationSource, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        """Return what the result backend of an application knows of a task.

        Args:
            source: What it takes to read results as the application does.
            wait_s: How long to wait for its final state, in seconds; 0 for what is known now.
            timeout_s: How long that may take to be known, in seconds.
        """

    def late_tasks(self, source: ApplicationSource, names: Collection[str]) -> Collection[str]:
        """Return which tasks of an application are acknowledged only when they are done."""

    def send_task(
        self,
        request: TaskRequest,
        *,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        timeout_s: float,
    ) -> None:
        """Send a task that no application of its own sends; errors as of ``send``."""

    def send_by_application(
        self, source: ApplicationSource, request: TaskRequest, *, timeout_s: float
    ) -> Sending:
        """Have an application call ``apply_async`` of a task once, and return what came of it.

        Raises:
            InvalidRequest: It has no such task, or the task does not take such arguments.
        """

    def load_run_sender(self, code: AppCode, *, is_to_be_current: bool, timeout_s: float) -> None:
        """Have the interpreter run that sends an app's runs; it ends a minute after its last use.

        Args:
            is_to_be_current: Whether new code replaces it. Code that does not load never does.

        Raises:
            BrokerUnavailable: None runs, and the application cannot be loaded.
        """

    def send_run(self, code: AppCode, run: RunRequest, *, timeout_s: float) -> Sending:
        """Have that interpreter send a run, once.

        Raises:
            BrokerUnavailable: It cannot be loaded, or gave no answer. The run may have been sent.
        """

    def serialize_by_application(self, code: AppCode, body: str, *, timeout_s: float) -> Serialized:
        """Serialize a body, given as JSON, with a serializer of an application's own.

        The application stays loaded for that, as for ``send_run``.

        Raises:
            NotSupported: It has none that it accepts, or that one fails.
            BrokerUnavailable: It cannot be loaded.
        """

    def prepare(
        self, request: TaskRequest, *, broker: Broker, queue: Queue, timeout_s: float
    ) -> PreparedTask:
        """Return the message that a task would be sent as that no application of its own sends.

        Its queue is declared; errors as of ``send``.
        """

    def send_prepared(self, task: PreparedTask, *, broker: Broker, timeout_s: float) -> None:
        """Send a task as it was written down; errors as of ``send``."""

    def prepare_by_application(
        self, source: ApplicationSource, requests: Sequence[TaskRequest], *, timeout_s: float
    ) -> Sequence[Preparation]:
        """Return the messages that an application would send tasks as, or why one is refused."""

    def beat_schedule(
        self,
        source: ApplicationSource,
        known: str,
        *,
        is_new: bool,
        is_dry_run: bool,
        timeout_s: float,
    ) -> BeatSchedule:
        """Return what Celery's beat would send for an application, unless its version is known.

        Args:
            known: The version that was told last; empty for none.
            is_new: Whether the code may have changed: it is loaded anew, and all of it told.
            is_dry_run: Whether nothing is changed. Else queues are declared, and changes of the
                code are written into the tables of django-celery-beat, as by beat.
        """

    def note_beat_runs(
        self, source: ApplicationSource, ran: Mapping[str, float], *, timeout_s: float
    ) -> None:
        """Have the tables of django-celery-beat say when rows ran last, seconds since 1970 UTC."""

    def failed_tasks(self, broker: Broker) -> AbstractContextManager[FailedTasks]:
        """Begin a pass over the failed tasks that workers keep at a broker.

        Raises:
            NotSupported: Workers keep nothing on such a broker.
        """

    def stop(self, timeout_s: float) -> None:
        """Close all connections."""


class EventSink(Protocol):
    """Takes in what a broker's workers tell; must neither wait nor raise."""

    def shows_arguments(self, node: str) -> bool:
        """Tell whether the arguments of a worker's tasks may be seen, by its node name."""

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        """Take in events, in the order in which they came."""

    def on_shed(self, events: int) -> None:
        """Take note that events were left out, as there were too many; an estimate."""

    def on_unreadable(self, messages: int) -> None:
        """Take note of messages that were no events."""

    def on_connected(self) -> None:
        """Take note that the events come from now on."""

    def on_lost(self, reason: str) -> None:
        """Take note that they come no more until the next ``on_connected``; why, in words."""


#: Makes the listener of a broker, which tells the sink from a greenlet of its own. A broker that is
#: away is tried again until it is there.
ListenerOf = Callable[[Broker, EventSink], Part]
