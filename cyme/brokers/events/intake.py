"""The backlog of one listener: messages that it has read from the broker and not yet decoded.

Reading is cheap, so a burst waits here and not at the broker, which would drop it without a count.
The sink learns how far it is behind, and gives up detail to catch up. The backlog drops messages
only if that is not enough. The sink learns of each gap at its place among the events.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Sequence
from math import inf
from typing import Final

from msgspec import Struct

from cyme.brokers.events.conversion import Senders
from cyme.brokers.events.decoding import Decoder
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.task_interfaces import EventSink
from cyme.models.task_events import TaskEvent, WorkerEvent

#: The size of a full backlog. Each message counts with an overhead for its objects.
BACKLOG_BYTES_MAX: Final = 64 * 1024 * 1024
OVERHEAD_BYTES: Final = 200

#: A full backlog drops its oldest messages down to this part. Each gap cuts through some tasks, so
#: one long gap is better than many short ones.
KEPT_PART: Final = 0.8

#: The sink gets the events of about this many bytes at once.
TAKEN_BYTES: Final = 64 * 1024

#: Before a gap and at its end, a listener works on its backlog for at most this many seconds.
FINISH_S: Final = 1.5

_GAP: Final = "dropped by the broker"

#: Messages of more bytes are decoded at once, because their events are far smaller. So a few long
#: texts do not fill the backlog.
LARGE_BYTES: Final = 1024 * 1024

#: The weight of the latest message in the moving average of events per message.
_LATEST: Final = 0.05


class _Read(Struct, frozen=True, gc=False):
    """The messages of one read. Those of a large one are decoded, and have no ``bodies``."""

    messages: int
    size: int
    at: float
    content_type: str | None = None
    bodies: Sequence[bytes | str] = ()
    events: Sequence[TaskEvent | WorkerEvent] = ()


class Intake:
    """Converts messages into events for a sink."""

    def __init__(self, sink: EventSink, on_events: Callable[[], None] = lambda: None) -> None:
        self._sink = sink
        self._on_events = on_events
        self._events_per_message = 1.0
        self._waiting: deque[_Read] = deque()
        self._bytes = 0
        self._unread_since = inf

    @property
    def has_backlog(self) -> bool:
        """Whether messages wait, here or at the broker."""
        return bool(self._waiting) or self._unread_since < inf

    def put(self, bodies: Sequence[bytes | str], content_type: str | None) -> None:
        """Keep some messages that were read together."""
        messages = len(bodies)
        size = messages * OVERHEAD_BYTES + sum(map(len, bodies))
        if size > LARGE_BYTES:
            events = self._decoder().events_in_all(bodies, content_type)
            read = _Read(messages, TAKEN_BYTES, time.monotonic(), events=events)
        else:
            read = _Read(messages, size, time.monotonic(), content_type, bodies)
        self._waiting.append(read)
        self._bytes += read.size
        if self._bytes > BACKLOG_BYTES_MAX:
            self._shed(self._drop_to(KEPT_PART * BACKLOG_BYTES_MAX))

    def put_gap(self) -> None:
        """Record that the broker has dropped messages after those that were read so far."""
        self.put([b""], _GAP)

    def work(self, slices: TimeSlices, *, has_unread: bool = False) -> None:
        """Pass messages to the sink for one time slice. ``has_unread`` if the broker has more."""
        self._unread_since = min(self._unread_since, time.monotonic()) if has_unread else inf
        self._report_backlog()
        with slices.take() as ends_at:
            while self._waiting:
                self._take_some()
                if slices.is_over(ends_at):
                    return

    def finish(self, slices: TimeSlices, timeout_s: float, *, missed: int = 0) -> None:
        """Empty the backlog. Report what is left after a time, and ``missed`` later messages."""
        deadline = time.monotonic() + timeout_s
        while self._waiting and time.monotonic() < deadline:
            slices.wait()
            self.work(slices)
        self._shed(self._drop_to(0) + missed)
        self._unread_since = inf
        self._report_backlog()

    def _take_some(self) -> None:
        events: list[TaskEvent | WorkerEvent] = []
        messages = 0
        left_bytes = self._bytes - TAKEN_BYTES
        has_gap = False
        decoder = self._decoder()
        while self._waiting and self._bytes > left_bytes:
            read = self._waiting.popleft()
            self._bytes -= read.size
            if has_gap := read.content_type is _GAP:
                break
            messages += read.messages
            events += read.events or decoder.events_in_all(read.bodies, read.content_type)
        self._note_size(messages, len(events))
        self._report_backlog()
        if events:
            self._on_events()
            self._sink.take(events)
        if has_gap:
            self._sink.on_shed(1, is_by_broker=True)  # it gives no number

    def _decoder(self) -> Decoder:
        senders = Senders(self._sink.shows_arguments, self._sink.note_app)
        return Decoder(time.time(), senders, self._sink.on_unreadable)

    def _note_size(self, messages: int, events: int) -> None:
        if messages:
            weight = 1 - (1 - _LATEST) ** messages
            self._events_per_message += (events / messages - self._events_per_message) * weight

    def _report_backlog(self) -> None:
        since = min(self._unread_since, self._waiting[0].at if self._waiting else inf)
        lag_s = max(0.0, time.monotonic() - since)
        self._sink.on_backlog(lag_s, self._bytes / BACKLOG_BYTES_MAX)

    def _drop_to(self, kept_bytes: float) -> int:
        messages = 0
        while self._bytes > kept_bytes:
            read = self._waiting.popleft()
            self._bytes -= read.size
            messages += read.messages
        return messages

    def _shed(self, messages: int) -> None:
        """Report messages that were dropped unread, as an estimated number of events."""
        if messages:
            self._sink.on_shed(max(messages, round(messages * self._events_per_message)))
