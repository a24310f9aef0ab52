"""Observes a worker, and keeps its health file current."""

from __future__ import annotations

import logging
import mmap
import os
import threading
import time
from contextlib import suppress
from math import inf
from typing import Any

from billiard import get_start_method
from celery import signals
from celery.worker.state import total_count

from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.probes.broker_checks import has_waiting
from cyme.inside.worker.probes.evidence import (
    Activity,
    Evidence,
    Suspicion,
    apparent_health,
    suspicion_of,
)
from cyme.inside.worker.probes.health_file import HealthFile
from cyme.inside.worker.probes.serving import Serving
from cyme.inside.worker.probes.task_counts import TaskCounts
from cyme.worker_protocol import health
from cyme.worker_protocol.workload import Obstacle, obstacle_of

logger = logging.getLogger(__name__)

REPORT_PERIOD_S = 1.0
START_REPORT_PERIOD_S = 0.1
#: A worker that makes no progress checks its broker this often, in seconds.
BROKER_CHECK_PERIOD_S = 20.0
#: An idle worker for which no task waits checks only this often.
IDLE_CHECK_PERIOD_S = 60.0
#: A worker whose liveness fails has this many seconds for a stop, unless it runs a task.
FAULTY_STOP_S = 15.0

_PREFORK = "celery.concurrency.prefork"
_STDERR = 2
_HANGING = (health.STUCK, health.STALLED, health.POOL_STALLED)


def install(hooks: Hooks) -> None:
    file = HealthFile()
    tasks = TaskCounts(hooks.worker, file)
    monitor = Monitor(hooks.worker, hooks.life, file, tasks)
    serving = Serving(file, needs_process=hooks.do_tasks_share_process)
    hooks.extend_consumer(_Observed, monitor=monitor)
    hooks.on(LifecycleEvent.STARTED, monitor.start)  # its threads come after the pool's first forks
    hooks.on(LifecycleEvent.FORKED, monitor.note_process)
    hooks.on(LifecycleEvent.CONNECTION_LOST, monitor.note_disconnect)
    hooks.on_message(monitor.on_message)
    tasks.install(hooks)
    hooks.connect(signals.celeryd_after_setup, serving.start)
    if hooks.do_tasks_share_process:
        hooks.before_start(monitor)


class _Observed:
    """A mixin for Celery's ``Consumer``."""

    monitor: Monitor
    hub: Any

    def register_with_event_loop(self, hub: Any) -> None:
        super().register_with_event_loop(hub)  # type: ignore[misc]
        hub.on_tick.add(self.monitor.note_turn)

    def perform_pending_operations(self) -> None:
        if not self.hub:  # the blocking loop calls this in each pass
            self.monitor.note_turn()
        super().perform_pending_operations()  # type: ignore[misc]


class Monitor(Gate):
    """Owns two threads, which last as long as the process. A slow check must not delay a report."""

    def __init__(self, worker: Any, life: Life, file: HealthFile, tasks: TaskCounts) -> None:
        self._worker = worker
        self._life = life
        self._file = file
        self._tasks = tasks
        self._turned_at = -inf
        self._has_turned = False  # on the current connection
        self._received = 0
        #: A byte that the pool's processes share with this one. It is set once the pool is ready.
        self._has_pool = mmap.mmap(-1, 1)
        self._evidence = Evidence()
        self._found_empty_at = -inf
        self._progress = (0, 0)
        self._progressed_at = 0.0
        self._reserved_id = ""

    def start(self, worker: Any) -> None:
        if not _forks_processes(worker.pool):
            self.note_process()
        threading.Thread(target=self._keep_reporting, name="cyme-health", daemon=True).start()
        threading.Thread(target=self._keep_checking, name="cyme-checks", daemon=True).start()

    # What the worker does

    def note_process(self) -> None:
        """A process of the pool calls this, after the application's ``worker_process_init``."""
        self._has_pool[0] = 1

    def note_turn(self) -> None:
        self._turned_at = time.monotonic()
        if not self._has_turned:
            self._has_turned = True
            self._evidence = Evidence()
            self._report()  # the first task may block the thread that reports

    def note_disconnect(self, error: BaseException) -> None:
        self._has_turned = False
        self._tasks.note_disconnect()
        is_answer = isinstance(error, self._worker.consumer.channel_errors)
        if is_answer or getattr(error, "reply_code", None):  # a restarted worker would get it too
            self._evidence = Evidence()

    def on_message(self, _consumer: Any, _message: Any) -> bool:
        self._received += 1
        self.note_turn()
        return False

    def admit(self, _request: Any) -> bool:
        self._file.count_tasks(+1)
        return True

    def on_ended(self, _request: Any) -> None:
        self._turned_at = time.monotonic()  # the loop could not turn during the task
        self._file.count_tasks(-1)

    @property
    def _is_stopping(self) -> bool:
        return self._life.is_asked_to_stop or self._life.is_stopping

    def _activity(self) -> Activity:
        return Activity(
            at=time.monotonic(),
            turned_at=self._turned_at,
            is_connected=self._has_turned,
            is_stopping=self._is_stopping,
            is_blocked=self._file.tasks > 0,
            has_pool=bool(self._has_pool[0]),
            received=self._received,
            started=sum(total_count.values()),
        )

    def _suspicion(self) -> Suspicion | None:
        seen = self._activity()
        if self._progress != (seen.received, seen.started):
            self._progress = (seen.received, seen.started)
            self._progressed_at = seen.at
        start_s = float(self._worker.app.conf.worker_proc_alive_timeout or 0)
        try:
            obstacle = self._obstacle(seen)
        except Exception as exc:  # noqa: BLE001 - the consumer's thread changes what is counted
            logger.debug("Cyme: the worker's tasks cannot be counted: %r", exc)
            return None
        return suspicion_of(seen, obstacle, self._reserved_id, start_s)

    def _obstacle(self, seen: Activity) -> Obstacle | None:
        if seen.is_stopping or not seen.is_connected:  # its prefetch count has no meaning
            return Obstacle.RUNNING if self._tasks.running() else None
        if not _has_slots(self._worker):  # an operator has paused it
            return None
        reserved = self._tasks.reserved_ids()
        if self._reserved_id not in reserved:
            self._reserved_id = min(reserved, default="")
        return obstacle_of(self._tasks.workload(seen.at - self._progressed_at))

    # The threads

    def _report(self) -> health.Health:
        evidence = self._evidence
        is_proved = evidence.fault is not None and evidence.suspicion == self._suspicion()
        current = (is_proved and evidence.fault) or apparent_health(self._activity())
        self._file.report(current)
        return current

    def _keep_reporting(self) -> None:
        """It never logs, because a thread that hangs may have the lock of the log."""
        current = health.STARTING
        while not (self._is_stopping and current in _HANGING):
            current = self._report()
            is_starting = current in (health.STARTING, health.POOL_STARTING)
            sleep(START_REPORT_PERIOD_S if is_starting else REPORT_PERIOD_S)
        self._end_faulty_worker(current)

    def _end_faulty_worker(self, fault: health.Health) -> None:
        """End a worker that would hang in its stop until the platform's grace period is over."""
        sleep(FAULTY_STOP_S)
        while self._runs_task():
            self._file.report(health.STOPPING)
            sleep(REPORT_PERIOD_S)
        line = f"Cyme: ending the worker, because it does not stop. {fault.detail}\n"
        with suppress(OSError):
            os.write(_STDERR, line.encode())
        os._exit(1)

    def _runs_task(self) -> bool:
        try:
            return self._tasks.running() > 0
        except RuntimeError:  # the pool has just changed its jobs
            return True

    def _keep_checking(self) -> None:
        before = None
        while True:
            suspicion = self._suspicion()
            known = self._evidence.fault
            if suspicion and suspicion == before and self._is_supported(suspicion):
                self._evidence = self._evidence.supported(suspicion, time.monotonic())
            else:
                self._evidence = Evidence()
            if (fault := self._evidence.fault) and fault is not known:
                logger.error("Cyme: the liveness probe fails. %s", fault.detail)
            before = suspicion
            sleep(BROKER_CHECK_PERIOD_S)

    def _is_supported(self, suspicion: Suspicion) -> bool:
        """Return whether the broker does not explain what the worker is suspected of."""
        if suspicion.fault in (health.POOL_STALLED, health.STOP_HANGS):
            return True
        is_stalled = suspicion.fault is health.STALLED
        if is_stalled and time.monotonic() - self._found_empty_at < IDLE_CHECK_PERIOD_S:
            return False
        try:
            queues = list(self._worker.consumer.task_consumer.queues) if is_stalled else []
            waiting = has_waiting(self._worker.app, queues)
        except Exception as exc:  # noqa: BLE001 - each transport has its own errors
            logger.debug("Cyme: the broker does not answer a check: %s", type(exc).__name__)
            return False
        if is_stalled and not waiting:
            self._found_empty_at = time.monotonic()
        return bool(waiting) if is_stalled else waiting is not None


def _has_slots(worker: Any) -> bool:
    if worker.autoscaler:
        return bool(worker.autoscaler.max_concurrency)
    # A pool of greenlets may count only those that run.
    return bool(worker.pool.is_green or worker.pool.num_processes)


def _forks_processes(pool: Any) -> bool:
    """Return whether a pool has processes that inherit the handlers of this one's signals."""
    if not any(each.__module__ == _PREFORK for each in type(pool).__mro__):
        return False
    return bool(pool.num_processes) and get_start_method() == "fork"
