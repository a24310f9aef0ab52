"""Use cases of events, of this branch and of the whole cluster."""

from __future__ import annotations

import gevent
from gevent.event import Event as Signalled

from cyme.controller.use_cases import UseCases
from cyme.events.event import Cursor, Event, EventFilter, Page
from cyme.events.feed import shortened, without_views
from cyme.events.history import in_order
from cyme.events.log import EVENTS_PER_INSTANCE_MAX
from cyme.peers.remote import remote

#: Timeout for other branches to return their events of an instance, in seconds.
OTHERS_TIMEOUT_S = 2.0

#: Delay after an event, in seconds, so that one answer includes the events that follow closely.
GATHER_S = 0.02


class Events(UseCases):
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
        of_owner = self._owners.at_owner(
            record, self.history_here, instance=name, timeout_s=timeout_s
        )
        elsewhere = self._controller.feed.history(
            EventFilter(instances=(name,)),
            EVENTS_PER_INSTANCE_MAX,
            timeout_s=min(OTHERS_TIMEOUT_S, self._deadlines.left_s(deadline)),
        )
        every = {event.id: event for event in (*elsewhere.events, *of_owner)}
        return tuple(in_order(list(every.values())))

    @remote(writes=False)
    def history_here(self, instance: str) -> tuple[Event, ...]:
        return tuple(self._journal.of_instance(instance))

    @remote(writes=False)
    def events_here(
        self, after: Cursor | None, *, age_s: float, wait_s: float, timeout_s: float
    ) -> Page:
        """Return this branch's events after a cursor, and wait up to ``wait_s`` for the first.

        Without a cursor, start ``age_s`` seconds ago. Events about this branch's view of other
        branches are left out.
        """
        if after is None:
            after = self._journal.before(self._clock.wall() - age_s)
        page = without_views(self._journal.after(after))
        deadline = self._deadlines.after(min(wait_s, timeout_s))
        while not page.events and (left_s := deadline - self._clock.monotonic()) > 0:
            if not self._wait_for_event(left_s):
                break
            gevent.sleep(GATHER_S)
            page = without_views(self._journal.after(page.cursor))
        return page

    @remote(writes=False)
    def find_events_here(self, wanted: EventFilter, limit: int) -> Page:
        """Return the latest matching events of this branch, oldest first.

        Events about this branch's view of other branches are left out.
        """
        found = [event for event in self._journal.find(wanted, limit) if not event.is_view]
        return shortened(found, self._journal.cursor)

    def _wait_for_event(self, wait_s: float) -> bool:
        happened = Signalled()
        leave = self._journal.subscribe(lambda _: happened.set())
        try:
            return bool(happened.wait(wait_s))
        finally:
            leave()
