"""Rule: does a worker die again and again, although something starts it each time?"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from cyme.base.text.words import duration, listed
from cyme.watching.diagnosis.rules.findings import ASK_AGAIN, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt

#: So many deaths in a row are a pattern. A deploy that kills its workers causes one.
DEATHS_MIN: Final = 3

#: The pattern has ended after this many of its longest intervals, and at least this many seconds.
#: Kubernetes doubles its pause before each start.
CALM_FACTOR: Final = 2.5
CALM_S_MIN: Final = 60.0


def keeps_dying(worker: WorkerFacts) -> bool:
    latest = worker.deaths_s[:DEATHS_MIN]
    if len(latest) < DEATHS_MIN:
        return False
    longest_s = max(earlier - later for later, earlier in pairwise(latest))
    return latest[0] < max(CALM_S_MIN, CALM_FACTOR * longest_s)


def may_keep_dying(worker: WorkerFacts) -> bool:
    """Return whether its last process died young, and the next one has not proved itself yet."""
    if len(worker.deaths_s) < DEATHS_MIN - 1:
        return False
    last_s, earlier_s, *_ = worker.deaths_s
    return earlier_s - last_s < CALM_S_MIN and last_s < max(
        CALM_S_MIN, CALM_FACTOR * (earlier_s - last_s)
    )


def has_just_died(worker: WorkerFacts) -> bool:
    return any(each < CALM_S_MIN for each in worker.deaths_s)


def possible_restarts(facts: Facts) -> Iterator[Doubt]:
    """Yield a doubt for each worker that has died twice, which is no pattern yet."""
    for each in facts.concerned:
        if may_keep_dying(each) and not keeps_dying(each):
            last, earlier = map(duration, each.deaths_s[:2])
            yield Doubt(
                f"whether {each.instance} keeps restarting (it was killed or has crashed {earlier} "
                f"and {last} ago; {ASK_AGAIN})"
            )


def restarting(facts: Facts) -> Iterator[Finding]:
    return map(_restarts, filter(keeps_dying, facts.concerned))


def _restarts(worker: WorkerFacts) -> Finding:
    count = len(worker.deaths_s)
    (last_s, *_, first_s) = worker.deaths_s
    every = duration((first_s - last_s) / (count - 1))
    evidence = [Evidence("it last ended without a shutdown", last_s)]
    if worker.earlier:
        evidence.append(
            Evidence(f"earlier workers of its queues: {listed(sorted(worker.earlier))}")
        )
    return Finding(
        cause=Cause.WORKER_RESTARTS,
        app=worker.app,
        queue=min(worker.queues, default=""),
        reason=f"{worker.instance} keeps restarting: it was killed or has crashed {count} times in "
        f"a row, about every {every}.",
        evidence=tuple(evidence),
        remedy=worker.remedy(RemedyAction.LOGS),
        advice="The usual causes are a memory limit and a failing liveness probe.",
        instances=(worker.instance,),
    )
