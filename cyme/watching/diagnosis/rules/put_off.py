"""Rules: are the tasks of a name put off, although earlier ones were not?

A task that waits for its retry is in no backlog, so its queue looks healthy.

A name is compared with its own tasks that have succeeded, and counts only while none ends.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.watching.diagnosis.rules.case import STANDSTILL_S
from cyme.watching.diagnosis.rules.findings import (
    ASK_AGAIN,
    TASKS_MAX,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts, PutOff
from cyme.watching.diagnosis.rules.progress import STOPPED_AFTER_S
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt, Fallback
from cyme.watching.ledger.baselines import SAMPLES_MIN
from cyme.worker_protocol.workflows import UNLOCK_TASK

#: Fewer tasks are no pattern.
TASKS_MIN: Final = SAMPLES_MIN


def _standing(facts: Facts) -> Iterator[tuple[NameFacts, PutOff, float]]:
    """Yield the names whose open tasks retry, with the seconds since one of theirs has ended."""
    for name in facts.each_name():
        if name.name in facts.put_off and (idle_s := facts.idle_s(name.name)) >= STANDSTILL_S:
            yield name, facts.put_off[name.name], idle_s


def _circles(tasks: PutOff, idle_s: float) -> bool:
    return len(tasks.circling) >= TASKS_MIN and idle_s >= STOPPED_AFTER_S


def circling(facts: Facts) -> Iterator[Finding | Fallback]:
    """Yield a finding for each name whose tasks are retried far more often than any that ended."""
    for name, tasks, idle_s in _standing(facts):
        if _circles(tasks, idle_s):
            finding = Finding(
                cause=Cause.NO_PROGRESS,
                app=name.app,
                queue=name.queue,
                name=name.name,
                reason=f"{counted(len(tasks.circling), 'task')} of {name.name} keep retrying, and "
                f"none has ended for {duration(idle_s)}.",
                evidence=(Evidence("earlier ones succeeded after less than half as many retries"),),
                remedy=Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=tasks.circling[0]),
                advice="Check what these tasks wait for, such as a lock that nobody releases.",
                tasks=tasks.circling[:TASKS_MAX],
            )
            if name.name == UNLOCK_TASK:
                yield Fallback(finding, lambda it: it.cause is Cause.WORKFLOW_STALLED)
            else:
                yield finding


def retrying(facts: Facts) -> Iterator[Doubt]:
    """Yield a doubt for each name whose tasks retry unusually often, or have only ever retried."""
    # New code may poll on purpose, and its deploy judges that by itself.
    deployed = {each.app for each in facts.queues if each.release}
    for name, tasks, idle_s in _standing(facts):
        # A chord polls for as long as its tasks run, and has rules of its own.
        if _circles(tasks, idle_s) or name.app in deployed or name.name == UNLOCK_TASK:
            continue
        if len(tasks.retrying) >= TASKS_MIN:
            yield Doubt(
                f"whether {name.name} still succeeds ({len(tasks.retrying)} tasks retry more often "
                f"than earlier ones, and none has ended for {duration(idle_s)}; {ASK_AGAIN})"
            )
        elif len(tasks.polling) >= TASKS_MIN and not name.outcomes.succeeded:
            yield Doubt(
                f"whether {name.name} ever succeeds ({len(tasks.polling)} tasks keep retrying, and "
                "none is known to have succeeded)"
            )
