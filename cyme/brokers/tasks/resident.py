"""An application that stays loaded, as beat and workers do, for work that cannot wait for a load.

New code replaces the loaded code only once it has loaded. Until then, and if it never does, the
earlier interpreter stays in use.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from typing import Final

from gevent.lock import BoundedSemaphore

from cyme.base.clock import Clock
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.errors import STILL_LOADING, BrokerUnavailable, still_loading
from cyme.models.application import ApplicationSource

logger = logging.getLogger(__name__)

#: Code that did not load is tried again after this many seconds.
RETRY_S: Final = 60.0
#: The same delay when no earlier code runs. Each try takes a second or more of CPU time.
ALONE_RETRY_S: Final = 10.0
#: A caller that can do with the earlier code waits this long for new code, once, in seconds.
BRIEF_S: Final = 3.0


class ResidentApplication:
    """The interpreter of one app. It ends by itself a minute after its last use."""

    def __init__(
        self, start: Callable[[ApplicationSource], ApplicationTasks], clock: Clock
    ) -> None:
        self._start = start
        self._clock = clock
        self._loading = BoundedSemaphore(1)
        self._current: ApplicationTasks | None = None
        self._code: Hashable = None
        self._next: tuple[Hashable, ApplicationTasks] | None = None  # code that is being loaded
        #: The code that did not load, when it is tried again, and why it failed.
        self._broken: tuple[Hashable, float, str] = (None, 0.0, "")

    def loaded(
        self, source: ApplicationSource, version: Hashable, timeout_s: float
    ) -> ApplicationTasks:
        """Return the interpreter that runs, whatever its code is; else load the application."""
        if self._current is not None and self._current.is_loaded:
            return self._current
        return self.updated(source, version, timeout_s)

    def updated(
        self,
        source: ApplicationSource,
        version: Hashable,
        timeout_s: float,
        *,
        is_urgent: bool = False,
    ) -> ApplicationTasks:
        """Return the interpreter with the newest code that loads. ``version`` identifies code.

        An urgent caller gets the earlier interpreter while a slow application loads.

        Raises:
            BrokerUnavailable: No interpreter runs, and the application cannot be loaded.
        """
        if not self._loading.acquire(timeout=timeout_s):
            raise still_loading(f"The application {source.celery_app!r} cannot be used yet")
        try:
            return self._updated(source, (source, version), timeout_s, is_urgent=is_urgent)
        finally:
            self._loading.release()

    def _updated(
        self, source: ApplicationSource, code: Hashable, timeout_s: float, *, is_urgent: bool
    ) -> ApplicationTasks:
        earlier = self._current if self._current is not None and self._current.is_loaded else None
        broken, retry_at, why = self._broken
        is_broken = code == broken and self._clock.monotonic() < retry_at
        if earlier is not None:
            earlier.load(timeout_s=timeout_s)
            if code == self._code or is_broken:
                return earlier
        elif is_broken:
            raise BrokerUnavailable(why)
        begun = self._take_begun(code)
        wait_s = timeout_s
        if is_urgent and earlier is not None:
            wait_s = min(timeout_s, 0.0 if begun else BRIEF_S)
        new = begun or self._start(source)
        try:
            new.load(timeout_s=wait_s)
        except BrokerUnavailable as exc:
            if exc.reason == STILL_LOADING:  # a large application outlasts its first caller
                self._next = code, new
                if earlier is None:
                    raise
                return earlier
            retry_s = ALONE_RETRY_S if earlier is None else RETRY_S
            self._broken = code, self._clock.monotonic() + retry_s, exc.detail
            if earlier is None:
                raise
            logger.warning("The previously loaded code stays in use. %s", exc.detail)
            return earlier
        replaced = self._current
        self._current = new
        self._code = code
        if replaced is not None:
            replaced.close_when_idle(timeout_s)
        return new

    def _take_begun(self, code: Hashable) -> ApplicationTasks | None:
        """Return the interpreter that has begun to load some code. One with other code ends."""
        (its_code, begun) = self._next or (code, None)
        self._next = None
        if begun is not None and its_code != code:
            begun.close()
            return None
        return begun

    @property
    def is_idle(self) -> bool:
        return not self._loading.locked() and (self._current is None or self._current.is_idle)

    def stop(self) -> None:
        if self._next is not None:
            self._next[1].stop()
        if self._current is not None:
            self._current.stop()
