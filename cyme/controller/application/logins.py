"""Loads an application again when its broker refuses the login, as the password may be a new one.

An application may read its password from anywhere, so no change of a file has to announce it. A new
password changes the digest of the launch, and the workers restart as for any other setting.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from gevent.pool import Pool

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.controller.application.known import KnownApplications
from cyme.errors import WorkerStartFailed
from cyme.models.latest import Latest
from cyme.models.records import Broker

logger = logging.getLogger(__name__)

LOGIN_CHECK_PERIOD_S: Final = 1.0
#: The first and the longest pause between two loads for one URL, in seconds. It doubles.
RELOAD_PAUSE_RANGE_S: Final = (timer_s(5.0), timer_s(60.0))
#: A pause is also at least this many times as long as the load before it.
PAUSE_FACTOR: Final = 5.0
LOADS_MAX: Final = 4
URLS_MAX: Final = 256


class _Pause(NamedTuple):
    until: float
    next_s: float


class LoginMonitor(PeriodicTask):
    """Follows the passwords of applications.

    Args:
        refused: Returns the URLs whose login was refused since the last call.
    """

    def __init__(
        self, known: KnownApplications, refused: Callable[[], Iterable[str]], clock: Clock
    ) -> None:
        super().__init__(self.poll, period_s=LOGIN_CHECK_PERIOD_S, what="following refused logins")
        self._known = known
        self._refused = refused
        self._clock = clock
        self._pauses: Latest[str, _Pause] = Latest(URLS_MAX)
        self._due: Latest[str, None] = Latest(URLS_MAX)
        self._loading: set[str] = set()
        self._loads = Pool(LOADS_MAX)

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._loads.kill(timeout=timeout_s)

    def poll(self) -> None:
        self._due.update(dict.fromkeys(self._refused()))
        for url in self._due.keys() - self._loading:
            pause = self._pauses.get(url) or _Pause(0.0, RELOAD_PAUSE_RANGE_S[0])
            if self._clock.monotonic() >= pause.until and not self._loads.full():
                del self._due[url]
                self._loading.add(url)
                self._loads.spawn(self._load, url, pause.next_s)

    def _load(self, url: str, pause_s: float) -> None:
        began = self._clock.monotonic()
        try:
            for source in self._known.doubt_login(url):
                with suppress(WorkerStartFailed):  # the code monitor reports it
                    # Without a new URL, code that changed in place must not come into use.
                    if self._known.check(source).broker_url != url:
                        self._known.load(source)
                        logger.info(
                            "%s refuses the login, and the application %s now has another one",
                            Broker(url).masked_url,
                            source.celery_app,
                        )
        except Exception:  # the top of a greenlet; the next refusal is followed again
            logger.exception("loading the applications of %s failed", Broker(url).masked_url)
        finally:
            now = self._clock.monotonic()
            until = now + max(pause_s, PAUSE_FACTOR * (now - began))
            self._pauses[url] = _Pause(until, min(2 * pause_s, RELOAD_PAUSE_RANGE_S[1]))
            self._loading.discard(url)
