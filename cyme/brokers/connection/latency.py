"""How far away each broker is, and when it last delivered an event.

Timeouts are written for a broker nearby, and grow with the measured round trip. All connections of
a process share these facts, because most of them are too short-lived to learn anything.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf
from typing import Final

from cyme.brokers.keys import broker_key
from cyme.models.latest import Latest
from cyme.models.records import Broker

#: The round trip is the shortest of so many recent samples, as a busy machine only lengthens them.
SAMPLES_MAX: Final = 4
#: A longer round trip is a pause and no distance, in seconds.
ROUND_TRIP_S_MAX: Final = 0.5
#: A call needs at most about this many round trips, with those of a new connection.
ROUND_TRIPS_PER_CALL: Final = 20

#: An event proves for this many seconds that its broker runs.
EVENT_PROOF_S: Final = 5.0

BROKERS_MAX: Final = 256


class Latency:
    """The facts about one broker."""

    def __init__(self) -> None:
        self._samples_s: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._event_at = -inf

    @property
    def round_trip_s(self) -> float:
        return min(ROUND_TRIP_S_MAX, min(self._samples_s, default=0.0))

    @property
    def allowance_s(self) -> float:
        """How much longer a call may take than with a broker nearby."""
        return ROUND_TRIPS_PER_CALL * self.round_trip_s

    @property
    def delivers_events(self) -> bool:
        return time.monotonic() - self._event_at < EVENT_PROOF_S

    @contextmanager
    def measuring(self, round_trips: int = 1) -> Iterator[None]:
        """Take a sample from a block that needs at least so many round trips, unless it fails."""
        began = time.monotonic()
        yield
        self._samples_s.append((time.monotonic() - began) / round_trips)

    def note_event(self) -> None:
        self._event_at = time.monotonic()


_by_key: Latest[str, Latency] = Latest(BROKERS_MAX)


def latency_of(broker: Broker) -> Latency:
    key = broker_key(broker)
    latency = _by_key[key] = _by_key.get(key) or Latency()
    return latency
