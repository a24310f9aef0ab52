"""A fake gateway that records the tasks that it is given."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from uuid import uuid4

from cyme.brokers.connection.serializers import Serialized
from cyme.brokers.task_interfaces import Corrected, FailedTask
from cyme.errors import BrokerUnavailable, CymeError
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
from cyme.models.tasks import (
    PENDING,
    ChordRefusal,
    KeptChord,
    KeptDetails,
    SendOptions,
    TaskOutcome,
    TaskRequest,
    TaskState,
    WebhookRequest,
)
from cyme.values import replace


@dataclass(frozen=True, slots=True, kw_only=True)
class Sent:
    """A task that a fake gateway was given."""

    task_id: str
    broker: Broker
    result_backend: str | None
    queue: Queue
    request: WebhookRequest
    options: SendOptions


class FakeTaskGateway:
    """The ``TaskGateway`` port: it records sent tasks, and returns the answers that a test sets.

    Attributes:
        sent: Every task, in order.
        outcomes: The outcomes of tasks, by id.
        sources: The application of each call that used one, in order.
        requests: Every task of an application, in order.
        prepared: Every prepared task that was sent, in order.
        failed: The kept failed tasks, by their brokers' URLs.
        late: The names of tasks that are acknowledged only when they are done.
        runs: Every run that an application was asked to send, in order.
        loaded: The apps whose applications were loaded for that, in order.
        sending: The outcome of sending by an application; None for success with the given id.
        beat: What Celery's beat would send.
        ran: When rows of django-celery-beat ran last.
        routing_key: The routing key in the messages that applications prepare.
        failure: Raised by the next calls, until it is set to None again.
        stopped: Whether it was stopped.
    """

    def __init__(self) -> None:
        self.sent: list[Sent] = []
        self.outcomes: dict[str, TaskOutcome] = {}
        self.sources: list[ApplicationSource] = []
        self.requests: list[TaskRequest] = []
        self.prepared: list[PreparedTask] = []
        self.failed: dict[str, FakeFailedTasks] = {}
        self.late: set[str] = set()
        self.chord_refusal: ChordRefusal | None = None
        self.reopened: list[KeptChord] = []
        self.routing_key = "celery"
        self.runs: list[RunRequest] = []
        self.loaded: list[str] = []
        self.sending: Sending | None = None
        self.beat = BeatSchedule(source="application", version="", entries=())
        self.ran: dict[str, float] = {}
        self.failure: CymeError | None = None
        self.stopped = False

    def start(self) -> None:
        """Do nothing: there is no connection to open."""

    def new_id(self) -> str:
        return str(uuid4())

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
        self._raise_failure()
        self.sent.append(
            Sent(
                task_id=task_id,
                broker=broker,
                result_backend=result_backend,
                queue=queue,
                request=request,
                options=options,
            )
        )

    def outcome(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        """Return the outcome that the test set, or a pending one."""
        self._raise_failure()
        return self.outcomes.get(task_id, PENDING)

    def wait(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        """Return the outcome as it is: a fake task changes only when a test changes it."""
        return self.outcome(
            task_id, broker=broker, result_backend=result_backend, timeout_s=timeout_s
        )

    def application_outcome(
        self, task_id: str, *, source: ApplicationSource, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        """Return the outcome that the test set, and record the application."""
        self._raise_failure()
        self.sources.append(source)
        return self.outcomes.get(task_id, PENDING)

    def late_tasks(self, source: ApplicationSource, names: Collection[str]) -> Collection[str]:
        """Return the given names that are in ``late``."""
        self._raise_failure()
        self.sources.append(source)
        return self.late.intersection(names)

    def abort(self, task_id: str, at: ApplicationSource | str, *, timeout_s: float) -> None:
        """Give the task the outcome of an aborted one."""
        del at, timeout_s
        self._raise_failure()
        self.outcomes[task_id] = TaskOutcome(state=TaskState.STARTED, custom_state="ABORTED")

    def reopen_chords(
        self,
        source: ApplicationSource,
        chords: Sequence[KeptChord],
        again: Sequence[str],
        *,
        is_dry_run: bool,
        timeout_s: float,
    ) -> ChordRefusal | None:
        """Return ``chord_refusal``, or record the chords in ``reopened``."""
        self._raise_failure()
        self.sources.append(source)
        if self.chord_refusal is None and not is_dry_run:
            self.reopened += chords
        return self.chord_refusal

    def send_task(
        self,
        request: TaskRequest,
        *,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        timeout_s: float,
    ) -> None:
        self._raise_failure()
        self.requests.append(request)

    def send_by_application(
        self, source: ApplicationSource, request: TaskRequest, *, timeout_s: float
    ) -> Sending:
        """Record the task and the application."""
        self._raise_failure()
        self.sources.append(source)
        self.requests.append(request)
        return self.sending or Sending(id=request.id)

    def load_run_sender(self, code: AppCode, *, is_to_be_current: bool, timeout_s: float) -> None:
        self._raise_failure()
        self.loaded.append(code.app)

    def send_run(self, code: AppCode, run: RunRequest, *, timeout_s: float) -> Sending:
        self._raise_failure()
        self.runs.append(run)
        return self.sending or Sending(id=run.task.id)

    def serialize_by_application(self, code: AppCode, body: str, *, timeout_s: float) -> Serialized:
        """Return the body as it is, with a content type that names the app."""
        self._raise_failure()
        return Serialized(body.encode(), f"application/x-{code.app}", "utf-8")

    def decode_by_application(
        self, code: AppCode, message: Serialized, *, timeout_s: float
    ) -> object:
        """Return the body as a text."""
        self._raise_failure()
        return message.body.decode()

    def prepare(
        self, request: TaskRequest, *, broker: Broker, queue: Queue, timeout_s: float
    ) -> PreparedTask:
        """Return a message to the queue."""
        self._raise_failure()
        return PreparedTask(
            exchange="",
            exchange_type="direct",
            routing_key=queue.name,
            content_type="application/json",
            content_encoding="utf-8",
            headers={"id": request.id, "task": request.name},
            body=request.arguments.encode(),
        )

    def send_prepared(self, task: PreparedTask, *, broker: Broker, timeout_s: float) -> None:
        self._raise_failure()
        self.prepared.append(task)

    def prepare_by_application(
        self, source: ApplicationSource, requests: Sequence[TaskRequest], *, timeout_s: float
    ) -> Sequence[Preparation]:
        """Return a message for each task, and record the application."""
        self._raise_failure()
        self.sources.append(source)
        message = {"routing_key": self.routing_key, "headers": {}, "properties": {}}
        return [Preparation(message=json.dumps(message)) for _ in requests]

    def beat_schedule(
        self,
        source: ApplicationSource,
        known: str,
        *,
        is_new: bool,
        is_dry_run: bool,
        timeout_s: float,
    ) -> BeatSchedule:
        """Return the schedule that the test set, without entries if its version is known."""
        self._raise_failure()
        self.sources.append(source)
        beat = self.beat
        return replace(beat, entries=None) if beat.version == known and not is_new else beat

    def note_beat_runs(
        self, source: ApplicationSource, ran: Mapping[str, float], *, timeout_s: float
    ) -> None:
        self._raise_failure()
        self.ran |= ran

    @contextmanager
    def failed_tasks(self, broker: Broker) -> Iterator[FakeFailedTasks]:
        self._raise_failure()
        kept = self.failed.setdefault(broker.url, FakeFailedTasks())
        kept.sent = set()
        yield kept

    def stop(self, timeout_s: float) -> None:
        self.stopped = True

    def _raise_failure(self) -> None:
        if self.failure is not None:
            raise self.failure


class FakeFailedTasks:
    """The ``FailedTasks`` port over a list.

    Attributes:
        kept: The tasks that are kept.
        described: Their details, by id.
        resent: The ids of the tasks that were sent again, in order.
        fails_at: The broker fails once, after this many tasks were resent; None for never.
        corrected: The corrections of the tasks that were sent with one, by id.
    """

    is_atomic = True

    def __init__(self, *ids: str) -> None:
        self.kept = [FailedTask(each, float(at), None) for at, each in enumerate(ids)]
        self.described: dict[str, KeptDetails] = {}
        self.resent: list[str] = []
        self.corrected: dict[str, Corrected] = {}
        self.fails_at: int | None = None
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.vanished: set[str] = set()
        self.given_way: set[str] = set()
        self.unsure: frozenset[str] = frozenset()

    def __iter__(self) -> Iterator[FailedTask]:
        yield from list(self.kept)

    def count_given_way(self, task_ids: Collection[str]) -> int:
        return len(self.given_way.intersection(task_ids))

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        return self.described.get(task.id, KeptDetails())

    def send(self, task: FailedTask) -> None:
        if self.fails_at is not None and len(self.resent) >= self.fails_at:
            self.fails_at = None
            raise BrokerUnavailable("It went away.")
        if task.corrected is not None:
            self.corrected[task.id] = task.corrected
        self.resent.append(task.id)
        self.sent.add(task.id)
        self.drop(task)

    def drop(self, task: FailedTask) -> None:
        self.kept.remove(replace(task, corrected=None))

    def wait(self, duration_s: float) -> None:
        time.sleep(duration_s)

    def settle(self) -> None:
        """Do nothing: every sent task is accepted at once."""
