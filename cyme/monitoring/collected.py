"""Takes the events of one broker into its ledger, and knows since when it has missed none."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import structs

from cyme.latest import Latest
from cyme.models.clock import Clock
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, WorkerEvent
from cyme.monitoring.missing_periods import IN_FLIGHT_S, Reason, Span
from cyme.monitoring.recent_tasks import OPEN_MAX, SeenTask
from cyme.monitoring.task_stats import TaskLedger
from cyme.text.masking import masked_text

logger = logging.getLogger(__name__)

#: A new leader holds at most this many events back. Then it takes them without the former one.
HELD_EVENTS_MAX: Final = 50_000

#: It skips the events that the former leader has taken for this many seconds.
SKIPPING_S: Final = 10.0

#: A listener notices within this many seconds that its broker hangs.
UNNOTICED_S: Final = 60.0

#: The last events of at most this many pairs of a node and a kind are remembered.
LAST_EVENTS_MAX: Final = 20_000

#: A node, a kind of event, and the time of the last such event by the node's clock.
LastEvents = list[tuple[str, str, float]]

#: Called with a task and its latest event. It must neither wait nor raise.
TaskFollower = Callable[[SeenTask, TaskEvent], None]


@dataclass(eq=False, repr=False)
class Collected:
    """The ``EventSink`` of a broker. It keeps one ledger for all listeners of the broker.

    Attributes:
        note_span: Records a time in which it has listened, and ``note_loss`` one with a drop.
        left_at: When this branch stopped listening (monotonic seconds); None while it listens.
    """

    key: str
    broker: Broker
    clock: Clock
    followers: Sequence[TaskFollower]
    shows_arguments: Callable[[str], bool]
    secrets_of: Callable[[str], Collection[str]]
    note_span: Callable[[Span], None]
    note_loss: Callable[[Span], None]

    def __post_init__(self) -> None:
        self.ledger = TaskLedger()
        self.left_at: float | None = None
        self._is_lost = False
        self._since: float | None = None
        self._heard_at = 0.0
        self._held: list[TaskEvent] | None = None
        self._last: dict[tuple[str, str], float] = {}
        self._skipped: dict[tuple[str, str], float] = {}
        self._skips_until = 0.0
        self._adopted: Latest[str, SeenTask] = Latest(OPEN_MAX)

    def use(self, broker: Broker) -> None:
        """Name the broker as its newest listener reaches it."""
        self.broker = broker

    def note_listening(self, is_listening: bool, now: float) -> None:
        if is_listening:
            self.left_at = None
        elif not self.left_at:
            self.left_at = now

    def take(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        self._heard_at = self.clock.wall()
        if self._held is not None:
            self._held += [each for each in events if isinstance(each, TaskEvent)]
            events = [each for each in events if isinstance(each, WorkerEvent)]
            if len(self._held) > HELD_EVENTS_MAX:
                self.release()
        elif self.clock.monotonic() < self._skips_until:
            events = [each for each in events if not self._was_taken(each)]
        if len(self._last) > LAST_EVENTS_MAX:  # each process that sends tasks is a node
            self._last.clear()
        self._last |= {(it.node, it.kind): it.at for it in events if isinstance(it, TaskEvent)}
        self.enter(events)

    def enter(self, events: Sequence[TaskEvent | WorkerEvent]) -> None:
        """Add events that no other branch has taken."""
        now = self.clock.wall()
        for event in map(self._masked, events):
            if self._adopted and isinstance(event, TaskEvent) and event.uuid in self._adopted:
                self.ledger.recents.adopt(self._adopted.pop(event.uuid))
            task = self.ledger.take(event, now)
            if task is not None and isinstance(event, TaskEvent):
                for follow in self.followers:
                    follow(task, event)

    def _masked(self, event: TaskEvent | WorkerEvent) -> TaskEvent | WorkerEvent:
        """Mask the worker's secrets in an exception, which every caller may read."""
        if not isinstance(event, TaskEvent) or not event.exception:
            return event
        exception = masked_text(event.exception, self.secrets_of(event.node))
        return structs.replace(event, exception=exception)

    def on_shed(self, events: int) -> None:
        now = self.clock.wall()
        self.ledger.note_shed(events, now)
        self.note_loss(Span(now - IN_FLIGHT_S, now, Reason.EVENTS_DROPPED.value, self.key))

    def on_unreadable(self, messages: int) -> None:
        self.ledger.note_unreadable(messages)

    def on_connected(self) -> None:
        self._is_lost = False
        self._heard_at = self.clock.wall()
        if self._since is None:
            self._since = self._heard_at
        self.ledger.note_gap(self._heard_at)
        logger.info("listening to the events of workers on %s", self.broker.masked_url)

    def on_lost(self, reason: str) -> None:
        """Record that the connection is lost. This is logged once until it is restored."""
        # A silent connection is noticed late, and workers send heartbeats while it works.
        self.end_span(max(self._heard_at, self.clock.wall() - UNNOTICED_S))
        self._adopted.clear()
        if not self._is_lost:
            self._is_lost = True
            self.ledger.note_interruption()
            logger.warning(
                "cannot receive the events of workers on %s: %s", self.broker.masked_url, reason
            )

    # --- the times of listening -----------------------------------------------------------------

    @property
    def is_listening(self) -> bool:
        return self._since is not None

    def span(self, until: float) -> Span | None:
        if self._since is None or self.is_holding:
            return None
        return Span(self._since, until, broker=self.key)

    def end_span(self, until: float) -> None:
        if span := self.span(until):
            self.note_span(span)
        self._since = None

    # --- a change of the leader (``handover``) --------------------------------------------------

    @property
    def is_holding(self) -> bool:
        return self._held is not None

    def hold(self) -> None:
        self._held = self._held or []
        self._adopted.clear()

    def release(self) -> None:
        held, self._held = self._held, None
        if held:
            self.take(held)

    def discard_held(self) -> None:
        self._held = None

    def last_events(self) -> LastEvents:
        return [(node, kind, at) for (node, kind), at in self._last.items()]

    def continue_after(self, last: LastEvents, until: float | None) -> None:
        """Take the events that follow those of the former leader, which listened ``until``."""
        self._skipped = {(node, kind): at for node, kind, at in last}
        self._skips_until = self.clock.monotonic() + SKIPPING_S
        self._last |= self._skipped  # the next leader may have subscribed already
        if self._since is not None and until is not None:
            self._since = min(self._since, until)  # clocks that differ must not look like a gap
        self.release()

    def _was_taken(self, event: TaskEvent | WorkerEvent) -> bool:
        if isinstance(event, WorkerEvent):
            return False
        return event.at <= self._skipped.get((event.node, event.kind), float("-inf"))

    def unfinished(self) -> list[SeenTask]:
        """Return the open tasks, but none from before a gap: another branch may know its end."""
        missed_at = self.ledger.missed_at
        heard = (it for it in self.ledger.recents if (it.heard_at or it.at) >= missed_at)
        return [it for it in (*self._adopted.values(), *heard) if not it.is_over]

    def adopt(self, tasks: Sequence[SeenTask]) -> None:
        """Keep unfinished tasks of the former leader. Each enters the ledger at its next event.

        Until then the diagnosis must not judge them, because the ledger lacks their workers' past.
        """
        for task in tasks:
            self._adopted[task.uuid] = task

    def forget(self, uuids: Sequence[str]) -> None:
        for uuid in uuids:
            self._adopted.pop(uuid, None)
            self.ledger.recents.forget(uuid)
