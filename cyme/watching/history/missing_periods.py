"""Finds the periods that the history lacks.

A machine that is lost cannot report what was lost with it. So a volume records when its writer
*listened*, in the same transaction as the tasks. Each moment that no answering volume covers is
missing, whatever the cause. A loss that the writer notices is a span with a reason.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final, NamedTuple

#: The events of this many seconds may still have been on their way when a listener ended.
IN_FLIGHT_S: Final = 2.0

#: A new app has no worker for this many seconds, so a listener that starts then misses nothing.
FIRST_LISTENER_S: Final = 5.0

#: An answer has at most this many periods. The oldest are joined into one.
PERIODS_MAX: Final = 100

#: Drops of one reason and broker form one period if they are at most this many seconds apart.
DROPS_APART_S: Final = 20.0

ANY_BROKER: Final = ""


class Reason(StrEnum):
    NOT_RECORDED = "not-recorded"
    BRANCH_AWAY = "branch-away"
    MACHINE_LOST = "machine-lost"
    SIZE_LIMIT = "size-limit"
    DROPPED = "dropped"
    ROWS_DROPPED = "rows-dropped"
    EVENTS_DROPPED = "events-dropped"
    BROKER_DROPPED = "broker-dropped"
    EVENTS_LOST = "events-lost"
    EVENTS_DELAYED = "events-delayed"
    EVENTS_OFF = "events-off"
    BROKER_ALARM = "broker-alarm"
    EXPIRED = "expired"
    EARLIER_VERSION = "earlier-version"
    TURNED_OFF = "turned-off"
    WRITE_REFUSED = "write-refused"
    NOT_LOADED = "not-loaded"


_DETAILS: Final[dict[str, str]] = {
    Reason.NOT_RECORDED: "Cyme has no record, usually because it was not connected to the broker",
    Reason.BRANCH_AWAY: "a branch that may have this part does not answer",
    Reason.MACHINE_LOST: "a branch failed, and its machine may not have sent its last entries",
    Reason.SIZE_LIMIT: "the oldest entries were removed to stay within the size limit",
    Reason.DROPPED: "the entries came faster than Cyme could store them",
    Reason.ROWS_DROPPED: "tasks came too fast, so some successful ones are counted but not listed",
    Reason.EVENTS_DROPPED: "task events came faster than Cyme read them; counts are too low",
    Reason.BROKER_DROPPED: "the broker dropped task events, probably because of a policy",
    Reason.EVENTS_LOST: "a worker ran tasks whose events did not arrive",
    Reason.EVENTS_DELAYED: "task events wait in a worker until the broker takes them",
    Reason.EVENTS_OFF: "a worker ran tasks while its events were off",
    Reason.BROKER_ALARM: "the broker had an alarm, so the task events of plain workers were off",
    Reason.EXPIRED: "entries are not kept for so long",
    Reason.EARLIER_VERSION: "an earlier Cyme did not record when it listened",
    Reason.TURNED_OFF: "the history is turned off, so only recent tasks are known",
    Reason.WRITE_REFUSED: "SQLite refused to store the entries; Cyme's log has its error",
    Reason.NOT_LOADED: "the watch is still loading this part from its store",
}


_OF_EVENTS: Final = frozenset({
    Reason.EVENTS_DROPPED, Reason.BROKER_DROPPED, Reason.EVENTS_LOST, Reason.EVENTS_DELAYED,
    Reason.BROKER_ALARM,
})  # fmt: skip


class Outage(NamedTuple):
    """Why a listener has no connection, and whether the broker has refused one of its commands."""

    since: float
    reason: str
    is_refused: bool = False


class Span(NamedTuple):
    """A time in which a branch listened to a broker or, with a reason, lost entries."""

    since: float
    until: float
    reason: str = ""  # not a ``Reason``, because a later version may know more of them
    broker: str = ANY_BROKER

    @property
    def detail(self) -> str:
        return _DETAILS.get(self.reason, self.reason)

    @property
    def lacks_counts(self) -> bool:
        """Whether counts and failures may be missing, and not only rows of successful tasks."""
        return self.reason not in {"", Reason.ROWS_DROPPED}

    @property
    def lacks_events(self) -> bool:
        """Whether the ledger lacks something too, and not only the history."""
        return self.reason in _OF_EVENTS

    @property
    def period(self) -> str:
        since, until = (datetime.fromtimestamp(each, UTC) for each in (self.since, self.until))
        return f"from {since:%H:%M:%S} to {until:%H:%M:%S} UTC"


class Drops:
    """The latest periods in which a branch has dropped something, or has missed events."""

    def __init__(self) -> None:
        self._spans: list[Span] = []

    def add(self, drop: Span) -> Span:
        """Record a drop and return its period, which is ``drop`` itself if it begins a new one."""
        for index, each in enumerate(self._spans):
            is_alike = (each.reason, each.broker) == (drop.reason, drop.broker)
            if is_alike and each.since - IN_FLIGHT_S <= drop.since <= each.until + DROPS_APART_S:
                self._spans[index] = each._replace(until=max(each.until, drop.until))
                return self._spans[index]
        self._spans = [drop, *self._spans[: PERIODS_MAX - 1]]
        return drop

    def since(self, moment: float) -> list[Span]:
        """Return the periods that have ended after a moment, the oldest first."""
        return sorted(each for each in self._spans if each.until >= moment)


class BrokerUse(NamedTuple):
    """A broker's key, and when a record that uses it was created and last changed."""

    broker: str
    created_at: float
    updated_at: float


def uncovered(use: BrokerUse, spans: Sequence[Span], now: float) -> Iterator[Span]:
    """Yield the times at which no volume has listened for a record."""
    listened = [each for each in spans if not each.reason]
    # Until then, the record may have named another broker.
    moved_at = min(
        (each.since for each in listened if each.broker == use.broker), default=use.updated_at
    )
    reached = use.created_at + FIRST_LISTENER_S
    since = use.created_at
    for each in (*sorted(listened), Span(now, now)):
        is_own = each.broker in {use.broker, ANY_BROKER}
        if not is_own and each.since >= moved_at:
            continue
        if each.since > reached:
            yield Span(since, each.since, Reason.NOT_RECORDED)
        until = each.until if is_own else min(each.until + FIRST_LISTENER_S, moved_at)
        if until > reached:
            reached = until
            since = until - IN_FLIGHT_S


def explained(gap: Span, causes: Iterable[Span]) -> Span:
    """Give a gap the reason of the first cause that overlaps it."""
    fitting = (it for it in causes if it.since < gap.until and gap.since + IN_FLIGHT_S < it.until)
    return gap._replace(reason=next(fitting, gap).reason)


def within(periods: Iterable[Span], since: float, until: float) -> list[Span]:
    """Cut periods to a time, and join those of one reason that touch. The oldest comes first."""
    joined: list[Span] = []
    for each in sorted(periods, key=lambda each: (each.reason, each.since)):
        cut = Span(max(since, each.since), min(until, each.until), each.reason)
        if cut.since > cut.until:
            continue
        if joined and joined[-1].reason == cut.reason and cut.since <= joined[-1].until:
            joined[-1] = joined[-1]._replace(until=max(cut.until, joined[-1].until))
        else:
            joined.append(cut)
    joined.sort()
    if oldest := joined[: 1 - PERIODS_MAX]:
        joined[: len(oldest)] = [oldest[0]._replace(until=max(each.until for each in oldest))]
    return joined
