"""Rules: which evidence is missing, because workers are silent or their events were dropped?

Laws:

* a diagnosis names each recent period with a drop;
* a finding that follows from missing events or from a rate is not given while the rules look back
  on dropped events. If it was open before, it stays open;
* missing rows of the history cost no finding, because the rules read the ledger.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.features.diagnosis.rules.case import cases_of, names
from cyme.features.diagnosis.rules.consuming import strangers
from cyme.features.diagnosis.rules.findings import SHOWN_MAX, Cause, Finding
from cyme.features.diagnosis.rules.holding import LONGER_THAN_ALL
from cyme.features.diagnosis.rules.inputs import UNREPORTED, Facts, WorkerFacts
from cyme.features.diagnosis.rules.rule import Doubt, Note, RuledOut, Statement
from cyme.features.diagnosis.rules.slots import UNKNOWN_S
from cyme.text.words import listed

#: The rules for rates and standstills look back for at most this many seconds.
BLIND_S: Final = 90.0

#: The causes that dropped events can feign.
_FEIGNED: Final = frozenset({
    Cause.CONSUMER_STALLED, Cause.SLOTS_UNUSED, Cause.SLOTS_BUSY, Cause.WORKER_DIFFERS,
    Cause.TASK_FLOODS, Cause.NO_PROGRESS, Cause.FALLING_BEHIND, Cause.QUEUE_SHARED,
    Cause.WORKFLOW_STALLED, Cause.TASKS_STOPPED,
})  # fmt: skip


def silences(facts: Facts) -> Iterator[Doubt]:
    """Yield what is not known because workers do not answer."""
    cases = cases_of(facts)
    concerned = {each.instance for case in cases for each in case.workers} | {*facts.instances}
    if mute := [it for it in facts.workers if it.instance in concerned and _is_mute(facts, it)]:
        yield Doubt(f"the state of {listed(names(mute))} (no answer in time)")
    unserved = [each for each in cases if each.queue.app == facts.watched_app and not each.running]
    if not facts.watched_app or not unserved:
        return
    queues = listed([each.queue.name for each in unserved])
    if unknown := strangers(facts):
        yield Doubt(
            f"whether {listed(names(unknown))} will take the tasks of {queues} (no answer yet)"
        )
    elif not any(each.is_watched for each in facts.workers):
        yield Doubt(f"whether any worker consumes from {queues} (none has answered)")
    elif waiting := [it.queue.name for it in unserved if it.workers and it.queue.depth]:
        yield Doubt(
            f"whether a worker will take the tasks of {listed(waiting)} (its last one has ended)"
        )


def _is_mute(facts: Facts, worker: WorkerFacts) -> bool:
    if worker.answer is not None or not worker.runs:
        return False
    if worker.is_silent:
        # Only the length of its silence tells a busy solo worker from one that is blocked.
        limit_s = max(UNKNOWN_S, LONGER_THAN_ALL * max(facts.longest_s.values(), default=0.0))
        return any(
            it.name == UNREPORTED and facts.age(it.began_at) > limit_s for it in worker.active
        )
    if worker.is_heard and not worker.is_asked:  # as in a large fleet; its events are the evidence
        return False
    return worker.is_watched  # a supervisor polls its own worker, and reports it as unresponsive


# --- dropped events ------------------------------------------------------------------------------


def dropped_events(facts: Facts) -> Iterator[Doubt | Note]:
    if _is_blind(facts):
        yield Doubt("whether tasks end as usual (task events were dropped a moment ago)")
    for each in facts.dropped[-1:]:
        what = "task events" if each.lacks_events else "rows of the task history"
        yield Note(f"Cyme dropped {what} {each.period}")


def dropped_periods(facts: Facts) -> Iterator[str]:
    """Yield what is not known. Unlike a note, this is also shown beside a finding."""
    for each in facts.dropped[-SHOWN_MAX:]:
        yield f"some tasks {each.period} ({each.detail})"


def _is_blind(facts: Facts) -> bool:
    return facts.age(facts.dropped_at) < BLIND_S


def rests_on_gap(facts: Facts, statement: Statement) -> bool:
    if isinstance(statement, Finding):
        return statement.cause in _FEIGNED and _is_blind(facts)
    return isinstance(statement, RuledOut) and _is_blind(facts)
