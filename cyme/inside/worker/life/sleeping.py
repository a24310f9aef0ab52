"""The sleep of the additions."""

from __future__ import annotations

import threading


def sleep(seconds: float) -> None:
    """Block the calling thread or greenlet for some time.

    Under libfaketime 0.9.10, ``time.sleep`` of Python 3.11 raises ``OSError`` if only the wall
    clock is shifted. A plain worker runs there, so one with additions must run too.
    """
    threading.Event().wait(seconds)
