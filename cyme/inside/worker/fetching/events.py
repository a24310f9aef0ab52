"""Sends a worker's events without waiting for Redis.

Kombu waits one round trip for each event, and a task has three. A plain worker sends none by
default, so with a distant Redis, Cyme's worker would start its tasks later.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from itertools import count
from typing import Any

from kombu.utils.json import dumps

from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.replies import Refused

logger = logging.getLogger(__name__)

#: The worker keeps at most this many messages of events until Redis has confirmed them.
UNCONFIRMED_MAX = 1000


class Events:
    """Any thread or greenlet may call its methods."""

    def __init__(self) -> None:
        self._unconfirmed: dict[int, Sequence[object]] = {}
        self._numbers = count()
        self._refusal = ""

    def publish(self, link: Link, topic: str, message: object) -> None:
        number, words = next(self._numbers), ("PUBLISH", topic, dumps(message))
        self._unconfirmed[number] = words
        self._unconfirmed.pop(number - UNCONFIRMED_MAX, None)
        link.post(words, partial(self._on_reply, number))

    def repeat(self, link: Link) -> None:
        """Send again what a lost connection has not confirmed, as Celery does."""
        for number, words in self._unconfirmed.copy().items():
            link.post(words, partial(self._on_reply, number))

    def _on_reply(self, number: int, reply: Any) -> None:
        self._unconfirmed.pop(number, None)
        if isinstance(reply, Refused) and str(reply) != self._refusal:
            self._refusal = str(reply)
            logger.warning("Redis refuses the events of this worker: %s", reply)
