"""The port through which ``Workers`` learns of workers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from cyme.models.records import Broker
from cyme.models.running_workers import RunningWorker

#: The usual timeout for a list of all workers, in seconds.
WORKER_SURVEY_TIMEOUT_S: Final = 6.0

#: A fleet with more workers than this is *large*. Its pauses and timeouts grow with its size, and a
#: request for its list causes no survey.
SMALL_FLEET_MAX: Final = 100


class WorkerSource(Protocol):
    """Knows some workers. Each has the id that its events have (``worker_id_of``)."""

    def ask(self, *, timeout_s: float) -> Sequence[RunningWorker]:
        """Return its workers in the whole cluster as they are now, each ``in_brief``."""

    def listed(self, broker: Broker, *, is_fresh: bool = False) -> Sequence[RunningWorker]:
        """Return the same for one broker, as this branch knows it. Waits only if ``is_fresh``."""

    def recent(self, broker: Broker, since: float | None) -> Sequence[RunningWorker]:
        """Return the workers of a broker in full, without waiting.

        Those that have ended are there for a moment, or if they were seen from ``since`` on.
        """

    def expire(self, broker: Broker) -> None:
        """Note that a command has changed a worker of a broker."""
