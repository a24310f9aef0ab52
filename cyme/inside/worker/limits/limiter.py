"""Applies the limits inside one worker. The package's docstring explains why that is safe."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from celery import signals
from celery.worker import state
from kombu import Queue

from cyme.inside.worker.deliveries import fields_of, note_queues, queue_of
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent
from cyme.inside.worker.limits import receipts
from cyme.inside.worker.limits.awaited import AwaitingConsumer, OwnLimits
from cyme.inside.worker.limits.departure import Departure
from cyme.inside.worker.limits.lines import ROOM_POLL_S, Lines
from cyme.inside.worker.limits.permits import NoSession, Permits, key_of_request
from cyme.inside.worker.limits.rounds import Rounds, new_alarm
from cyme.inside.worker.slots import FullPrefetch, in_pool
from cyme.inside.worker.stored_rules import rules_of
from cyme.worker_protocol.commands import PARKED_EVENT
from cyme.worker_protocol.limits.definitions import (
    VARIABLE,
    Limit,
    Limits,
    key_of,
    takes_argument,
)
from cyme.worker_protocol.limits.opening import session_class
from cyme.worker_protocol.limits.session import (
    ANSWER_S,
    BROKER_KINDS,
    SESSION_TIMEOUT_S,
    Call,
    Waiter,
)

logger = logging.getLogger(__name__)

#: The pause between two rounds if the app has no limit, and if no task waits, in seconds.
UNLIMITED_S = 1.0
IDLE_PERIOD_S = 0.25

#: The worker looks for a change of the file of limits at most this often, in seconds.
FILE_S = 0.01

#: Messages that cannot be parked for this long make room for others, up to this many of them.
STUCK_S = 2.0
STUCK_MAX = 10_000

#: A worker looks this long for the tasks of a removed limit, in seconds.
RETIRE_S = 5 * SESSION_TIMEOUT_S


def install(hooks: Hooks) -> None:
    note_queues(hooks)
    if rules := rules_of(hooks.worker):
        limiter = Limiter(hooks.app, rules.limits, hooks.life, hooks.points.refusals)
    elif path := os.environ.get(VARIABLE):
        limits = OwnLimits(path, FILE_S, hooks.app.tasks)
        limiter = Limiter(hooks.app, limits, hooks.life, hooks.points.refusals)
        hooks.extend_consumer(
            AwaitingConsumer, cyme_limits=limits, cyme_hold_back=limiter.hold_back
        )
    else:
        return
    hooks.on_message(limiter.on_message)
    hooks.connect(signals.task_revoked, limiter.on_revoked)
    hooks.on_event(["task-received"], partial(receipts.on_received, hooks.points))
    hooks.on_event(["task-revoked"], receipts.show)
    hooks.before_start(limiter)
    hooks.on(LifecycleEvent.CONNECTED, limiter.reconnect)
    hooks.on(LifecycleEvent.CONSUMING, limiter.start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, limiter.stop)
    hooks.on(LifecycleEvent.DRAINING, limiter.begin_departure)
    hooks.on(LifecycleEvent.ENDED, limiter.finish_departure)


class Limiter(Gate):
    """The worker's gate for limits, and the owner of the rounds in which it serves the lines."""

    def __init__(self, app: Any, limits: Limits, life: Life, refusals: dict[str, str]) -> None:
        self._app = app
        self._life = life
        self._limits = limits
        self._permits = Permits(app, limits, refusals)
        self._lines = Lines(self._permits)
        self._departure = Departure(app, limits, self._lines)
        self._alarm: tuple[int, int] | None = None
        self._consumer: Any = None
        self._sessions: Any = None  # the class of the broker's sessions
        self._rounds: Rounds | None = None
        self._ends = 0  # tasks that have ended since the last round
        self._extra_prefetch = 0
        self._forgotten_at: dict[Any, float] = {}
        self._swept_at = 0.0
        self._quiet_since: dict[Limit, float] = {}
        self._checked: set[Limit] = set()

    def start(self, consumer: Any) -> None:
        if consumer.connection.transport.driver_type not in BROKER_KINDS:
            return
        self._sessions = session_class(consumer.connection)
        if self._consumer is None and any(it.has_numbers for it in self._limits.read().values()):
            # Otherwise the first tasks would pass through a line, although the limit has room.
            self._permits.start()
            self._permits.await_grants()
        self._alarm = self._alarm or new_alarm()
        self._rounds = Rounds(consumer, self._run_round, self._alarm)
        self._consumer = consumer
        self._extra_prefetch = 0
        self._rounds.start()

    def stop(self) -> None:
        if self._rounds is None:
            return
        self._rounds.stop()
        self._rounds = None
        if self._life.is_stopping:
            # The broker would get these back only after the worker's last task.
            with suppress(*self._consumer.connection_errors):
                self._park(ANSWER_S)
        self._lines.forget()

    def reconnect(self, _connection: object) -> None:
        self._permits.reconnect()

    def begin_departure(self, _worker: object) -> None:
        if self._consumer is not None:
            self._departure.begin()

    def finish_departure(self) -> None:
        self._departure.finish()

    # On receipt

    def on_message(self, _consumer: Any, message: Any) -> bool:
        """Restore a called message. Take a new one away from Celery if its kind waits already."""
        if self._sessions is None:
            return False
        if self._sessions.lacks_deliveries(message):
            message.requeue()  # only the queue itself can raise its count
            return True
        call = self._sessions.restore(message)
        if call is not None:
            message.was_called = True
        limits = self._limits.read()
        try:
            fields = fields_of(message) if limits else {}
            limit = limits.get(fields.get("task", ""))
        except Exception:  # noqa: BLE001 - Celery meets the same error, and refuses the message
            return False
        return limit is not None and self._takes(message, fields, limit, call)

    def _takes(
        self, message: Any, fields: Mapping[str, Any], limit: Limit, call: Call | None
    ) -> bool:
        queue = queue_of(self._consumer, message)  # its consumer's tag may change before the gate
        if self._lines.drops_original(message, queue):
            return True
        if call is not None:
            self._lines.note_call(str(fields.get("id")), limit, call)
        elif self._lines.is_busy and not fields.get("eta") and self._joins_line(limit, message):
            return True
        receipts.note_limited(message)
        return False

    def _joins_line(self, limit: Limit, message: Any) -> bool:
        try:
            args, kwargs, _ = message.payload
            key = key_of(limit, self._app.tasks[limit.task].run, args, kwargs)
        except Exception:  # noqa: BLE001 - Celery refuses it, or the gate decides
            return False
        waiter = self._waiter(limit, key, message)
        if waiter is None or not self._lines.must_yield(waiter):
            return False
        self._lines.refuse(waiter)
        self._wake()
        return True

    def hold_back(self, limit: Limit, key: str, message: Any) -> bool:
        """Park a message that Celery has made no request of; return whether it can wait."""
        waiter = self._waiter(limit, key, message) if self._sessions else None
        if waiter is None or not waiter.queue.name:
            return False
        self._lines.refuse(waiter)
        self._wake()
        return True

    def _waiter(self, limit: Limit, key: str, message: Any) -> Waiter | None:
        """Return how a message would wait; None if it never does, as a broadcast to this worker."""
        if not limit.applies_to(key):
            return None
        name = queue_of(self._consumer, message)
        queue = self._app.amqp.queues.get(name) or Queue(name)
        if getattr(queue.exchange, "type", "") == "fanout" and (
            queue.auto_delete or self._consumer.connection.transport.driver_type == "redis"
        ):
            return None
        is_first = hasattr(message, "was_called") or message.delivery_info.get("redelivered")
        return Waiter(limit, queue, key, message, bool(is_first))

    def on_revoked(self, request: Any, **_: object) -> None:
        """A task that Celery discards leaves its turn to the next."""
        self._lines.end_call(request.id, is_discarded=True)
        if self._lines.is_busy:
            self._wake()

    # At the gate

    def needs_free_process(self, request: Any) -> bool:
        # A rate counts the start at the gate.
        limit = self._limits.read().get(request.task.name)
        return limit is not None and not limit.is_removed

    def admit(self, request: Any) -> bool:
        limit = self._limits.read().get(request.task.name) if self._consumer else None
        waiter = None
        # Celery has acknowledged a task that was cancelled while it waited, and discards it next.
        if limit is not None and not limit.is_removed and not request.acknowledged:
            waiter = self._waiter(limit, key_of_request(limit, request), request.message)
        if waiter is None:
            self._permits.running.add(request)
        is_admitted = waiter is None or (
            not waiter.limit.pauses(waiter.key)  # or a spare permit would let it pass
            and not self._lines.must_yield(waiter)
            and self._permits.acquire(request, waiter.limit, waiter.key)
        )
        self._lines.end_call(request.id)
        if waiter is not None and not is_admitted:
            _withdraw(request)
            self._lines.refuse(waiter)
            self._wake()
        elif limit is not None:
            receipts.show(request)
        return is_admitted

    def on_ended(self, request: Any) -> None:
        limit = self._limits.read().get(request.task.name)
        has_waiting = limit is not None and self._lines.has_waiting(limit)
        stands_back = limit is not None and self._lines.ends_turn(limit)
        self._permits.release(request, may_keep=not (has_waiting or stands_back))
        if limit is not None and has_waiting:
            self._lines.note_end(limit, key_of_request(limit, request))

    def on_slot_free(self) -> None:
        if self._lines.wants_round:
            self._ends += 1
            self._wake()

    def _wake(self) -> None:
        rounds = self._rounds
        if rounds is not None:
            rounds.soon()

    # In the event loop

    def _run_round(self) -> float:
        self._sweep()
        limits = self._limits_by_name()
        if not limits and not self._lines.is_busy:
            return UNLIMITED_S
        self._permits.start()
        self._check_arguments(limits.values())
        if self._park():
            self._wake()
        self._follow_stuck()
        consumer = self._consumer.task_consumer
        queues = [queue.name for queue in consumer.queues] if consumer else []
        strategy = getattr(consumer and consumer.channel, "queue_order_strategy", None)  # of Redis
        if strategy == "sorted":
            queues.sort()
        room = self._room()
        try:
            self._lines.call(limits, queues, room, in_order=strategy in {"priority", "sorted"})
            self._lines.survey(limits, queues)
            self._lines.serve(limits, queues)
            self._receive_again(self._lines.take_startable(limits, room))
            self._retire(limits.values())
        except NoSession:
            self._quiet_since = {}
        return ROOM_POLL_S if self._lines.is_busy else IDLE_PERIOD_S

    def _limits_by_name(self) -> dict[str, Limit]:
        return {limit.name: limit for limit in self._limits.read().values()}

    def _park(self, *round_s: float) -> bool:
        channel = getattr(self._consumer.task_consumer, "channel", None)
        return self._lines.park(self._limits_by_name(), channel, *round_s)

    def _receive_again(self, messages: Iterable[Any]) -> None:
        """Pass refused messages to Celery. Their queue would count a second delivery."""
        for message in messages:
            message.was_called = True
            self._consumer.create_task_handler()(message)

    def _follow_stuck(self) -> None:
        """Raise the prefetch count for messages that cannot be parked, so that other tasks come."""
        since = self._lines.stuck_since
        stuck = min(len(self._lines.refused), STUCK_MAX)
        if since is None or time.monotonic() - since < STUCK_S:
            stuck = 0
        change = stuck - self._extra_prefetch
        self._extra_prefetch = stuck
        if change > 0:
            self._consumer.qos.increment_eventually(change)
        elif change < 0:
            self._consumer.qos.decrement_eventually(-change)
        if change and isinstance(self._consumer, FullPrefetch):
            self._consumer.apply_prefetch()

    def _retire(self, limits: Iterable[Limit]) -> None:
        """Stop asking about a removed limit when no task is left of it, nor can come back."""
        now = time.monotonic()
        quiet = [each for each in limits if each.is_removed and not self._lines.has_waiting(each)]
        self._quiet_since = {each: self._quiet_since.get(each, now) for each in quiet}
        for limit, since in self._quiet_since.items():
            if now - since > RETIRE_S:
                self._limits.retire(limit)

    def _room(self) -> int:
        """Return how many tasks to call.

        A pool that other tasks keep full gets one for each task that ends, as if by prefetch.
        """
        scaler = self._consumer.controller.autoscaler
        slots = scaler.max_concurrency if scaler else self._consumer.pool.limit
        ends = self._ends
        self._ends = 0
        return int(max(slots - len(state.reserved_requests), ends))

    def _sweep(self) -> None:
        """Find the tasks whose end Celery does not report."""
        now = time.monotonic()
        pool = self._consumer.pool
        if not pool.uses_semaphore or now - self._swept_at < UNLIMITED_S:
            return
        self._swept_at = now
        forgotten = self._permits.running - in_pool(pool, *self._permits.running)
        self._forgotten_at = {each: self._forgotten_at.get(each, now) for each in forgotten}
        for request, since in self._forgotten_at.items():
            # One that has started may still run: it is being ended, or Celery has reconnected.
            if not request.time_start or now - since > SESSION_TIMEOUT_S:
                self.on_ended(request)

    def _check_arguments(self, limits: Iterable[Limit]) -> None:
        for limit in set(limits) - self._checked:
            self._checked.add(limit)
            task = self._app.tasks.get(limit.task)
            if task is None:
                continue
            for argument in {each.partition("=")[0] for each in limit.paused_for}:
                if not takes_argument(task.run, argument):
                    logger.warning("The paused task %s has no argument %r", limit.task, argument)
            if limit.per and not takes_argument(task.run, limit.per):
                logger.warning(
                    "The task %s has no argument %r, so all its calls share one limit",
                    limit.task,
                    limit.per,
                )


def _withdraw(request: Any) -> None:
    """Make Celery forget a request, and leave its message alone."""
    receipts.note_parked(request)
    request.send_event(PARKED_EVENT)
    request.on_reject = request.send_event = lambda *_, **__: None
    request.reject(requeue=True)
    state.task_ready(request)
