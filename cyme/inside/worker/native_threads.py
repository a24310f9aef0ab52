"""Threads and locks of the operating system, also where gevent or eventlet has replaced them.

The law: **a native thread never takes a lock that a greenlet may hold.** Under eventlet, that hangs
or ends the worker. Any library may take one: the log has such a lock, and Sentry and OpenTelemetry
add theirs to every client of a broker. So where a worker has greenlets:

* the threads of the additions are greenlets too, as ``threading`` makes them there;
* a native thread exists only for work that must go on while a task blocks all greenlets. That is
  the renewal of a mark on Redis (``fetching.stand_in``), and of the timeouts on SQS (``sqs``);
* such a thread calls no library and does not log. It uses only sockets and files of the system.
"""

from __future__ import annotations

import _thread
import sys
from types import BuiltinFunctionType, ModuleType
from typing import Any


def has_greenlets() -> bool:
    """Return whether a new thread is a greenlet. An application may patch that with any pool."""
    return not isinstance(_thread.start_new_thread, BuiltinFunctionType)


def native(module: ModuleType, name: str) -> Any:
    """Return a function or class of the standard library as it was before any patch."""
    gevent = sys.modules.get("gevent.monkey")
    eventlet = sys.modules.get("eventlet.patcher")
    if gevent is not None and gevent.is_module_patched(module.__name__):
        return gevent.get_original(module.__name__, name)
    return getattr(eventlet.original(module.__name__) if eventlet else module, name)
