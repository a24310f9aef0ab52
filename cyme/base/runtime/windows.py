"""What the command and the client do differently on Windows, where no branch runs.

Windows has no user ids, modes or ``flock``. A file inherits the access list of its folder, and a
user's profile is private.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress

IS_WINDOWS = not hasattr(os, "geteuid")

#: The flag of ``os.open`` that refuses a symbolic link, where there is one.
NO_FOLLOW: int = getattr(os, "O_NOFOLLOW", 0)

_ESCAPE_SEQUENCES = 0x4  # ENABLE_VIRTUAL_TERMINAL_PROCESSING


def needs_wsl(command: str) -> str:
    """Return the refusal of a command that runs a branch."""
    return f"'{command}' does not run on Windows itself, so run it in WSL ('wsl --install')."


def prepare_output() -> None:
    """Make a console interpret escape sequences, and write UTF-8 with LF to files and pipes."""
    if sys.platform == "win32":
        import ctypes  # noqa: PLC0415 - other systems do not need it
        import msvcrt  # noqa: PLC0415 - other systems lack it

        kernel = ctypes.windll.kernel32
        mode = ctypes.c_ulong()
        for stream in (sys.stdout, sys.stderr):
            with suppress(AttributeError, OSError, ValueError):  # the stream is not a file
                handle = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno()))
                if kernel.GetConsoleMode(handle, ctypes.byref(mode)):
                    kernel.SetConsoleMode(handle, mode.value | _ESCAPE_SEQUENCES)
                elif "PYTHONIOENCODING" not in os.environ:
                    stream.reconfigure(encoding="utf-8", newline="\n")
