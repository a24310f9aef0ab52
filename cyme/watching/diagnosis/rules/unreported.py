"""Rules: do watched workers take messages, and never report what became of them?

A plain worker sends no event for a message that it cannot read, nor for a task whose result it
cannot store. So its queue is empty, and nothing fails.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from cyme.base.text.words import counted, duration, fine_duration, listed
from cyme.models.running_workers import Deliveries
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.case import (
    LASTING_S,
    MINUTE_S,
    STANDSTILL_S,
    Case,
    CheckResult,
    cases_of,
    names,
)
from cyme.watching.diagnosis.rules.consuming import SETTLED_S
from cyme.watching.diagnosis.rules.findings import (
    LATELY_S,
    SHOWN_MAX,
    TASKS_MAX,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts, TroubledTask, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt, Fallback, Note, Question
from cyme.watching.ledger.baselines import FACTOR
from cyme.watching.ledger.outcomes import CASUALTIES_MAX

#: So many surveys must find messages vanished. One may fall between a delivery and its event.
SURVEYS_MIN: Final = 2

#: At most so many of the latest surveys show whether deliveries are still unreported.
SURVEYS_MAX: Final = 20

#: A name has come steadily after so many tasks.
STEADY_MIN: Final = 10

#: So many tasks in a row without an outcome are a pattern.
TASKS_MIN: Final = 5

#: Two rates are alike if one is less than this many times the other.
ALIKE: Final = 5.0

_ADVICE: Final = (
    "A worker drops a message that it cannot read, and only logs that (ContentDisallowed, "
    "DecodeError). Compare the sender's task_serializer with accept_content. If the log shows "
    "nothing, another program consumes from the queue."
)


def messages_dropped(case: Case) -> CheckResult:
    return messages_vanish(case) or tasks_dropped(case) or deliveries_unreported(case)


def messages_vanish(case: Case) -> CheckResult:
    """Messages arrive in a queue and leave it, while its workers are idle."""
    workers = case.consuming
    name = case.queue.name
    if (
        not any(map(_drops_silently, workers))
        or case.queue.depth
        or any(it.tasks for it in workers)
    ):
        return None
    surveys = min((each.vanished.get(name, ()) for each in workers), key=len)
    ages = [case.facts.age(each) for each in surveys if case.facts.age(each) < LATELY_S]
    if len(ages) < SURVEYS_MIN or case.ended_s < max(ages):
        return None
    # The broker shows that a message has passed through one of these queues, but not which.
    alike = {it for each in case.facts.workers for it in each.vanished if each.vanished[it]}
    if name != min(alike & {each.name for each in case.facts.queues}):
        return None
    suspects = [each for each in case.facts.workers if not alike.isdisjoint(each.queues)]
    return Finding(
        cause=Cause.MESSAGE_REFUSED,
        reason=f"Messages arrive in {' or '.join(sorted(alike))} and are taken, but no worker "
        "runs them.",
        evidence=(
            Evidence(f"{len(ages)} looks at the broker have found messages gone", min(ages)),
            Evidence(f"no task has reached {listed(names(suspects))} meanwhile"),
        ),
        remedy=Remedy(RemedyAction.LOGS, app=case.queue.app, instances=names(suspects)),
        advice=_ADVICE,
        instances=names(suspects),
        is_certain=False,
    )


def tasks_dropped(case: Case) -> CheckResult:
    """Tasks are sent and leave their queue, and no worker reports them. Others may run."""
    workers = case.consuming
    queue = case.queue
    tasks = _gone(case)
    if len(tasks) < TASKS_MIN or tasks[-1].at_s - tasks[0].at_s < LASTING_S:
        return None
    return Finding(
        cause=Cause.MESSAGE_REFUSED,
        reason=f"Tasks of {listed(sorted({each.name for each in tasks}))} are sent to {queue.name} "
        "and are taken, but no worker runs them.",
        evidence=(
            Evidence(f"no worker has reported {counted(len(tasks), 'task')}", tasks[0].at_s),
            Evidence(f"{queue.name} is empty"),
        ),
        remedy=Remedy(RemedyAction.LOGS, app=queue.app, instances=names(workers)),
        advice=_ADVICE,
        instances=names(workers),
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )


def _gone(case: Case) -> list[TroubledTask]:
    """Return the sent tasks that are neither in a queue nor at its workers, if one is recent."""
    workers = case.consuming
    queue = case.queue
    report = all(_drops_silently(each) and each.is_heard and each.answer for each in workers)
    if not (workers and report) or queue.depth != 0 or (queue.consumers or 0) > len(workers):
        return []
    # A purge removes waiting tasks without an event, and a new worker sends none at first.
    within_s = min(case.progress.empty_s, *(each.state_s - SETTLED_S for each in workers))
    tasks = [each for each in case.progress.unreported if each.at_s < within_s]
    return tasks if tasks and tasks[0].at_s < MINUTE_S else []


def deliveries_unreported(case: Case) -> CheckResult:
    """A name has stopped arriving, and since then the broker delivers more than workers report."""
    facts = case.facts
    workers = names(case.consuming)
    absent = _absent(case)
    for name in absent:
        if surplus := _surplus_since(case, name, sum(map(_rate, absent))):
            more = f"{facts.kind.name} has delivered {surplus} messages that no worker has reported"
            return Finding(
                cause=Cause.MESSAGE_REFUSED,
                name=name.name,
                reason=f"The workers of {case.queue.name} drop the messages of {name.name}.",
                evidence=(Evidence(_absence(facts, name)), Evidence(f"since then, {more}")),
                remedy=Remedy(RemedyAction.LOGS, app=case.queue.app, instances=workers),
                advice=_ADVICE,
                instances=workers,
                is_certain=False,
            )
    return None


def _surplus_since(case: Case, name: NameFacts, absent_rate: float) -> int:
    """Return how many unreported deliveries have taken the place of a name's tasks; 0 if none.

    The broker counts for its whole server, which other applications may use. So the surplus must
    begin when the name stops, still grow, and be about as large as the missing tasks.
    """
    facts = case.facts
    stopped_at = name.outcomes.arrived_at
    counts = max((each.deliveries for each in case.consuming), key=len)
    earlier = [each for each in counts if facts.missed_at < each.at <= stopped_at]
    later = [each for each in counts if each.at > stopped_at]
    if min(len(earlier), len(later)) < SURVEYS_MIN:
        return 0
    middle = later[max((len(later) - 1) // 2, len(later) - SURVEYS_MAX)]
    least = max(_rate(name) / ALIKE, ALIKE * _surplus_rate(*earlier[-2:]))
    rates = _surplus_rate(earlier[-1], middle), _surplus_rate(middle, later[-1])
    surplus = later[-1].surplus - earlier[-1].surplus
    if surplus < TASKS_MIN or not all(least < each < ALIKE * absent_rate for each in rates):
        return 0
    # A new worker sends no task events at first.
    running = (each for each in facts.workers if each.runs)
    is_heard = all(it.is_heard and it.state_s - SETTLED_S > facts.age(middle.at) for it in running)
    return surplus if is_heard else 0


def _surplus_rate(earlier: Deliveries, later: Deliveries) -> float:
    return (later.surplus - earlier.surplus) / max(1.0, later.at - earlier.at)


def _rate(name: NameFacts) -> float:
    return name.outcomes.arrivals / (name.outcomes.arrived_at - name.outcomes.first_at)


def _absent(case: Case) -> list[NameFacts]:
    """Return the names that came steadily and have stopped, where workers could drop them."""
    if case.queue.depth != 0 or not hides_drops(case):
        return []
    return [
        each
        for each in case.facts.names_in(case.queue.name)
        if (stats := each.outcomes).arrivals >= STEADY_MIN
        and stats.arrived_at - stats.first_at >= LASTING_S
        and case.facts.age(stats.arrived_at) > max(STANDSTILL_S, FACTOR * stats.longest_gap_s)
    ]


def _absence(facts: Facts, name: NameFacts) -> str:
    stats = name.outcomes
    return (
        f"no {name.name} has arrived for {duration(facts.age(stats.arrived_at))}, after gaps of at "
        f"most {fine_duration(stats.longest_gap_s)}"
    )


def unexplained_absences(facts: Facts) -> Iterator[Question]:
    """Yield a question for each name that may be dropped. Its sender may also have finished."""
    for case in cases_of(facts):
        lately = [it for it in _absent(case) if facts.age(it.outcomes.arrived_at) < LATELY_S]
        for name in lately[:SHOWN_MAX]:
            yield Question(
                f"whether {name.name} is still sent ({_absence(facts, name)}; the log of "
                f"{listed(names(case.consuming))} shows dropped messages)"
            )


def _drops_silently(worker: WorkerFacts) -> bool:
    return "refused-messages" not in worker.model.additions


def hides_drops(case: Case) -> bool:
    """Return whether a worker could drop the messages of a queue, and leave no sign of it."""
    name = case.queue.name
    plain = filter(_drops_silently, case.consuming)
    is_followed = all(name in each.unvisited and not each.vanished.get(name) for each in plain)
    return not (is_followed or case.progress.is_announced)


def outcomes_missing(case: Case) -> CheckResult:
    """Tasks that used to succeed start and leave their worker, and no event reports their end."""
    facts = case.facts
    # With the settings, Cyme checks the result backend itself.
    nodes = {name for it in case.consuming if not it.has_known_settings for name in it.names}
    tasks = [
        task
        for name in facts.silent_names
        if name.name in facts.longest_s
        for task in _ended_silently(facts, name)
        if task.worker in nodes
        and task.queue in {"", case.queue.name}
        and facts.age(task.heard_at) < case.ended_s
    ]
    if len(tasks) < TASKS_MIN:
        return None
    workers = names(case.consuming)
    return Finding(
        cause=Cause.NO_PROGRESS,
        reason=f"Tasks of {case.queue.name} start, but none succeeds or fails: the workers "
        "cannot store their results.",
        evidence=case.evidence(
            f"{counted(len(tasks), 'task')} started, and left {listed(workers)} without an outcome"
        ),
        remedy=Remedy(RemedyAction.LOGS, app=case.queue.app, instances=workers),
        advice="Check the result backend. A task that raises Ignore reports no outcome either.",
        instances=workers,
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )


def unreceived_tasks(facts: Facts) -> Iterator[Doubt]:
    """Yield the gaps that are no finding, because only a few tasks are gone."""
    for case in cases_of(facts):
        if (gone := _gone(case)) and not tasks_dropped(case):
            yield Doubt(
                f"what became of {counted(len(gone), 'task')} of {case.queue.name} (no worker has "
                f"reported {gone[0].uuid}, and the queue is empty)"
            )


def silent_ends(facts: Facts) -> Iterator[Fallback]:
    """Running workers have ended many tasks of one name, and have sent no event for that."""
    for name in facts.silent_names:
        if len(tasks := _ended_silently(facts, name)) < TASKS_MIN:
            continue
        more = " or more" if len(tasks) >= CASUALTIES_MAX else ""
        finding = Finding(
            cause=Cause.OUTCOMES_UNKNOWN,
            app=name.app,
            queue=name.queue,
            name=name.name,
            reason=f"Cyme cannot tell how tasks of {name.name} end: "
            f"{counted(len(tasks), 'task')}{more} ended without an event.",
            evidence=(
                Evidence(
                    f"the last is {tasks[0].uuid}, which {tasks[0].worker} started and no longer "
                    "has",
                    facts.age(tasks[0].at),
                ),
            ),
            remedy=Remedy(RemedyAction.UNKNOWN_TASKS, app=name.app, name=name.name),
            advice="The worker's log shows the cause: a hard time limit under gevent or eventlet, "
            "or a result that it cannot store. If the task raises Ignore on purpose, attach the "
            "worker or mute this finding.",
            tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        )
        yield Fallback(finding, partial(_names_any_of, finding.tasks))


def unheard_ends(facts: Facts) -> Iterator[Note]:
    """Tasks have ended while Cyme did not hear their workers. Some may have died with those."""
    if facts.unheard:
        names = listed(sorted({each.name or "an unknown name" for each in facts.unheard}))
        yield Note(
            f"Cyme cannot tell how {counted(len(facts.unheard), 'task')} of {names} ended, because "
            "it has missed events (see 'cyme get tasks --state UNKNOWN')",
            is_unknown=True,
        )


def _names_any_of(uuids: Collection[str], finding: Finding) -> bool:
    return not set(uuids).isdisjoint(finding.tasks)


def _ended_silently(facts: Facts, name: NameFacts) -> list[SeenTask]:
    """Return the recent tasks of a name that have ended without an event, the newest first."""
    tasks = reversed(name.outcomes.silent_ends.values())
    return [each for each in tasks if facts.age(each.at) < LATELY_S]
