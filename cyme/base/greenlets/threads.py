"""Work for native threads, so that other greenlets run meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import gevent
from gevent.util import wrap_errors

T = TypeVar("T")


def in_thread(work: Callable[[], T]) -> T:
    """Do work in a native thread and return its result; other greenlets run meanwhile."""
    done: T | Exception = gevent.get_hub().threadpool.apply(wrap_errors(Exception, work))
    if isinstance(done, Exception):
        raise done  # raised here, because gevent prints a thread's errors as unhandled
    return done
