"""Polls a result store. One greenlet polls on behalf of all waiting callers.

There is one connection and one poll at a time, however many callers wait.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import Protocol

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.urls import masked
from cyme.brokers.tasks.outcomes import outcome_of
from cyme.brokers.tasks.waiters import ResultWaiter, ResultWaiters
from cyme.errors import BrokerUnavailable
from cyme.models.tasks import PENDING, TaskOutcome
from cyme.values import replace

logger = logging.getLogger(__name__)

#: A store that failed is polled again after this many seconds.
RETRY_S = 2.0
#: The timeout of aborting a poll, in seconds.
STOP_TIMEOUT_S = 1.0


class ResultStore(Protocol):
    """A result backend of Celery.

    Attributes:
        note: Why the store never has results, in words; empty if it may have some.
        interval_s: The polling interval while a caller waits.
    """

    url: str
    note: str
    interval_s: float

    def poll(self, task_ids: Sequence[str]) -> Mapping[str, bytes]:
        """Return the stored JSON of those tasks that have a result. May raise anything."""

    def absence(self, reason: object) -> BrokerUnavailable:
        """Return the error for a failed poll. ``reason`` is a text or an exception."""

    def close(self) -> None:
        """Disconnect. A later poll connects again."""


class PolledResults:
    """Polls a store for the outcomes that callers wait for.

    Its methods raise ``BrokerUnavailable`` if the store cannot be polled in time.
    """

    def __init__(self, store: ResultStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._waiters = ResultWaiters()
        self._fresh: list[str] = []
        self._due_at = 0.0
        self._looking = PeriodicTask(self._look, period_s=self._left_s, what="looking for results")

    def start(self) -> None:
        """Start the greenlet, which polls while a caller waits."""
        if not self._looking.is_running:
            self._looking.start()

    def stop(self) -> None:
        """Stop polling and disconnect."""
        self._looking.stop(STOP_TIMEOUT_S)
        self._store.close()

    @property
    def is_idle(self) -> bool:
        return not self._waiters

    def outcome(self, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return a task's current outcome in the store."""
        waiter = self._waited(ResultWaiter(task_id, until_final=False), timeout_s)
        if not waiter.over.is_set():
            raise self._store.absence(f"it does not answer within {timeout_s:g} s")
        return waiter.result()

    def wait(self, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return a task's outcome once it is final, or its current outcome at the deadline."""
        return self._waited(ResultWaiter(task_id, until_final=True), timeout_s).result()

    def _waited(self, waiter: ResultWaiter, timeout_s: float) -> ResultWaiter:
        self.start()
        with self._waiters.added(waiter):
            self._fresh.append(waiter.task_id)
            self._looking.wake()
            waiter.over.wait(timeout_s)
        return waiter

    # --- the polling greenlet --------------------------------------------------------------------

    def _left_s(self) -> float | None:
        """Return the time until the next poll, in seconds; None while no caller waits."""
        return max(0.0, self._due_at - self._clock.monotonic()) if self._waiters else None

    def _look(self) -> None:
        fresh = self._fresh
        self._fresh = []
        # Poll for new waiters at once, and for all waiters at intervals.
        is_due = self._clock.monotonic() >= self._due_at
        task_ids = self._waiters.tasks() if is_due else list(dict.fromkeys(fresh))
        pause_s = self._store.interval_s
        if task_ids and not self._poll(task_ids):
            pause_s = RETRY_S
        if is_due:
            self._due_at = self._clock.monotonic() + pause_s

    def _poll(self, task_ids: list[str]) -> bool:
        """Pass the store's outcomes to the waiters, and return whether the store answered."""
        try:
            payloads = self._store.poll(task_ids)
            outcomes = {task_id: outcome_of(payload) for task_id, payload in payloads.items()}
        except Exception as exc:
            # A store may raise any error of its client. The next poll tries again.
            logger.debug("the results of %s failed", masked(self._store.url), exc_info=True)
            self._waiters.fail(task_ids, self._store.absence(exc))
            return False
        unknown = replace(PENDING, note=self._store.note)
        for task_id in task_ids:
            self._waiters.notify(task_id, outcomes.get(task_id, unknown))
        return True
