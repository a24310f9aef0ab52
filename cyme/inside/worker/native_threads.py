"""Threads and locks of the operating system, also where gevent or eventlet has replaced them.

Such a thread goes on while a task blocks all greenlets.
"""

from __future__ import annotations

import sys
from types import ModuleType
from typing import Any


def native(module: ModuleType, name: str) -> Any:
    """Return a function or class of the standard library as it was before any patch."""
    gevent = sys.modules.get("gevent.monkey")
    eventlet = sys.modules.get("eventlet.patcher")
    if gevent is not None and gevent.is_module_patched(module.__name__):
        return gevent.get_original(module.__name__, name)
    return getattr(eventlet.original(module.__name__) if eventlet else module, name)
