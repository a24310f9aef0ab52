"""The full-screen terminal and the main loop of ``cyme top``.

A separate thread polls the branch, so keys work while the branch does not answer. The terminal is
restored however the program ends.
"""

from __future__ import annotations

import os
import shutil
import signal
import sys
import time
from collections.abc import Sequence
from multiprocessing.pool import AsyncResult, ThreadPool
from typing import TYPE_CHECKING, Self

from cyme.cli.environment import takes_colour
from cyme.cli.live.keyboard import next_key, take_keys
from cyme.cli.live.view import SORTS, Snapshot, View, poll, view_lines
from cyme.errors import CymeError

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

_ENTER = "\x1b[?1049h\x1b[?25l\x1b[?7l"
_LEAVE = "\x1b[?7h\x1b[?25h\x1b[?1049l"
_HOME = "\x1b[H"
_LINE_END = "\x1b[K"
_REST = "\x1b[J"

_KEY_WAIT_S = 0.25
_PAGE = 10
_SCROLL = {"up": -1, "down": 1, "page-up": -_PAGE, "page-down": _PAGE, "k": -1, "j": 1,
           "home": -1_000_000, "end": 1_000_000}  # fmt: skip
_BY_KEY = {key: name for name, (key, _, _) in SORTS.items()}


class Screen:
    """A context manager that puts the terminal into full-screen mode."""

    def __init__(self) -> None:
        self.output = sys.stdout

    def __enter__(self) -> Self:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
        self._restore_keys = take_keys()
        self._write(_ENTER)
        return self

    def __exit__(self, *_: object) -> None:
        self._write(_LEAVE)
        self._restore_keys()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)

    def suspend(self) -> None:
        """Suspend the program as Ctrl-Z does, and return when it is continued."""
        self.__exit__()
        os.kill(0, signal.SIGTSTP)
        self.__enter__()

    def draw(self, lines: Sequence[str], height: int) -> None:
        """Show lines, in one write so that nothing flickers."""
        shown = (_LINE_END + "\r\n").join(lines[:height])
        self._write(_HOME + shown + _LINE_END + _REST)

    def _write(self, text: str) -> None:
        self.output.write(text)
        self.output.flush()


def run(session: CommandSession, view: View, period_s: float) -> None:
    """Show the screen until the user presses q or Ctrl-C."""
    snapshot = poll(session)
    polled_at = time.monotonic()
    polling: AsyncResult[Snapshot] | None = None
    drawn: object = None
    with ThreadPool(1) as pool, Screen() as screen:
        colour = takes_colour(screen.output)
        while True:
            if polling is not None and polling.ready():
                try:
                    snapshot = polling.get()
                    view.trouble = ""
                except CymeError as exc:
                    view.trouble = exc.detail
                polling = None
                polled_at = time.monotonic()
            is_due = polling is None and time.monotonic() - polled_at >= period_s
            if is_due and not view.is_paused:
                polling = pool.apply_async(poll, (session,))
            width, height = shutil.get_terminal_size()
            shown = (snapshot, width, height, repr(view))
            if shown != drawn:
                screen.draw(view_lines(snapshot, view, width, height, colour=colour), height)
                drawn = (snapshot, width, height, repr(view))
            key = next_key(_KEY_WAIT_S)
            if key in {"q", "Q", "escape"}:
                return
            if key == "suspend":
                screen.suspend()
                drawn = None
            elif key is not None:
                _obey(view, key)


def _obey(view: View, key: str) -> None:
    if key in _BY_KEY:
        view.sort = _BY_KEY[key]
        view.reverse = False
        view.skip = 0
    elif key in _SCROLL:
        view.skip = max(0, view.skip + _SCROLL[key])
    elif key == "i":
        view.reverse = not view.reverse
    elif key == " ":
        view.is_paused = not view.is_paused
    elif key in {"?", "h"}:
        view.shows_help = not view.shows_help
