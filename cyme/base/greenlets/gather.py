"""Runs an action for several items, with bounded concurrency and a timeout."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from contextvars import copy_context
from typing import TypeVar

import gevent
from gevent.pool import Pool

from cyme.errors import CymeError

logger = logging.getLogger(__name__)

#: The default number of concurrent actions. A branch uses at most this many brokers.
AT_ONCE = 64

K = TypeVar("K")
V = TypeVar("V")


class Results(dict[K, V]):
    """The result of each item whose action succeeded.

    Attributes:
        errors: The error of each item whose action failed. An item that took too long has neither.
    """

    def __init__(self) -> None:
        super().__init__()
        self.errors: dict[K, CymeError] = {}

    def failed_with(self, kind: type[CymeError]) -> frozenset[K]:
        return frozenset(each for each, error in self.errors.items() if isinstance(error, kind))


def for_all(
    items: Iterable[K], action: Callable[[K], V], *, at_once_max: int = AT_ONCE, timeout_s: float
) -> Results[K, V]:
    """Call ``action`` for each item concurrently; kill the calls that exceed the timeout.

    The calls see the context variables of their caller.
    """
    listed = list(items)
    results: Results[K, V] = Results()
    if not listed:  # the usual case of a periodic task, and far cheaper than a pool and a timer
        return results
    pool = Pool(at_once_max)

    def run(item: K) -> None:
        try:
            results[item] = action(item)
        except CymeError as exc:
            logger.debug("one of several concurrent calls failed: %s", exc.detail)
            results.errors[item] = exc

    with gevent.Timeout(max(0.0, timeout_s), False):
        for item in listed:
            pool.spawn(copy_context().run, run, item)
        pool.join()
    pool.kill(block=False)
    return results
