"""Ports for sending tasks, reading their results and receiving their events."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from msgspec import Struct

from cyme.base.greenlets.part import Part
from cyme.base.text.corrections import Correction
from cyme.brokers.connection.serializers import Serialized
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
from cyme.models.tasks import (
    ChordRefusal,
    KeptChord,
    KeptDetails,
    SendOptions,
    TaskOutcome,
    TaskRequest,
    WebhookRequest,
)
from cyme.values import repr_without


class Corrected(Struct, frozen=True):
    """A correction, and the id under which the task is sent."""

    correction: Correction
    successor: str


class FailedTask(Struct, frozen=True):
    """A task that has failed permanently, and whose message is kept.

    Attributes:
        id: The task's id.
        failed_at: When it failed, seconds since 1970 UTC by the clock of its worker.
        message: The message as the broker stores it.
        queue: Where it failed, if a pass may also yield its failures in other queues; else empty.
        corrected: How to change it when it is sent.
    """

    id: str
    failed_at: float
    message: object
    queue: str = ""
    corrected: Corrected | None = None

    __repr__ = repr_without("message")


class FailedTasks(Protocol):
    """One pass over the failed tasks that are kept at a broker, the oldest failure first.

    Attributes:
        sent: The ids of tasks that were sent again and that the broker has accepted.
        refused: The ids of tasks that no queue accepts any more; they are still kept.
        vanished: The ids of tasks whose copies were gone when their turn came.
        unsure: The ids of tasks that were sent, but that the broker has not confirmed yet.
        is_atomic: Whether the broker sends a task and removes its kept message in one step.
    """

    is_atomic: bool
    sent: set[str]
    refused: set[str]
    vanished: set[str]

    @property
    def unsure(self) -> frozenset[str]: ...

    def __iter__(self) -> Iterator[FailedTask]: ...

    def count_given_way(self, task_ids: Collection[str], /) -> int:
        """Return how many of some tasks are known to have lost their copies to the budget."""

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        """With ``is_whole``, the arguments come from the body of the message."""

    def send(self, task: FailedTask) -> None:
        """Resend a task's message. It is no longer kept once the broker accepts it.

        Raises:
            InvalidRequest: Its correction does not fit it. Nothing was sent.
        """

    def drop(self, task: FailedTask) -> None:
        """Discard a kept task."""

    def wait(self, duration_s: float) -> None:
        """Pause between two tasks."""

    def settle(self) -> None:
        """Wait until the broker has confirmed or refused all sent tasks."""


class TaskGateway(Protocol):
    """Sends tasks and reads their results.

    Every method that waits raises ``BrokerUnavailable`` if it cannot reach, load or use the broker,
    the result store or the application in time.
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
        """Return a task's current outcome.

        Raises:
            NotSupported: Results cannot be read from such a result store.
        """

    def wait(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        """Return the task's outcome once it is final, or its current outcome at the deadline.

        Uses no thread and no connection of its own while it waits; raises as ``outcome``.
        """

    def application_outcome(
        self, task_id: str, *, source: ApplicationSource, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        """Return a task's outcome from the result backend of an application.

        Args:
            source: How to load the application, which reads the result.
            wait_s: How long to wait for a final state, in seconds; 0 for the current state.
            timeout_s: The timeout of reading the current state, in seconds.
        """

    def late_tasks(self, source: ApplicationSource, names: Collection[str]) -> Collection[str]:
        """Return which tasks of an application are acknowledged only when they are done."""

    def abort(self, task_id: str, at: ApplicationSource | str, *, timeout_s: float) -> None:
        """Store the state ``ABORTED`` in the result backend of an application, or at a URL.

        Raises:
            NotSupported: That backend stores no states.
        """

    def reopen_chords(
        self,
        source: ApplicationSource,
        chords: Sequence[KeptChord],
        again: Sequence[str],
        *,
        is_dry_run: bool,
        timeout_s: float,
    ) -> ChordRefusal | None:
        """Make failed chords wait for the tasks ``again``, or change nothing and return why."""

    def send_task(
        self,
        request: TaskRequest,
        *,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        timeout_s: float,
    ) -> None:
        """Send a task directly, without an application. Raises the errors of ``send``."""

    def send_by_application(
        self, source: ApplicationSource, request: TaskRequest, *, timeout_s: float
    ) -> Sending:
        """Have an application call a task's ``apply_async`` once, and return the outcome.

        Raises:
            InvalidRequest: The application has no such task, or the arguments do not fit it.
        """

    def load_run_sender(self, code: AppCode, *, is_to_be_current: bool, timeout_s: float) -> None:
        """Start the interpreter that sends an app's runs. It exits after an idle minute.

        Args:
            is_to_be_current: Whether to replace an interpreter that has older code. New code that
                fails to load never replaces it.

        Raises:
            BrokerUnavailable: No interpreter runs, and the application cannot be loaded.
        """

    def send_run(self, code: AppCode, run: RunRequest, *, timeout_s: float) -> Sending:
        """Have that interpreter send a run, once.

        Raises:
            BrokerUnavailable: It cannot be loaded, or gave no answer. The run may have been sent.
        """

    def serialize_by_application(self, code: AppCode, body: str, *, timeout_s: float) -> Serialized:
        """Serialize a body, given as JSON, with an application's custom serializer.

        The application stays loaded for that, as for ``send_run``.

        Raises:
            NotSupported: The application accepts no custom serializer, or the serializer fails.
            BrokerUnavailable: It cannot be loaded.
        """

    def decode_by_application(
        self, code: AppCode, message: Serialized, *, timeout_s: float
    ) -> object:
        """Read a message that an application accepts, in the interpreter that serializes for it.

        Raises:
            NotSupported: The application does not accept the message, or cannot read it.
            BrokerUnavailable: It cannot be loaded.
        """

    def prepare(
        self, request: TaskRequest, *, broker: Broker, queue: Queue, timeout_s: float
    ) -> PreparedTask:
        """Return the message that ``send_task`` would send, without sending it.

        This declares the task's queue, and raises the errors of ``send``.
        """

    def send_prepared(self, task: PreparedTask, *, broker: Broker, timeout_s: float) -> None:
        """Send a prepared message unchanged. Raises the errors of ``send``."""

    def prepare_by_application(
        self, source: ApplicationSource, requests: Sequence[TaskRequest], *, timeout_s: float
    ) -> Sequence[Preparation]:
        """Return the message that an application would send for each task, or its refusal."""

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
            known: The version that the last call returned; empty for none.
            is_new: Whether the code may have changed. If so, the application is reloaded, and all
                entries are returned.
            is_dry_run: Whether to change nothing. Otherwise this declares queues and, like beat,
                writes changes of the code into the tables of django-celery-beat.
        """

    def note_beat_runs(
        self, source: ApplicationSource, ran: Mapping[str, float], *, timeout_s: float
    ) -> None:
        """Write when rows last ran (seconds since 1970 UTC) to django-celery-beat's tables."""

    def failed_tasks(self, broker: Broker) -> AbstractContextManager[FailedTasks]:
        """Begin a pass over the failed tasks that workers keep at a broker.

        Raises:
            NotSupported: Workers keep nothing on such a broker.
        """

    def stop(self, timeout_s: float) -> None:
        """Close all connections."""


class EventSink(Protocol):
    """Receives the events of a broker's workers. Its methods must not raise.

    Only ``on_connected`` and ``on_lost`` may wait, for a few seconds.
    """

    def shows_arguments(self, worker: str, /) -> bool:
        """Return whether users may see the arguments of a worker's tasks, by its id."""

    def note_app(self, worker: str, app: str, /) -> None:
        """Record the app that a message names, if any, before its events are taken."""

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        """Process events, in the order of their arrival."""

    def on_backlog(self, lag_s: float, fill: float) -> None:
        """Record how long the next events have waited, and how full their backlog is (0 to 1)."""

    def on_shed(self, events: int, *, is_by_broker: bool = False) -> None:
        """Record an estimated number of events that overload or the broker's rules have cost."""

    def on_unreadable(self, messages: int) -> None:
        """Record a number of messages that could not be decoded as events."""

    def on_connected(self) -> None:
        """Record that events arrive from now on."""

    def on_lost(self, reason: str, *, is_refused: bool = False) -> None:
        """Record that no events arrive until the next ``on_connected``, and why.

        ``is_refused`` if the broker runs, and has refused a command of the listener.
        """


#: Creates the listener of a broker, which calls the sink from its own greenlet. The listener
#: retries an unavailable broker until it is back.
ListenerOf = Callable[[Broker, EventSink], Part]
