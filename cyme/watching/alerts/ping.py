"""Pings a URL while the branch could send an alert, so that another service notices its absence.

A ping is never sent again: a late one would claim that all was well at the wrong time.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import gevent

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.watching.deliveries.http_sender import HTTP_STEP_TIMEOUT_S, HttpSender, NotTaken

logger = logging.getLogger(__name__)

PING_PERIOD_S: Final = timer_s(60.0)
#: The pause after a ping that has failed or was left out. Healthchecks.io allows five a minute.
RETRY_PERIOD_S: Final = timer_s(15.0)


class Ping(PeriodicTask):
    """Sends a GET each minute.

    Args:
        obstacle: Returns why the branch could not send an alert now; empty if it could.
    """

    def __init__(self, sender: HttpSender, obstacle: Callable[[], str]) -> None:
        super().__init__(self.send, period_s=self._pause_s, what=f"pinging {sender.name}")
        self._sender = sender
        self._obstacle = obstacle
        self._problem: str | None = None  # None before the first ping

    def _pause_s(self) -> float:
        return PING_PERIOD_S if self._problem == "" else RETRY_PERIOD_S

    def send(self) -> None:
        problem = self._obstacle() or self._request()
        if problem and problem != self._problem:
            logger.warning("%s gets no ping: %s", self._sender.name, problem)
        elif self._problem and not problem:
            logger.info("%s gets pings again", self._sender.name)
        self._problem = problem

    def _request(self) -> str:
        """Return why the request has failed; empty if it was accepted."""
        try:
            with gevent.Timeout(HTTP_STEP_TIMEOUT_S, NotTaken("it does not answer")):
                self._sender.send(b"", delivery="ping")
        except NotTaken as exc:
            return str(exc)
        return ""
