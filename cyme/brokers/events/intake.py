"""The backlog of one listener: messages that it has read from the broker and not yet decoded.

Reading is cheap, so a burst waits here and not at the broker, which would drop it without a count.
The sink learns how far it is behind, and gives up detail to catch up. The backlog drops messages
only if that is not enough. The sink learns of each gap at its place among the events.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from math import inf
from typing import Any, Final

from cyme.brokers.events.decoding import events_in, events_in_envelope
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

#: Stands for the content type of a message in kombu's envelope.
ENVELOPE: Final = "kombu's envelope"
_GAP: Final = "dropped by the broker"

#: A message of more bytes is decoded at once, because its events are far smaller. So a few long
#: texts do not fill the backlog.
LARGE_BYTES: Final = 1024 * 1024

#: The weight of the latest message in the moving average of events per message.
_LATEST: Final = 0.05


class Intake:
    """Converts messages into events for a sink."""

    def __init__(self, sink: EventSink, on_events: Callable[[], None] = lambda: None) -> None:
        self._sink = sink
        self._on_events = on_events
        self._events_per_message = 1.0
        #: Each message, or the events of a large one, with its content type,
        #: its size, and when it was read.
        self._waiting: deque[tuple[Any, str | None, int, float]] = deque()
        self._bytes = 0
        self._unread_since = inf

    @property
    def has_backlog(self) -> bool:
        """Whether messages wait, here or at the broker."""
        return bool(self._waiting) or self._unread_since < inf

    def put(self, body: bytes | str, content_type: str | None) -> None:
        kept: object = body
        size = OVERHEAD_BYTES + len(body)
        if size > LARGE_BYTES:
            kept = self._decoded(body, content_type)
            size = TAKEN_BYTES
        self._waiting.append((kept, content_type, size, time.monotonic()))
        self._bytes += size
        if self._bytes > BACKLOG_BYTES_MAX:
            self._shed(self._drop_to(KEPT_PART * BACKLOG_BYTES_MAX))

    def put_gap(self) -> None:
        """Record that the broker has dropped messages after those that were read so far."""
        self.put(b"", _GAP)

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
        while self._waiting and self._bytes > left_bytes:
            body, content_type, size, _ = self._waiting.popleft()
            self._bytes -= size
            if has_gap := content_type is _GAP:
                break
            messages += 1
            events += body if isinstance(body, list) else self._decoded(body, content_type)
        self._note_size(messages, len(events))
        self._report_backlog()
        if events:
            self._on_events()
            self._sink.take(events)
        if has_gap:
            self._sink.on_shed(1, is_by_broker=True)  # it gives no number

    def _decoded(self, body: Any, content_type: str | None) -> list[TaskEvent | WorkerEvent]:
        sink = self._sink
        callbacks = sink.shows_arguments, sink.on_unreadable, sink.note_app
        try:
            if content_type is ENVELOPE:
                return events_in_envelope(body, time.time(), *callbacks)
            return events_in(body, content_type, time.time(), *callbacks)
        except ValueError:
            # Only count it: any client can send such messages and could fill the log.
            sink.on_unreadable(1)
            return []

    def _note_size(self, messages: int, events: int) -> None:
        if messages:
            weight = 1 - (1 - _LATEST) ** messages
            self._events_per_message += (events / messages - self._events_per_message) * weight

    def _report_backlog(self) -> None:
        since = min(self._unread_since, self._waiting[0][-1] if self._waiting else inf)
        lag_s = max(0.0, time.monotonic() - since)
        self._sink.on_backlog(lag_s, self._bytes / BACKLOG_BYTES_MAX)

    def _drop_to(self, kept_bytes: float) -> int:
        before = len(self._waiting)
        while self._bytes > kept_bytes:
            _, _, size, _ = self._waiting.popleft()
            self._bytes -= size
        return before - len(self._waiting)

    def _shed(self, messages: int) -> None:
        """Report messages that were dropped unread, as an estimated number of events."""
        if messages:
            self._sink.on_shed(max(messages, round(messages * self._events_per_message)))
