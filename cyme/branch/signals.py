"""The signal handlers of a branch."""

from __future__ import annotations

import logging
import os
import signal
import sys

import gevent
from gevent.event import Event

from cyme.branch import logs
from cyme.errors import StartupError

logger = logging.getLogger(__name__)

_FORCED = 1  # the exit code of a branch that a second signal ended


class Signals:
    """Converts signals into a request to stop.

    TERM and INT request a stop. A second signal ends the process at once, which is safe because
    acknowledged writes are durable and workers do not depend on their branch. QUIT also stops the
    workers, after they finish their tasks. HUP reopens the log file. Without a log file, HUP means
    that the terminal was closed, and requests a stop unless ``nohup`` started the process.

    Attributes:
        is_for_good: Whether the workers are to stop, too.
    """

    def __init__(self, *, is_for_good: bool) -> None:
        self._asked = Event()
        self._watchers: list[object] = []
        self._error: StartupError | None = None
        self.is_for_good = is_for_good

    def install(self) -> None:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
            self._watchers.append(gevent.signal_handler(number, self._stop, number))
        is_ignored = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN  # nohup ignores it
        hang_up = logs.reopen if is_ignored else self._hang_up
        self._watchers.append(gevent.signal_handler(signal.SIGHUP, hang_up))

    def stop_because(self, error: StartupError) -> None:
        """Request a stop, and make ``is_stop_asked`` and ``wait`` raise the error."""
        self._error = error
        self._asked.set()

    def is_stop_asked(self) -> bool:
        """Return whether a stop was requested; raise the error of ``stop_because``, if any."""
        if self._error is not None:
            raise self._error
        return bool(self._asked.is_set())

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the process is asked to stop; return and raise as ``is_stop_asked``."""
        self._asked.wait(timeout_s)
        return self.is_stop_asked()

    def _stop(self, number: int) -> None:
        name = signal.Signals(number).name
        self.is_for_good |= number == signal.SIGQUIT
        if self._asked.is_set():
            logger.warning("%s again: ending at once; the workers keep running", name)
            logging.shutdown()
            sys.stderr.flush()
            os._exit(_FORCED)
        logger.info("%s: stopping; a second one ends the branch at once", name)
        self._asked.set()

    def _hang_up(self) -> None:
        if logs.reopen():
            logger.info("SIGHUP: the log file was reopened")
        else:
            self._stop(signal.SIGHUP)
