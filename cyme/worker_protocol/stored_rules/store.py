"""What a worker or a branch needs of a broker for the documents."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

#: The exchange or the stream that wakes the workers after a change of any document.
NOTIFICATIONS = "cyme.rules.notifications"

SNAPSHOT_BYTES_MAX = 4 * 1024 * 1024
#: A reader takes at most this many. There are several only after writes at the same moment.
SNAPSHOTS_MAX = 1_000

#: A document that nobody uses may expire after this many seconds, as a cancelled id does.
DOCUMENT_RETENTION_S = 30 * 24 * 3600

#: RabbitMQ ends the connection of a silent reader after two or three times this many seconds.
READER_HEARTBEAT_S = 20
#: A waiting subscriber notices an interruption within this many seconds.
INTERRUPT_CHECK_S = 0.25


class RuleStore(Protocol):
    """One connection to the broker, for one caller at a time. Any error ends it."""

    def exists(self, document: str) -> bool:
        """Return whether the broker has a document. Only this call is sure to create nothing."""

    def version(self, document: str) -> object:
        """Return a cheap value that changes with a document; None if it is unknown just now.

        A value may come again after a loss, so a caller also reads from time to time.
        """

    def read(self, document: str) -> Mapping[str, bytes]:
        """Return all snapshots of a document, by their ids."""

    def replace(self, document: str, ids: Collection[str], snapshot: bytes) -> None:
        """Add a snapshot, remove those that it includes, and notify."""

    def notify(self) -> None:
        """Ask all subscribers to check the versions."""

    def subscribe(self) -> None:
        """Collect the notifications from now on."""

    def wait(self, timeout_s: float, is_interrupted: Callable[[], bool]) -> None:
        """Return at the latest with a notification. An interruption ends the store."""

    def room_bytes(self, own_bytes: int) -> int:
        """Return how large a document may become that now has ``own_bytes``."""

    def is_refusal(self, error: BaseException) -> bool:
        """Return whether an error is an answer of the broker that waiting will not change."""

    def is_out_of_reach(self, error: BaseException) -> bool:
        """Return whether a broker that otherwise works cannot reach a document for now."""
