"""Searches the pieces of a log, and keeps the last lines that it finds.

Laws:

* A search sees a line only with the masks of its caller, so no count reveals a secret.
* The counts of an answer cover the log up to its position, so those of successive answers add up.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable
from itertools import compress
from typing import NamedTuple

from cyme.models.worker_log import MARK, LogCounts, LogFindings, LogPiece, LogSearch
from cyme.values import replace
from cyme.watching.logs.levels import LevelFilter

#: An answer ends after the piece with which it reaches this many characters.
ANSWER_CHARS = 64 * 1024

#: Terminal colour codes (ECMA-48, SGR). A piece has the escape character as text.
_COLOURS = re.compile(r"\\x1b\[[\d;:]*m")
_PATTERN = re.compile(r"/(.+)/(i?)")


def pattern_in(text: str) -> tuple[str, bool] | None:
    """Return the pattern in a text such as ``/time.?out/i``, and whether it ignores case."""
    match = _PATTERN.fullmatch(text)
    return None if match is None else (match[1], bool(match[2]))


def marking_text(wanted: str) -> Callable[[str], str]:
    """Return a function that puts ``MARK`` around each occurrence of a text, in any case."""
    occurrence = re.compile(f"({re.escape(wanted)})", re.IGNORECASE)
    folded = wanted.casefold()

    def marked(text: str) -> str:
        # Most pieces lack the text, and ``in`` is many times as fast.
        return MARK.join(occurrence.split(text)) if wanted and folded in text.casefold() else text

    return marked


class _Step(NamedTuple):
    """The lines that one piece has given, and the state of the search after that piece."""

    lines: list[str]
    after: LogFindings


class Scan:
    """One search through successive pieces.

    Args:
        last: How many of the last lines to keep; None for all.
        level: The level of the record in which the first piece begins.
    """

    def __init__(
        self,
        search: LogSearch,
        *,
        masked: Callable[[bytes], bytes],
        marked: Callable[[str], str],
        last: int | None,
        level: int | None,
    ) -> None:
        self._search = search
        self._masked = masked
        self._marked = marked
        self._last = last
        self._levels = LevelFilter(search.level, level) if search.level else None
        self._steps: deque[_Step] = deque()
        self._counts = LogCounts()
        self._read_bytes = 0
        self._is_lost = False
        self._found = 0
        self._kept = 0
        self._chars = 0

    @property
    def is_full(self) -> bool:
        """Whether further pieces cannot change the answer."""
        return self._last is None and self._chars >= ANSWER_CHARS

    def take(self, piece: LogPiece) -> None:
        lines = self._chosen(_COLOURS.sub("", self._masked(piece.text).decode()))
        self._read_bytes += piece.read_bytes
        self._is_lost |= piece.lost
        after = LogFindings(
            piece=replace(piece, text=b"", read_bytes=self._read_bytes, lost=self._is_lost),
            counts=self._counts,
            level=self._levels.level if self._levels else None,
        )
        self._steps.append(_Step(lines, after))
        self._found += len(lines)
        self._kept += len(lines)
        self._chars += sum(map(len, lines)) + len(lines)
        while self._last and self._kept - len(self._steps[0].lines) >= self._last:
            self._kept -= len(self._steps.popleft().lines)

    def findings(self) -> LogFindings:
        """Return the first of the kept lines. A search from their position finds the others."""
        wanted = self._kept if self._last is None else min(self._kept, self._last)
        surplus = self._kept - wanted
        text = ""
        for step in self._steps:
            text += "".join(f"{line}\n" for line in step.lines[surplus:])
            surplus = max(0, surplus - len(step.lines))
            if len(text) >= ANSWER_CHARS:
                break
        if not self._search.has_marks:
            text = text.replace(MARK, "")
        return replace(
            step.after,
            piece=replace(step.after.piece, text=text.encode()),
            counts=replace(step.after.counts, left_out=self._found - wanted),
        )

    def _chosen(self, text: str) -> list[str]:
        """Count the lines of a text, and return those to show."""
        lines = self._marked(text).split("\n")[:-1]
        read = len(lines)
        if self._levels:
            lines = list(compress(lines, map(self._levels.passes, text.split("\n")[:-1])))
        matching = [line for line in lines if MARK in line] if self._search.text else lines
        self._counts += LogCounts(lines=read, matching=len(matching))
        return lines if self._search.has_context else matching
