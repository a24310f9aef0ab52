"""Sends events to all listeners. Each frame is built once, however many listeners receive it.

Listeners with the same filters share a *channel*. One greenlet takes the new events of each channel
and pushes them to its listeners. It yields to other greenlets after every few listeners.
"""

from __future__ import annotations

import dataclasses
import time
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

from msgspec import Struct, field

from cyme.api.http.server import open_files_max
from cyme.api.http.stream_client import SocketHandoff, StreamClient
from cyme.api.service.service import Service
from cyme.api.streaming.frames import HEARTBEAT, dropped_frame, event_frame
from cyme.api.streaming.rows import RowCaster
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.errors import Overloaded
from cyme.models.access import Clearance
from cyme.store.journal.event import Cursor, EventFilter
from cyme.store.journal.subscription import Arrival, Subscription

#: Events within this many seconds are sent together.
STREAM_BATCH_WINDOW_S = 0.03

#: Interval between heartbeats, in seconds. Each also checks that the listener still has access.
STREAM_HEARTBEAT_PERIOD_S = 15.0

#: The ``Retry-After`` for a client that is refused a stream, in seconds.
RETRY_AFTER_S = 10.0


class StreamLimits(Struct, frozen=True, kw_only=True):
    """Limits on concurrent streams, which count separately from ordinary connections.

    Attributes:
        total_max: Streams in total. They never exceed a quarter of the process's open file limit.
        per_address_max: Streams from one address. Behind a proxy, many clients share an address.
    """

    total_max: int = 2_000
    per_address_max: int = 1_024


class StreamChannel(Struct, eq=False):
    """The listeners with the same filters, and their subscription to the feed."""

    subscription: Subscription
    listeners: list[StreamListener] = field(default_factory=list)


@dataclasses.dataclass(slots=True, eq=False, kw_only=True)
class StreamListener:
    """A client of the event stream.

    Attributes:
        tasks: Whether it wants task events.
        rows: Whether it also wants the rows of lists.
        vitals: Whether the vitals come with the rows. Otherwise it gets ticks.
        clearance: Which secrets the rows contain.
        position: The position in the feed up to which it has the events.
        known: For each branch, the cursor up to which it has the events from the history. None once
            the feed has passed all these cursors.
        release: Releases its hold on the feed and its other reservations.
        client: Its connection. Like ``channel``, it is set when the socket is handed over.
    """

    wanted: EventFilter
    tasks: bool
    rows: bool
    vitals: bool = True
    clearance: Clearance
    app: str | None = None  # the only app whose rows it may see
    position: int
    known: dict[str, Cursor] | None
    may_listen: Callable[[], bool]
    release: Callable[[], None]
    client: StreamClient = dataclasses.field(init=False)
    channel: StreamChannel = dataclasses.field(init=False)

    def lacks(self, arrival: Arrival) -> bool:
        """Return whether the listener does not have an event yet."""
        event = arrival.event
        if event.is_of_task:
            return True
        if arrival.position <= self.position:
            return False
        cursor = self.known.get(event.branch) if self.known is not None else None
        return cursor is None or event.cursor > cursor


class Broadcaster:
    """Sends events to listeners."""

    def __init__(self, service: Service, *, limits: StreamLimits | None = None) -> None:
        self._feed = service.feed
        self._rows = RowCaster(service)
        self._limits = limits or StreamLimits()
        self._channels: dict[tuple[EventFilter, bool], StreamChannel] = {}
        self._listeners: set[StreamListener] = set()
        self._slots: Counter[str] = Counter()
        self._sending = PeriodicTask(
            self._send,
            period_s=lambda: max(0.0, self._heartbeat_at - time.monotonic()),
            what="sending events to clients",
            gather_s=STREAM_BATCH_WINDOW_S,
        )
        self._heartbeat_at = 0.0
        self._is_stopped = False
        #: Starts watching rows for a listener that is about to connect (``RowCaster.expect``).
        self.expect_rows = self._rows.expect

    @property
    def listeners(self) -> int:
        return len(self._listeners)

    def stop(self, timeout_s: float) -> None:
        self._is_stopped = True
        self._sending.stop(timeout_s)
        self._rows.stop(timeout_s)
        for listener in list(self._listeners):
            self._remove(listener)

    # --- listeners ------------------------------------------------------------------------------

    def reserve(self, origin: str) -> Callable[[], None]:
        """Reserve a stream for an address; return a function that frees the reservation."""
        of_one_max = self._limits.per_address_max
        total_max = min(self._limits.total_max, open_files_max() // 4)
        why = None
        if self._is_stopped:
            why = "The branch is stopping."
        elif self._slots[origin] >= of_one_max:
            why = f"{origin} has reached the limit of {of_one_max} streams."
        elif self._slots.total() >= total_max:
            why = f"The branch has reached its limit of {total_max} streams."
        if why is not None:
            raise Overloaded(why + " Close some, or try later.", retry_after_s=RETRY_AFTER_S)
        self._slots[origin] += 1

        def free() -> None:
            self._slots[origin] -= 1
            if not self._slots[origin]:
                del self._slots[origin]

        return free

    def offer(self, listener: StreamListener, first: bytes) -> SocketHandoff:
        """Return the reply that makes a client a listener, and begins with ``first``."""
        return SocketHandoff(
            first, take=lambda sock: self._add(listener, sock, first), give_up=listener.release
        )

    def _add(self, listener: StreamListener, sock: Any, first: bytes) -> None:
        """Start sending events to a client. This method never yields to another greenlet."""
        try:
            client = StreamClient(sock, lambda: self._remove(listener), dropped_frame)
        except OSError:
            listener.release()
            return
        listener.channel = self._channel_of(listener)
        listener.client = client
        listener.channel.listeners.append(listener)
        self._listeners.add(listener)
        client.push(first)
        missed, lost = self._feed.after(listener.position, listener.wanted)
        frames = [event_frame(each.event) for each in missed if listener.lacks(each)]
        if lost:
            client.lose(lost)
        if frames:
            client.push(b"".join(frames), len(frames))
        listener.position = self._feed.position
        if listener.rows and client.is_open:  # the first write may have found it closed
            self._rows.add(client, listener.clearance, vitals=listener.vitals, app=listener.app)
        if self._is_stopped:
            self._remove(listener)
        elif not self._sending.is_running:
            self._heartbeat_at = time.monotonic() + STREAM_HEARTBEAT_PERIOD_S
            self._sending.start()

    def _channel_of(self, listener: StreamListener) -> StreamChannel:
        event_filter = listener.wanted
        tasks = listener.tasks
        if (event_filter, tasks) not in self._channels:
            subscription = self._feed.subscribe(
                event_filter, tasks=tasks, notify=self._sending.wake
            )
            self._channels[event_filter, tasks] = StreamChannel(subscription)
        return self._channels[event_filter, tasks]

    def _remove(self, listener: StreamListener) -> None:
        """Close and remove a listener. A second call does nothing."""
        if listener not in self._listeners:
            return
        self._listeners.remove(listener)
        listener.client.close()
        self._rows.forget(listener.client)
        listener.channel.listeners.remove(listener)
        if not listener.channel.listeners:
            listener.channel.subscription.close()
            del self._channels[listener.wanted, listener.tasks]
        listener.release()

    # --- sending --------------------------------------------------------------------------------

    def _send(self) -> None:
        self._send_events()
        if time.monotonic() >= self._heartbeat_at:
            self._heartbeat_at = time.monotonic() + STREAM_HEARTBEAT_PERIOD_S
            self._send_heartbeat()

    def _send_events(self) -> None:
        """Send each channel's new events to its listeners."""
        taken = [(each, *each.subscription.take()) for each in self._channels.values()]
        events = {id(each.event): each.event for _, arrivals, _ in taken for each in arrivals}
        made = {key: event_frame(event) for key, event in events.items()}

        def frames(arrivals: Iterable[Arrival]) -> bytes:
            return b"".join(made[id(each.event)] for each in arrivals)

        for channel, arrivals, lost in taken:
            if not (arrivals or lost):
                continue
            all_of_it = frames(arrivals)
            first = arrivals[0].position if arrivals else 0
            for listener in cooperatively(list(channel.listeners)):
                client = listener.client
                if lost:
                    client.lose(lost)
                if listener.known is None and listener.position < first:
                    client.push(all_of_it, len(arrivals))
                elif lacking := [each for each in arrivals if listener.lacks(each)]:
                    client.push(frames(lacking), len(lacking))

    def _send_heartbeat(self) -> None:
        """Send a heartbeat to every listener, and remove those that have lost access."""
        feed_cursors = self._feed.known()
        for listener in cooperatively(list(self._listeners)):
            if not listener.may_listen():
                self._remove(listener)
            else:
                listener.client.push(HEARTBEAT, 0)
            if listener.known is not None and _is_past(listener.known, feed_cursors):
                listener.known = None


def _is_past(listener_cursors: dict[str, Cursor], come: dict[str, Cursor]) -> bool:
    """Return whether the feed has reached all of a listener's cursors."""
    return all(
        branch in come and come[branch] >= cursor for branch, cursor in listener_cursors.items()
    )
