"""Reports the periods that the cluster's task history lacks now."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from cyme.brokers.keys import broker_key
from cyme.controller.application.specs import broker_of
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId
from cyme.peers.late_branches import late_branches
from cyme.peers.remote import remote
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.missing_periods import (
    BrokerUse,
    Reason,
    Span,
    explained,
    uncovered,
    within,
)
from cyme.watching.tasks.use_cases import TASK_QUERY_TIMEOUT_S

#: A span that still lasts is reported as this much longer, in seconds, because clocks differ.
AHEAD_S: Final = 3600.0

#: The timeout for branches to name their drops, in seconds.
DROPS_TIMEOUT_S: Final = 1.0

_OF_OVERLOAD: Final = frozenset({Reason.DROPPED, Reason.ROWS_DROPPED, Reason.WRITE_REFUSED})


class _Coverage(msgspec.Struct):
    """The spans of one branch. ``kept_s`` is 0 if it keeps no history."""

    spans: list[Span]
    kept_s: float


class MissingPeriods(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry

    def of_tasks(
        self,
        since: float | None = None,
        until: float | None = None,
        apps: Collection[str] | None = None,
        *,
        without: Collection[BranchId] = (),
    ) -> list[Span]:
        """Return the missing periods, by default of the whole time for which tasks are kept.

        ``without`` are branches that an answer lacks, even if they would reply now.
        """
        now = self._clock.wall()
        uses = self._uses(apps)
        asked = [each for each in self._peers.present() if each not in without]
        with late_branches() as late:
            call = self.history_spans_here
            answers = self._peers.ask_all(asked, call, timeout_s=TASK_QUERY_TIMEOUT_S)
        parts = [msgspec.msgpack.decode(each, type=_Coverage) for each in answers.values()]
        spans = [
            each._replace(broker=each.broker and self._namespace_of(each.broker))
            for part in parts
            for each in part.spans
        ]
        causes = self._telemetry.copies.away(answers)
        if not all(each.kept_s for each in parts):
            causes.append(Span(0.0, now, Reason.TURNED_OFF))
        if late or without:
            causes.append(Span(0.0, now, Reason.BRANCH_AWAY))
        kept_since = now - min((each.kept_s for each in parts if each.kept_s), default=now)
        gaps = (explained(gap, causes) for use in uses for gap in uncovered(use, spans, now))
        losses = self._of_brokers(spans, uses)
        periods = within([*gaps, *losses], kept_since, now)
        if kept_since == now:  # without a history, the lists still have the recent tasks
            periods += losses
        if since is not None or until is not None:
            periods += [Span(each.created_at, kept_since, Reason.EXPIRED) for each in uses]
        periods = within(periods, since or 0.0, now if until is None else until)
        # A question for exactly the time that is kept was asked a moment ago.
        return [it for it in periods if it.reason != Reason.EXPIRED or it.until - it.since > 1]

    def drops(self, among: Iterable[BranchId] | None = None) -> list[Span]:
        """Return the periods that the history lacks because of overload or missing events."""
        asked = list(self._telemetry.copies.needed() if among is None else among)
        answers = self._peers.ask_all(asked, self.history_spans_here, timeout_s=DROPS_TIMEOUT_S)
        parts = (msgspec.msgpack.decode(each, type=_Coverage) for each in answers.values())
        spans = (each for part in parts for each in part.spans)
        return [each for each in spans if each.lacks_events or each.reason in _OF_OVERLOAD]

    def recent_drops(self, app: str, *, since: float) -> list[Span]:
        """Return the drops that the event leaders remember of an app. That reads no disk."""
        sources = sorted(self._telemetry.collecting.sources() & {*self._peers.present()})
        answers = self._peers.ask_all(
            sources, self.drops_here, since=since, timeout_s=DROPS_TIMEOUT_S
        )
        parts = (msgspec.msgpack.decode(each, type=list[Span]) for each in answers.values())
        drops = [each for part in parts for each in part]
        return self._of_brokers(drops, self._uses([app])) if drops else []

    @remote(writes=False)
    def drops_here(self, since: float) -> bytes:
        return msgspec.msgpack.encode(self._telemetry.drops(since))

    def _of_brokers(self, spans: Iterable[Span], uses: Iterable[BrokerUse]) -> list[Span]:
        """Return the losses, without those of a broker that only other apps use."""
        others = {each.broker for each in self._uses(None)} - {each.broker for each in uses}
        return [each for each in spans if each.reason and each.broker not in others]

    @remote(writes=False)
    def history_spans_here(self, *, timeout_s: float) -> bytes:
        history = self._telemetry.history
        if history.writer is None:
            return msgspec.msgpack.encode(_Coverage(self._telemetry.drops(0.0), 0.0))
        lasting = [each._replace(until=each.until + AHEAD_S) for each in history.listening()]
        spans, _ = self._telemetry.queries.spans(timeout_s=timeout_s)
        every = [*spans, *lasting, *self._telemetry.delays()]
        return msgspec.msgpack.encode(_Coverage(every, history.writer.kept_s))

    def _uses(self, apps: Collection[str] | None) -> list[BrokerUse]:
        """Return the earliest use of each broker by some apps and their instances."""
        chosen = {it.name: it for it in self._records.apps() if apps is None or it.name in apps}
        own = (it for it in self._records.instances() if it.spec.broker and it.app in chosen)
        uses: dict[str, BrokerUse] = {}
        for instance, app in (
            *((None, each) for each in chosen.values()),
            *((each, chosen[each.app]) for each in own),
        ):
            broker = broker_of(instance, app, self._default_broker, self._find_application)
            key = self._namespace_of(broker_key(broker))
            record = instance or app
            use = BrokerUse(key, record.created_at, record.updated_at)
            uses[key] = min(use, uses.get(key, use))
        return list(uses.values())
