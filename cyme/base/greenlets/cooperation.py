"""Lets other greenlets run during a long loop."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

import gevent

T = TypeVar("T")

#: The length of a pause, in seconds. It must be over 0: after ``sleep(0)``, a greenlet runs
#: again before the event loop polls its sockets.
YIELD_S = 0.0005

#: Long work gives way after this many seconds. A busy listener then takes a quarter as much.
TURN_S = 0.02

_turn_ends_at = 0.0


def give_way() -> None:
    """Let other greenlets run if a turn is over."""
    global _turn_ends_at  # noqa: PLW0603
    if time.perf_counter() >= _turn_ends_at:
        gevent.sleep(YIELD_S)
        _turn_ends_at = time.perf_counter() + TURN_S


def cooperatively(items: Iterable[T]) -> Iterator[T]:
    """Yield items, and ``give_way`` before each."""
    for item in items:
        give_way()
        yield item
