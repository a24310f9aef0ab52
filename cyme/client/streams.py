"""Event streams that survive broken connections and stopped branches.

Laws:

* After a break, the stream resumes after the last id. If no event has arrived yet, it resumes from
  the time at which it began.
* The stream gives up only on an error that a retry cannot fix, or after ``reconnects`` failures in
  a row. Each event resets that count.
* Silence for longer than the branch's heartbeat counts as a break.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any, Generic, Self, TypeVar

from cyme.client.calls import Calls
from cyme.client.errors import BadReply, ConnectionFailed, Timeout, Unavailable
from cyme.client.events import Event, Row, event_in, row_in
from cyme.client.messages import Deadline, Opened
from cyme.client.sse import Frame, FrameParser

#: A branch sends a heartbeat at least every 15 s. This tolerates two late ones.
STREAM_SILENCE_TIMEOUT_S = 45.0

RECONNECTS_MAX = 10

#: The first reconnect delay in seconds, if the branch names none. It doubles with each attempt.
PAUSE_S_FIRST = 0.5
PAUSE_S_MAX = 15.0

#: A longer id is not sent back to the branch.
ID_CHARS_MAX = 1024

T = TypeVar("T", bound=Event | Row)


class EventStream(Iterator[T], Generic[T]):
    """Events as they happen; a context manager and an iterator that ends at its deadline.

    Args:
        filters: Parameters of the request.
        after: The id of the event to resume after.
        heartbeat_s: Drop the connection after this many seconds of silence.
        reconnects: How many attempts to reconnect may fail in a row.
        with_rows: Whether rows are wanted too.

    Attributes:
        dropped: How many events the branch could not deliver in time, and left out.
        branch: The id of the branch that sends the events; empty before the first one.
    """

    def __init__(
        self,
        calls: Calls,
        filters: Mapping[str, Any],
        *,
        after: str | None = None,
        timeout_s: float | None = None,
        heartbeat_s: float = STREAM_SILENCE_TIMEOUT_S,
        reconnects: int = RECONNECTS_MAX,
        with_rows: bool = False,
    ) -> None:
        self._calls = calls
        self._filters = dict(filters)
        self._parser = FrameParser(after or "")
        self._deadline = Deadline(timeout_s)
        self._heartbeat_s = heartbeat_s
        self._reconnects = reconnects
        self._with_rows = with_rows
        self._opened: Opened | None = None
        self._frames: deque[Frame] = deque()
        self._failures = 0
        self._opened_at = 0.0
        self._began_at: str | None = None  # by the clock of the first branch
        self._closed = threading.Event()
        self.dropped = 0
        self.branch = ""

    @property
    def last_id(self) -> str:
        """The id of the last event, for a later stream to resume after."""
        return self._parser.last_id

    def connect(self) -> Self:
        """Connect now instead of at the first event, and return the stream."""
        if self._opened is None:
            self._open()
        return self

    def __next__(self) -> T:
        while not self._closed.is_set():
            while self._frames:
                event = self._found(self._frames.popleft())
                if event is not None:
                    return event
            if self._deadline.left_s() == 0:
                break
            self._read()
        self.close()
        raise StopIteration

    def close(self) -> None:
        """Close the stream, from any thread; ``next`` stops waiting."""
        self._closed.set()
        self._break_off()

    def _found(self, frame: Frame) -> T | None:
        """Return the event or row in a frame, or None if the caller does not get it."""
        if frame.event == "message":
            return event_in(frame)  # type: ignore[return-value] # T always includes Event
        row = row_in(frame)
        if row.kind == "dropped":
            self.dropped += int(row.data.get("count", 0))
        elif row.kind == "hello":
            self.branch = str(row.data.get("branch", ""))
            self._began_at = self._began_at or row.data.get("at")
        return row if self._with_rows else None  # type: ignore[return-value] # T includes Row then

    def _read(self) -> None:
        try:
            if self._opened is None:
                self._open()
            opened = self._opened
            if opened is None:  # it was closed meanwhile
                return
            self._frames.extend(self._parser.feed(self._part_of(opened)))
            if self._frames:
                self._failures = 0
        except (ConnectionFailed, Timeout, Unavailable) as exc:
            self._break_off()
            if self._closed.is_set() or self._deadline.left_s() == 0:
                return
            self._failures += 1
            if self._failures > self._reconnects:
                raise
            self._pause(exc)
        except BadReply:
            self.close()
            raise

    def _part_of(self, opened: Opened) -> bytes:
        part = opened.read(self._deadline.at_most_s(self._heartbeat_s))
        if not part and not self._closed.is_set():
            raise ConnectionFailed(f"{opened.url} ended the stream of events.", url=opened.url)
        return part

    def _open(self) -> None:
        headers = {"Accept": "text/event-stream", "Cache-Control": "no-cache"}
        query = self._filters
        if _may_be_sent(self.last_id):
            headers["Last-Event-ID"] = self.last_id
        elif not self.last_id and self._began_at:
            query = {**query, "since": self._began_at, "limit": None}
        self._parser.start()
        self._opened_at = time.monotonic()
        timeout_s = self._deadline.at_most_s(self._calls.timeout_s)
        opened = self._calls.open(
            "/events/", query=query, headers=headers, timeout_s=max(timeout_s, 0.001)
        )
        kind = opened.headers.get("content-type", "")
        if not kind.startswith("text/event-stream"):
            opened.close()
            raise BadReply(f"{opened.url} does not send events: its answer is {kind!r}.")
        self._opened = opened
        if self._closed.is_set():
            self._break_off()

    def _break_off(self) -> None:
        opened = self._opened
        self._opened = None
        if opened is not None:
            opened.close()

    def _pause(self, exc: Exception) -> None:
        # Reconnect at once after an occasional break, but back off if connections do not last.
        lasted_s = time.monotonic() - self._opened_at
        if self._failures == 1 and not isinstance(exc, Unavailable) and lasted_s >= PAUSE_S_FIRST:
            return
        first_s = self._parser.retry_s or PAUSE_S_FIRST
        pause_s = min(first_s * 2.0 ** (self._failures - 1), PAUSE_S_MAX)
        pause_s = getattr(exc, "retry_after_s", None) or pause_s
        self._closed.wait(self._deadline.at_most_s(pause_s))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _may_be_sent(event_id: str) -> bool:
    """Return whether an id is valid in a header. The branch chooses the format of ids."""
    return (
        bool(event_id)
        and len(event_id) <= ID_CHARS_MAX
        and event_id.isascii()
        and event_id.isprintable()
    )
