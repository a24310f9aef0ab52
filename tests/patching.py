"""Applies gevent's patches to a test process, also to one that pytest-xdist started.

Such a process receives its orders in a real thread of execnet, which runs before the patches. With
gevent's locks, the main thread would wait for that thread and gevent would report a deadlock.
"""

import _thread
import math
import threading
import time

from execnet.gateway_base import ThreadExecModel
from gevent import monkey

POLL_S = 0.005


class PolledEvent:
    """A ``threading.Event`` without locks, so it works between threads and greenlets."""

    _is_set = False

    def is_set(self):
        return self._is_set

    def set(self):
        self._is_set = True

    def clear(self):
        self._is_set = False

    def wait(self, timeout=None):
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        while not self._is_set and time.monotonic() < deadline:
            time.sleep(POLL_S)
        return self._is_set


def patch(config):
    """Patch this process as ``cyme-branch`` patches its own."""
    ThreadExecModel.RLock = _thread.RLock
    ThreadExecModel.Event = PolledEvent
    # After the tests, execnet waits for an event that it made before the patches.
    real_lock = threading._allocate_lock
    config.add_cleanup(lambda: setattr(threading, "_allocate_lock", real_lock))
    monkey.patch_all()
    from cyme.base.greenlets.closing import close_directories_at_once  # noqa: PLC0415 - after patching

    close_directories_at_once()
