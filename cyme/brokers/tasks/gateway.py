"""The gateway: chooses the connection that sends a task, and the source of its result.

The gateway looks for a result where the worker puts it:

* in a configured result backend, or in the broker itself if that is Redis: it polls them;
* with ``rpc://``, which workers on other brokers use: in the branch's reply queue, or in the local
  channels if the broker is relayed.

If a user's application sent a task itself, its settings decide where the result is, and its own
interpreter reads it.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cached_property
from typing import Any

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.late_import import late_import
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.connection.declarations import declaration_of
from cyme.brokers.connection.serializers import Serialize, Serialized, by_stock_serializer
from cyme.brokers.keys import broker_key
from cyme.brokers.task_interfaces import FailedTasks
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.brokers.tasks.connection_cache import ConnectionCache
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.brokers.tasks.messages import addressed, application_task, webhook_task
from cyme.brokers.tasks.polling import PolledResults
from cyme.brokers.tasks.relayed_sender import RelayedSender
from cyme.brokers.tasks.replies import KeptResults, ReplyResults
from cyme.brokers.tasks.resident import ResidentApplication
from cyme.brokers.tasks.routes import TaskRoute
from cyme.brokers.tasks.sender import TaskSender
from cyme.brokers.tasks.stores import RedisStore, reader_of
from cyme.errors import CymeError
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from cyme.models.broker import REDIS
from cyme.models.prepared_tasks import (
    AppCode,
    BeatSchedule,
    Preparation,
    PreparedTask,
    RunRequest,
    Sending,
)
from cyme.models.records import Broker, Queue
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.models.tasks import (
    ChordRefusal,
    KeptChord,
    SendOptions,
    TaskOutcome,
    TaskRequest,
    WebhookRequest,
)

logger = logging.getLogger(__name__)

PRUNE_PERIOD_S = 300.0


class CeleryTaskGateway:
    """The ``TaskGateway`` port, on Celery's task messages and result backends.

    Attributes:
        branch_id: The branch's id, which is part of task ids and of the reply queue's name.
        kept: Stores the results that a broker delivers only once.
    """

    def __init__(
        self,
        branch_id: str,
        kept: KeptResults,
        clock: Clock,
        interpreter: Interpreter,
        route_to: Callable[[Broker], TaskRoute],
        serialize: Serialize = by_stock_serializer,
    ) -> None:
        self.branch_id = branch_id
        self.kept = kept
        self.clock = clock
        self.interpreter = interpreter
        self.route_to = route_to
        self.serialize = serialize
        self._connections = ConnectionCache()
        self._residents = ConnectionCache()
        self._kept_application: KeptApplication | None = None
        self._pruner = PeriodicTask(
            self._prune, period_s=PRUNE_PERIOD_S, what="removing expired results"
        )

    @cached_property
    def _app(self) -> Any:
        """The application that writes task messages. It is loaded for the first task."""
        late_import("celery.app.amqp")
        return late_import("celery.app").Celery("cyme.gateway", set_as_current=False)

    def start(self) -> None:
        """Start to remove expired results periodically."""
        self._pruner.start()

    def stop(self, timeout_s: float) -> None:
        with gevent.Timeout(timeout_s, False):
            self._pruner.stop(timeout_s)
            self._connections.clear()
            self._residents.clear()

    def use(self, application: KeptApplication) -> None:
        """Ask an application that is loaded already. The caller stops it."""
        self._kept_application = application

    def _prune(self) -> None:
        try:
            self.kept.prune_results(self.clock.wall())
        except CymeError as exc:
            logger.warning("expired results will be removed later: %s", exc)

    # --- objects that own connections, one for each target ----------------------------------------

    def _sender(self, broker: Broker) -> TaskSender | RelayedSender:
        return self.route_to(broker).sender(broker)

    def _replies(self, broker: Broker) -> ReplyResults | PolledResults:
        return self.route_to(broker).replies(broker)

    def _polled(self, backend: Broker) -> PolledResults:
        return PolledResults(RedisStore(backend), self.clock)

    def _application(self, source: ApplicationSource) -> ApplicationTasks:
        return ApplicationTasks(source, self.interpreter, self.clock)

    def _run_sender(self, _app: str) -> ResidentApplication:
        return ResidentApplication(self._application, self.clock)

    def _serializer(self, _app: str) -> ResidentApplication:
        """Return a separate interpreter, because a hook may hang the one that sends runs."""
        return ResidentApplication(self._application, self.clock)

    def _asked(self, source: ApplicationSource) -> ApplicationTasks:
        if self._kept_application is not None and self._kept_application.serves(source):
            return self._kept_application
        return self._connections.get(self._application, source)

    # --- tasks that Cyme sends -------------------------------------------------------------------

    def new_id(self) -> str:
        return task_id(self.branch_id, os.urandom(CHANCE_BYTES))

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
        task = webhook_task(self._app, task_id, request, options, now=self.clock.wall())
        self._send(task, options.priority, broker, result_backend, queue, timeout_s)

    def send_task(
        self,
        request: TaskRequest,
        *,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        timeout_s: float,
    ) -> None:
        task = application_task(self._app, request)
        self._send(task, request.priority, broker, result_backend, queue, timeout_s)

    def _send(
        self,
        task: Any,
        priority: int | None,
        broker: Broker,
        result_backend: str | None,
        queue: Queue,
        timeout_s: float,
    ) -> None:
        queues = [declaration_of(queue)]
        is_replied = _is_replied(broker, result_backend)
        results = self._connections.get(self._replies, broker) if is_replied else None
        if isinstance(results, ReplyResults):
            results.start()
            task.properties["reply_to"] = results.reply_queue.name
            queues.append(results.reply_queue)
        message = addressed(task, priority, self.serialize(task.body, broker), queues[0])
        self._connections.get(self._sender, broker).send(message, *queues, timeout_s=timeout_s)

    def prepare(
        self, request: TaskRequest, *, broker: Broker, queue: Queue, timeout_s: float
    ) -> PreparedTask:
        declaration = declaration_of(queue)
        self._connections.get(self._sender, broker).declare(declaration, timeout_s=timeout_s)
        task = application_task(self._app, request)
        return addressed(task, request.priority, self.serialize(task.body, broker), declaration)

    def send_prepared(self, task: PreparedTask, *, broker: Broker, timeout_s: float) -> None:
        self._connections.get(self._sender, broker).send(task, timeout_s=timeout_s)

    def failed_tasks(self, broker: Broker) -> AbstractContextManager[FailedTasks]:
        return self.route_to(broker).failed_tasks(broker)

    # --- their results ---------------------------------------------------------------------------

    def outcome(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        return self._results(broker, result_backend).outcome(task_id, timeout_s=timeout_s)

    def wait(
        self, task_id: str, *, broker: Broker, result_backend: str | None, timeout_s: float
    ) -> TaskOutcome:
        return self._results(broker, result_backend).wait(task_id, timeout_s=timeout_s)

    def _results(self, broker: Broker, result_backend: str | None) -> ReplyResults | PolledResults:
        if _is_replied(broker, result_backend):
            return self._connections.get(self._replies, broker)
        backend = Broker(result_backend or broker.url)
        if backend.kind is not REDIS:
            return self._asked(reader_of(backend)).results
        is_broker = broker_key(backend) == broker_key(broker)
        return self._connections.get(self._polled, broker if is_broker else backend)

    # --- tasks that an application handles itself ------------------------------------------------

    def application_outcome(
        self, task_id: str, *, source: ApplicationSource, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        results = self._asked(source).results
        if wait_s > 0:
            return results.wait(task_id, timeout_s=wait_s)
        return results.outcome(task_id, timeout_s=timeout_s)

    def late_tasks(self, source: ApplicationSource, names: Collection[str]) -> Collection[str]:
        return self._asked(source).late_tasks(names)

    def abort(self, task_id: str, at: ApplicationSource | str, *, timeout_s: float) -> None:
        source = reader_of(Broker(at)) if isinstance(at, str) else at
        self._asked(source).abort(task_id, timeout_s=timeout_s)

    def reopen_chords(
        self,
        source: ApplicationSource,
        chords: Sequence[KeptChord],
        again: Sequence[str],
        *,
        is_dry_run: bool,
        timeout_s: float,
    ) -> ChordRefusal | None:
        application = self._asked(source)
        return application.reopen(chords, again, is_dry_run=is_dry_run, timeout_s=timeout_s)

    def send_by_application(
        self, source: ApplicationSource, request: TaskRequest, *, timeout_s: float
    ) -> Sending:
        return self._asked(source).send(request, timeout_s=timeout_s)

    def load_run_sender(self, code: AppCode, *, is_to_be_current: bool, timeout_s: float) -> None:
        resident = self._residents.get(self._run_sender, code.app)
        load = resident.updated if is_to_be_current else resident.loaded
        load(code.source, code.version, timeout_s)

    def send_run(self, code: AppCode, run: RunRequest, *, timeout_s: float) -> Sending:
        resident = self._residents.get(self._run_sender, code.app)
        application = resident.loaded(code.source, code.version, timeout_s)
        return application.send_run(run, timeout_s=timeout_s)

    def serialize_by_application(self, code: AppCode, body: str, *, timeout_s: float) -> Serialized:
        resident = self._residents.get(self._serializer, code.app)
        application = resident.updated(code.source, code.version, timeout_s, is_urgent=True)
        return application.serialize(body, timeout_s=timeout_s)

    def decode_by_application(
        self, code: AppCode, message: Serialized, *, timeout_s: float
    ) -> object:
        resident = self._residents.get(self._serializer, code.app)
        application = resident.updated(code.source, code.version, timeout_s, is_urgent=True)
        return application.decode(message, timeout_s=timeout_s)

    def prepare_by_application(
        self, source: ApplicationSource, requests: Sequence[TaskRequest], *, timeout_s: float
    ) -> Sequence[Preparation]:
        return self._asked(source).prepare(requests, timeout_s=timeout_s)

    def beat_schedule(
        self,
        source: ApplicationSource,
        known: str,
        *,
        is_new: bool,
        is_dry_run: bool,
        timeout_s: float,
    ) -> BeatSchedule:
        return self._asked(source).beat_schedule(
            known, is_new=is_new, is_dry_run=is_dry_run, timeout_s=timeout_s
        )

    def note_beat_runs(
        self, source: ApplicationSource, ran: Mapping[str, float], *, timeout_s: float
    ) -> None:
        self._asked(source).note_runs(ran, timeout_s=timeout_s)


def _is_replied(broker: Broker, result_backend: str | None) -> bool:
    """Return whether workers send results back through the broker."""
    if result_backend is None:
        return broker.kind is not REDIS
    return result_backend.partition("://")[0] == "rpc"
