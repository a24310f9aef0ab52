"""Logs of workers, read as they are written."""

from __future__ import annotations

import codecs
from collections import deque
from collections.abc import Iterator
from typing import Self

from cyme.client.errors import Timeout
from cyme.client.messages import Deadline, Opened

#: The timeout of a single read, in seconds. The stream then reads again.
_SILENCE_S = 3600.0

#: A longer line is returned in parts. A branch truncates lines at a much lower limit.
LINE_CHARS_MAX = 64 * 1024


class LogStream(Iterator[str]):
    """An iterator over new lines of a log, without line endings; a context manager.

    It ends when the branch ends the stream or you call ``close``. It raises ``ConnectionFailed`` if
    the connection breaks.
    """

    def __init__(self, opened: Opened) -> None:
        self._opened = opened
        self._decode = codecs.getincrementaldecoder("utf-8")(errors="replace").decode
        self._rest = ""
        self._lines: deque[str] = deque()
        self._has_ended = False

    def __next__(self) -> str:
        line = self.next_line(None)
        if line is None:
            raise StopIteration
        return line

    def next_line(self, timeout_s: float | None) -> str | None:
        """Return the next line, or None at the end. With ``timeout_s=None``, wait forever.

        You can call it again after a ``Timeout``.
        """
        deadline = Deadline(timeout_s)
        while not self._lines and not self._has_ended:
            try:
                part = self._opened.read(deadline.at_most_s(_SILENCE_S))
            except Timeout as exc:
                if deadline.left_s() != 0:
                    continue
                raise Timeout(f"Nothing was written for {timeout_s:g} s.", url=exc.url) from exc
            self._feed(part)
        return self._lines.popleft() if self._lines else None

    def close(self) -> None:
        """Close the stream. Any thread may call this."""
        self._has_ended = True
        self._opened.close()

    def _feed(self, part: bytes) -> None:
        self._rest += self._decode(part, final=not part)
        *lines, self._rest = self._rest.split("\n")
        self._lines.extend(lines)
        self._has_ended = self._has_ended or not part
        if self._rest and (not part or len(self._rest) > LINE_CHARS_MAX):
            self._lines.append(self._rest)
            self._rest = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
