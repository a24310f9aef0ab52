"""Reads single keys from a terminal, or from the console of Windows."""

from __future__ import annotations

import os
import select
import sys
import time
from collections.abc import Callable

_KEY_BYTES_MAX = 16
_CONTROL_CHARACTERS = 6  # their index in the termios attributes
_CONSOLE_POLL_S = 0.02

_TERMINAL_KEYS = {
    "\x1b[A": "up", "\x1b[B": "down", "\x1b[5~": "page-up", "\x1b[6~": "page-down",
    "\x1bOA": "up", "\x1bOB": "down", "\x1b[H": "home", "\x1b[F": "end", "\x1b[1~": "home",
    "\x1b[4~": "end", "\x1b": "escape", "\x1a": "suspend",
}  # fmt: skip
#: The console sends each of these keys as a prefix and a letter.
_CONSOLE_KEYS = {"H": "up", "P": "down", "I": "page-up", "Q": "page-down", "G": "home", "O": "end"}
_CONSOLE_PREFIXES = "\x00\xe0"

if sys.platform == "win32":
    import msvcrt

    def take_keys() -> Callable[[], None]:
        return lambda: None  # getwch neither echoes nor waits for Enter

    def next_key(wait_s: float) -> str | None:
        deadline = time.monotonic() + wait_s
        while not msvcrt.kbhit():
            if time.monotonic() >= deadline:
                return None
            time.sleep(_CONSOLE_POLL_S)
        key = msvcrt.getwch()
        if key in _CONSOLE_PREFIXES:
            return _CONSOLE_KEYS.get(msvcrt.getwch())
        return "escape" if key == "\x1b" else key

else:
    import termios
    import tty

    def take_keys() -> Callable[[], None]:
        """Receive keys at once and without an echo. Return a function that undoes this."""
        before = termios.tcgetattr(sys.stdin)
        tty.setcbreak(sys.stdin)
        # Read Ctrl-Z as a key, so that the terminal can be restored before suspending.
        mode = termios.tcgetattr(sys.stdin)
        mode[_CONTROL_CHARACTERS][termios.VSUSP] = b"\0"
        termios.tcsetattr(sys.stdin, termios.TCSANOW, mode)
        return lambda: termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)

    def next_key(wait_s: float) -> str | None:
        """Return the next key, or None if no key is pressed within ``wait_s``."""
        if not select.select([sys.stdin], [], [], wait_s)[0]:
            return None
        text = os.read(sys.stdin.fileno(), _KEY_BYTES_MAX).decode("utf-8", "replace")
        if not text:
            return "q"  # the terminal is gone
        return _TERMINAL_KEYS.get(text, text[0])
