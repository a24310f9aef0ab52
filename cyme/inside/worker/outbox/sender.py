"""The thread that passes the items of a backlog to their route."""

from __future__ import annotations

import _thread
import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from math import inf
from typing import Any, NamedTuple, Protocol

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.native_threads import native
from cyme.inside.worker.outbox.backlog import LARGE_ITEM_BYTES, Backlog, Item
from cyme.worker_protocol.outbox import BLOCKED, REFUSED, UNREACHABLE

logger = logging.getLogger(__name__)

#: The pauses after successive failures, in seconds. The first may only have met an idle connection
#: that was closed, so it is no trouble yet.
RETRY_PAUSES_S = (0.0, 0.2, 1.0, 2.0, 5.0, 10.0)
#: A broker that owes an answer for this many seconds counts as unreachable.
STALLED_S = 5.0

#: A large item is given up if a broker that accepts the connection fails on it this often.
LARGE_ITEM_TRIES = 3

#: A connect is worth waiting for if the last one took at most this many seconds.
QUICK_OPEN_S = 0.2

#: No item waits for others once this part of the backlog is in use.
HURRY_PART = 0.25
#: How often a caller that waits for the thread looks at it, in seconds.
PROGRESS_POLL_S = 0.001
ERROR_CHARS_MAX = 300


class Route(Protocol):
    """The way of a sender's items. Only the sender's thread calls it, and it may raise anything."""

    #: The route is closed after this many seconds without an item.
    idle_s: float

    @property
    def is_blocked(self) -> bool:
        """Whether the broker has announced that it takes no messages for now."""

    def open(self) -> None:
        """Connect, and declare what the items need."""

    def batch_of(self, items: Iterable[Item]) -> list[Item]:
        """Return the first items that travel together. A large item travels alone."""

    def send(self, batch: list[Item]) -> list[Item]:
        """Return once the broker has a batch, with those of its items that can never be sent."""

    def is_refusal(self, error: Exception) -> bool:
        """Return whether an error is an answer of the broker."""

    def close(self, *, has_failed: bool) -> None:
        """Disconnect; never raises."""


class Trouble(NamedTuple):
    """Why the broker takes no items. ``cyme.worker_protocol.outbox`` has the causes."""

    cause: str = ""
    error: str = ""


_NO_TROUBLE = Trouble()
_IS_BLOCKED = Trouble(BLOCKED, "the broker has an alarm for its memory or its disk")
_IS_STALLED = Trouble(UNREACHABLE, "the broker does not answer")


class Sender:
    """Owns a thread, which starts with the first item and lasts as long as the process.

    Under gevent and eventlet, that thread is a greenlet (``native_threads``).

    Any thread, greenlet or signal handler may call its methods, and none of them raises.

    Args:
        what: The plural that names its items in the log.
        before_send: Is called in the thread with each batch.
    """

    def __init__(
        self,
        what: str,
        backlog: Backlog,
        route: Route,
        life: Life,
        before_send: Callable[[list[Item]], None] = lambda _: None,
    ) -> None:
        self._what = what
        self._backlog = backlog
        self._route = route
        self._life = life
        self._before_send = before_send
        # Nobody waits for anything under it. A signal handler in gevent's hub could not wait for
        # a lock of gevent.
        self._lock = native(_thread, "RLock")()
        self._wakeup = _Wakeup()
        self._has_thread = False
        self._due_at = inf
        self._rests_until = -inf
        self._closes_at = inf
        self._is_open = False
        self._is_outdated = False  # whether the route may lead to an earlier server
        self._is_finishing = False
        self._began_at = inf  # of the batch that is under way
        self._blocked_at = -inf  # when the route was last seen blocked
        self._last_open_s = 0.0
        self._last_send_s = 0.0
        self._failures = 0  # in a row
        self._tried_number = -1
        self._tries = 0
        self._last_trouble = _NO_TROUBLE
        self._logged_cause = ""

    # For the worker

    def put(self, item: Item, *, delay_s: float = 0.0) -> None:
        """Add an item. It waits for further ones for at most ``delay_s`` seconds."""
        with self._lock:
            self._backlog.add(item)
            is_filling = self._backlog.size > self._backlog.bytes_max * HURRY_PART
            self._wake_by(time.monotonic() + (0.0 if is_filling else delay_s))
        self._log_trouble()

    def withdraw(self, item: Item) -> None:
        """Remove an item that a later one makes needless, if it still waits."""
        with self._lock:
            self._backlog.remove(item)

    def amend(self, kind: str, task_id: str, change: Callable[[Any], Any]) -> bool:
        """As ``Backlog.amend``."""
        with self._lock:
            return self._backlog.amend(kind, task_id, change)

    def give_up(self, kind: str) -> None:
        """Count an item that could not even wait."""
        with self._lock:
            self._backlog.given_up[kind] += 1

    def hurry(self) -> None:
        """Send the items at once, also during the pause after a failure."""
        with self._lock:
            self._rests_until = -inf
            if self._backlog:
                self._due_at = -inf
                self._wakeup.set()

    def reconnect(self) -> None:
        """Send the next batch over a new connection, and at once."""
        self._is_outdated = True
        self.hurry()

    def yield_to(self, item: Item, timeout_s: float) -> None:
        """Let a greenlet write an item, before the caller may block all greenlets.

        The caller does not wait for the broker's answer, nor for a slow connect.
        """
        if not self._is_open and self._last_open_s <= QUICK_OPEN_S:
            timeout_s += QUICK_OPEN_S
        time.sleep(0)
        while self._backlog.has(item) and not (self._is_open and self._backlog.is_under_way(item)):
            if self._is_waiting_in_vain(item, timeout_s):
                return
            sleep(PROGRESS_POLL_S)

    def wait_for(self, item: Item, timeout_s: float) -> None:
        """Wait until all is sent up to an item, unless the broker is likely to need longer.

        The timeout counts from the moment at which the item was added.
        """
        while self._backlog.has_any_up_to(item) and not self._is_waiting_in_vain(item, timeout_s):
            sleep(PROGRESS_POLL_S)

    def _is_waiting_in_vain(self, item: Item, timeout_s: float) -> bool:
        now = time.monotonic()
        is_slow = max(self._last_send_s, now - self._began_at) > timeout_s
        return bool(is_slow or self._last_trouble.cause or now > item.at + timeout_s)

    def finish(self, deadline: float) -> None:
        """Wait until all items are sent and the route is closed, unless the broker takes none."""
        failures_max = max(self._failures, 1)
        self._is_finishing = True
        self.hurry()
        self._wakeup.set()
        while (self._backlog or self._is_open) and time.monotonic() < deadline:
            if self._failures > failures_max or self.trouble in (_IS_BLOCKED, _IS_STALLED):
                break
            sleep(PROGRESS_POLL_S)
        self._log_trouble()
        if lost := sum((self.waiting() + self.given_up()).values()):
            logger.warning("Cyme: %d of the %s have not reached the broker", lost, self._what)

    @property
    def trouble(self) -> Trouble:
        now = time.monotonic()
        if self._route.is_blocked:
            self._blocked_at = now
            return _IS_BLOCKED
        # The broker owes no answer for the time of an alarm.
        owes_s = now - max(self._began_at, self._blocked_at)
        if not self._last_trouble.cause and owes_s > STALLED_S:
            return _IS_STALLED
        return self._last_trouble

    def waiting(self) -> Counter[str]:
        """Return how many items of each kind wait."""
        return Counter(item.kind for item in self._backlog)

    def given_up(self) -> Counter[str]:
        with self._lock:
            return self._backlog.given_up.copy()

    def _wake_by(self, due_at: float) -> None:
        if due_at < self._due_at:
            self._due_at = due_at
            self._wakeup.set()
        if not self._has_thread:
            self._has_thread = True
            try:
                _thread.start_new_thread(self._run, ())
            except RuntimeError:  # the machine allows no further thread; the next item tries again
                self._has_thread = False

    def _log_trouble(self) -> None:
        cause, error = self.trouble
        if cause == self._logged_cause:
            return
        self._logged_cause = cause
        if cause:
            logger.warning(
                "Cyme: the %s wait in the worker, and tasks go on: %s", self._what, error
            )
        else:
            logger.info("Cyme: the broker takes the %s again", self._what)

    # In the thread

    def _run(self) -> None:
        while not self._life.is_forked:  # a greenlet outlives a fork, and shares its socket then
            self._wakeup.wait(self.step())

    def step(self) -> float:
        """Do what is due, and return the seconds until something else may be."""
        now = time.monotonic()
        sends_at = max(self._due_at, self._rests_until)
        if now >= sends_at:
            self._run_round()
            return 0.0
        if self._is_open and (now >= self._closes_at or self._is_finishing):
            self._close(has_failed=False)
            return 0.0
        return min(sends_at, self._closes_at) - now

    def _run_round(self) -> None:
        """Send the items that wait now. Later ones ask for a round of their own."""
        with self._lock:
            self._due_at = inf
            last = max((item.number for item in self._backlog), default=-1)
        try:
            while batch := self._next_batch(last):
                self._send(batch)
        except Exception as exc:  # noqa: BLE001 - the top of a thread
            self._on_failure(exc)
        self._began_at = inf

    def _next_batch(self, last: int) -> list[Item]:
        with self._lock:
            batch = self._route.batch_of(item for item in self._backlog if item.number <= last)
            self._backlog.begin(batch)
        return batch

    def _send(self, batch: list[Item]) -> None:
        self._before_send(batch)
        self._began_at = time.monotonic()
        if self._is_outdated and self._is_open:
            self._close(has_failed=True)  # its server may answer no more
        if not self._is_open:
            self._open()
        sent_at = time.monotonic()
        unsendable = batch if self._has_had_its_tries(batch[0]) else self._route.send(batch)
        with self._lock:
            for item in unsendable:
                self._backlog.give_up(item)
            for item in batch:
                self._backlog.remove(item)
        self._failures = 0
        self._last_trouble = _NO_TROUBLE
        self._last_send_s = time.monotonic() - sent_at
        self._closes_at = time.monotonic() + self._route.idle_s

    def _open(self) -> None:
        self._is_outdated = False
        self._route.open()
        self._is_open = True
        self._last_open_s = time.monotonic() - self._began_at

    def _has_had_its_tries(self, item: Item) -> bool:
        """Count a try of an item. A broker's limit of size may show only as a closed connection."""
        self._tries = self._tries + 1 if item.number == self._tried_number else 1
        self._tried_number = item.number
        return item.size > LARGE_ITEM_BYTES and self._tries > LARGE_ITEM_TRIES

    def _on_failure(self, error: Exception) -> None:
        cause = REFUSED if self._route.is_refusal(error) else UNREACHABLE
        self._close(has_failed=True)
        if self._failures:
            self._last_trouble = Trouble(cause, error_text(error)[:ERROR_CHARS_MAX])
        pause_s = RETRY_PAUSES_S[min(self._failures, len(RETRY_PAUSES_S) - 1)]
        with self._lock:
            self._backlog.begin([])
            self._rests_until = time.monotonic() + pause_s
            self._due_at = -inf
            self._failures += 1

    def _close(self, *, has_failed: bool) -> None:
        self._route.close(has_failed=has_failed)
        self._is_open = False
        self._closes_at = inf


class _Wakeup:
    """An event for one waiting thread. ``threading.Event`` is not safe in a signal handler."""

    def __init__(self) -> None:
        self._lock = _thread.allocate_lock()

    def set(self) -> None:
        with suppress(RuntimeError):  # it is set already
            self._lock.release()

    def wait(self, timeout_s: float) -> None:
        self._lock.acquire(timeout=-1 if timeout_s == inf else timeout_s)
