"""Sends the tasks of one retry at a steady rate, each only after its note is written.

Laws:

* a note is confirmed when the broker has its task, and withdrawn if the broker has certainly not;
* a task without a kept message is not sent unless its note is on the disk. Nothing else would keep
  it from being sent again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final, Protocol

import gevent

from cyme.base.clock import Clock
from cyme.brokers.task_interfaces import FailedTask
from cyme.errors import StorageUnavailable
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.retrying.reruns import Reruns

#: Send tasks up to this many seconds ahead of the rate before waiting, because each wait costs CPU.
AHEAD_S: Final = 0.05

#: A retry that falls behind its rate catches up by at most this many seconds.
CATCH_UP_S_MAX: Final = 1.0

#: Yield to other greenlets after ``SLICE_S``, for ``YIELD_S`` seconds. A slice is measured in time,
#: because the cost of a task depends on the machine.
SLICE_S: Final = 0.003
YIELD_S: Final = 0.001

#: The notes of so many seconds are written at once, and at most so many. A branch that is killed
#: leaves those tasks in doubt.
CLAIMED_S: Final = 0.05
CLAIMED_MAX: Final = 100

_UNWRITTEN: Final = (
    "The task history cannot be written, so Cyme could not remember that it has sent a task anew. "
    "Cyme's log has the cause."
)


class Source(Protocol):
    """What sending needs of ``FailedTasks``."""

    is_atomic: bool
    sent: set[str]
    refused: set[str]
    vanished: set[str]

    @property
    def unsure(self) -> Collection[str]: ...

    def send(self, task: FailedTask) -> None: ...

    def wait(self, duration_s: float) -> None: ...


class RerunSender:
    """The sender of one retry.

    Attributes:
        last: The note of the latest task that the broker has accepted.
        sent_as: The ids that an application has chosen in place of the noted ones, by task.
    """

    def __init__(self, reruns: Reruns, clock: Clock, rate: float) -> None:
        self._reruns = reruns
        self._clock = clock
        self._rate = rate
        self._due_at = clock.monotonic()
        self._yielded_at = clock.monotonic()
        self._next: list[tuple[FailedTask, Attempt]] = []
        self._claimed: deque[tuple[FailedTask, Attempt]] = deque()
        self._unanswered: list[Attempt] = []
        self._has_notes = False
        self.last: Attempt | None = None
        self.sent_as: dict[str, str] = {}

    @contextmanager
    def through(self, source: Source) -> Iterator[None]:
        """Bring the notes up to date after a block that sends, however it ends."""
        try:
            yield
        finally:
            self._close(source)

    def add(self, task: FailedTask, note: Attempt, source: Source) -> None:
        """Send a task, now or with the next few."""
        self._next.append((task, note))
        if len(self._next) >= min(self._rate * CLAIMED_S, CLAIMED_MAX):
            self.send_rest(source)

    def send_rest(self, source: Source) -> None:
        if not self._next:
            return
        self._wait_for_turn(source, len(self._next))
        now = self._clock.wall()
        self._claimed += ((task, replace(note, next_at=now)) for task, note in self._next)
        self._next = []
        self._has_notes = True
        is_written = self._reruns.claim([note for _, note in self._claimed])
        if not is_written and any(not note.is_of_message for _, note in self._claimed):
            raise StorageUnavailable(_UNWRITTEN)
        while self._claimed:
            task, note = self._claimed.popleft()
            self._unanswered.append(note)
            self._reruns.set_waiting(note, is_waiting=True)  # first, as a worker may be quick
            source.send(task)
            self._let_others_run()
        self._take_answers(source)

    def _let_others_run(self) -> None:
        if self._clock.monotonic() - self._yielded_at >= SLICE_S:
            gevent.sleep(YIELD_S)
            self._yielded_at = self._clock.monotonic()

    def _wait_for_turn(self, source: Source, count: int) -> None:
        now = self._clock.monotonic()
        if self._due_at - now >= AHEAD_S:
            source.wait(self._due_at - now)
        # Catch up after delays, so that a busy machine keeps the rate.
        self._due_at = max(self._due_at, now - CATCH_UP_S_MAX) + count / self._rate

    def _take_answers(self, source: Source) -> None:
        notes = self._unanswered
        self._unanswered = []
        for note in notes:
            if note.uuid in source.sent:
                self.last = replace(note, next_uuid=self.sent_as.get(note.uuid, note.next_uuid))
                self._reruns.confirm(self.last)
            elif note.uuid in source.refused or note.uuid in source.vanished:
                self._reruns.set_waiting(note, is_waiting=False)
                self._reruns.withdraw(note)
            else:
                self._unanswered.append(note)

    def _close(self, source: Source) -> None:
        self._take_answers(source)
        for note in self._unanswered:
            self._reruns.set_waiting(note, is_waiting=False)
            # After an atomic step without an answer, the kept message shows whether it was taken.
            if not (source.is_atomic or note.uuid in source.unsure):
                self._reruns.withdraw(note)
        for _, note in self._claimed:
            self._reruns.withdraw(note)
        self._next = []
        self._claimed.clear()
        self._unanswered = []
        if self._has_notes:
            self._has_notes = False
            self._reruns.flush()
