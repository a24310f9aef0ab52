"""Lets other greenlets run during a long loop."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

import gevent

T = TypeVar("T")

#: While building a long list, yield to other greenlets after this many records.
RECORDS_PER_BATCH = 50

#: The length of that pause, in seconds. It must be over 0: after ``sleep(0)``, a greenlet runs
#: again before the event loop polls its sockets.
YIELD_S = 0.0005

#: Long work gives way after this many seconds. A busy listener then takes a quarter as much.
TURN_S = 0.02

_turn_ends_at = 0.0


def cooperatively(items: Iterable[T], per_batch: int = RECORDS_PER_BATCH) -> Iterator[T]:
    """Yield items, and let other greenlets run after every ``per_batch`` of them."""
    for count, item in enumerate(items, start=1):
        yield item
        if count % per_batch == 0:
            gevent.sleep(YIELD_S)


def give_way() -> None:
    """Let other greenlets run if a turn is over. This suits steps whose length is not known."""
    global _turn_ends_at  # noqa: PLW0603
    if time.perf_counter() >= _turn_ends_at:
        gevent.sleep(YIELD_S)
        _turn_ends_at = time.perf_counter() + TURN_S


def giving_way(items: Iterable[T]) -> Iterator[T]:
    """Yield items, and ``give_way`` before each."""
    for item in items:
        give_way()
        yield item
