"""Rule: which workers give no evidence, so that Cyme cannot tell whether all is well?"""

from __future__ import annotations

from collections.abc import Iterator

from cyme.features.diagnosis.rules.case import cases_of, names
from cyme.features.diagnosis.rules.consuming import strangers
from cyme.features.diagnosis.rules.holding import LONGER_THAN_ALL
from cyme.features.diagnosis.rules.inputs import UNREPORTED, Facts, WorkerFacts
from cyme.features.diagnosis.rules.rule import Doubt
from cyme.features.diagnosis.rules.slots import UNKNOWN_S
from cyme.text.words import listed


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
