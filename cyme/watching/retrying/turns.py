"""Lets one request at a time work on the failed tasks of a broker.

RabbitMQ hides the messages of one pass from another, and a second request must find the notes of
the first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import gevent
from gevent.event import Event

from cyme.errors import Conflict
from cyme.models.records import Broker

#: A request waits for its turn for at most this many seconds, and this fraction of its time.
WAIT_S_MAX: Final = 5.0
WAIT_PART: Final = 0.15


class BrokerTurns:
    def __init__(self, is_same: Callable[[Broker, Broker], bool]) -> None:
        self._is_same = is_same
        self._taken: list[Broker] = []
        self._given_back = Event()

    def await_free(self, brokers: Sequence[Broker], timeout_s: float) -> None:
        """Return when some brokers are free, or raise ``Conflict``. Then take them at once."""
        with gevent.Timeout(min(WAIT_S_MAX, WAIT_PART * timeout_s), False):
            while self._taken_among(brokers):
                self._given_back.wait()
        if taken := self._taken_among(brokers):
            raise Conflict(
                f"A retry is already under way on the broker {taken.masked_url}, or another "
                "request reads its failed tasks. Wait until it ends, or end it with "
                "'cyme retry --stop'."
            )

    def take(self, broker: Broker) -> None:
        self._taken.append(broker)

    def give_back(self, broker: Broker) -> None:
        self._taken.remove(broker)
        self._given_back.set()
        self._given_back = Event()

    @contextmanager
    def taken(self, broker: Broker) -> Iterator[None]:
        self.take(broker)
        try:
            yield
        finally:
            self.give_back(broker)

    def _taken_among(self, brokers: Sequence[Broker]) -> Broker | None:
        same = (it for it in self._taken for each in brokers if self._is_same(it, each))
        return next(same, None)
