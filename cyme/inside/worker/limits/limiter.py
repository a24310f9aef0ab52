"""Applies the limits inside one worker. The package's docstring explains why that is safe."""

from __future__ import annotations

import logging
import os
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from celery import bootsteps
from celery.worker import state

from cyme.inside.worker.deliveries import queue_of
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.limits.fetcher import POLL_S, Fetcher, Receipt, receipt_of
from cyme.inside.worker.limits.permits import NoSession, Permits, key_of_request
from cyme.inside.worker.limits.turns import Turns, new_alarm
from cyme.inside.worker.slots import in_pool
from cyme.worker_protocol.limits.definitions import (
    VARIABLE,
    Limit,
    LimitsFile,
    Line,
    key_of,
    takes_argument,
)
from cyme.worker_protocol.limits.session import ANSWER_S, BROKER_KINDS, SILENCE_S

logger = logging.getLogger(__name__)

#: The event of a task that a worker has received and then moved to its line.
PARKED_EVENT = "task-parked"

#: The pause between two turns if the app has no limit, and if no task waits, in seconds.
UNLIMITED_S = 1.0
QUIET_S = 0.25

#: Celery has this long after the end of a fetched task to acknowledge it, in seconds.
ACKNOWLEDGE_S = 5.0

#: A worker looks this long for the tasks of a removed limit, in seconds.
RETIRE_S = 5 * SILENCE_S


def install(hooks: Hooks) -> None:
    path = os.environ.get(VARIABLE)
    if not path:
        return
    limiter = Limiter(hooks.app, LimitsFile(path))
    hooks.on_message(lambda _consumer, message: limiter.joins_line(message))
    hooks.before_start(limiter)
    hooks.add_step("consumer", ApplyLimits, limiter=limiter)


class ApplyLimits(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the consumer. It starts at each connect, and stops before the connection ends."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    limiter: Limiter

    def start(self, consumer: Any) -> None:
        if consumer.connection.transport.driver_type in BROKER_KINDS:
            self.limiter.start(consumer)

    def stop(self, _consumer: Any) -> None:
        self.limiter.stop()


class Limiter(Gate):
    """The worker's gate for limits, and the owner of the turns of its fetcher."""

    def __init__(self, app: Any, file: LimitsFile) -> None:
        self._app, self._file = app, file
        self._permits = Permits(app, file)
        self._fetcher = Fetcher(self._permits)
        self._alarm: tuple[int, int] | None = None
        self._consumer: Any = None
        self._turns: Turns | None = None
        self._ends = 0  # tasks that have ended since the last turn
        self._unacknowledged: deque[tuple[float, Receipt]] = deque()
        self._forgotten_at: dict[Any, float] = {}
        self._swept_at = 0.0
        self._quiet_since: dict[Limit, float] = {}
        self._checked: set[Limit] = set()

    def start(self, consumer: Any) -> None:
        self._alarm = self._alarm or new_alarm()
        self._consumer, self._turns = consumer, Turns(consumer, self._take_turn, self._alarm)
        self._turns.start()

    def stop(self) -> None:
        if self._turns is None:
            return
        self._turns.stop()
        self._turns = None
        if state.should_stop is not None and state.should_stop is not False:
            # The broker would get these back only after the worker's last task.
            with suppress(NoSession, *self._consumer.connection_errors):
                self._fetcher.park(ANSWER_S)
        self._fetcher.forget()

    # On receipt

    def joins_line(self, message: Any) -> bool:
        """Take a new message away from Celery if tasks of its kind wait already."""
        if not self._fetcher.is_busy or receipt_of(message) is not None:
            return False
        try:
            name = message.headers["task"]
            limit, (args, kwargs, _) = self._file.read()[name], message.payload
            key = key_of(limit, self._app.tasks[name].run, args, kwargs)
        except Exception:  # noqa: BLE001 - it has no limit, or Celery will refuse it
            return False
        line = self._line_of(limit, key, message)
        if line is None or message.headers.get("eta") or not self._is_behind(limit, line):
            return False
        self._fetcher.refuse(line, message)
        self._wake()
        return True

    def _is_behind(self, limit: Limit, line: Line) -> bool:
        return not limit.is_removed and self._fetcher.has_waiting(line)

    def _line_of(self, limit: Limit, key: str, message: Any) -> Line | None:
        """Return where a message would wait; None for a broadcast, which is for this worker."""
        receipt = receipt_of(message)
        if receipt is not None:
            return Line(limit.name, receipt.line.queue, key)
        name = queue_of(self._consumer, message)
        queue = self._app.amqp.queues.get(name)
        if not name or (queue is not None and getattr(queue.exchange, "type", "") == "fanout"):
            return None
        return Line(limit.name, name, key)

    # At the gate

    def needs_free_process(self, request: Any) -> bool:
        # A rate counts the start at the gate.
        limit = self._file.read().get(request.task.name)
        return limit is not None and not limit.is_removed

    def admit(self, request: Any) -> bool:
        receipt = receipt_of(request.message)
        if receipt is not None and not request.acknowledged:
            self._fetcher.fetched.discard(receipt)
            if not receipt.is_open:
                self._withdraw(request)
                return False
            _acknowledge_at_once(request)
        limit = self._file.read().get(request.task.name) if self._consumer else None
        # Celery has acknowledged a task that was cancelled while it waited, and discards it next.
        if limit is not None and not limit.is_removed and not request.acknowledged:
            key = key_of_request(limit, request)
            line = self._line_of(limit, key, request.message)
            if line is not None:
                is_first = receipt is not None or not self._is_behind(limit, line)
                if is_first and self._permits.acquire(request, limit, key):
                    return True
                self._withdraw(request)
                self._fetcher.refuse(line, request.message)
                self._wake()
                return False
        self._permits.running.add(request)
        return True

    def _withdraw(self, request: Any) -> None:
        """Make Celery forget a request, and leave its message alone."""
        request.send_event(PARKED_EVENT)
        request._on_reject = request.send_event = lambda *_, **__: None  # noqa: SLF001 - its hook
        request.reject(requeue=True)
        state.task_ready(request)

    def on_ended(self, request: Any) -> None:
        self._permits.release(request)
        limit = self._file.read().get(request.task.name) if self._fetcher.is_busy else None
        if limit is not None:
            self._fetcher.unblock(limit, key_of_request(limit, request))
        receipt = receipt_of(request.message)
        if receipt is not None and receipt.is_open:
            self._unacknowledged.append((time.monotonic() + ACKNOWLEDGE_S, receipt))

    def on_slot_free(self) -> None:
        if self._fetcher.is_busy:
            self._ends += 1
            self._wake()

    def _wake(self) -> None:
        turns = self._turns
        if turns is not None:
            turns.soon()

    # In the event loop

    def _take_turn(self) -> float:
        self._sweep()
        limits = {limit.name: limit for limit in self._file.read().values()}
        if not limits:
            return UNLIMITED_S
        self._permits.start()
        self._check_arguments(limits.values())
        try:
            if self._fetcher.park():
                self._wake()
            self._fetch(limits)
            self._retire(limits.values())
        except NoSession:
            self._quiet_since = {}
        return POLL_S if self._fetcher.is_busy else QUIET_S

    def _fetch(self, limits: dict[str, Limit]) -> None:
        consumer, fetcher = self._consumer.task_consumer, self._fetcher
        if consumer is None or consumer.on_message is None:
            return
        queues = {queue.name for queue in consumer.queues}
        fetcher.list_lines(limits, queues)
        for _ in range(self._room()):
            message = fetcher.fetch(limits, queues, consumer.channel)
            if message is None:
                return
            message.accept = consumer.accept
            if self._turns is None:  # the consumer has stopped while this greenlet waited
                message.requeue()
                return
            consumer.on_message(message)

    def _retire(self, limits: Iterable[Limit]) -> None:
        """Stop asking about a removed limit when no task is left of it, nor can come back."""
        now, fetcher = time.monotonic(), self._fetcher
        quiet = [each for each in limits if each.is_removed and not fetcher.has_lines(each)]
        self._quiet_since = {each: self._quiet_since.get(each, now) for each in quiet}
        for limit, since in self._quiet_since.items():
            if now - since > RETIRE_S and not fetcher.fetched:
                self._file.retire(limit)

    def _room(self) -> int:
        """Return how many messages to fetch.

        A pool that other tasks keep full gets one for each task that ends, as if by prefetch.
        """
        fetched, scaler = self._fetcher.fetched, self._consumer.controller.autoscaler
        fetched -= {receipt for receipt in fetched.copy() if not receipt.is_open}
        slots = scaler.max_concurrency if scaler else self._consumer.pool.limit
        ends, self._ends = self._ends, 0
        return int(min(max(slots - len(state.reserved_requests), ends), slots - len(fetched)))

    def _sweep(self) -> None:
        """Find the tasks whose end Celery does not report, and the messages that it has dropped."""
        now = time.monotonic()
        while self._unacknowledged and self._unacknowledged[0][0] < now:
            self._unacknowledged.popleft()[1].settle(requeue=True)
        pool = self._consumer.pool
        if not pool.uses_semaphore or now - self._swept_at < UNLIMITED_S:
            return
        self._swept_at = now
        forgotten = self._permits.running - in_pool(pool)
        self._forgotten_at = {each: self._forgotten_at.get(each, now) for each in forgotten}
        for request, since in self._forgotten_at.items():
            # One that has started may still run: it is being ended, or Celery has reconnected.
            if not request.time_start or now - since > SILENCE_S:
                self.on_ended(request)

    def _check_arguments(self, limits: Iterable[Limit]) -> None:
        for limit in set(limits) - self._checked:
            self._checked.add(limit)
            task = self._app.tasks.get(limit.task)
            if limit.per and task is not None and not takes_argument(task.run, limit.per):
                logger.warning(
                    "The task %s has no argument %r, so all its calls share one limit",
                    limit.task,
                    limit.per,
                )


def _acknowledge_at_once(request: Any) -> None:
    """Bypass the event loop, which stands still while a worker finishes its last tasks."""
    message = request.message
    request._on_ack = message.ack_log_error  # noqa: SLF001 - Celery's hook
    request._on_reject = message.reject_log_error  # noqa: SLF001 - as above
