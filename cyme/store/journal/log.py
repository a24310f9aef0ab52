"""The journal: this branch's recent events and their reasons, in memory and bounded.

The numbering continues from the branch's last life, if that life's events were saved
(``cyme.store.journal.writer``). Every life also has its own number, so two events never have the
same id.
"""

from __future__ import annotations

import logging
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from itertools import islice, takewhile

from cyme.base.clock import Clock
from cyme.store.journal.event import Cursor, Event, EventFilter, Page

logger = logging.getLogger(__name__)

#: The most events that are kept for one instance. The oldest are dropped first.
EVENTS_PER_INSTANCE_MAX = 200

#: The most events that are kept in total. The oldest are dropped first.
EVENTS_MAX = 10_000

#: A reason is truncated to this many characters.
REASON_CHARS_MAX = 2_000

#: The approximate maximum size of a page for another branch, in characters.
PAGE_CHARS_MAX = 150_000

_CHARS_OF_FIELDS = 200

Subscriber = Callable[[Event], None]


class Journal:
    """Numbers and keeps events, and passes each to the subscribers, in order."""

    def __init__(self, clock: Clock, branch: str = "") -> None:
        self._clock = clock
        self._branch = branch
        self.cursor = Cursor(int(clock.wall() * 1000), 0)
        self._events: OrderedDict[int, Event] = OrderedDict()
        self._seqs_by_instance: dict[str, deque[int]] = {}
        self._subscribers: list[Subscriber] = []

    def restore(self, events: Iterable[Event]) -> None:
        """Load the events of this branch's earlier lives, the oldest first.

        New events are numbered after them. Subscribers are not notified.
        """
        for event in events:
            if event.seq <= self.cursor.seq:
                continue
            self._keep(event)
            # This life must sort after the earlier one, even if the clock was set back.
            self.cursor = Cursor(max(self.cursor.life, event.life + 1), event.seq)

    def record(
        self,
        kind: str,
        reason: str,
        *,
        app: str | None = None,
        instance: str | None = None,
        **data: object,
    ) -> Event:
        """Record an event and notify the subscribers.

        Args:
            **data: Further facts, JSON types; never a secret.
        """
        self.cursor = Cursor(self.cursor.life, self.cursor.seq + 1)
        event = Event(
            seq=self.cursor.seq,
            at=self._clock.wall(),
            kind=kind,
            reason=reason[:REASON_CHARS_MAX],
            app=app,
            instance=instance,
            branch=self._branch,
            life=self.cursor.life,
            data=data,
        )
        self._keep(event)
        logger.info("%s %s: %s", kind, instance or app or "-", reason)
        for subscriber in tuple(self._subscribers):
            subscriber(event)
        return event

    def of_instance(self, name: str) -> list[Event]:
        """Return the kept events of an instance, the oldest first."""
        return [self._events[seq] for seq in self._seqs_by_instance.get(name, ())]

    def recent(self, limit: int) -> list[Event]:
        """Return the latest events, at most ``limit``, the oldest first."""
        return self.find(EventFilter(), limit)

    def find(self, wanted: EventFilter, limit: int) -> list[Event]:
        """Return the latest matching events, at most ``limit``, the oldest first."""
        name = wanted.instances[0] if len(wanted.instances) == 1 else None
        events = self._events.values() if name is None else self.of_instance(name)
        latest = filter(wanted.wants, reversed(events))
        return list(islice(latest, max(0, limit)))[::-1]

    def after(self, cursor: Cursor) -> Page:
        """Return one page of the events after a cursor, the oldest first."""
        backwards = reversed(self._events.values())
        following = list(takewhile(lambda event: event.cursor > cursor, backwards))
        return page_of(reversed(following), self.cursor)

    def before(self, moment: float) -> Cursor:
        """Return the cursor before the first event at or after a time."""
        cursor = self.cursor
        for event in reversed(self._events.values()):
            if event.at < moment:
                return event.cursor
            cursor = Cursor(event.life, event.seq - 1)
        return cursor

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Call ``subscriber`` with every event from now on.

        It is called in the recording greenlet, so it must not block or raise.

        Returns:
            A function that ends the subscription.
        """
        self._subscribers.append(subscriber)
        return lambda: self._subscribers.remove(subscriber)

    def _keep(self, event: Event) -> None:
        self._events[event.seq] = event
        if event.instance is not None:
            seqs = self._seqs_by_instance.setdefault(event.instance, deque())
            seqs.append(event.seq)
            if len(seqs) > EVENTS_PER_INSTANCE_MAX:
                del self._events[seqs.popleft()]
        if len(self._events) > EVENTS_MAX:
            _, oldest = self._events.popitem(last=False)
            if oldest.instance is not None:  # it is also its instance's oldest event
                seqs = self._seqs_by_instance[oldest.instance]
                seqs.popleft()
                if not seqs:
                    del self._seqs_by_instance[oldest.instance]


def page_of(events: Iterable[Event], cursor: Cursor) -> Page:
    """Return as many events as fit into one answer to another branch."""
    taken: list[Event] = []
    chars = 0
    for event in events:
        data = sum(len(name) + len(str(value)) for name, value in event.data.items())
        chars += _CHARS_OF_FIELDS + len(event.reason) + data
        if taken and chars > PAGE_CHARS_MAX:
            return Page(tuple(taken), taken[-1].cursor)
        taken.append(event)
    return Page(tuple(taken), cursor)
