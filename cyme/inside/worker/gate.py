"""The point "before start": every pool starts its tasks here, and reports their ends.

A pool of processes gets a task when a process is free. A pool of threads or greenlets may keep a
task waiting, so its gates are inside the thread or the greenlet.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

_THREAD_POOL = "celery.concurrency.thread"


class Gate:
    """Decides whether a task starts. A pool of threads calls it from those threads."""

    def admit(self, request: Any) -> bool:
        """Return whether a task may start; otherwise the gate takes care of its message."""
        return True

    def needs_free_process(self, request: Any) -> bool:
        """Return whether a task must start at once after ``admit``, and not wait in the pool."""
        return False

    def on_ended(self, request: Any) -> None:
        """Note that the code of an admitted task has ended, or that a later gate refused it."""

    def on_slot_free(self) -> None:
        """Note that Celery has dealt with the end of a task."""


class GatedPool:
    """A mixin for Celery's pools."""

    gates: Sequence[Gate]
    worker: Any
    request_class: type
    is_green: bool
    uses_semaphore: bool
    #: Called with the pool's result for each job that is no request.
    on_strategy_job: Callable[[Any], None] | None = None

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        modules = {each.__module__ for each in type(self).__mro__}
        self._queues_tasks = self.is_green or _THREAD_POOL in modules
        self._unused_processes = 0

    def offer_process(self) -> None:
        """Offer the process that a task has not used to the next task.

        That task may not use it either. A loop serves those, because hundreds of them would exhaust
        the stack.
        """
        if self.worker.semaphore is None or not self.uses_semaphore:
            return
        self._unused_processes += 1
        if self._unused_processes > 1:
            return
        try:
            while self._unused_processes:
                self.worker.semaphore.release()
                self._unused_processes -= 1
        finally:
            self._unused_processes = 0

    def apply_async(self, target: Any, *args: Any, **options: Any) -> Any:
        apply = super().apply_async  # type: ignore[misc]
        request = getattr(options.get("accept_callback"), "__self__", None)
        if not isinstance(request, self.request_class):  # an own Strategy may submit anything
            result = apply(target, *args, **options)
            if self.on_strategy_job is not None:
                self.on_strategy_job(result)
            return result
        job = _Job(self.gates, request)
        if self._queues_tasks:
            options["accept_callback"] = partial(job.accept, options["accept_callback"])
            options["callback"] = partial(job.report, options["callback"])
            return apply(partial(job.run, target), *args, **options)
        if not job.admit():
            self.offer_process()
            return None
        for name in ("callback", "error_callback"):
            if options.get(name):
                options[name] = partial(job.report, options[name])
        return apply(target, *args, **options)


class _Job:
    """A task's way through the gates. A refused job does nothing in its thread or greenlet."""

    def __init__(self, gates: Sequence[Gate], request: Any) -> None:
        self._gates = gates
        self._request = request
        self._passed: list[Gate] = []
        self._is_admitted = False

    def admit(self) -> bool:
        for gate in self._gates:
            if not gate.admit(self._request):
                self._end()
                return False
            self._passed.append(gate)
        self._is_admitted = True
        return True

    def accept(self, on_accepted: Callable[..., Any], *args: Any) -> None:
        try:
            if self.admit():
                on_accepted(*args)
        except BaseException:  # a greenlet may be killed at any wait
            self._end()
            raise

    def run(self, target: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        if not self._is_admitted:
            return None
        try:
            return target(*args, **kwargs)
        finally:
            self._end()

    def report(self, callback: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        if not self._is_admitted:
            return None
        try:
            return callback(*args, **kwargs)
        finally:
            self._end()
            for gate in self._gates:
                gate.on_slot_free()

    def _end(self) -> None:
        while self._passed:
            self._passed.pop().on_ended(self._request)
