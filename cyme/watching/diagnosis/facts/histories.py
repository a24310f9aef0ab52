"""Reads the events and logs of the instances whose past may explain a stuck queue."""

from __future__ import annotations

from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.controller.events import Events
from cyme.controller.use_cases import Context, UseCases
from cyme.values import replace
from cyme.watching.diagnosis.facts.cluster import FAILED
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules import seen
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    WorkerFacts,
)
from cyme.watching.ledger.outcomes import Outcomes
from cyme.watching.logs.use_cases import Logs

#: Limits for worker histories: the number of workers, how many seconds to look back, the number of
#: log lines to read, and the timeout of each call in seconds.
HISTORIES_MAX: Final = 10
HISTORY_SINCE_S: Final = 900.0
LOG_LINES_MAX: Final = 400
HISTORY_S: Final = 0.8


class HistoryFactFinder(UseCases):
    def __init__(self, context: Context, events: Events, logs: Logs) -> None:
        super().__init__(context)
        self._events = events
        self._logs = logs

    def workers(
        self, asked: Asked, facts: Facts, outcomes: Outcomes, *, timeout_s: float
    ) -> list[WorkerFacts]:
        """Return the workers of the facts, the doubtful ones with their recent history."""
        losing = map(seen.instance_of, outcomes.lost_since(facts.now - LATELY_S))
        doubtful = _doubtful(asked, facts).union(losing)
        by_name = {each.instance: each for each in facts.workers}
        chosen = [name for name in by_name if name in doubtful][:HISTORIES_MAX]
        with_history = for_all(
            chosen, lambda name: self._with_history(by_name[name]), timeout_s=timeout_s
        )
        return [with_history.get(each.instance, each) for each in facts.workers]

    def _with_history(self, worker: WorkerFacts) -> WorkerFacts:
        record = self._records.instance(worker.instance)
        if record is None:
            return worker
        since = self._clock.wall() - HISTORY_SINCE_S
        events = self._owners.ask(
            record, self._events.history_here, instance=record.name, timeout_s=HISTORY_S
        )
        failures = [each for each in events if each.kind in FAILED and each.at > since]
        piece = self._owners.ask(
            record,
            self._logs.log_here,
            name=record.name,
            lines=LOG_LINES_MAX,
            since=since,
            timeout_s=HISTORY_S,
        )
        log = piece.text.decode(errors="replace")
        return replace(
            worker,
            failures=len(failures),
            failure=failures[-1].reason if failures else "",
            timeouts=seen.timeouts_in(log),
            losses=seen.losses_in(log),
            late_starts=seen.late_starts_in(log),
            refused=seen.refused_in(log),
        )


def _doubtful(asked: Asked, facts: Facts) -> frozenset[str]:
    """Return the instances whose history may explain why a queue is stuck."""
    had_trouble = {each.instance for each in (*facts.tasks, *facts.lost)}
    may_time_out = asked.broker.kind.has_consumer_timeout
    filled = {each.name for each in facts.queues if each.depth and may_time_out}
    doubtful = set()
    for worker in facts.workers:
        may_have_timed_out = worker.runs and not worker.queues.isdisjoint(filled)
        starts_nothing = worker.reserved and not worker.active
        if worker.instance in had_trouble or may_have_timed_out or starts_nothing:
            doubtful.add(worker.instance)
    return frozenset(doubtful)
