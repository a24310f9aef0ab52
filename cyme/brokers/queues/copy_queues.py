"""Keeps the queues of failed tasks on RabbitMQ in use.

They have no consumer, and publishing does not count as use. So a policy with ``expires`` would
delete them. A passive declaration counts, but RabbitMQ logs an error for a queue that is missing.
"""

from __future__ import annotations

import time
from contextlib import suppress
from math import inf
from typing import Any, Final

from amqp.exceptions import AccessRefused, NotFound

from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES, QUEUES
from cyme.worker_protocol.rabbitmq import is_absent

#: The branch looks for missing queues this often, and sooner after a task has failed. In seconds.
MISSING_PERIOD_S: Final = 900.0
AFTER_FAILURE_PERIOD_S: Final = 10.0


class CopyQueues:
    def __init__(self) -> None:
        self._existing: set[str] = set()
        self._searched_at = -inf
        self._searched_all_at = -inf
        self._searches_left = 0

    def note_failure(self) -> None:
        """Note that a worker may create the queues. Its copy may come after the first search."""
        self._searches_left = 2

    def renew(self, channel: Any) -> dict[str, int]:
        """Use the queues that exist, and return their lengths."""
        now = time.monotonic()
        is_all = now - self._searched_all_at >= MISSING_PERIOD_S
        is_search = self._searches_left and now - self._searched_at >= AFTER_FAILURE_PERIOD_S
        names = set(QUEUES if is_all else self._existing)
        if is_search:
            names.update(PRESENT_QUEUES if PRESENT_QUEUES.first in names else QUEUES)
        lengths = {name: _length_of(channel, name) for name in sorted(names)}
        if is_all:
            self._searched_all_at = now
        if is_search:
            self._searched_at = now
            self._searches_left -= 1
        existing = {name: length for name, length in lengths.items() if length is not None}
        self._existing = set(existing)
        return existing


def _length_of(channel: Any, queue: str) -> int | None:
    """Return None for a queue that is missing or forbidden, and 0 while its node is down."""
    with suppress(AccessRefused):
        try:
            return int(channel.queue_declare(queue, passive=True).message_count)
        except NotFound as exc:
            return None if is_absent(exc) else 0
    return None
