"""Decides what to do about one instance, from its desired state, its observed state and the memory.

``decide`` is the only entry point. It uses no clock, process or broker, so every rule can be read
and tested as a table.

Laws:

* A missed answer restarts nothing. A worker counts as hung only if it has been silent for long on a
  working broker, and its process is paused or uses no processor time. A busy worker counts as hung
  only after a silence that is several times as long.
* No worker is started or restarted while its broker is unreachable. When the broker is back, its
  workers get time to reconnect.
* A running worker is not stopped for a restart if its successor could not start.
* ``stopping`` defines how a worker is stopped. A hung worker keeps its running tasks.
* The processes that a dead worker left behind are killed before a new worker starts.
* A worker that keeps failing is restarted after pauses. In the end its instance is disabled, with
  the reason.
* A fenced instance is only observed: nothing is started, stopped, signalled or commanded. No
  timeout expires, because this branch may be the one that was suspended. Afterwards the rules
  decide as they would have without the pause.
* The first event of a decision reports its change of state, whatever else it reports.
* A settled instance (``Memory.is_settled``) is decided again only after something has happened.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from cyme.hosting.supervisor.rules.causes import explained
from cyme.hosting.supervisor.rules.restart_policy import after_failure, is_asked
from cyme.hosting.supervisor.rules.running import (
    alive,
    answered,
    refusals,
    start_limit_s,
    without_broker,
)
from cyme.hosting.supervisor.rules.state import (
    CLEAN,
    Decision,
    DesiredState,
    Discard,
    KillLeftovers,
    Memory,
    ObservedState,
    PendingEvent,
    Situation,
    Start,
)
from cyme.hosting.supervisor.rules.stopping import begin_stop, leaving, returning, stopping
from cyme.models.status import InstanceState
from cyme.models.workers import Process
from cyme.values import replace

_SIGKILL: Final = 9

#: A worker may apply a command this many seconds after it has confirmed it.
COMMAND_DELAY_S = 1.0

#: A worker that dies within this many seconds after a queue was added probably died of it.
BAD_QUEUE_WINDOW_S = 10.0


#: The reason shown while an instance's application is slow to load.
LOADS = "its application is still loading; if it hangs, fix the code and restart the instance"
#: The reason shown instead while its shipped code has not arrived.
BUILDS = "its branch is still fetching or building the shipped code"


# --- updates between decisions -------------------------------------------------------------------


def adopted(
    process: Process, desired: DesiredState, now: float, declared: Collection[str] = ()
) -> Memory:
    """Return the memory of a worker that an earlier run of the branch left running."""
    return Memory(
        state=InstanceState.RUNNING,
        since=now,
        reason="adopted: its worker was already running",
        process=process,
        starts=1,
        restarts_seen=desired.restarts_asked,
        # Its actual declarations are unknown, so assume that they are the desired ones.
        declared={queue: desired.queues.get(queue, "") for queue in declared},
    )


def loading(memory: Memory, *, awaits_build: bool = False) -> Decision:
    """Return the decision for an instance whose application is slow to load."""
    reason = BUILDS if awaits_build else LOADS
    return Decision(
        replace(memory, reason=reason), events=(PendingEvent("instance.starting", reason),)
    )


def loaded(memory: Memory, waited_s: float) -> Memory:
    """Return the memory after the settings reader or a fork server has loaded the application."""
    return replace(memory, load_took_s=max(memory.load_took_s, memory.start_took_s, waited_s))


def started(memory: Memory, process: Process, desired: DesiredState, now: float) -> Memory:
    return memory.in_state(
        InstanceState.STARTING,
        now,
        "its worker has started and has not answered yet",
        process=process,
        starts=memory.starts + 1,
        limits=desired.limits,
        declared=memory.allowed(desired.queues),
        commanded_at=now,
        added=None,
    )


def not_started(case: Situation, memory: Memory, why: str) -> Decision:
    return after_failure(case, memory, why, passes=explained(why).passes)


def queue_refused(desired: DesiredState, memory: Memory, queue: str, why: str) -> Decision:
    """Return the decision after a queue's declaration was refused: keep it from the worker."""
    reason = f"queue {queue!r} was refused: {why}; change its declaration"
    kept = _quarantined(desired, memory, queue, reason)
    if kept.state is InstanceState.RUNNING:
        kept = replace(kept, reason="; ".join(refusals(desired, kept)) or kept.reason)
    return Decision(kept, events=(PendingEvent("instance.queue-refused", reason),))


def _quarantined(desired: DesiredState, memory: Memory, queue: str, why: str) -> Memory:
    """Return the memory that keeps a declaration from the worker until it changes."""
    if queue not in desired.queues:
        return memory
    return replace(
        memory,
        quarantined={**memory.quarantined, queue: (desired.queues[queue], why)},
        queues=memory.queues - {queue} if memory.queues is not None else None,
    )


def queue_differs(memory: Memory, queue: str, why: str) -> Decision:
    """Return the decision for a queue that differs on the broker from its declaration.

    The worker uses the queue as it is. The broker still refuses senders that declare it.
    """
    reason = f"the worker uses queue {queue!r} as the broker has it, not as declared: {why}"
    if memory.differing.get(queue) == reason:
        return Decision(memory)
    return Decision(
        replace(memory, differing={**memory.differing, queue: reason}),
        events=(PendingEvent("instance.queue-differs", reason),),
    )


def queue_fits(memory: Memory, queue: str) -> Memory:
    """Return the memory after a queue proved to be as it is declared."""
    differing = {name: why for name, why in memory.differing.items() if name != queue}
    return replace(memory, differing=differing) if queue in memory.differing else memory


def commanded(memory: Memory, now: float, *, is_sure: bool = True) -> Memory:
    """Return the memory after queue or limit commands, which may have failed."""
    return replace(
        memory, commanded_at=now + COMMAND_DELAY_S, queues=memory.queues if is_sure else None
    )


def withheld(before: Memory, memory: Memory) -> Memory:
    """Return the memory after an action on the process was not performed, as it was fenced.

    The rules decide again from the memory ``before``. The results of remote control since then are
    kept.
    """
    return replace(
        before,
        commanded_at=memory.commanded_at,
        queues=memory.queues,
        order=memory.order,
        quarantined=memory.quarantined,
    )


# --- the decision --------------------------------------------------------------------------------


def decide(case: Situation, memory: Memory) -> Decision:
    """Decide what to do about one instance."""
    asked_at = case.observed.asked_at
    if asked_at is not None and asked_at <= memory.commanded_at:
        case = replace(case, observed=replace(case.observed, asked_at=None, report=None))
    if case.observed.fenced:
        return _with_state_event(memory, _fenced(case, memory))
    earlier = leaving(case, memory) if memory.leaving else Decision(memory)
    decision = _with_state_event(memory, _unfenced(case, earlier.memory))
    return Decision(
        decision.memory, (*earlier.actions, *decision.actions), (*decision.events, *earlier.events)
    )


def _fenced(case: Situation, memory: Memory) -> Decision:
    """Return the decision for a fenced instance, which has no actions."""
    why = case.observed.fenced
    if memory.process is None:
        if memory.state is InstanceState.PENDING and case.desired.runs:
            memory = replace(memory, reason=f"waiting: {why}", cause=memory.why_start)
        return Decision(memory)
    if memory.state is InstanceState.STOPPING:
        return Decision(memory)
    if case.observed.is_gone:
        # The state records for later decisions how far the worker had come.
        if memory.state not in (InstanceState.STARTING, InstanceState.UNKNOWN):
            reason = f"its process is gone and is not restarted yet: {why}"
            memory = memory.in_state(InstanceState.UNKNOWN, case.now, reason)
        return Decision(memory)
    if case.observed.broker_up is not True:
        return Decision(without_broker(case, memory))
    forgiven = replace(memory, silent_since=None, missed=0)
    if case.observed.report is not None:
        return answered(case, forgiven, case.observed.report)
    late = case.now - memory.since >= start_limit_s(case, memory)
    if memory.state is InstanceState.STARTING and late:
        forgiven = replace(forgiven, since=case.now)
    return Decision(forgiven)


def _with_state_event(before: Memory, decision: Decision) -> Decision:
    """Add an event for a change of state, if the decision has no events."""
    after = decision.memory
    if decision.events or after.state is before.state:
        return decision
    return replace(decision, events=(PendingEvent(f"instance.{after.state}", after.reason),))


def _unfenced(case: Situation, memory: Memory) -> Decision:
    if memory.process is not None:
        if case.observed.is_gone:
            return _ended(case, memory)
        status = case.observed.process_status
        if memory.state is InstanceState.STOPPING or (status is not None and status.is_stopping):
            return stopping(case, memory)
        if not case.desired.runs:
            return begin_stop(case, memory, case.desired.why_not)
        return alive(case, memory)
    if memory.state is InstanceState.STARTING:
        return Decision(memory)  # its process is being made; ``started`` or ``not_started`` follows
    return _absent(case, memory) if case.desired.runs else _stopped(case, memory)


def _ended(case: Situation, memory: Memory) -> Decision:
    """Decide about a process that has ended, on request or by itself."""
    bare = memory.without_process()
    if not case.desired.runs:
        return _stopped(case, bare, has_ended=True)
    if memory.state is InstanceState.STOPPING:  # for the sake of a restart
        back = returning(case, bare)
        return Decision(back, (KillLeftovers(),), (PendingEvent("instance.stopped", back.reason),))
    why = case.observed.cause.explaining(_how_it_ended(memory, case.observed))
    if memory.added is not None and case.now - memory.added[1] <= BAD_QUEUE_WINDOW_S:
        queue = memory.added[0]
        why += (
            f"; queue {queue!r} had just been added, and is left out until its declaration changes"
        )
        bare = _quarantined(
            case.desired, bare, queue, f"its worker ended after queue {queue!r} was added: {why}"
        )
    # A worker may exit when its broker is down. That is temporary, whatever its log shows.
    passes = case.observed.cause.passes or case.observed.broker_up is False
    bare = replace(bare, crashes=bare.crashes + 1)
    return replace(after_failure(case, bare, why, passes=passes), actions=(KillLeftovers(),))


def _how_it_ended(memory: Memory, observed: ObservedState) -> str:
    status = observed.process_status.exit_status if observed.process_status is not None else None
    when = " before it answered" if memory.state is InstanceState.STARTING else ""
    if status is None:
        return f"its process is gone{when}"
    if status >= 0:
        return f"its process ended with exit code {status}{when}"
    hint = ", possibly because the machine ran out of memory" if -status == _SIGKILL else ""
    return f"its process was ended by signal {-status}{when}{hint}"


def _stopped(case: Situation, memory: Memory, *, has_ended: bool = False) -> Decision:
    """Decide about an instance that should not run and has no current worker."""
    why_not = case.desired.why_not
    removed = case.desired.removed
    if memory.leaving:
        return _waiting_for_leaving(case, memory)
    if memory.state is not InstanceState.STOPPED or memory.reason != why_not:
        memory = memory.in_state(
            InstanceState.STOPPED, case.now, why_not, record=CLEAN, answered_since=None
        )
    if removed:
        return Decision(memory, (KillLeftovers(), Discard()))
    return Decision(memory, (KillLeftovers(),) if has_ended else ())


def _waiting_for_leaving(case: Situation, memory: Memory) -> Decision:
    count = len(memory.leaving)
    why_not = case.desired.why_not
    workers = "an earlier worker finishes" if count == 1 else f"{count} earlier workers finish"
    reason = f"{why_not}; {workers} tasks"
    if memory.state is InstanceState.STOPPING and memory.reason == reason:
        return Decision(memory)
    waiting = memory.in_state(InstanceState.STOPPING, case.now, reason, cause=why_not)
    return Decision(waiting, events=(PendingEvent("instance.stopping", reason),))


def _absent(case: Situation, memory: Memory) -> Decision:
    """It should run, and there is no process."""
    memory = _forgiven(case, memory)
    if memory.state is InstanceState.STOPPED:
        memory = replace(memory, reason="it was enabled again")
    if memory.state is InstanceState.DISABLED or case.now < memory.record.retry_at:
        return Decision(memory)
    if why := predecessor_wait(case.desired, memory, case.observed.predecessor_on) or _why_wait(
        case.observed
    ):
        since = memory.since if memory.state is InstanceState.PENDING else case.now
        return Decision(memory.in_state(InstanceState.PENDING, since, why, cause=memory.why_start))
    kind = "instance.restarting" if memory.starts else "instance.starting"
    starting = memory.in_state(InstanceState.STARTING, case.now, "its worker is starting")
    return Decision(starting, (Start(),), (PendingEvent(kind, memory.why_start),))


def predecessor_wait(desired: DesiredState, memory: Memory, branch: str) -> str:
    """Return which earlier worker has to end before the next one starts, in words; or nothing."""
    if branch:
        cause = "stop-first" if desired.is_exclusive else "that branch cannot be reached"
        return f"waiting for its worker on branch {branch!r} to end ({cause})"
    # The ban on overlap may have become known only after the old worker handed over.
    if memory.leaving and memory.is_replacing and not desired.may_overlap:
        pid = memory.leaving[-1].process.pid
        return f"waiting for its earlier worker, process {pid}, to end (stop-first)"
    return ""


def _why_wait(observed: ObservedState) -> str:
    """Return what a start has to wait for, in words; empty if it need not."""
    if observed.broker_up is None:
        return "waiting for the first answer of its broker"
    if not observed.broker_up:
        why = f": {observed.broker_fault}" if observed.broker_fault else ", which does not answer"
        return f"waiting for its broker{why}"
    if observed.is_loading:
        return BUILDS if observed.awaits_build else LOADS
    if not observed.may_start:
        return f"waiting for its turn: {observed.starts_under_way} other workers are starting"
    return ""


def _forgiven(case: Situation, memory: Memory) -> Memory:
    """Reset the restart record after a requested restart, or a change of the failed settings."""
    asked = is_asked(case.desired, memory)
    is_held_back = memory.record.given_up or case.now < memory.record.retry_at
    changed = is_held_back and case.desired.settings != memory.failed_with
    if not asked and not changed:
        return memory
    return memory.in_state(
        InstanceState.PENDING,
        case.now,
        "a restart was requested" if asked else "it was changed",
        record=CLEAN,
        quarantined={} if asked else memory.quarantined,
        restarts_seen=case.desired.restarts_asked,
    )
