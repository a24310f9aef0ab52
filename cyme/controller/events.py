"""Use cases of events, of this branch and of the whole cluster."""

from __future__ import annotations

from cyme.controller.use_cases import Context, UseCases
from cyme.peers.remote import remote
from cyme.store.journal.event import Event, EventFilter
from cyme.store.journal.feed import Feed
from cyme.store.journal.history import in_order
from cyme.store.journal.log import EVENTS_PER_INSTANCE_MAX

#: Timeout for other branches to return their events of an instance, in seconds.
OTHERS_TIMEOUT_S = 2.0


class Events(UseCases):
    def __init__(self, context: Context, feed: Feed) -> None:
        super().__init__(context)
        self._feed = feed

    def now(self) -> float:
        """Return the current time on the clock that stamps this branch's events."""
        return self._clock.wall()

    def history(self, app: str | None, instance: str, *, timeout_s: float) -> tuple[Event, ...]:
        """Return the recent events of an instance, oldest first. The instance may be deleted.

        The events of its earlier owners are included if those branches answer.
        """
        record = self._records.instance_or_tombstone(instance)
        if record is None or app not in (None, record.app):
            record = self._find.instance(instance, app)
        deadline = self._deadlines.after(timeout_s)
        name = record.name
        of_owner = self._owners.ask(record, self.history_here, instance=name, timeout_s=timeout_s)
        elsewhere = self._feed.history(
            EventFilter(instances=(name,)),
            EVENTS_PER_INSTANCE_MAX,
            timeout_s=min(OTHERS_TIMEOUT_S, self._deadlines.left_s(deadline)),
        )
        every = {event.id: event for event in (*elsewhere.events, *of_owner)}
        return tuple(in_order(list(every.values())))

    @remote(writes=False)
    def history_here(self, instance: str) -> tuple[Event, ...]:
        return tuple(self._journal.of_instance(instance))
