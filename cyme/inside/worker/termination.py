"""Ends running tasks, and checks that they have ended.

Celery sends TERM to the pool process and reports the task as revoked at once. Here the processes
that the task has started get TERM too, and all that are alive after ``KILL_AFTER_S`` get KILL. A
task in a greenlet can only be sent ``GreenletExit``. Threads and the solo pool cannot end a task.
"""

from __future__ import annotations

import logging
import os
import signal
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from billiard.common import TERM_SIGNAL
from celery.concurrency.base import BasePool
from celery.worker import state

from cyme.worker_protocol import system
from cyme.worker_protocol.commands import KILL_AFTER_S

logger = logging.getLogger(__name__)


#: The outcome of a termination can be asked for during this time, in seconds.
REMEMBERED_S = 300.0


def can_terminate(pool: Any) -> bool:
    if pool.is_green:  # Celery 5.2 cannot end a greenlet of gevent
        return type(pool).terminate_job is not BasePool.terminate_job
    return "terminate_job" in vars(pool)  # prefork


class Terminations:
    """The terminations of a worker that are under way, or ended lately."""

    def __init__(self) -> None:
        self._by_request: dict[Any, _Termination] = {}

    def begin(self, consumer: Any, requests: Iterable[Any]) -> None:
        oldest = time.monotonic() - REMEMBERED_S
        self._by_request = {key: one for key, one in self._by_request.items() if one.at > oldest}
        if not can_terminate(consumer.pool):
            return
        for request in requests:
            termination = self._by_request[request] = _Termination(request, consumer.pool)
            try:
                termination.signal()
            except Exception:  # the user's result backend and signal handlers run in there
                logger.exception("The terminated task %s has no result", request.id)
            consumer.timer.call_after(KILL_AFTER_S, termination.kill)

    def on_success(self, request: Any, fields: Mapping[str, Any]) -> bool:
        """Process a success event; return False if it comes from a killed greenlet.

        Celery's pools of greenlets report such a task as a success without a runtime.
        """
        termination = self._by_request.get(request)
        if termination is None:
            return True
        if termination.pool.is_green and fields.get("runtime") is None:
            request._announce_revoked("terminated", True, signal.SIGTERM, False)  # noqa: SLF001 - as Celery's terminate
            return False
        termination.has_succeeded = True
        return True

    def outcome(self) -> dict[str, list[str]]:
        """Return the ids of tasks by how far their termination is."""
        ids_by_stage: dict[str, list[str]] = {"terminated": [], "ending": [], "with_children": []}
        for each in list(self._by_request.values()):
            if each.has_succeeded:
                continue
            if time.monotonic() - each.at > KILL_AFTER_S:
                each.kill()  # a lost connection clears Celery's timer
            is_over = each.is_over()
            ids_by_stage["terminated" if is_over else "ending"].append(each.request.id)
            if is_over and each.pool.is_green and each.started_by([os.getpid()]):
                ids_by_stage["with_children"].append(each.request.id)
        return ids_by_stage


class _Termination:
    def __init__(self, request: Any, pool: Any) -> None:
        self.request = request
        self.pool = pool
        self.at = time.monotonic()
        self.has_succeeded = False
        self._processes: list[system.LivingProcess] = []

    def signal(self) -> None:
        if self.pool.is_green:
            self.pool.terminate_job(self.request.worker_pid, signal.SIGTERM)
            return
        # The children are looked up first: they lose their parent when the pool process ends.
        own = system.process(self.request.worker_pid) if self.request.time_start else None
        children = [] if own is None else self.started_by([own.pid])
        self._processes = [] if own is None else [own, *children]
        try:
            self.request.terminate(self.pool, signal=TERM_SIGNAL)  # QUIT with REMAP_SIGTERM
        finally:
            _send(children, signal.SIGTERM)

    def kill(self) -> None:
        alive = self._alive()
        if alive and not self.has_succeeded:
            logger.warning("The task %s has not ended after TERM, and is killed", self.request.id)
            _send([*alive, *self.started_by([each.pid for each in alive])], signal.SIGKILL)

    def is_over(self) -> bool:
        has_ended = self.request not in state.reserved_requests
        return has_ended and not self._alive()

    def started_by(self, parents: list[int]) -> list[system.LivingProcess]:
        """Return the descendants of processes that were started since the task began."""
        running_s = time.monotonic() - getattr(self.request, "begun_at", self.at)
        return system.descendants(parents, since=system.start_before(running_s))

    def _alive(self) -> list[system.LivingProcess]:
        """Return the processes that are left; a pool process with another task is none of them."""
        busy = {
            each.worker_pid for each in tuple(state.active_requests) if each is not self.request
        }
        now = ((each, system.process(each.pid)) for each in self._processes if each.pid not in busy)
        return [each for each, live in now if live is not None and live.started == each.started]


def _send(processes: Iterable[system.LivingProcess], signum: int) -> None:
    for each in processes:
        with suppress(OSError):  # it has ended, or belongs to another user
            os.kill(each.pid, signum)
