"""A stand-in for the queue monitor, for a branch that is not running."""

from __future__ import annotations

from typing import NoReturn

from cyme.errors import Unavailable
from cyme.monitoring.vitals import QueueVitals


class Unwatched:
    """Knows no queues, and refuses requests about a queue."""

    def rows(self) -> tuple[QueueVitals, ...]:
        return ()

    def ask(self, *_: object, **_options: object) -> NoReturn:
        raise Unavailable("Only a running branch watches queues. Start the branch and ask again.")

    known = rows
    look = purge = waiting = ask


UNWATCHED = Unwatched()
