"""A bounded pool of greenlets for asynchronous writes, which is joined at shutdown."""

from __future__ import annotations

import logging
from collections.abc import Callable

import gevent
from gevent.pool import Pool

from cyme.errors import CymeError, Overloaded

logger = logging.getLogger(__name__)

#: The most concurrent asynchronous writes.
LATER_MAX = 256


class BackgroundPool:
    """Runs writes in greenlets of its own."""

    def __init__(self) -> None:
        self._pool = Pool(LATER_MAX)

    def __len__(self) -> int:
        return len(self._pool)

    def run(self, write: Callable[[], None]) -> None:
        """Run ``write`` soon, in a greenlet; raise ``Overloaded`` if too many are under way."""
        if self._pool.full():
            raise Overloaded(
                f"{LATER_MAX} asynchronous writes are under way. Try again, or without '!'.",
                retry_after_s=1.0,
            )
        self._pool.spawn(_guarded, write)

    def stop(self, timeout_s: float) -> None:
        """Wait for the writes in progress, and kill those that exceed the timeout."""
        self._pool.join(timeout=timeout_s)
        if len(self._pool):
            logger.warning("%d asynchronous writes were abandoned", len(self._pool))
            self._pool.kill(timeout=1.0)
        gevent.sleep(0)


def _guarded(write: Callable[[], None]) -> None:
    try:
        write()
    except CymeError as exc:
        logger.warning("An asynchronous write failed: %s", exc.detail)
    except Exception:  # top of a greenlet: no caller can handle the error
        logger.exception("An asynchronous write failed")
