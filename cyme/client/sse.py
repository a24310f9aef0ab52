"""Server-sent events of branches: bytes in, frames out (WHATWG HTML, section 9.2.6)."""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from typing import NamedTuple

from cyme.client.errors import BadReply

#: The maximum length of a line, and of a frame's data.
LINE_CHARS_MAX = 4 * 1024 * 1024
DATA_CHARS_MAX = 16 * 1024 * 1024

_RETRY_DIGITS_MAX = 9


class Frame(NamedTuple):
    """One event of a stream."""

    event: str  # its type; ``message`` by default
    data: str  # its payload
    id: str  # the last id that the stream gave


class FrameParser:
    """Parses the bytes of a stream into frames.

    Attributes:
        last_id: The last id in the stream; a later stream resumes after it.
        retry_s: How long to wait before reconnecting, in seconds; None if the server has not set
            it.
    """

    def __init__(self, last_id: str = "") -> None:
        self.last_id = last_id
        self.retry_s: float | None = None
        self.start()

    def start(self) -> None:
        """Start a new stream: discard an incomplete frame, and keep the last id."""
        self._decode = codecs.getincrementaldecoder("utf-8")(errors="replace").decode
        self._rest = ""
        self._event = ""
        self._data: list[str] = []
        self._data_chars = 0

    def feed(self, part: bytes) -> Iterator[Frame]:
        """Yield the frames that are complete with these bytes."""
        *lines, self._rest = (self._rest + self._decode(part)).split("\n")
        if len(self._rest) > LINE_CHARS_MAX:
            raise BadReply("The stream of events has a line without an end.")
        for line in lines:
            if (frame := self._take(line.removesuffix("\r"))) is not None:
                yield frame

    def _take(self, line: str) -> Frame | None:
        if not line:
            return self._dispatch()
        name, _, value = line.partition(":")
        value = value.removeprefix(" ")
        match name:
            case "event":
                self._event = value
            case "data":
                self._data.append(value)
                self._data_chars += len(value) + 1
                if self._data_chars > DATA_CHARS_MAX:
                    raise BadReply("The stream of events has a frame without an end.")
            case "id" if "\0" not in value:
                self.last_id = value
            case "retry" if value.isascii() and value.isdigit() and len(value) < _RETRY_DIGITS_MAX:
                self.retry_s = int(value) / 1000
        return None

    def _dispatch(self) -> Frame | None:
        event = self._event
        data = self._data
        self._event = ""
        self._data = []
        self._data_chars = 0
        if not data:
            return None
        return Frame(event or "message", "\n".join(data), self.last_id)
