"""Lets other greenlets run during a long loop."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TypeVar

import gevent

T = TypeVar("T")

#: While building a long list, yield to other greenlets after this many records.
RECORDS_PER_BATCH = 50

#: The length of that pause, in seconds. It must be over 0: after ``sleep(0)``, a greenlet runs
#: again before the event loop polls its sockets.
YIELD_S = 0.0005


def cooperatively(items: Iterable[T], per_batch: int = RECORDS_PER_BATCH) -> Iterator[T]:
    """Yield items, and let other greenlets run after every ``per_batch`` of them."""
    for count, item in enumerate(items, start=1):
        yield item
        if count % per_batch == 0:
            gevent.sleep(YIELD_S)
