"""The requests that wait for one target; each is retried until the target accepts it."""

from __future__ import annotations

import logging
import random
import time
from collections import deque
from typing import Final

import gevent
from gevent.event import Event as Signalled
from msgspec import Struct

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.watching.deliveries.http_sender import HttpSender, NotTaken

logger = logging.getLogger(__name__)

#: Maximum number of waiting requests. Beyond it, the oldest is dropped.
WAITING_MAX: Final = 1_000

#: Exponential backoff between attempts: the first pause, the longest pause, and the jitter. Jitter
#: shortens a pause by up to that fraction, so that branches do not retry at the same moment.
PAUSE_S_FIRST: Final = 1.0
PAUSE_S_MAX: Final = 300.0
PAUSE_PART_BY_CHANCE: Final = 0.5

#: A request is dropped after this many attempts, which take about an hour.
ATTEMPTS_MAX: Final = 20

#: Maximum seconds for one attempt, however slowly the target answers.
ATTEMPT_S_MAX: Final = 30.0


#: A longer ``Retry-After`` counts as this many seconds.
RETRY_AFTER_S_MAX: Final = 3600.0


class _Delivery(Struct, eq=False):
    name: str
    body: bytes
    attempts: int = 0


class DeliveryQueue(PeriodicTask):
    """Delivers to one target, one request at a time.

    Args:
        what: The name of the requests in log messages.
        keeps_order: Whether later requests wait for one that failed. Otherwise that request goes to
            the end of the line, and a new request waits a second at most, or for ``Retry-After``.

    Attributes:
        dropped: The number of requests that were given up.
        error: Why the last attempt failed; empty if it succeeded.
    """

    def __init__(
        self, sender: HttpSender, *, what: str = "alerts", keeps_order: bool = True
    ) -> None:
        super().__init__(self._deliver_all, period_s=None, what=f"delivering {what}")
        self._sender = sender
        self._subject = f"{what} for {sender.name}"
        self._keeps_order = keeps_order
        self._waiting: deque[_Delivery] = deque()
        self._emptied = Signalled()
        self._emptied.set()
        self.delivered = 0
        self.dropped = 0
        self.error = ""

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    def forget_error(self) -> None:
        """Forget the last failure, unless a request still waits and may fail again."""
        if not self._waiting:
            self.error = ""

    def hand_over(self, successor: DeliveryQueue | None) -> None:
        """Stop at once, and give the waiting requests to another outbox, if there is one."""
        super().stop(ATTEMPT_S_MAX)
        while successor is not None and self._waiting:
            delivery = self._waiting.popleft()
            successor.put(delivery.name, delivery.body)

    def stop(self, timeout_s: float) -> None:
        """Deliver the waiting requests for at most ``timeout_s`` seconds, and then stop."""
        self._emptied.wait(timeout_s)
        super().stop(timeout_s)
        if self._waiting:
            logger.warning("%d %s were not delivered", len(self._waiting), self._subject)

    def put(self, delivery: str, body: bytes) -> None:
        """Queue a request for delivery. Never waits."""
        if len(self._waiting) >= WAITING_MAX:
            del self._waiting[1]  # the first one is being sent
            self._drop("too many are waiting")
        self._waiting.append(_Delivery(delivery, body))
        self._emptied.clear()
        self.wake()

    def _deliver_all(self) -> None:
        pause_s = PAUSE_S_FIRST
        while self._waiting:
            delivery = self._waiting[0]
            failure = self._attempt(delivery)
            self.error = "" if failure is None else str(failure)
            if failure is None or failure.is_final:
                self._waiting.popleft()
                pause_s = PAUSE_S_FIRST
                if failure is None:
                    self.delivered += 1
                else:
                    self._drop(str(failure))
                continue
            if pause_s == PAUSE_S_FIRST and delivery.attempts == 1:
                text = "%s could not be delivered and will be retried: %s"
                logger.warning(text, self._subject, failure)
            if delivery.attempts >= ATTEMPTS_MAX:
                self._waiting.popleft()
                self._drop(str(failure))
                pause_s = PAUSE_S_FIRST
            elif not self._keeps_order:
                self._waiting.rotate(-1)
            self._pause(pause_s, failure.retry_after_s)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)
        self._emptied.set()

    def _attempt(self, delivery: _Delivery) -> NotTaken | None:
        """Try once; return the failure, if there is one."""
        delivery.attempts += 1
        try:
            with gevent.Timeout(
                ATTEMPT_S_MAX, NotTaken(f"it took longer than {ATTEMPT_S_MAX:g} s")
            ):
                self._sender.send(delivery.body, delivery=delivery.name)
        except NotTaken as exc:
            return exc
        except Exception as exc:  # the other requests must still be delivered
            logger.exception("delivering %s failed", self._subject)
            return NotTaken(type(exc).__name__, is_final=True)
        return None

    def _pause(self, pause_s: float, retry_after_s: float) -> None:
        pause_s *= 1 - PAUSE_PART_BY_CHANCE * random.random()  # noqa: S311 - only jitter
        if retry_after_s:
            gevent.sleep(max(pause_s, min(retry_after_s, RETRY_AFTER_S_MAX)))
        elif self._keeps_order:
            gevent.sleep(pause_s)
        else:
            # A new request does not wait for the long pause of an old one.
            ends_at = time.monotonic() + pause_s
            while (left_s := ends_at - time.monotonic()) > 0:
                gevent.sleep(min(left_s, PAUSE_S_FIRST))
                untried = next((each for each in self._waiting if not each.attempts), None)
                if untried is not None:
                    self._waiting.remove(untried)
                    self._waiting.appendleft(untried)
                    return

    def _drop(self, reason: str) -> None:
        self.dropped += 1
        if self.dropped.bit_count() == 1:  # a target that always fails must not fill the log
            logger.error(
                "%s were dropped (%s), %d times since the start",
                self._subject,
                reason,
                self.dropped,
            )
