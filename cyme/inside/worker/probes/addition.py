"""Observes a worker, and keeps its health file current."""

from __future__ import annotations

import logging
import threading
import time
from math import inf
from typing import Any

from celery import bootsteps, signals
from celery.worker import state

from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.probes.broker_checks import has_waiting, shared_queues
from cyme.inside.worker.probes.evidence import (
    Evidence,
    Observation,
    Suspicion,
    health_of,
    suspicion_of,
)
from cyme.inside.worker.probes.health_file import HealthFile
from cyme.inside.worker.probes.serving import Serving
from cyme.worker_protocol import health

logger = logging.getLogger(__name__)

REPORT_PERIOD_S = 1.0
#: A worker that makes no progress checks its broker this often, in seconds.
BROKER_CHECK_PERIOD_S = 20.0
#: An idle worker for which no task waits checks only this often.
IDLE_CHECK_PERIOD_S = 60.0


def install(hooks: Hooks) -> None:
    file = HealthFile()
    monitor = Monitor(hooks.worker, file)
    serving = Serving(file, needs_process=hooks.do_tasks_share_process)
    hooks.extend_consumer(_Observed, monitor=monitor)
    hooks.add_step("worker", Probes, monitor=monitor)
    hooks.on_message(monitor.on_message)
    hooks.connect(signals.celeryd_after_setup, serving.start)
    hooks.connect(signals.worker_shutting_down, monitor.note_stop)
    if hooks.do_tasks_share_process:
        hooks.before_start(monitor)
    if hasattr(hooks.worker, "wait_for_soft_shutdown"):  # it comes before that signal
        hooks.wrap(hooks.worker, "wait_for_soft_shutdown", monitor.wait_for_soft_shutdown)


class Probes(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the worker. Its threads start after the pool has forked its processes."""

    requires = ("celery.worker.components:Pool",)
    monitor: Monitor

    def start(self, _worker: Any) -> None:
        self.monitor.start()

    def close(self, _worker: Any) -> None:
        self.monitor.note_stop()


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

    def on_close(self) -> None:
        self.monitor.note_disconnect()
        super().on_close()  # type: ignore[misc]


class Monitor(Gate):
    """Owns two threads, which end when the worker stops. A slow check must not delay a report."""

    def __init__(self, worker: Any, file: HealthFile) -> None:
        self._worker = worker
        self._file = file
        self._turned_at = -inf
        self._is_connected = self._is_stopping = False
        self._messages = 0
        self._found_empty_at = -inf
        self._evidence = Evidence()

    def start(self) -> None:
        tasks = self._worker.app.tasks.values()
        self._has_own_strategy = any(map(has_own_strategy, tasks))
        # A new process of the pool may take that long before it starts a task.
        start_s = float(self._worker.app.conf.worker_proc_alive_timeout or 0)
        self._fault_s = max(health.FAULT_S, start_s)
        threading.Thread(target=self._keep_reporting, name="cyme-health", daemon=True).start()
        threading.Thread(target=self._keep_checking, name="cyme-checks", daemon=True).start()

    # What the worker does

    def note_turn(self) -> None:
        self._turned_at = time.monotonic()
        if not self._is_connected:
            self._is_connected = True
            self._evidence = Evidence()
            self._report()  # the first task may block the thread that reports

    def note_disconnect(self) -> None:
        self._is_connected = False

    def note_stop(self, **_: object) -> None:
        self._is_stopping = True  # a signal handler calls this, so it takes no lock

    def wait_for_soft_shutdown(self, wait: Any) -> None:
        self.note_stop()
        wait()

    def on_message(self, _consumer: Any, _message: Any) -> bool:
        self._messages += 1
        self.note_turn()
        return False

    def admit(self, _request: Any) -> bool:
        self._file.count_tasks(+1)
        return True

    def on_ended(self, _request: Any) -> None:
        self._turned_at = time.monotonic()  # the loop could not turn during the task
        self._file.count_tasks(-1)

    def _observe(self) -> Observation:
        return Observation(
            at=time.monotonic(),
            turned_at=self._turned_at,
            is_connected=self._is_connected,
            is_stopping=self._is_stopping,
            is_blocked=self._file.tasks > 0,
            is_idle=self._is_connected and not (state.active_requests or self._may_be_full()),
            progress=self._messages + state.all_total_count[0],
        )

    def _may_be_full(self) -> bool:
        """Return whether messages that rightly wait in the worker may use up its prefetch count."""
        consumer, settings = self._worker.consumer, self._worker.app.conf
        is_pool_starting = bool(state.reserved_requests) and not state.all_total_count[0]
        is_rate_limited = any(it and it.contents for it in tuple(consumer.task_buckets.values()))
        # Celery raises the count for each task with an ETA, except on quorum queues.
        is_count_fixed = settings.get("worker_eta_task_limit") or any(
            (each.queue_arguments or {}).get("x-queue-type") == "quorum" for each in self._queues()
        )
        awaits_eta = is_count_fixed and consumer.qos.value > consumer.initial_prefetch_count
        return bool(self._has_own_strategy or is_pool_starting or is_rate_limited or awaits_eta)

    def _queues(self) -> list[Any]:
        return getattr(self._worker.consumer.task_consumer, "queues", [])

    # The threads

    def _report(self) -> health.Health:
        current = health_of(self._observe(), self._evidence, self._fault_s)
        self._file.report(current)
        return current

    def _keep_reporting(self) -> None:
        before = health.STARTING
        while (current := self._report()) is not health.STOPPING:
            if current is not before and health.ALIVE not in current.passes:
                logger.error("Cyme: the liveness probe fails. %s", current.detail)
            before = current
            time.sleep(REPORT_PERIOD_S)

    def _keep_checking(self) -> None:
        before = None
        while not self._is_stopping:
            suspicion = suspicion_of(self._observe())
            if suspicion and suspicion == before and self._is_supported(suspicion):
                self._evidence = self._evidence.supported(suspicion, time.monotonic())
            else:
                self._evidence = Evidence()
            before = suspicion
            time.sleep(BROKER_CHECK_PERIOD_S)

    def _is_supported(self, suspicion: Suspicion) -> bool:
        app, is_stalled = self._worker.app, suspicion.fault is health.STALLED
        if is_stalled and time.monotonic() - self._found_empty_at < IDLE_CHECK_PERIOD_S:
            return False
        try:
            waiting = has_waiting(app, shared_queues(self._queues()) if is_stalled else ())
        except Exception as exc:  # noqa: BLE001 - each transport has its own errors
            logger.debug("Cyme: the broker does not answer a check: %s", type(exc).__name__)
            return False
        if is_stalled and not waiting:
            self._found_empty_at = time.monotonic()
        return bool(waiting) if is_stalled else waiting is not None
