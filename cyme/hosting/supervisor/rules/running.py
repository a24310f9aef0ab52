"""Decides what to do about a worker that runs and should run.

The rules compare the worker with the desired state, and correct it by remote control where they
can. They judge its silence by the activity of its process. ``decide`` has the laws.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import dropwhile
from math import inf

from cyme.hosting.supervisor.rules.restart_policy import after_failure, is_asked, why_restart
from cyme.hosting.supervisor.rules.state import (
    CLEAN,
    AddConsumer,
    Autoscale,
    CancelConsumer,
    Command,
    Decision,
    DesiredState,
    Memory,
    PendingEvent,
    Signal,
    Situation,
    Stop,
    Timeouts,
)
from cyme.hosting.supervisor.rules.stopping import begin_stop, holds_successor_up, stop_of_silent
from cyme.models.status import IN_TURN, WITHOUT_BROKER, InstanceState
from cyme.models.workers import Report
from cyme.values import replace

#: A worker is shown as ``unresponsive`` after this many missed polls in a row. Fewer do not count
#: as silence, however long ago the first was.
MISSED_SHOWN = 3

#: After ``unresponsive_after_s`` times this factor, a silent worker counts as hung even if it uses
#: processor time.
LONG_SILENCE_FACTOR = 5.0

#: Less processor time than this, during the whole silence, is none.
FROZEN_CPU_S = 0.02

#: The next start may take this many times as long as the last, because others may start beside it.
START_FACTOR = 2.0

#: The extended limit is at most this many times ``start_timeout_s``, because a start may hang.
START_FACTOR_MAX = 10.0

#: A starting worker needs up to about this many round trips to its broker for each queue.
ROUND_TRIPS_PER_QUEUE = 15

#: This many failures in a row raise an alert; a single one may be chance.
TROUBLE_FAILURES_MIN = 2

#: The reasons shown for a running worker.
ANSWERS = "it answers"
WORKS = "its worker is running a task and answers when that ends"

#: The reason shown while a worker has time to reconnect after a broker outage.
COMES_BACK = "its broker is back, and the worker has not reconnected yet"

#: The reason shown for a silent worker that may be unable to connect.
KEPT_OUT = "its process is alive, but its broker refuses new connections"

#: The reason shown when one greenlet has blocked the others for long.
HELD_UP = "one of its tasks blocks all the others"


def alive(case: Situation, memory: Memory) -> Decision:
    """Return what to do about an instance that should run and has a living process."""
    why = why_restart(case.desired, memory)
    if why is None or (case.observed.waits_for_code and not is_asked(case.desired, memory)):
        return _supervised(case, memory)
    if _lacks_successor(case, memory):
        return _supervised(case, memory)
    if not case.observed.waits_for or is_asked(case.desired, memory):
        cleared = replace(memory, restarts_seen=case.desired.restarts_asked, record=CLEAN)
        return begin_stop(case, cleared, why)
    decision = _supervised(case, memory)
    if decision.memory.state is not InstanceState.RUNNING:
        return decision
    changed = why.removesuffix("; restarting it")
    reason = f"{changed}; it restarts when {case.observed.waits_for} {IN_TURN}"
    return replace(decision, memory=replace(decision.memory, reason=reason))


def _lacks_successor(case: Situation, memory: Memory) -> bool:
    """Return whether a worker may be doing its work, and no other one could start in its place."""
    may_work = memory.state in (InstanceState.RUNNING, InstanceState.UNKNOWN)
    return may_work and (bool(case.observed.obstacle) or case.observed.broker_up is not True)


def _supervised(case: Situation, memory: Memory) -> Decision:
    """Decide about a worker that keeps running."""
    if case.observed.broker_up is not True:
        return Decision(without_broker(case, memory))
    if case.observed.report is not None:
        answering = answered(case, memory, case.observed.report)
        mended = _mend(case, answering.memory)
        return replace(mended, events=(*answering.events, *mended.events))
    may_be_kept_out = case.observed.broker_is_full and not case.observed.is_paused
    if memory.state is InstanceState.STARTING:
        since = case.now if may_be_kept_out else memory.since
        return _not_answered_yet(case, replace(memory, since=since))
    if case.observed.asked_at is not None:
        if may_be_kept_out:
            return Decision(_kept_out(case, memory))
        return _silent(case, memory, case.observed.asked_at)
    return _mend(case, memory)


def _kept_out(case: Situation, memory: Memory) -> Memory:
    """Forget the missed polls of a worker, whose successor could not connect either."""
    since = memory.since if memory.state is InstanceState.UNKNOWN else case.now
    return memory.in_state(
        InstanceState.UNKNOWN, since, KEPT_OUT, silent_since=None, missed=0, queues=None
    )


def without_broker(case: Situation, memory: Memory) -> Memory:
    """Return the memory while the broker is unavailable; missed polls are forgotten."""
    forgiven = replace(memory, silent_since=None, missed=0, queues=None)
    if memory.state is InstanceState.STARTING:
        return replace(forgiven, since=case.now)
    if case.observed.broker_up is None or memory.state is InstanceState.UNKNOWN:
        return forgiven
    why = f": {case.observed.broker_fault}" if case.observed.broker_fault else ""
    return forgiven.in_state(InstanceState.UNKNOWN, case.now, WITHOUT_BROKER + why)


def answered(case: Situation, memory: Memory, report: Report) -> Decision:
    """Update the memory from an answer, without any actions."""
    was = memory.state
    answering = replace(
        memory,
        reason="; ".join(refusals(case.desired, memory)) or ANSWERS,
        answered_since=case.now if memory.answered_since is None else memory.answered_since,
        is_replacing=False,
        silent_since=None,
        missed=0,
        queues=report.queues,
        order=report.order,
        # Drop the queues that the worker has left on request.
        declared={
            queue: digest or case.desired.queues.get(queue, "")  # unknown when it was adopted
            for queue, digest in memory.declared.items()
            if queue in report.queues or queue in case.desired.queues
        },
        limits=report.limits if report.limits is not None else memory.limits,
    )
    if was is InstanceState.RUNNING and memory.answered_since is not None:
        return Decision(answering)
    took_s = case.now - memory.since
    answering = replace(answering, state=InstanceState.RUNNING, since=case.now)
    kind = "instance.answers"
    if was is InstanceState.STARTING:
        kind = "instance.started"
        answering = replace(answering, start_took_s=took_s)
    return Decision(answering, events=(PendingEvent(kind, f"answered after {took_s:.1f} s"),))


def _not_answered_yet(case: Situation, memory: Memory) -> Decision:
    took_s = case.now - memory.since
    timeout_s = start_limit_s(case, memory)
    if case.observed.is_ready and not case.desired.answers_when_busy:
        started = replace(_working(case, memory), start_took_s=took_s)
        return Decision(started, events=(PendingEvent("instance.started", WORKS),))
    if took_s < timeout_s:
        return Decision(memory)
    why = case.observed.cause.explaining(
        f"it did not answer remote control within {timeout_s:.0f} s of its start"
    )
    if case.observed.is_paused:
        return _abandon(case, memory, f"{why}, and its process is paused")
    if case.observed.is_ready:
        return _abandon(case, memory, f"{why}, although its log reports that it is ready")
    if not case.observed.cause.text:
        why += (
            f"; the next start may take {START_FACTOR:.0f} times as long, and --start-timeout "
            "raises the limit"
        )
    return _abandon(case, replace(memory, start_took_s=took_s), why, passes=True)


def start_limit_s(case: Situation, memory: Memory) -> float:
    """Return how long a worker may take from its start to its first answer."""
    policy = case.policy
    others = case.observed.starts_under_way
    took_s = max(memory.start_took_s, memory.load_took_s)
    as_before_s = min(START_FACTOR * took_s, START_FACTOR_MAX * policy.start_timeout_s)
    distance_s = ROUND_TRIPS_PER_QUEUE * len(case.desired.queues) * case.observed.round_trip_s
    more_s = policy.start_timeout_s_each * others + distance_s
    return max(policy.start_timeout_s, as_before_s) + more_s


def _abandon(case: Situation, memory: Memory, why: str, *, passes: bool = False) -> Decision:
    """Stop a hung worker, and count it as in ``after_failure``."""
    failed = after_failure(case, replace(memory, crashes=memory.crashes + 1), why, passes=passes)
    may_have_tasks = memory.state is not InstanceState.STARTING or case.observed.is_ready
    stop = stop_of_silent(case) if may_have_tasks else _stop_of_start(case)
    stopping = replace(failed.memory, state=InstanceState.STOPPING, since=case.now, stop=stop)
    return Decision(stopping, (Signal(stop.signal),), failed.events)


def _stop_of_start(case: Situation) -> Stop:
    """Return the stop of a worker that has not begun to consume, which gets little time."""
    signal = "KILL" if case.observed.is_paused else "TERM"
    limit_s = case.policy.kill_timeout_s
    return Stop(signal=signal, since=case.now, limit_s=limit_s, deadline=case.now + limit_s)


def _silent(case: Situation, memory: Memory, asked_at: float) -> Decision:
    """It was asked on a working broker and did not answer."""
    status = case.observed.process_status
    policy = case.policy
    assert status is not None
    is_early = asked_at < case.observed.broker_since + policy.wait_after_broker_revived_s
    if is_early and not case.observed.is_paused:  # it may be reconnecting
        is_unknown = memory.state is InstanceState.UNKNOWN
        return Decision(replace(memory, reason=COMES_BACK) if is_unknown else memory)
    silent_since = memory.silent_since
    if silent_since is None:
        silent_since = asked_at
        memory = replace(memory, silent_since=asked_at, cpu_s_at_silence=status.cpu_s, missed=0)
    memory = replace(memory, missed=memory.missed + 1)
    if memory.missed < MISSED_SHOWN:
        return Decision(memory)
    silent_s = case.now - silent_since
    paused = case.observed.is_paused
    idle = abs(status.cpu_s - memory.cpu_s_at_silence) < FROZEN_CPU_S
    # A pool of greenlets that waits for events can answer, whatever its tasks do.
    is_free = case.desired.runs_greenlets and status.waits_for_events
    can_answer = case.desired.answers_when_busy or is_free
    is_silent_for_long = silent_s >= LONG_SILENCE_FACTOR * policy.unresponsive_after_s
    is_hung = paused or (can_answer and (idle or is_silent_for_long))
    if is_hung and silent_s >= policy.unresponsive_after_s:
        testimony = "paused" if paused else "idle" if idle else "busy"
        why = f"it has not answered for {silent_s:.0f} s and its process is {testimony}"
        return _abandon(case, memory, why)
    shares_thread = case.desired.runs_greenlets and (case.desired.limits or (1, 1))[1] > 1
    is_held_up = shares_thread and is_silent_for_long and not can_answer
    if not (can_answer or paused or is_held_up):
        return Decision(_working(case, memory))
    if memory.state is InstanceState.UNRESPONSIVE:
        return Decision(memory)
    reason = f"it did not answer {memory.missed} times in a row"
    if paused:
        reason += ", and its process is paused"
    elif is_held_up:
        reason = HELD_UP
    return Decision(memory.in_state(InstanceState.UNRESPONSIVE, case.now, reason))


def _working(case: Situation, memory: Memory) -> Memory:
    """Return the memory of a worker whose pool cannot answer while a task runs."""
    if memory.state is InstanceState.RUNNING:
        return replace(memory, reason=WORKS)
    since = case.now if memory.answered_since is None else memory.answered_since
    return memory.in_state(InstanceState.RUNNING, case.now, WORKS, answered_since=since)


def _mend(case: Situation, memory: Memory) -> Decision:
    """Make the worker's queues and limits what they should be."""
    actions: list[Command] = []
    events: list[PendingEvent] = []
    if memory.commanded_at == inf:  # a command is in progress
        return Decision(memory)
    if memory.queues is not None:
        may_have = memory.allowed(case.desired.queues)
        missing = [queue for queue in may_have if queue not in memory.queues]
        # Queues that Cyme did not add are the application's choice, and stay.
        surplus = sorted((memory.queues & memory.declared.keys()) - case.desired.queues.keys())
        if case.desired.source is not None and not case.desired.digest:
            surplus = []  # the queues of its application are not known
        ranked = [queue for queue in case.desired.order if queue in may_have]
        misplaced = _misplaced(ranked, memory.order)
        added = [queue for queue in may_have if queue in missing or queue in misplaced]
        # The last queues go first, so that no queue outranks a higher one meanwhile.
        actions += map(CancelConsumer, reversed(misplaced))
        actions += [*map(AddConsumer, added), *map(CancelConsumer, surplus)]
        events += [
            PendingEvent("instance.consume", f"asked the worker to consume from {queue!r}")
            for queue in missing
        ]
        events += [
            PendingEvent("instance.cancel", f"asked the worker to stop consuming from {queue!r}")
            for queue in surplus
        ]
        if misplaced:
            reason = f"asked the worker to consume in the order {', '.join(ranked)}"
            events.append(PendingEvent("instance.consume", reason))
        if actions:
            kept = [queue for queue in memory.order if queue not in (*added, *surplus)]
            memory = replace(
                memory,
                queues=(memory.queues | set(missing)) - set(surplus),
                order=(*kept, *added),
                declared={**memory.declared, **{queue: may_have[queue] for queue in missing}},
                added=(missing[-1], case.now) if missing else memory.added,
            )
    limits = case.desired.limits
    if limits is not None and memory.limits not in (None, limits):
        actions.append(Autoscale(*limits))
        reason = f"set the worker's concurrency to between {limits[0]} and {limits[1]}"
        events.append(PendingEvent("instance.autoscale", reason))
        memory = replace(memory, limits=limits)
    if actions:
        memory = replace(memory, commanded_at=inf)
    return Decision(memory, tuple(actions), tuple(events))


def _misplaced(wanted: Sequence[str], actual: Sequence[str]) -> list[str]:
    """Return the queues that a worker must leave and add again, as it adds each queue last."""
    remaining = iter(actual)
    rest = dropwhile(lambda queue: queue in remaining, wanted)  # each search goes on from the last
    return [queue for queue in rest if queue in actual]


# --- reporting -----------------------------------------------------------------------------------


def trouble_of(desired: DesiredState, memory: Memory, policy: Timeouts, now: float) -> str:
    """Return what keeps an instance from doing its work, in words; empty if nothing does.

    An instance that fails repeatedly is in trouble until it has run well for a while, even during
    its restarts.
    """
    if memory.stop is not None and holds_successor_up(desired, memory.stop, policy, now):
        return memory.reason
    record = memory.record
    ran_s = 0.0 if memory.answered_since is None else now - memory.answered_since
    is_failing = record.failures + record.delays >= TROUBLE_FAILURES_MIN
    if is_failing and ran_s < policy.restarts.period_s:
        return memory.trouble
    return "; ".join(refusals(desired, memory)) if desired.runs else ""


def refusals(desired: DesiredState, memory: Memory) -> list[str]:
    """Return which queues are kept from the worker, or are not as declared, and why, in words."""
    differing = [why for queue, why in sorted(memory.differing.items()) if queue in desired.queues]
    return differing + [
        why
        for queue, (digest, why) in sorted(memory.quarantined.items())
        if desired.queues.get(queue) == digest
    ]
