"""Empties the lines that no other worker serves, while a stopping worker finishes its tasks.

A thread does that in a session of its own, so the last tasks are acknowledged and release their
permits as usual. It begins before they end, because the platform may kill the worker until then.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from math import inf
from typing import Any

from kombu import Queue

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.limits.lines import Lines
from cyme.inside.worker.limits.permits import SESSION_CHECK_PERIOD_S, NoSession, open_session
from cyme.worker_protocol.limits.backoff import pause
from cyme.worker_protocol.limits.definitions import Limit, Limits, Line
from cyme.worker_protocol.limits.session import ANSWER_S, NotParked, Session
from cyme.worker_protocol.limits.unserved import emptying, returnable

logger = logging.getLogger(__name__)

#: The worker goes on returning tasks for this long after its last task has ended, in seconds.
DEPARTURE_S_MAX = 60.0


class Departure:
    def __init__(self, app: Any, limits: Limits, lines: Lines) -> None:
        self._app = app
        self._limits = limits
        self._lines = lines
        self._thread: threading.Thread | None = None
        self._deadline = inf

    def begin(self) -> None:
        """Call this when the worker consumes and parks no more."""
        if self._thread is None and self._limits.read():
            self._thread = threading.Thread(target=self._run, name="cyme-departure", daemon=True)
            self._thread.start()

    def finish(self) -> None:
        if self._thread is not None:
            self._deadline = time.monotonic() + DEPARTURE_S_MAX
            self._thread.join(DEPARTURE_S_MAX + ANSWER_S)

    def _run(self) -> None:
        try:
            self._lines.leave()
        except NoSession:  # it counts as a server until its thread has replaced it
            sleep(2 * SESSION_CHECK_PERIOD_S)
        try:
            session, close = open_session(self._app)
            try:
                for limit in self._limits.read().values():
                    self._empty_lines(session, limit)
            finally:
                close()
        except Exception as exc:  # noqa: BLE001 - the top of a thread
            logger.warning(
                "Tasks that wait for a limit may stay outside their queue: %s", error_text(exc)
            )

    def _empty_lines(self, session: Session, limit: Limit) -> None:
        with _warning(limit):
            for line in returnable(limit, self._lines_of(session, limit)):
                with _warning(limit):
                    self._empty(session, line)

    def _lines_of(self, session: Session, limit: Limit) -> Mapping[Line, int]:
        while (lines := session.lines(limit, None)) is None:
            self._check_time()
            pause()
        return lines

    def _empty(self, session: Session, line: Line) -> None:
        queue = self._app.amqp.queues.get(line.queue) or Queue(line.queue)
        self._check_time()
        for _ in emptying(session, line, queue):
            self._check_time()

    def _check_time(self) -> None:
        if time.monotonic() > self._deadline:
            raise TimeoutError(f"returning them takes over {DEPARTURE_S_MAX:.0f} seconds")


@contextmanager
def _warning(limit: Limit) -> Iterator[None]:
    """Log a refusal, and go on with the other lines."""
    try:
        yield
    except NotParked as exc:
        logger.warning(
            "Tasks that wait for the limit of %s may stay outside their queue: %s", limit.task, exc
        )
