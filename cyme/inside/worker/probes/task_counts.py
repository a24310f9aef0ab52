"""Counts the tasks inside a worker, for the rule in ``cyme.worker_protocol.workload``.

A task that waits counts only until it is due. So a task that the worker has lost track of does not
excuse it for ever.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import partial
from math import inf
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from celery import signals
from celery.worker.state import active_requests, reserved_requests

from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.probes.health_file import HealthFile
from cyme.worker_protocol.workload import Workload

#: A task's own Strategy may keep a message this many seconds, unless it has a ``flush_interval``.
STRATEGY_WAIT_S = 3600.0


class TaskCounts:
    """The consumer's thread reports to it, and the threads of the probes read it."""

    def __init__(self, worker: Any, file: HealthFile) -> None:
        self._worker = worker
        self._file = file
        #: When each is due, in seconds since 1970.
        self._etas: WeakKeyDictionary[Any, float] = WeakKeyDictionary()
        self._strategy_messages: WeakKeyDictionary[Any, float] = WeakKeyDictionary()
        self._strategy_waits_s: dict[str, float] = {}
        self._jobs: WeakSet[Any] = WeakSet()

    def install(self, hooks: Hooks) -> None:
        hooks.connect(signals.task_received, self._on_received)
        self._strategy_waits_s = {
            name: _wait_s(task) for name, task in hooks.app.tasks.items() if has_own_strategy(task)
        }
        if self._strategy_waits_s:
            hooks.on_message(self._on_message)
            submit = self._submit_here if hooks.do_tasks_share_process else self._submit_to_process
            hooks.extend_pool(_Submitting, submit=submit)

    def note_disconnect(self) -> None:
        """The messages of a lost connection do not count on the next one."""
        self._etas.clear()
        self._strategy_messages.clear()

    def _on_received(self, request: Any, **_: object) -> None:
        if request.eta:
            with suppress(OverflowError, ValueError):  # Celery refuses such a task
                self._etas[request] = request.eta.timestamp()

    def _on_message(self, _consumer: Any, message: Any) -> bool:
        headers = message.headers or {}
        if wait_s := self._strategy_waits_s.get(str(headers.get("task"))):
            due_at = time.time()
            with suppress(OverflowError, TypeError, ValueError):  # most have no ETA
                due_at = max(due_at, datetime.fromisoformat(headers.get("eta")).timestamp())  # type: ignore[arg-type]
            self._strategy_messages[message] = due_at + wait_s
        return False

    # Celery does not list what a Strategy gives to the pool, such as a batch.

    def _submit_to_process(self, submit: Any, target: Any, *args: Any, **options: Any) -> Any:
        job = submit(target, *args, **options)
        if hasattr(job, "accepted"):  # as the results of billiard have
            self._jobs.add(job)
        return job

    def _submit_here(self, submit: Any, target: Any, *args: Any, **options: Any) -> Any:
        return submit(partial(self._run, target), *args, **options)

    def _run(self, target: Any, /, *args: Any, **kwargs: Any) -> Any:
        self._file.count_tasks(+1)
        try:
            return target(*args, **kwargs)
        finally:
            self._file.count_tasks(-1)

    # Reading

    def running(self) -> int:
        jobs = sum(each.accepted() and not each.ready() for each in self._jobs)
        return int(max(len(active_requests), self._file.tasks, jobs))

    def reserved_ids(self) -> set[str]:
        waiting = (each for each in reserved_requests if each not in active_requests)
        return {each.id for each in waiting if not each.acknowledged}

    def workload(self, idle_s: float) -> Workload:
        """Count the tasks of a worker that has begun and received none for ``idle_s`` seconds."""
        consumer = self._worker.consumer
        # A rate limit lets one task pass in each interval.
        buckets = [each for each in consumer.task_buckets.values() if each and each.contents]
        limited = sum(len(each.contents) for each in buckets if idle_s * each.fill_rate <= 1)
        first = consumer.initial_prefetch_count or inf
        return Workload(
            running=self.running(),
            unacknowledged=sum(not each.acknowledged for each in active_requests),
            reserved=len(self.reserved_ids()),
            scheduled=_not_due(self._etas),
            throttled=limited + _not_due(self._strategy_messages),
            prefetch=consumer.qos.value or inf,
            fixed_prefetch=first if _is_prefetch_fixed(consumer) else inf,
        )


class _Submitting:
    """A mixin for Celery's pools."""

    submit: Callable[..., Any]

    def apply_async(self, target: Any, *args: Any, **options: Any) -> Any:
        return self.submit(super().apply_async, target, *args, **options)  # type: ignore[misc]


def _wait_s(task: Any) -> float:
    interval_s = getattr(task, "flush_interval", None)
    return interval_s if interval_s and isinstance(interval_s, (int, float)) else STRATEGY_WAIT_S


def _not_due(held: WeakKeyDictionary[Any, float]) -> int:
    now = time.time()
    return sum(due_at > now and not each.acknowledged for each, due_at in held.items())


def _is_prefetch_fixed(consumer: Any) -> bool:
    """Return whether the worker has no global QoS at RabbitMQ, by the conditions of Celery."""
    connection = consumer.connection
    if connection.transport.driver_type != "amqp":
        return False
    arguments = [each.queue_arguments or {} for each in consumer.app.amqp.queues.values()]
    has_quorum = any(each.get("x-queue-type") == "quorum" for each in arguments)
    # Kombu's property of the same name would connect again from this thread.
    client = consumer.task_consumer.channel.connection
    return has_quorum or bool(connection.transport.qos_semantics_matches_spec(client))
