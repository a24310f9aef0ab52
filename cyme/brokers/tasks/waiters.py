"""Those who wait to hear of a task: an event each, and no thread and no connection."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import field

from gevent.event import Event

from cyme.errors import BrokerUnavailable, Overloaded
from cyme.lazy_dataclasses import dataclass
from cyme.models.tasks import PENDING, TaskOutcome

WAITERS_MAX = 10_000


@dataclass(slots=True, eq=False)
class ResultWaiter:
    """Somebody who waits to hear of a task.

    Attributes:
        until_final: Whether only its final state ends the wait, not any answer at all.
        failure: Why the last attempt to know more has failed, if it has.
        over: Set when the wait is over.
    """

    task_id: str
    until_final: bool
    outcome: TaskOutcome = PENDING
    failure: BrokerUnavailable | None = None
    over: Event = field(default_factory=Event)

    def tell(self, outcome: TaskOutcome) -> None:
        """Say what is known of the task; what is final stays."""
        if self.outcome.state.is_final:
            return
        self.outcome, self.failure = outcome, None
        if outcome.state.is_final or outcome.note or not self.until_final:
            self.over.set()

    def fail(self, failure: BrokerUnavailable) -> None:
        """Say that nothing can be known; who waits for the final state waits on."""
        self.failure = failure
        if not self.until_final:
            self.over.set()

    def result(self) -> TaskOutcome:
        """Return what is known at the end; raise why the last attempt to know has failed."""
        if self.failure is not None and not self.outcome.state.is_final:
            raise self.failure
        return self.outcome


class ResultWaiters:
    """All who wait, by task."""

    def __init__(self) -> None:
        self._by_task: dict[str, list[ResultWaiter]] = {}
        self._count = 0

    @contextmanager
    def added(self, waiter: ResultWaiter) -> Iterator[ResultWaiter]:
        """Have somebody told of a task while the block lasts; ``Overloaded`` if too many wait."""
        if self._count >= WAITERS_MAX:
            raise Overloaded(f"{WAITERS_MAX} requests wait for tasks already; try again.")
        self._count += 1
        self._by_task.setdefault(waiter.task_id, []).append(waiter)
        try:
            yield waiter
        finally:
            self._count -= 1
            same = self._by_task[waiter.task_id]
            same.remove(waiter)
            if not same:
                del self._by_task[waiter.task_id]

    def __len__(self) -> int:
        return self._count

    def tasks(self) -> list[str]:
        """Return the tasks that somebody waits for and whose end nobody knows yet."""
        return [
            task_id
            for task_id, waiters in self._by_task.items()
            if not all(waiter.over.is_set() for waiter in waiters)
        ]

    def tell(self, task_id: str, outcome: TaskOutcome) -> None:
        """Say what is known of a task to all who wait for it."""
        for waiter in self._by_task.get(task_id, ()):
            waiter.tell(outcome)

    def fail(self, task_ids: list[str], failure: BrokerUnavailable) -> None:
        """Say to those who wait for the tasks that nothing can be known."""
        for task_id in task_ids:
            for waiter in self._by_task.get(task_id, ()):
                waiter.fail(failure)
