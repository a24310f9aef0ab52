"""Runs an action for several items, with bounded concurrency and a timeout."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

import gevent
from gevent.pool import Pool

T = TypeVar("T")


def for_all(
    things: Iterable[T], action: Callable[[T], object], *, at_once_max: int, timeout_s: float
) -> None:
    """Call ``action`` for each item concurrently; kill the calls that exceed the timeout."""
    pool = Pool(at_once_max)
    with gevent.Timeout(max(0.0, timeout_s), False):
        for thing in things:
            pool.spawn(action, thing)
        pool.join()
    pool.kill(block=False)
