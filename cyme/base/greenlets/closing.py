"""Keeps gevent from leaving the descriptors of directories open.

Since version 25.8, gevent's ``os.close`` leaves all but regular files to the next pass of the
thread's event loop. ``shutil.rmtree`` makes no such pass, so it needs a descriptor for each
directory of a tree. A native thread gets a loop when it first sleeps, and may never run it again.
That thread would lose a descriptor with each file that it replaces.
"""

from __future__ import annotations

import os
import stat

from gevent.monkey import get_original


def close_directories_at_once() -> None:
    """Correct ``os.close``. Call this once, after gevent has patched the process."""
    close_now = get_original("os", "close")
    close_later = os.close

    def close(fd: int) -> None:
        # The delay protects greenlets that wait for the descriptor. None waits for a directory.
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            close_now(fd)
        else:
            close_later(fd)

    os.close = close
