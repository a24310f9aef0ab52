"""Keeps a worker able to run as many tasks at a time as its upper limit allows.

Cyme starts workers with ``--autoscale`` so that their limits can change while they run. Celery
then derives the prefetch count from the current size of the pool, and the size of the pool from the
prefetched tasks. A small pool therefore stays small after a reconnect.

Laws:

* the prefetch count follows the upper limit, never the current size of the pool;
* where Celery lowers it after a reconnect, it rises again as each task from before ends;
* a pool of processes grows for every task that is ready to run, however it became ready;
* a pool that is larger than a lowered limit runs no more tasks than the limit;
* a task with a limit over all workers enters a pool only when a process is free for it;
* a pool of greenlets always has its full size, because an unused slot costs nothing there;
* an application's own autoscaler alone decides the size of its pool.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import Any
from weakref import WeakSet

from celery import bootsteps
from celery.worker import state

from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks, class_of, look_up
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.worker_protocol.commands import REQUESTED_LIMITS_KEY

#: How often the worker checks whether the tasks from before a reconnect have ended, in seconds.
PREFETCH_CHECK_PERIOD_S = 1.0

#: How often it checks whether a task that is held back by a lowered limit may run, in seconds.
HELD_TASK_CHECK_PERIOD_S = 0.2


def install(hooks: Hooks) -> None:
    worker = hooks.worker
    is_green = hooks.pool_class.is_green
    if worker.prefetch_multiplier:  # 0 sets no limit
        hooks.extend_consumer(FullPrefetch)
        check = PrefetchCheck()
        hooks.on(LifecycleEvent.CONSUMING, check.start)
        hooks.on(LifecycleEvent.CONSUMER_STOPPED, check.stop)
    is_own = class_of(worker.autoscaler_cls) is not look_up("celery.worker.autoscale:Autoscaler")
    if not is_green:
        hooks.extend_autoscaler(Admission, gates=hooks.points.gates, keeps_to_limit=not is_own)
    if is_own:
        limits: dict[str, int] = {}
        hooks.add_step("worker", RequestedLimits, limits=limits)
        hooks.wrap_command("autoscale", partial(_autoscale, limits))
    else:
        hooks.extend_autoscaler(GreenletScaling if is_green else ProcessScaling)


class RequestedLimits(bootsteps.StartStopStep):  # type: ignore[misc]
    """Reports the limits that the worker was given.

    An application's own autoscaler may change its limits, and the branch must not set them back.
    """

    limits: dict[str, int]

    def start(self, worker: Any) -> None:
        if worker.autoscale:
            self.limits.update(max=worker.autoscale[0], min=worker.autoscale[1])

    def info(self, _worker: Any) -> dict[str, object]:
        return {REQUESTED_LIMITS_KEY: self.limits}


def _autoscale(limits: dict[str, int], autoscale: Any, panel: Any, **new_limits: Any) -> Any:
    answer = autoscale(panel, **new_limits)
    limits.update({name: each for name, each in new_limits.items() if each is not None})
    return answer


def in_pool(pool: Any, *dropped: Any) -> set[Any]:
    """Return the tasks that a pool has received and still tracks.

    At a reconnect, Celery drops a task from its own lists if the process has yet to accept it. That
    process runs it all the same, so a caller names the ``dropped`` tasks that it knows.
    """
    jobs = getattr(getattr(pool, "_pool", None), "_cache", None)
    if jobs is None:  # it is no pool of processes
        return set(state.active_requests)
    # Up to Celery 5.5 that pool forgets its jobs at a reconnect, and their tasks stay "active".
    tracked_jobs = set(jobs.values())
    requests = {*state.reserved_requests, *state.active_requests, *dropped}
    return {each for each in requests if (job := each._apply_result) and job() in tracked_jobs}  # noqa: SLF001 - a weak reference to the job


def _spare(pool: Any, pids: set[int]) -> None:
    """Keep a shrinking pool from killing processes that run tasks which it has forgotten."""
    processes = pool._pool  # noqa: SLF001 - billiard's pool
    spared = vars(processes).setdefault("cyme_spared", set())
    spared |= pids
    is_active = type(processes)._worker_active  # noqa: SLF001
    processes._worker_active = lambda each: each.pid in spared or is_active(processes, each)  # noqa: SLF001


class FullPrefetch:
    """A mixin for Celery's ``Consumer``, which derives the prefetch count from the upper limit."""

    connection: Any
    controller: Any
    pool: Any
    qos: Any
    task_consumer: Any
    initial_prefetch_count: int
    prefetch_multiplier: int

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._slots = self.initial_prefetch_count // self.prefetch_multiplier
        #: Tasks that came by a lost connection. The broker does not count them any more.
        self.carried_over: set[Any] = set()

    @property
    def max_prefetch_count(self) -> int:
        return self._slots * self.prefetch_multiplier

    def on_connection_error_after_connected(self, exc: BaseException) -> None:
        super().on_connection_error_after_connected(exc)  # type: ignore[misc]
        is_lowered = self.initial_prefetch_count < self.max_prefetch_count
        self.carried_over = set(state.active_requests) if is_lowered else set()
        self.initial_prefetch_count = self._wanted_count()
        # Celery would raise the count only as new tasks end, which takes long with long tasks.
        self._maximum_prefetch_restored = True

    def on_close(self) -> None:
        running = set(state.active_requests)
        super().on_close()  # type: ignore[misc]
        forgotten = running - in_pool(self.pool)
        if forgotten and hasattr(getattr(self.pool, "_pool", None), "_worker_active"):
            _spare(self.pool, {each.worker_pid for each in forgotten})

    def _update_prefetch_count(self, index: int = 0) -> None:
        """Follow a change of the upper limit by ``index`` slots."""
        self._slots += index
        if self.controller.max_concurrency:
            self.controller.max_concurrency = self._slots  # worker_disable_prefetch reads it
        self.adjust_prefetch()

    def adjust_prefetch(self) -> None:
        self.carried_over &= in_pool(self.pool)
        change = self._wanted_count() - self.initial_prefetch_count
        if not change:
            return
        self.initial_prefetch_count += change
        # The count in use is higher by the tasks that wait for their time, so it is not replaced.
        if change > 0:
            self.qos.increment_eventually(change)
        else:
            self.qos.decrement_eventually(-change)
        self.apply_prefetch()

    def apply_prefetch(self) -> None:
        """Make a changed count reach the consumers that exist."""
        if self._is_count_per_consumer():
            self.call_soon(self._renew_consumers)  # type: ignore[attr-defined]

    def _wanted_count(self) -> int:
        return max(1, self._slots - len(self.carried_over)) * self.prefetch_multiplier

    def _is_count_per_consumer(self) -> bool:
        """Return whether RabbitMQ applies a new count to new consumers only, as for quorum."""
        if self.task_consumer is None or self.connection is None:
            return False
        if self.connection.transport.driver_type != "amqp":
            return False
        types = [
            (each.queue_arguments or {}).get("x-queue-type") for each in self.task_consumer.queues
        ]
        return getattr(self, "qos_global", None) is False or "quorum" in types

    def _renew_consumers(self) -> None:
        self.qos.update()
        for queue in self.task_consumer.queues:
            if not queue.auto_delete:  # the broker would delete it with its messages
                self.task_consumer.cancel_by_queue(queue.name)
                self.task_consumer.add_queue(queue)
        self.task_consumer.consume()


class PrefetchCheck:
    """Raises a prefetch count that a reconnect has lowered."""

    _timer_entry: Any = None

    def start(self, consumer: Any) -> None:
        if getattr(consumer, "carried_over", None):
            self._timer_entry = consumer.timer.call_repeatedly(
                PREFETCH_CHECK_PERIOD_S, consumer.adjust_prefetch
            )

    def stop(self) -> None:
        if self._timer_entry is not None:
            self._timer_entry.cancel()
            self._timer_entry = None


class ProcessScaling:
    """A mixin for Celery's ``Autoscaler``, which grows a pool of processes for every ready task."""

    worker: Any
    pool: Any
    processes: int
    min_concurrency: int
    max_concurrency: int

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        #: What a task's own Strategy has given to the pool, such as a batch. The pool drops a job
        #: when it has ended.
        self._strategy_jobs: WeakSet[Any] = WeakSet()
        if self.worker.use_eventloop:  # otherwise a thread scales every second
            # Celery calls this when a task is ready to run.
            self._submit = self.worker.process_task
            self.worker.process_task = self._scale_for
            self.pool.on_strategy_job = self._scale_for_job

    @property
    def qty(self) -> int:
        count = len(state.reserved_requests)
        if count >= self.max_concurrency:  # Celery asks twice for each message
            return count
        if self._strategy_jobs:
            count += sum(not each.ready() for each in self._strategy_jobs)
        # Up to Celery 5.5 a reconnect removes the running tasks from the reserved ones.
        return count + sum(each not in state.reserved_requests for each in state.active_requests)

    def maybe_scale(self, req: Any = None) -> None:
        # Celery calls this for each message, also if the pool has only one size.
        if not self.min_concurrency == self.max_concurrency == self.processes:
            super().maybe_scale(req)  # type: ignore[misc]

    def update(self, max: int | None = None, min: int | None = None) -> Any:  # noqa: A002 - Celery's names
        limits = super().update(max, min)  # type: ignore[misc]
        # Reserved tasks would wait for the next message, or for Celery's check every 30 seconds.
        if self.worker.use_eventloop and self.processes < self.max_concurrency:
            self.maybe_scale()
        return limits

    def _scale_for_job(self, job: Any) -> None:
        if hasattr(job, "ready"):  # a pool of processes returns such a result
            self._strategy_jobs.add(job)
            self.maybe_scale()

    def _scale_for(self, request: Any) -> Any:
        # Celery scales when a message arrives, but not when a countdown or a rate limit ends.
        if self.processes < self.max_concurrency:
            self.maybe_scale()
        return self._submit(request)


class Admission:
    """A mixin for any autoscaler, which keeps a task out of a pool that has no process for it.

    Celery removes only idle processes for a lowered limit, and a busy pool has none. Its semaphore
    also admits one task too many each time that the pool grows or replaces a process.
    """

    gates: Sequence[Gate]
    keeps_to_limit: bool
    pool: Any
    max_concurrency: int

    def __init__(self, *args: Any, worker: Any, **kwargs: Any) -> None:
        super().__init__(*args, worker=worker, **kwargs)  # type: ignore[call-arg]
        self._worker = worker
        if not worker.use_eventloop:
            return
        self._hub = worker.hub
        self._held_back: deque[Any] = deque()
        self._timer_entry: Any = None
        # Celery calls this when its semaphore has room.
        self._execute = worker._process_task  # noqa: SLF001
        worker._process_task = self._admit  # noqa: SLF001

    def _admit(self, request: Any) -> None:
        is_in_limit = self._slots() == self.pool.num_processes
        if is_in_limit and not self._held_back and not self._awaits_process(request):
            self._execute(request)
        else:
            self._held_back.append(request)
            self._hub.call_soon(self._release)  # the task that has just ended still counts now

    def _awaits_process(self, request: Any) -> bool:
        for gate in self.gates:
            if gate.needs_free_process(request):
                return self._free() <= 0
        return False

    def _slots(self) -> int:
        processes: int = self.pool.num_processes
        return min(processes, self.max_concurrency) if self.keeps_to_limit else processes

    def _free(self) -> int:
        return self._slots() - len(in_pool(self.pool))

    def _release(self) -> None:
        free = self._free()
        while self._held_back and free > 0:
            request = self._held_back.popleft()
            # After a reconnect or a handover the broker has the message again.
            if request in state.reserved_requests and not request.acknowledged:
                self._execute(request)
                free -= 1
            else:  # it has passed the semaphore, and no process will release that
                self._hub.call_soon(self._worker.semaphore.release)
        if self._timer_entry is not None:
            self._timer_entry.cancel()
        if self._held_back:
            self._timer_entry = self._hub.call_later(HELD_TASK_CHECK_PERIOD_S, self._release)


class GreenletScaling:
    """A mixin for Celery's ``Autoscaler``, which would add one greenlet a second to a full pool."""

    worker: Any
    pool: Any
    mutex: Any
    max_concurrency: int
    min_concurrency: int

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.pool.limit = self.max_concurrency  # the pool has not started yet

    def maybe_scale(self, req: Any = None) -> None:
        """Leave the pool at its full size."""

    def update(self, max: int | None = None, min: int | None = None) -> tuple[int, int]:  # noqa: A002 - Celery's names
        with self.mutex:
            if max is not None:
                change = max - self.max_concurrency
                if change > 0:
                    self.pool.grow(change)
                elif change < 0:
                    self.pool.shrink(-change)
                if change:
                    self.worker.consumer._update_prefetch_count(change)  # noqa: SLF001 - as Celery's
                self.pool.limit = self.max_concurrency = max
            if min is not None:
                self.min_concurrency = min
            return self.max_concurrency, self.min_concurrency
