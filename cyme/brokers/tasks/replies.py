"""Results that return through the broker, in one durable reply queue per branch and broker.

RabbitMQ keeps no results. Celery's ``rpc://`` delivers each of them once, to the queue that the
task names. Laws:

* the queue is durable and outlives the branch for a day, so a branch that was down collects the
  results that arrived meanwhile;
* the branch acknowledges a result only after storing it, so one of the two always has it;
* nothing is lost while the broker is down, and the consumer retries forever.
"""

from __future__ import annotations

import logging
from typing import Protocol

import gevent
from gevent.event import Event
from kombu import Connection, Consumer
from kombu import Queue as Declaration
from kombu.message import Message
from kombu.utils.functional import LRUCache

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.connection.calls import answering, unavailable
from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    DROP_S,
    connection_to,
    leave,
    open_channel,
)
from cyme.brokers.tasks.outcomes import UNREADABLE_PAYLOAD, outcome_of, refused_payload
from cyme.brokers.tasks.waiters import ResultWaiter, ResultWaiters
from cyme.errors import BrokerUnavailable, CymeError, TooLarge
from cyme.models.records import Broker
from cyme.models.task_ids import branch_hint, origin_hint
from cyme.models.tasks import PENDING, TaskOutcome

logger = logging.getLogger(__name__)

#: The broker deletes the queue when no branch has consumed from it for this long.
QUEUE_EXPIRES_S = 24 * 3600
#: The oldest results make room for the newest.
QUEUE_MAX = 100_000
QUEUE_BYTES_MAX = 512 * 1024 * 1024

#: How long a result is kept, in seconds.
RESULT_RETENTION_S = 3600.0
#: The latest state is remembered for at most this many unfinished tasks.
STATES_MAX = 1000

#: The heartbeat interval in seconds. A broker that misses two heartbeats counts as down.
AMQP_HEARTBEAT_S = 30
#: How many results are kept in one commit at most.
BATCH_MAX = 64
#: How long to wait for more results after one has arrived.
RESULT_BATCH_WINDOW_S = 0.002
TICK_S = 5.0
OPEN_TIMEOUT_S = 10.0
RECONNECT_S_MIN = 0.2
RECONNECT_S_MAX = 15.0
#: How long a caller waits for the consumer to reconnect and catch up.
CATCH_UP_TIMEOUT_S = 1.0


class KeptResults(Protocol):
    """A bounded store of results.

    Its methods raise ``StorageUnavailable`` or ``DeadlineExceeded`` on a temporary failure.
    """

    def keep_result(self, task_id: str, payload: bytes, expires_at: float) -> None:
        """Keep a task's result before this returns. ``TooLarge`` if it can never be kept."""

    def fetch_result(self, task_id: str) -> bytes | None:
        """Return a task's result, or None when none is kept."""

    def prune_results(self, now: float) -> int:
        """Remove results that expired before ``now`` (seconds since 1970); return their number."""


def reply_queue_of(branch_id: str) -> Declaration:
    """Return the queue that the results for a branch come through."""
    return Declaration(
        f"cyme.results.{branch_id}",
        durable=True,
        expires=QUEUE_EXPIRES_S,
        max_length=QUEUE_MAX,
        max_length_bytes=QUEUE_BYTES_MAX,
    )


class ReplyResults:
    """Collects the results that come through one broker.

    Its methods raise ``BrokerUnavailable`` if a result is unknown and the broker is down.
    """

    def __init__(
        self, broker: Broker, branch_id: str, connection_name: str, kept: KeptResults, clock: Clock
    ) -> None:
        self._broker = broker
        self._name = connection_name
        self._kept = kept
        self._clock = clock
        self._hint = branch_hint(branch_id)
        self.reply_queue = reply_queue_of(branch_id)
        #: The latest states of unfinished tasks. They are stored nowhere else.
        self._states = LRUCache(limit=STATES_MAX)
        self._waiters = ResultWaiters()
        #: The current batch, not stored yet: its messages, and this branch's results by task.
        self._came: list[Message] = []
        self._ended: dict[str, bytes] = {}
        self._backlog = 0
        #: Set once the consumer has first caught up, or has failed.
        self._tried = Event()
        #: Set once the consumer has read the queue's backlog.
        self._caught_up = Event()
        self._failure: str | None = None
        self._pause_s = RECONNECT_S_MIN
        self._collecting = PeriodicTask(
            self._collect, period_s=self._next_pause_s, what="collecting results", is_due=True
        )

    def start(self) -> None:
        if not self._collecting.is_running:
            self._collecting.start()

    def stop(self) -> None:
        """Stop consuming. Results that are not stored yet stay on the broker."""
        self._collecting.stop(CLOSE_TIMEOUT_S + DROP_S)

    @property
    def is_idle(self) -> bool:
        return not self._waiters

    def outcome(self, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return a task's current outcome, after the queue's backlog has been read."""
        self.start()
        outcome = self._known(task_id)
        if outcome.state.is_final:
            return outcome
        deadline = self._clock.monotonic() + timeout_s
        self._tried.wait(timeout_s)
        left_s = max(0.0, deadline - self._clock.monotonic())
        if not self._caught_up.wait(min(left_s, CATCH_UP_TIMEOUT_S)):
            raise self._absence()
        return self._known(task_id)

    def wait(self, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return a task's outcome once it is final, or its current outcome at the deadline."""
        self.start()
        with self._waiters.added(ResultWaiter(task_id, until_final=True)) as waiter:
            waiter.notify(self._known(task_id))
            waiter.over.wait(timeout_s)
        if not waiter.over.is_set() and not self._caught_up.is_set():
            raise self._absence()
        return waiter.outcome

    def _absence(self) -> BrokerUnavailable:
        if self._failure is None:
            return unavailable(self._broker.url, "it does not answer")
        return BrokerUnavailable(self._failure)

    def _known(self, task_id: str) -> TaskOutcome:
        payload = self._ended.get(task_id) or self._states.get(task_id)
        payload = payload or self._kept.fetch_result(task_id)
        return PENDING if payload is None else outcome_of(payload)

    # --- the greenlet that consumes --------------------------------------------------------------

    def _next_pause_s(self) -> float:
        pause_s = self._pause_s
        self._pause_s = min(RECONNECT_S_MAX, self._pause_s * 2)
        return pause_s

    def _collect(self) -> None:
        try:
            self._consume_until_it_fails()
        except Exception as exc:  # noqa: BLE001 - retried later; the broker keeps the results
            self._record_failure(exc)

    def _consume_until_it_fails(self) -> None:
        """Connect and consume; raises whatever a transport raises."""
        connection = connection_to(
            self._broker, self._name, heartbeat_s=AMQP_HEARTBEAT_S, acknowledges=True
        )
        leave_s = DROP_S
        try:
            self._open(connection)
            self._consume(connection)
        except gevent.GreenletExit:
            leave_s = CLOSE_TIMEOUT_S
            raise
        finally:
            self._caught_up.clear()
            self._came = []
            self._ended = {}
            leave(connection, leave_s)

    def _open(self, connection: Connection) -> None:
        with answering(self._broker, OPEN_TIMEOUT_S):
            channel = open_channel(connection)
            queue = self.reply_queue(channel)
            self._backlog = queue.queue_declare().message_count
            channel.basic_qos(0, BATCH_MAX, False)
            Consumer(
                channel,
                [queue],
                auto_declare=False,
                on_message=self._take,
                on_decode_error=lambda message, _: self._take(message),
            ).consume()
        self._record_progress(0)

    def _consume(self, connection: Connection) -> None:
        while True:
            try:
                connection.drain_events(timeout=TICK_S)
                while len(self._came) < BATCH_MAX:
                    connection.drain_events(timeout=RESULT_BATCH_WINDOW_S)
            except TimeoutError:
                if connection.supports_heartbeats:
                    connection.heartbeat_check()
            self._keep()
            self._failure = None
            self._pause_s = RECONNECT_S_MIN

    def _take(self, message: Message) -> None:
        """Notify the waiters. The result is stored and acknowledged with its batch."""
        self._came.append(message)
        task_id = str(message.properties.get("correlation_id"))
        if origin_hint(task_id) != self._hint:
            logger.warning("received a reply to %r, which is not a task of this branch", task_id)
            return
        payload = _payload(message)
        outcome = outcome_of(payload)
        self._waiters.notify(task_id, outcome)
        if outcome.state.is_final:
            self._ended[task_id] = payload
            self._states.pop(task_id, None)
        else:
            self._states[task_id] = payload

    def _keep(self) -> None:
        """Store the current batch in one commit, and acknowledge it."""
        savings = [gevent.spawn(self._keep_one, *each) for each in self._ended.items()]
        gevent.joinall(savings, raise_error=True)
        if self._came:
            self._came[-1].ack(multiple=True)
            self._record_progress(len(self._came))
        self._came = []
        self._ended = {}

    def _keep_one(self, task_id: str, payload: bytes) -> None:
        try:
            self._kept.keep_result(task_id, payload, self._clock.wall() + RESULT_RETENTION_S)
        except TooLarge as exc:
            logger.warning("the result of %s cannot be kept: %s", task_id, exc)

    def _record_progress(self, count: int) -> None:
        self._backlog -= count
        if self._backlog <= 0:
            self._caught_up.set()
            self._tried.set()

    def _record_failure(self, exc: Exception) -> None:
        level = logging.WARNING if self._failure is None else logging.DEBUG
        error = exc if isinstance(exc, CymeError) else unavailable(self._broker.url, exc)
        self._failure = str(error)
        self._tried.set()
        logger.log(level, "results stay on the broker for now: %s", self._failure)


def _payload(message: Message) -> bytes:
    """Return a result's JSON, still encoded."""
    if message.errors:
        return refused_payload(message.errors[0][1])
    if message.content_type != "application/json":
        return UNREADABLE_PAYLOAD
    body = message.body
    return bytes(body) if isinstance(body, bytes | memoryview) else str(body).encode()
