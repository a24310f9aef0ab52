"""Gathers what this branch lacks of the task events and the failed tasks of a broker's workers."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable
from typing import Final

import gevent

from cyme.controller.application.launch_options import may_have_events_off
from cyme.controller.use_cases import Context, UseCases
from cyme.models.inspection import Inspection
from cyme.models.records import Instance
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import Facts
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.ledger.reconciliation.balance import DOUBT_S
from cyme.watching.ledger.reconciliation.worker import Sends

#: Seconds between two looks for the events that are on their way.
POLL_S: Final = 0.05


class EventFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        telemetry: TaskMonitor,
        starts_with_events: bool,  # whether the branch starts its workers with task events
    ) -> None:
        super().__init__(context)
        self._telemetry = telemetry
        self._starts_with_events = starts_with_events

    def compare(self, asked: Asked, instances: Iterable[Instance], inspection: Inspection) -> None:
        """Compare the counts in the workers' answers with the events that have arrived."""
        if (collected := self._telemetry.collecting.sink_of(asked.key)) is None:
            return
        by_node = {each.node: each for each in instances}
        for node, answer in inspection.workers.items():
            if answer.own_count is not None:
                collected.compare(node, answer.own_count, self._sends(by_node.get(node)))

    def note_ended(self, asked: Asked, workers: Collection[str]) -> None:
        if (collected := self._telemetry.collecting.sink_of(asked.key)) is not None:
            collected.note_ended(workers)

    def outages(self, asked: Asked) -> list[Span]:
        """Return the latest periods in which this branch had no connection for events."""
        if (collected := self._telemetry.collecting.sink_of(asked.key)) is None:
            return []
        periods = [collected.last_outage] if collected.last_outage else []
        if collected.outage is not None:
            periods.append(Span(collected.outage.since, self._clock.wall(), Reason.NOT_RECORDED))
        return periods

    def _sends(self, instance: Instance | None) -> Sends:
        # Only the surveys know about watched workers, and another branch may have other options.
        if instance is None or instance.owner != self._peers.here or not self._starts_with_events:
            return Sends.UNKNOWN
        application = self._find_application(instance, self._records.app(instance.app))
        is_unknown = may_have_events_off(self._find.effective(instance), application)
        return Sends.UNKNOWN if is_unknown else Sends.FROM_START

    def added(self, asked: Asked, facts: Facts, deadline: float) -> Facts:
        """Return the facts with what is missing, after a short wait for events on their way."""
        if (collected := self._telemetry.collecting.sink_of(asked.key)) is None:
            return facts
        accounts = collected.ledger.reconciliation
        deadline = min(deadline, time.monotonic() + DOUBT_S + POLL_S)
        while time.monotonic() < deadline:
            now = self._clock.wall()
            if not accounts.has_overdue(0.0, now, since=now - DOUBT_S):
                break
            gevent.sleep(POLL_S)
        by_name = {
            asked.name_of(node): each if collected.is_up_to_date else replace(each, doubted=0)
            for node, each in accounts.shortfalls(self._clock.wall()).items()
        }
        workers = (replace(each, shortfall=by_name.get(each.instance)) for each in facts.workers)
        dropped = list(facts.dropped)
        if (gap := collected.last_outage) is not None and facts.age(gap.until) < LATELY_S:
            dropped.append(gap)
        return replace(
            facts,
            dropped=tuple(sorted(dropped)),
            workers=tuple(workers),
            outage=collected.outage if self._leaders.is_here(asked.broker) else None,
            unreadable_at=collected.unreadable_at,
        )
