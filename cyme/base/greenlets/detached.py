"""Calls that go on when their caller gives up, because breaking them off would do harm."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import gevent
from gevent.pool import Pool
from gevent.util import wrap_errors

from cyme.errors import CymeError

T = TypeVar("T")

CALLS_MAX = 256


class DetachedCalls:
    """Runs each call in a greenlet of its own."""

    def __init__(self) -> None:
        self._pool = Pool(CALLS_MAX)

    def make(self, call: Callable[[], T], wait_s: float) -> T | None:
        """Return the result of a call, or raise its error; None if it has not ended in time."""
        done: T | CymeError | None = None
        with gevent.Timeout(wait_s, False):
            done = self._pool.spawn(wrap_errors(CymeError, call)).get()
        if isinstance(done, CymeError):
            raise done
        return done

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)
