"""Moves a worker's refused messages into their lines, and fetches those that may start.

A fetched message has no permit yet. It goes through Celery like a new one, and asks at the pool's
gate. So a task that waits for a busy pool blocks no other worker.
"""

from __future__ import annotations

import logging
import random
import time
from collections import deque
from collections.abc import Container, Mapping
from contextlib import suppress
from typing import Any

from cyme.inside.worker.limits.permits import NoSession, Permits
from cyme.worker_protocol.limits.definitions import Limit, Line
from cyme.worker_protocol.limits.session import NotParked, Session

logger = logging.getLogger(__name__)

#: A blocked line is checked this often, in seconds; many lines share ``CHECKS_A_SECOND``.
POLL_S = 0.1
CHECKS_A_SECOND = 200
#: The list of lines is read this often, in seconds, and takes at most this share of the time.
LIST_S = 0.5
LIST_SHARE = 0.05
#: One turn of parking or fetching takes about this long at most, in seconds.
TURN_S = 0.02


class Receipt:
    """Stands in for the channel of a fetched message. Any thread may acknowledge, at once."""

    no_ack_consumers = None

    def __init__(self, permits: Permits, session: Session, line: Line, tag: object) -> None:
        self._permits, self._session, self._tag = permits, session, tag
        self._is_settled = False
        self.line = line

    @property
    def is_open(self) -> bool:
        """Whether this worker still has the message. The end of a session returns it."""
        return not self._is_settled and self._permits.is_current(self._session)

    def basic_ack(self, _tag: object, multiple: bool = False) -> None:  # noqa: ARG002 - Kombu's
        self.settle(requeue=False)

    def basic_reject(self, _tag: object, requeue: bool) -> None:
        self.settle(requeue=requeue)

    def settle(self, *, requeue: bool) -> None:
        with suppress(NoSession), self._permits.session() as session:
            if self.is_open:
                self._is_settled = True
                session.settle(self._tag, requeue=requeue)


def receipt_of(message: Any) -> Receipt | None:
    return message.channel if isinstance(message.channel, Receipt) else None


class Fetcher:
    """Only ``refuse``, ``has_waiting`` and ``unblock`` are for other threads than the event loop's.

    Attributes:
        fetched: The messages that have not reached the gate yet.
    """

    def __init__(self, permits: Permits) -> None:
        self._permits = permits
        self._refused: deque[tuple[Line, Any]] = deque()
        self._unblocked: deque[tuple[Limit, str]] = deque()
        #: The lines that have messages, in the order of their turns, and when each is checked next.
        self._lines: dict[Line, float] = {}
        self._listed_until: dict[str, float] = {}
        self._is_refusal_logged = False
        self.fetched: set[Receipt] = set()

    @property
    def is_busy(self) -> bool:
        return bool(self._lines or self._refused)

    def has_lines(self, limit: Limit) -> bool:
        return any(line.limit == limit.name for line in self._lines)

    def has_waiting(self, line: Line) -> bool:
        return line in self._lines

    def refuse(self, line: Line, message: Any) -> None:
        self._refused.append((line, message))

    def unblock(self, limit: Limit, key: str) -> None:
        """Note that a task has returned its permit."""
        self._unblocked.append((limit, key))

    def forget(self) -> None:
        """Give up all messages that have not begun, as Celery does when its connection ends."""
        receipts = [receipt_of(message) for _, message in self._refused]
        self._refused.clear()
        for receipt in filter(None, (*receipts, *self.fetched.copy())):
            receipt.settle(requeue=True)
        self.fetched.clear()

    def park(self, turn_s: float = TURN_S) -> bool:
        """Move refused messages to their lines; return whether another turn is needed at once."""
        deadline = time.monotonic() + turn_s
        while self._refused and time.monotonic() < deadline:
            line, message = self._refused[0]
            try:
                self._store(line, message)
            except NotParked as exc:
                if not self._is_refusal_logged:
                    logger.warning("Tasks over a limit wait in this worker for now: %s", exc)
                self._is_refusal_logged = True
                self._refused.rotate(-1)
                return False
            self._refused.popleft()
            if not message.acknowledged:
                message.ack()
        return bool(self._refused)

    def _store(self, line: Line, message: Any) -> None:
        receipt = receipt_of(message)
        if receipt is None or (receipt.line != line and receipt.is_open):
            with self._permits.session() as session:
                session.park(line, message)
            self._lines.setdefault(line, 0.0)
        elif not message.acknowledged:
            message.requeue()  # it keeps its place at the head
            self._lines[receipt.line] = time.monotonic() + POLL_S

    def list_lines(self, limits: Mapping[str, Limit], queues: Container[str]) -> None:
        """Learn of the lines that other workers have filled."""
        for name, limit in limits.items():
            began = time.monotonic()
            if began < self._listed_until.get(name, 0.0):
                continue
            with self._permits.session() as session:
                lines = session.lines(limit, queues)
            for line in lines or ():
                self._lines.setdefault(line, 0.0)
            pause_s = max(LIST_S, (time.monotonic() - began) / LIST_SHARE if lines else 0.0)
            # Chance keeps two workers from getting in each other's way again and again.
            self._listed_until[name] = began + pause_s * random.uniform(0.5, 1)  # noqa: S311

    def fetch(self, limits: Mapping[str, Limit], queues: Container[str], channel: Any) -> Any:
        """Return a message that can probably start now, from the line whose turn it is; or None."""
        while self._unblocked:
            limit, key = self._unblocked.popleft()
            for line in self._lines:
                if line.limit == limit.name and (line.key == key or limit.total is not None):
                    self._lines[line] = 0.0
        began = time.monotonic()
        for line in [line for line, due in self._lines.items() if due <= began]:
            if time.monotonic() - began > TURN_S:
                break
            if line.limit not in limits or line.queue not in queues:
                del self._lines[line]
            elif (message := self._take(limits[line.limit], line, channel)) is not None:
                return message
        return None

    def _take(self, limit: Limit, line: Line, channel: Any) -> Any:
        ahead = sum(
            (each.line.limit, each.line.key) == (line.limit, line.key)
            for each in self.fetched.copy()
        )
        free = self._permits.free(limit, line.key, ahead + 2) - ahead
        pause_s = 0.0 if free > 1 else max(POLL_S, len(self._lines) / CHECKS_A_SECOND)
        del self._lines[line]  # its next turn comes last
        self._lines[line] = time.monotonic() + pause_s
        if free <= 0:
            return None
        with self._permits.session() as session:
            message = session.take(line, channel)
        if message is None:
            del self._lines[line]
            return None
        message.channel = Receipt(self._permits, session, line, message.delivery_tag)
        self.fetched.add(message.channel)
        return message
