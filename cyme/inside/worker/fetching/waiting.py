"""The connections on which a worker waits in line for messages, one for each list."""

from __future__ import annotations

import logging
import threading
import time
from functools import partial
from math import inf
from typing import Any

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.loop import Loop

logger = logging.getLogger(__name__)

#: After a connection has failed to open, the worker does without it for this many seconds.
REOPEN_PAUSE_S = 30.0


class WaitingLinks:
    """A thread opens each connection, because that takes several round trips.

    Attributes:
        busy: The connections with a wait, by its list.
    """

    def __init__(self, pool: Any, loop: Loop) -> None:
        self._pool = pool
        self._loop = loop
        self._idle: list[Link] = []
        self._opened: list[Link] = []
        self._open_at = -inf  # infinite while a thread opens one
        self._is_closed = False
        self.busy: dict[str, Link] = {}

    def resize(self, wanted: int) -> int:
        """Open or close a connection if necessary, and return how many there are now."""
        may_open = time.monotonic() >= self._open_at
        while self._opened:
            link = self._opened.pop()
            self._idle.append(link)
            self._loop.add(link.fd, partial(self._read, link))
        count = len(self._idle) + len(self.busy)
        if count > wanted and self._idle:
            self._drop(self._idle[-1])
            return count - 1
        if count < wanted and may_open:
            self._open_at = inf
            threading.Thread(target=self.open, daemon=True).start()
        return count

    def open(self) -> None:
        link = Link(self._pool)
        try:
            link.open()
        except Exception as exc:  # noqa: BLE001 - the top of a thread; notifications do the work
            logger.debug("Redis has not accepted a further connection: %s", error_text(exc))
            self._open_at = time.monotonic() + REOPEN_PAUSE_S
            return
        self._opened.append(link)
        self._open_at = -inf
        self._loop.wake()
        if self._is_closed:
            link.close()

    def acquire(self, key: str) -> Link:
        self.busy[key] = self._idle.pop()
        return self.busy[key]

    def release(self, key: str) -> None:
        self._idle.append(self.busy.pop(key))

    def close(self) -> None:
        self._is_closed = True
        for link in (*self._opened, *self._idle, *self.busy.values()):
            link.close()

    def _read(self, link: Link) -> None:
        if link in self._idle:  # Redis has closed it for being idle
            self._drop(link)
        else:
            link.read(link.receive())

    def _drop(self, link: Link) -> None:
        self._idle.remove(link)
        self._loop.remove(link.fd)
        link.close()
