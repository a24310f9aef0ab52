"""Builds what all use cases share: their context, the feed and the monitor of tasks."""

from __future__ import annotations

from cyme.api.service.parts import Parts
from cyme.base.greenlets.background_pool import BackgroundPool
from cyme.base.greenlets.deadlines import Deadlines
from cyme.controller.embedded import EmbeddedApps
from cyme.controller.leaders.event_leaders import EventLeaders
from cyme.controller.lookup import Lookup
from cyme.controller.owners import Owners
from cyme.controller.use_cases import Context
from cyme.controller.writes import Writes
from cyme.models.records import Broker
from cyme.store.journal.feed import Feed
from cyme.watching.collecting.monitor import TaskMonitor


class Core:
    def __init__(self, parts: Parts) -> None:
        records = parts.records
        peers = parts.peers
        clock = parts.clock
        deadlines = Deadlines(clock)
        self.background = BackgroundPool()
        self.feed = Feed(parts.journal, peers, clock)
        self.find = Lookup(
            records=records,
            find_application=parts.find_application,
            default_broker=parts.default_broker,
        )
        self.telemetry = TaskMonitor(
            listener_of=parts.event_listeners,
            records=records,
            find_application=parts.find_application,
            namespace_of=parts.namespace_of,
            peers=peers,
            clock=clock,
            default_broker=parts.default_broker,
            feed=self.feed,
            history=parts.task_history,
            queues=parts.polled_queues,
            watched_app=parts.watched_app,
            watch_shows_arguments=bool((parts.watched_parameters or {}).get("show_arguments")),
        )
        self.context = Context(
            records=records,
            find=self.find,
            find_application=parts.find_application,
            namespace_of=parts.namespace_of,
            writes=Writes(records=records, journal=parts.journal, clock=clock, deadlines=deadlines),
            journal=parts.journal,
            clock=clock,
            deadlines=deadlines,
            default_broker=parts.default_broker,
            embedded=EmbeddedApps(records, parts.find_application, parts.default_broker, peers),
            members=parts.members,
            peers=peers,
            owners=Owners(records, peers, deadlines, self.background),
            leaders=EventLeaders(peers, deadlines, self.telemetry.collecting.choice.leader),
        )

    def remote_targets(self) -> list[object]:
        return [self.feed.journal_calls, *self.telemetry.remote_targets()]

    def leads(self, broker: Broker) -> bool:
        """Return whether this branch is the event leader of a broker."""
        return self.telemetry.collecting.choice.leader(broker) == self.context.peers.here
