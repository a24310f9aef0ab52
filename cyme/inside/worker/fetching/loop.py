"""Joins the consumer's loop: Celery's event loop, or Kombu's poller for a pool of greenlets."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any

from kombu.utils.eventio import READ

#: The loop makes a pass at least this often, in seconds, as the timeout of ``BRPOP`` makes it.
LOOP_PASS_PERIOD_S = 1.0


class Loop:
    """Only the consumer calls its methods, apart from ``wake``.

    Args:
        poller: Kombu's ``MultiChannelPoller``.

    Attributes:
        readers: The function to call when a file descriptor is readable.
    """

    def __init__(self, consumer: Any, poller: Any) -> None:
        self._hub = consumer.hub
        self._timer = consumer.timer
        self._poller = poller
        self._timer_at = inf
        self.readers: dict[int, Callable[[], object]] = {}

    def start(self, before_poll: Callable[[], None]) -> None:
        """Without an event loop, the caller must call ``before_poll`` and the readers itself."""
        self._before_poll = before_poll
        self._sleeper, self._waker = socket.socketpair()
        self._sleeper.setblocking(False)
        self._waker.setblocking(False)
        self.add(self._sleeper.fileno(), self._on_woken)
        if self._hub:
            self._hub.on_tick.add(before_poll)
            self._passes = self._timer.call_repeatedly(LOOP_PASS_PERIOD_S, lambda: None)

    def stop(self) -> None:
        for fd in list(self.readers):
            self.remove(fd)
        if self._hub:
            self._hub.on_tick.discard(self._before_poll)
            self._passes.cancel()
        self._waker.close()
        self._sleeper.close()

    def add(self, fd: int, reader: Callable[[], object]) -> None:
        self.readers[fd] = reader
        if self._hub:
            self._hub.add_reader(fd, reader)
        else:
            self._poller.poller.register(fd, READ)

    def remove(self, fd: int) -> None:
        del self.readers[fd]
        if self._hub:
            self._hub.remove(fd)
        else:
            self._poller.poller.unregister(fd)

    def wake(self) -> None:
        with suppress(OSError):  # it has stopped, or many calls have woken it already
            self._waker.send(b".")

    def wake_at(self, at: float) -> None:
        """Make a pass by a monotonic time. It may come early, so the caller asks again then."""
        if at < self._timer_at:
            self._timer_at = at
            self._timer.call_after(max(0.0, at - time.monotonic()), self._on_timer)
            if self._hub:  # it has computed the timeout of its next poll already
                self.wake()

    def _on_timer(self) -> None:
        self._timer_at = inf
        self.wake()

    def _on_woken(self) -> None:
        with suppress(BlockingIOError):
            self._sleeper.recv(4096)
