"""The one place where any of Celery's pools starts a task, and where it reports the end.

A pool of processes gets a task when a process is free. Other pools may keep a task waiting, so
their gate is inside the thread or the greenlet.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from celery.concurrency.base import BasePool
from celery.worker.request import Request


class Gatekeeper(Protocol):
    """Decides at the gate. A pool of threads calls it from those threads."""

    def admit(self, request: Any) -> bool:
        """Return whether a task may start; otherwise the gatekeeper takes care of its message."""

    def free_process(self) -> None:
        """Offer the process that a refused task has not used to the next task."""

    def on_ended(self, request: Any) -> None:
        """Note that the code of an admitted task does not run any more."""

    def on_slot_free(self) -> None:
        """Note that Celery has dealt with the end of a task."""


def install_gate(keeper: Gatekeeper) -> None:
    apply_async = BasePool.apply_async

    def apply_if_admitted(pool: Any, target: Any, *args: Any, **options: Any) -> Any:
        request = getattr(options.get("accept_callback"), "__self__", None)
        if not isinstance(request, Request):
            return apply_async(pool, target, *args, **options)
        if not pool.uses_semaphore:
            job = _InProcessJob(keeper, request, target, options)
            options.update(accept_callback=job.accept, callback=job.report)
            return apply_async(pool, job.run, *args, **options)
        if not keeper.admit(request):
            keeper.free_process()
            return None
        for name in ("callback", "error_callback"):
            options[name] = _ending(keeper, request, options[name])
        return apply_async(pool, target, *args, **options)

    BasePool.apply_async = apply_if_admitted


def _ending(keeper: Gatekeeper, request: Any, callback: Callable[..., Any]) -> Callable[..., Any]:
    def report(*args: Any, **kwargs: Any) -> Any:
        try:
            return callback(*args, **kwargs)
        finally:
            keeper.on_ended(request)
            keeper.on_slot_free()

    return report


class _InProcessJob:
    """A job of a solo pool, or of threads or greenlets. It does nothing if it is refused."""

    def __init__(
        self, keeper: Gatekeeper, request: Any, target: Any, options: dict[str, Any]
    ) -> None:
        self._keeper, self._request, self._target = keeper, request, target
        self._accept, self._report = options["accept_callback"], options["callback"]
        self._is_admitted = False

    def accept(self, *args: Any) -> None:
        self._is_admitted = self._keeper.admit(self._request)
        if self._is_admitted:
            try:
                self._accept(*args)
            except BaseException:  # it was cancelled at the last moment
                self._keeper.on_ended(self._request)
                raise

    def run(self, *args: Any, **kwargs: Any) -> Any:
        if not self._is_admitted:
            return None
        try:
            return self._target(*args, **kwargs)
        finally:
            self._keeper.on_ended(self._request)

    def report(self, *args: Any, **kwargs: Any) -> None:
        if self._is_admitted:
            try:
                self._report(*args, **kwargs)
            finally:
                self._keeper.on_slot_free()
