"""Starts threads that run even while a task blocks all greenlets."""

from __future__ import annotations

import _thread
import sys
from collections.abc import Callable


def start_native_thread(run: Callable[[], None]) -> None:
    """Start a thread that does not delay the worker's end. It gets its own hub of greenlets."""
    start = _thread.start_new_thread
    if monkey := sys.modules.get("gevent.monkey"):
        start = monkey.get_original("_thread", "start_new_thread")
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("thread"):
        start = patcher.original("_thread").start_new_thread
    start(run, ())
