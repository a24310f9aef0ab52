"""Sends a long JSON object in pieces, so that a slow reader holds one piece and not the whole.

Laws:

* a short reply is an ordinary one, so no slow reader delays it;
* only ``UNDER_WAY_MAX`` long replies are under way, and a further one is refused;
* a reply that cannot be completed is cut off, so that no client takes a part for the whole.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from cyme.api.operations import ApiRequest
from cyme.api.replies import encode
from cyme.base.text.words import listed
from cyme.errors import CymeError, Overloaded
from cyme.peers.late_branches import late_branches

logger = logging.getLogger(__name__)

#: A reply of more bytes is long.
SHORT_BYTES_MAX: Final = 1024 * 1024

UNDER_WAY_MAX: Final = 16


class LongReplies:
    def __init__(self) -> None:
        self._under_way = 0

    def send(self, req: ApiRequest, parts: Iterable[Mapping[str, object]]) -> None:
        """Answer with one object that has the entries of all parts, or raise ``Overloaded``."""
        pieces = _pieces(parts)
        first = bytearray()
        for piece in pieces:
            first += piece
            if len(first) > SHORT_BYTES_MAX:
                break
        else:
            req.resp.data = bytes(first)
            return
        if req.method == "HEAD":  # the server would not close its stream
            return
        if self._under_way >= UNDER_WAY_MAX:
            raise Overloaded(
                f"The branch is sending {UNDER_WAY_MAX} long replies already. Ask for less, or try "
                "again later."
            )
        self._under_way += 1
        req.resp.stream = _Stream(bytes(first), pieces, self._note_end)

    def _note_end(self) -> None:
        self._under_way -= 1


def _pieces(parts: Iterable[Mapping[str, object]]) -> Iterator[bytes]:
    yield b"{"
    separator = b""
    for part in filter(None, parts):
        yield separator + encode(part)[1:-1]
        separator = b","
    yield b"}"


class _Stream:
    """The server closes it, even if it was never iterated."""

    def __init__(self, first: bytes, rest: Iterator[bytes], close: Callable[[], None]) -> None:
        self._first = [first]
        self._rest = rest
        self.close = close

    def __iter__(self) -> Iterator[bytes]:
        yield self._first.pop()
        while piece := self._next():
            yield piece

    def _next(self) -> bytes:
        """Return the next piece. The head has gone, so no status or header can report a fault."""
        try:
            with late_branches() as late:
                piece = next(self._rest, b"")
        except CymeError as exc:
            raise _cut_off(exc.detail) from exc
        if late:
            raise _cut_off(f"The branch {listed(sorted(late))} did not answer in time.")
        return piece


def _cut_off(why: str) -> OSError:
    """Return an error on which the server closes the connection without the end of the body."""
    logger.warning("a long reply was cut off. %s", why)
    return ConnectionAbortedError(why)
