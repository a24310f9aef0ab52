"""Periodic work in a greenlet."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

import gevent
from gevent.event import Event as Signalled

logger = logging.getLogger(__name__)


class PeriodicTask:
    """Runs an action periodically and when woken. A failure is logged, and the task continues.

    Args:
        action: Performs one round.
        period_s: The pause between two rounds in seconds, or a function that returns it. With None,
            the task runs only when it is woken.
        what: A description for the log, which is followed by 'failed'.
        is_due: Whether the first round runs at once, instead of after a period.
        gather_s: The delay between a wake-up and its round, in seconds, so that close wake-ups
            share one round.
    """

    def __init__(
        self,
        action: Callable[[], object],
        *,
        period_s: float | Callable[[], float | None] | None,
        what: str,
        is_due: bool = False,
        gather_s: float = 0.0,
    ) -> None:
        self._action = action
        self._period_s = period_s
        self._what = what
        self._is_due = is_due
        self._gather_s = gather_s
        self._usual_period_s = period_s
        self._wake = Signalled()
        self._greenlet: gevent.Greenlet | None = None

    @property
    def is_running(self) -> bool:
        """Whether it was started, and not stopped since."""
        return self._greenlet is not None

    def start(self) -> None:
        self._greenlet = gevent.spawn(self._run)

    def stop(self, timeout_s: float) -> None:
        """Stop the task, and interrupt a round in progress."""
        greenlet = self._greenlet
        self._greenlet = None
        if greenlet is not None:
            greenlet.kill(timeout=timeout_s)

    def wake(self) -> None:
        """Run the next round soon."""
        self._wake.set()

    def change_period(self, period_s: float | None) -> None:
        """Use another period after the present pause."""
        self._period_s = period_s

    def restore_period(self) -> None:
        """Run the next round soon, and return to the usual period."""
        self._period_s = self._usual_period_s
        self.wake()

    def _run(self) -> None:
        if not self._is_due:
            self._wait()
        while True:
            self._wake.clear()
            try:
                self._action()
            except Exception:  # top of a greenlet; the next round must still run
                logger.exception("%s failed", self._what)
            self._wait()

    def _wait(self) -> None:
        period_s = self._period_s() if callable(self._period_s) else aligned(self._period_s)
        if self._wake.wait(period_s) and self._gather_s:
            gevent.sleep(self._gather_s)


def aligned(period_s: float | None) -> float | None:
    """Return a pause that ends at the nearest whole second, unless the period is shorter than one.

    Waking up is the main cost of an idle branch, and tasks that end together share one wake-up.
    The seconds are those of the wall clock, at which the heartbeats of other branches arrive too.
    """
    if period_s is None or period_s < 1:
        return period_s
    now = time.time()
    return round(now + period_s) - now
