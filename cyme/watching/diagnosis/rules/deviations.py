"""Rules: what is unusual about the tasks of a name?

Laws:

* a name is compared with its own baselines (``cyme.watching.ledger.baselines``), and a worker with
  the others of its queue. No rule has a fixed rate or run time;
* a batch is unusual too, so a deviation is no finding while its queue drains.
"""

from __future__ import annotations

from collections.abc import Sequence
from shlex import join
from typing import Any, Final

from cyme.base.text.words import duration, fine_duration, listed
from cyme.values import replace
from cyme.watching.diagnosis.rules.case import LASTING_S, Case
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts, RunsOnWorker
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.ledger.baselines import DAY_S, FACTOR, SAMPLES_MIN, Baseline
from cyme.watching.ledger.outcomes import FAILED
from cyme.watching.performance.run_times import FOR_A_FINDING, FOR_A_WORKER, RunTimes, is_slower

#: Without a backlog, longer runs or waits count after this many seconds, and from one second more.
#: The rates of a queue need over a minute to show that it drains.
LASTS_S: Final = 75.0
LONGER_S: Final = 1.0

#: A name floods a queue from this fraction of its tasks.
FLOOD_PART: Final = 0.75

#: A task loops if it has sent itself this often within this many seconds, with the same arguments.
#: One that works through pages has other arguments each time, and one that polls has a countdown.
LOOPS_MIN: Final = 300
LOOP_S: Final = 120.0

#: A periodic task is missing after two periods and this many seconds.
BEAT_MARGIN_S: Final = 30.0

#: Another name is missing only if it has come around the clock for a day, with no longer gap than
#: ``GAP_MAX_S``. Otherwise, the end of a batch or of a working day would be a finding.
GAP_MAX_S: Final = 3600.0
SILENT_MIN_S: Final = 600.0

_EXCEPTION_CHARS_MAX: Final = 100


def _about(name: NameFacts, cause: Cause, reason: str, *seen: str, **more: Any) -> Finding:
    finding = Finding(cause=cause, app=name.app, queue=name.queue, name=name.name, reason=reason)
    return replace(replace(finding, evidence=tuple(map(Evidence, seen))), **more)


def in_short(exception: str) -> str:
    return " ".join(exception.split())[:_EXCEPTION_CHARS_MAX] or "an unknown error"


# --- workers -------------------------------------------------------------------------------------


def worker_differs(_facts: Facts, name: NameFacts, _case: Case | None) -> Finding | None:
    """One worker is slow with tasks that the other workers of the queue run well."""
    for own in name.runs:
        # The latest runs decide, so that the finding ends soon after the fault.
        latest = own.runs_s[-SAMPLES_MIN:]
        if len(latest) < SAMPLES_MIN or min(latest) <= LONGER_S:
            continue  # as for most workers; the rest compares each with all others
        others = [each for each in name.runs if each is not own and each.queue == own.queue]
        theirs = [run_s for each in others for run_s in each.runs_s if run_s != FAILED]
        if len(theirs) < SAMPLES_MIN:
            continue
        usual_s = RunTimes.of(theirs).typical_s
        # A batch with larger inputs reaches the others too.
        lately_s = max(run_s for each in others for run_s in each.runs_s[-SAMPLES_MIN:])
        if is_slower(usual_s, min(latest), FOR_A_WORKER) and min(latest) > lately_s:
            own_s = RunTimes.of(latest).typical_s
            reason = f"{name.name} is much slower on {own.worker} than on the other workers."
            seen = f"it takes {fine_duration(own_s)} there, and {fine_duration(usual_s)}"
            return _differs(name, own, others, reason, seen)
    return None


def _differs(
    name: NameFacts, own: RunsOnWorker, others: Sequence[RunsOnWorker], reason: str, seen: str
) -> Finding:
    instances = (own.worker,) if own.app else ()
    return _about(
        name,
        Cause.WORKER_DIFFERS,
        reason,
        f"{seen} on {listed([each.worker for each in others])}",
        queue=own.queue,
        remedy=Remedy(RemedyAction.RESTART, app=own.app, instances=instances) if own.app else None,
        advice="If a restart does not help, compare its machine and its settings with theirs.",
        instances=instances,
    )


# --- run times and waiting times -----------------------------------------------------------------


def _is_longer(facts: Facts, times: Baseline) -> bool:
    """Return whether some times are several times the usual ones, and that is still so."""
    now_s = times.recent.typical
    is_current = facts.age(times.outlier_at) < LASTS_S + FACTOR * now_s
    return times.deviates and is_current and is_slower(times.usual.typical, now_s, FOR_A_FINDING)


def _lasts(times: Baseline, case: Case | None) -> bool:
    is_felt = times.recent.typical >= times.usual.typical + LONGER_S
    return is_felt and times.outlier_at - times.since >= LASTS_S and not (case and case.drains)


def _compared(times: Baseline) -> str:
    return f"{fine_duration(times.recent.typical)}, usually {fine_duration(times.usual.typical)}"


def slower(facts: Facts, name: NameFacts, case: Case | None) -> Finding | None:
    times = name.outcomes.run_s
    grows = case is not None and (case.is_overloaded or case.queue.is_growing)
    if not (_is_longer(facts, times) and (grows or _lasts(times, case))):
        return None
    # Not the stack of one task, which would have ended before somebody reads this.
    running = (each for each in facts.workers for task in each.active if task.name == name.name)
    return _about(
        name,
        Cause.TASK_SLOWER,
        f"{name.name} has become slower: it takes {_compared(times)}.",
        f"that began {duration(facts.age(times.since))} ago",
        remedy=next((each.remedy(RemedyAction.STACK) for each in running), None),
        advice="Look at what it waits for, such as a database or an API, and at the latest "
        "release. More workers would add to that load.",
    )


def waits_longer(facts: Facts, name: NameFacts, case: Case | None) -> Finding | None:
    times = name.outcomes.wait_s
    if case is None or not (_is_longer(facts, times) and _lasts(times, case) and case.waiting):
        return None
    return _about(
        name,
        Cause.WAITS_LONGER,
        f"{name.name} waits longer than it used to: {_compared(times)}.",
        evidence=case.evidence(f"that began {duration(facts.age(times.since))} ago"),
        remedy=case.one_more(case.consuming[0]) if case.consuming else None,
        advice="Tasks of a higher priority, or of another queue of its workers, may come first.",
    )


# --- arrivals ------------------------------------------------------------------------------------


def _fills(facts: Facts, name: NameFacts) -> bool:
    """Return whether most tasks that workers took last from a queue have one name."""
    received = (each.received for each in facts.names_in(name.queue))
    return name.received >= SAMPLES_MIN and name.received >= FLOOD_PART * sum(received)


def _takes_the_slots(case: Case, name: NameFacts) -> bool:
    """Return whether the tasks of one name take most of the time of a queue's workers.

    The most frequent name may be a quick one that only waits behind a slow one.
    """
    if shares := case.progress.shares:
        return shares.get(name.name) == max(shares.values())
    of_queue = case.facts.names_in(name.queue)
    return _slot_s(case, name) > sum(_slot_s(case, each) for each in of_queue if each is not name)


def _slot_s(case: Case, name: NameFacts) -> float:
    """Return the seconds that the latest tasks of a name have spent in slots."""
    times = name.outcomes.run_s
    running = (task for each in case.consuming for task in each.active if task.name == name.name)
    typical_s = (times.recent if times.deviates else times.usual).typical
    return name.received * typical_s + sum(case.facts.age(task.began_at) for task in running)


def loops(facts: Facts, name: NameFacts, case: Case | None) -> Finding | None:
    """A task sends itself again and again, or multiplies faster than its queue drains."""
    grows = case and case.is_overloaded and _fills(facts, name) and name.self_sent >= name.received
    repeats = name.repeated >= LOOPS_MIN and facts.age(name.outcomes.arrived_at) < LASTING_S
    if not (grows or repeats):
        return None
    how = f", and {name.queue} keeps growing" if grows else " in a loop, with the same arguments"
    limit = Remedy(RemedyAction.LIMIT_RATE, name.app, name=name.name, size=1)
    return _about(
        name,
        Cause.TASK_LOOPS,
        f"{name.name} sends itself{how}.",
        f"that happened {name.self_sent} times in {duration(LOOP_S)}",
        remedy=limit if name.app and facts.kind.has_limits else None,
        advice="A limit halts the loop. Correct the task, or the signal handler that sends it. "
        f"Then remove the waiting tasks{_with_cancel(facts, name)}, and delete the limit.",
        is_certain=bool(grows),
    )


def _with_cancel(facts: Facts, name: NameFacts) -> str:
    line = join(["cyme", "cancel", "-a", name.app, "--name", name.name])
    reads_queues = facts.kind.shows_messages or facts.kind.lends_messages
    return f" with '{line}'" if name.app and reads_queues else ""


def floods(facts: Facts, name: NameFacts, case: Case | None) -> Finding | None:
    """Unusually many tasks of one name fill a queue, and those of other names wait behind them."""
    if case is None or not case.waiting or not case.consuming or case.is_taking_batch:
        return None
    earlier_queue = case.progress.moved_from.get(name.name)
    fills = _fills(facts, name)
    if not (earlier_queue or fills):
        return None  # as for most names; the rest compares each with all others
    others = [each for each in facts.names_in(name.queue) if each is not name]
    stats = name.outcomes
    usual = [each for each in others if each.outcomes.arrivals >= SAMPLES_MIN]
    is_new = facts.age(stats.first_at) <= (case.queue.oldest_s or 0.0) + LASTS_S
    if not (
        usual and _takes_the_slots(case, name) and (is_new or earlier_queue or stats.pace.deviates)
    ):
        return None
    is_long = case.delays_others_long(name.name)
    # A batch ends by itself, and a changed route does not. So a smaller backlog is enough.
    is_rerouted = (
        earlier_queue and case.progress.pile and case.waited_s >= LASTING_S and not case.may_grow
    )
    if not (is_rerouted or (fills and (case.is_overloaded or is_long))):
        return None
    half = max(1, case.slots // 2)
    limit = Remedy(RemedyAction.LIMIT_AT_ONCE, name.app, name=name.name, size=half)
    return _about(
        name,
        Cause.TASK_FLOODS,
        f"{name.name} floods {name.queue}, and other tasks wait behind it.",
        evidence=case.evidence(
            *([f"it used to arrive in {earlier_queue}: check its route"] if earlier_queue else []),
            *case.largest_share,
            f"it is {name.received} of the tasks that workers took last",
            f"the queue also has {listed([each.name for each in usual])}",
        ),
        remedy=limit if name.app and facts.kind.has_limits else None,
        advice="A limit lets the other tasks pass. If the tasks are a mistake, stop their sender, "
        f"and remove them{_with_cancel(facts, name)}.",
        may_pass=case.may_be_batch and not is_rerouted,
    )


def stopped(facts: Facts, name: NameFacts, case: Case | None) -> Finding | None:
    """Tasks that should keep coming have stopped, and do not wait anywhere."""
    stats = name.outcomes
    period_s = name.beat_period_s
    silent_s = facts.age(max(stats.arrived_at, facts.missed_at))
    if case is None or case.waiting or name.is_limited or stats.arrivals < SAMPLES_MIN // 2:
        return None
    absence = f"No {name.name} has arrived for {duration(facts.age(stats.arrived_at))}"
    if period_s is not None and silent_s > 2 * period_s + BEAT_MARGIN_S:
        return _about(
            name,
            Cause.TASKS_STOPPED,
            f"{absence}: the application's beat has stopped or hangs.",
            f"its beat_schedule sends the task at least every {duration(period_s)}",
            remedy=Remedy(RemedyAction.TAKE_OVER, app=name.app),
            advice="Stop that beat first, and Cyme sends its entries. Or restart the beat.",
        )
    is_constant = stats.arrived_at - stats.first_at >= DAY_S and stats.longest_gap_s <= GAP_MAX_S
    is_silent = max(SILENT_MIN_S, FACTOR * stats.longest_gap_s) < silent_s < DAY_S
    if not (is_constant and is_silent and name.name in facts.known_tasks):
        return None
    return _about(
        name,
        Cause.TASKS_STOPPED,
        f"{absence}, although it usually comes around the clock.",
        f"the longest gap before was {duration(stats.longest_gap_s)}",
        advice="Check the program that sends it, and that program's connection to the broker.",
    )
