"""Decides how a worker is stopped, and when it may finish its tasks beside its successor.

Laws:

* A stop begins gracefully, with TERM. Running tasks may take as long as they need, unless a limit
  is set for this stop, the instance, its app or the branch.
* After the limit, QUIT drops the tasks, once the application's soft shutdown has had its time.
  After another deadline, KILL ends every process.
* The supervisor does not wait for a worker that is idle without tasks and still does not end.
* Silence ends no task. A silent worker is ended only if it reports that it has none, which a thread
  does in place of its consumer (``cyme.inside.worker.handover``). A paused worker is resumed.
* During a restart, the successor starts as soon as the old worker has released its queues and its
  node name, or when a silent one has had its time for that. The old worker finishes its tasks
  meanwhile. With the restart order ``stop-first``, the successor waits instead
  (``cyme.models.restart_order``).
"""

from __future__ import annotations

from math import inf

from cyme.hosting.supervisor.rules.state import (
    Decision,
    DesiredState,
    KillLeftovers,
    Leave,
    Leaving,
    Memory,
    PendingEvent,
    Signal,
    Situation,
    Stop,
    Timeouts,
    WorkerAction,
)
from cyme.models.status import InstanceState
from cyme.models.workers import ProcessState, ProcessStatus, RunningTasks
from cyme.values import replace

#: At most this many earlier workers of an instance run at a time, because each uses as much memory
#: as the current one.
LEAVING_MAX = 3
_NO_ROOM = (
    f"{LEAVING_MAX} earlier workers are still running, so the next worker starts only when this "
    "one or one of them has ended"
)
_KEEPS_TASKS = "it keeps its tasks, and the next worker starts only when it has ended"

#: A worker without tasks that does not end is stuck after ``unresponsive_after_s`` times this.
STUCK_FACTOR = 5.0

#: A worker that uses less than this share of a processor is idle.
IDLE_SHARE = 0.01


def begin_stop(case: Situation, memory: Memory, cause: str) -> Decision:
    status = case.observed.process_status
    within_s = case.observed.stop_within_s
    limit_s = _limit_s(case) if within_s is None else within_s
    stop = Stop(
        signal="TERM",
        since=case.now,
        deadline=None if within_s is None else case.now + within_s,
        limit_s=limit_s,
        cpu_s=status.cpu_s if status is not None else 0.0,
        was_silent=memory.state is InstanceState.UNRESPONSIVE or case.observed.is_ready,
    )
    reason = f"{cause}; {_limit_text(limit_s, None)}"
    begun = memory.in_state(InstanceState.STOPPING, case.now, reason, cause=cause, stop=stop)
    return Decision(begun, (Signal("TERM"),))


def stop_of_silent(case: Situation) -> Stop:
    """Return the stop of a worker that the supervisor replaces because it does not answer."""
    return Stop(signal="TERM", since=case.now, limit_s=_limit_s(case), was_silent=True)


def counted(memory: Memory, tasks: RunningTasks) -> Decision:
    """Return the decision after a worker reported its running tasks, just before TERM."""
    if memory.stop is None:
        return Decision(memory)
    reason = f"{memory.cause}; {_limit_text(memory.stop.limit_s, tasks)}"
    events = (PendingEvent("instance.stopping", reason),) if tasks.count else ()
    return Decision(
        replace(memory, reason=reason, stop=replace(memory.stop, tasks=tasks)), events=events
    )


def stopping(case: Situation, memory: Memory) -> Decision:
    """Decide about a stopping worker: wait, then escalate the signal."""
    if memory.stop is None:
        cause = "its worker was already stopping"
        stop = Stop(signal="TERM", since=case.now)
        reason = f"{cause}; it finishes its tasks first"
        return Decision(
            memory.in_state(InstanceState.STOPPING, case.now, reason, cause=cause, stop=stop)
        )
    could_leave = _is_out_of_the_way(case, memory.stop)
    if could_leave and len(memory.leaving) < LEAVING_MAX:
        return _leave(case, memory, memory.stop)
    status = case.observed.process_status
    stop, why = _next(case, memory.stop, status)
    if why:
        firmer = replace(memory, reason=why, cause=memory.why_start, stop=stop)
        return Decision(firmer, (Signal(stop.signal),), (PendingEvent("instance.stopping", why),))
    actions = (Signal("CONT"),) if _must_resume(case, stop, status) else ()
    wait = _why_successor_waits(case, stop, lacks_room=could_leave)
    if memory.reason.endswith(wait):
        return Decision(replace(memory, stop=stop), actions)
    reason = f"{memory.reason}; {wait}"
    waiting = replace(memory, stop=stop, reason=reason, cause=memory.why_start)
    return Decision(waiting, actions, (PendingEvent("instance.stopping", reason),))


def leaving(case: Situation, memory: Memory) -> Decision:
    """Return what to do about earlier workers that finish their tasks."""
    kept: list[Leaving] = []
    actions: list[WorkerAction] = []
    events: list[PendingEvent] = []
    for worker, process_status in zip(memory.leaving, case.observed.leaving, strict=True):
        who = f"its earlier worker, process {worker.process.pid}"
        if process_status.state is ProcessState.GONE:
            why = f"{who}, has ended after {case.now - worker.stop.since:.0f} s"
            actions.append(KillLeftovers())
            events.append(PendingEvent("instance.finished", why))
            continue
        stop, why = _next(case, worker.stop, process_status)
        kept.append(replace(worker, stop=stop))
        if why:
            actions.append(Signal(stop.signal, worker.process))
            events.append(PendingEvent("instance.finishing", f"{who}: {why}"))
        elif _must_resume(case, stop, process_status):
            actions.append(Signal("CONT", worker.process))
    memory = replace(memory, leaving=tuple(kept))
    if not kept and memory.is_replacing and memory.state is InstanceState.BACKOFF:
        # Its successor may have failed for a port or a lock that is free now.
        memory = replace(memory, record=replace(memory.record, delays=0, retry_at=case.now))
    return Decision(memory, tuple(actions), tuple(events))


def _limit_s(case: Situation) -> float:
    """Return the configured time for tasks to finish; infinite if there is no limit."""
    limits = (case.desired.stop_timeout_s, case.policy.stop_timeout_s)
    return next((limit for limit in limits if limit is not None), inf)


def _limit_text(limit_s: float, tasks: RunningTasks | None) -> str:
    """Describe a worker's tasks and their time limit."""
    what = "its tasks"
    have = "have"
    so_far = ""
    if tasks is not None:
        if not tasks.count:
            return "it runs no tasks"
        if tasks.count == 1:
            what = "its task"
            have = "has"
            so_far = ", which has"
        else:
            what = f"its {tasks.count} tasks"
            so_far = ", the longest has"
        so_far += f" run for {tasks.longest_s:.0f} s"
    if limit_s == inf:
        return f"it finishes {what} first{so_far}"
    return f"{what} {have} {limit_s:.0f} s to finish{so_far}"


def _next(case: Situation, stop: Stop, process_status: ProcessStatus | None) -> tuple[Stop, str]:
    """Return the updated stop, and why a stronger signal is due; empty if none is."""
    within_s = case.observed.stop_within_s
    if process_status is not None and not case.observed.to_end.isdisjoint(process_status.pids[:1]):
        within_s = 0.0
    if within_s is not None and stop.signal == "TERM":
        stop = replace(stop, limit_s=within_s, deadline=case.now + within_s)
    deadline = stop.since + _limit_s(case) if stop.deadline is None else stop.deadline
    waited_s = case.now - stop.since
    if case.now >= deadline:
        why = f"it has not ended within {waited_s:.0f} s"
    elif stop.signal != "TERM":
        return stop, ""
    elif stop.was_silent and _lists_tasks(process_status):
        return replace(stop, busy_at=case.now), ""
    elif _is_overdue(stop, case.policy, case.now) and _has_done(case, stop, process_status):
        why = f"it has no tasks to finish, but has not ended within {waited_s:.0f} s"
    elif _is_stuck(case, stop, process_status):
        why = f"it is idle with no tasks to finish, but has not ended within {waited_s:.0f} s"
    else:
        return stop, ""
    signal = "QUIT" if stop.signal == "TERM" and not _is_paused(process_status) else "KILL"
    dropped = ""
    soft_s = 0.0
    if signal == "QUIT":
        soft_s = case.desired.soft_shutdown_s
        after = f" after its soft shutdown of {soft_s:g} s" if soft_s else ""
        dropped = f", which drops its running tasks{after}"
    firmer = replace(stop, signal=signal, deadline=case.now + soft_s + case.policy.kill_timeout_s)
    return firmer, f"{why}: {signal}{dropped}"


def _is_paused(process_status: ProcessStatus | None) -> bool:
    return process_status is not None and process_status.state is ProcessState.PAUSED


def _must_resume(case: Situation, stop: Stop, process_status: ProcessStatus | None) -> bool:
    """Return whether a worker has been paused for long, and could finish its tasks otherwise."""
    is_long = stop.was_silent or case.now - stop.since >= case.policy.unresponsive_after_s
    return is_long and stop.signal == "TERM" and _is_paused(process_status)


def _has_tasks(stop: Stop) -> bool:
    return stop.tasks is None or stop.tasks.count > 0


def _lists_tasks(process_status: ProcessStatus | None) -> bool | None:
    """Return whether the report of a stopping worker has tasks; None without a report."""
    report = process_status and process_status.finishing
    return bool(report.tasks) if report else None


def _has_done(case: Situation, stop: Stop, process_status: ProcessStatus | None) -> bool:
    """Return whether a worker reports no tasks, and has had the time to settle its last one."""
    is_empty = _lists_tasks(process_status) is False
    return is_empty and case.now - stop.busy_at >= case.policy.kill_timeout_s


def _is_overdue(stop: Stop, policy: Timeouts, now: float) -> bool:
    """Return whether a silent worker has had its time to end, or to release its queues."""
    return stop.was_silent and now - stop.since >= policy.kill_timeout_s


def _is_stuck(case: Situation, stop: Stop, process_status: ProcessStatus | None) -> bool:
    """Return whether a worker has no known tasks to finish, and still does not exit."""
    if process_status is None or _has_tasks(stop):
        return False
    waited_s = case.now - stop.since
    if waited_s < STUCK_FACTOR * case.policy.unresponsive_after_s:
        return False
    return process_status.cpu_s - stop.cpu_s < IDLE_SHARE * waited_s


def holds_successor_up(desired: DesiredState, stop: Stop, policy: Timeouts, now: float) -> bool:
    """Return whether a silent worker stays for its tasks, although another one should run."""
    return desired.runs and stop.signal == "TERM" and _is_overdue(stop, policy, now)


def _why_successor_waits(case: Situation, stop: Stop, *, lacks_room: bool) -> str:
    """Return the end of a stopping worker's reason; empty if its wait is an ordinary one."""
    is_held_up = holds_successor_up(case.desired, stop, case.policy, case.now)
    if not (stop.was_silent and (lacks_room or is_held_up)):
        return _NO_ROOM if lacks_room else ""
    why = _NO_ROOM if lacks_room else _KEEPS_TASKS
    return f"{why}; 'cyme restart {case.name} --stop-timeout 0' ends it with its tasks"


def _is_out_of_the_way(case: Situation, stop: Stop) -> bool:
    """Return whether a successor may start while a worker finishes its tasks."""
    desired = case.desired
    status = case.observed.process_status
    assert status is not None
    has_tasks = _lists_tasks(status) is not False if stop.was_silent else _has_tasks(stop)
    # A solo worker runs one task at a time, and takes no other one before it has let go.
    has_pool = desired.answers_when_busy or desired.runs_greenlets
    return (
        desired.runs
        and desired.may_overlap
        and has_tasks
        and stop.signal == "TERM"
        and (status.has_let_go or (has_pool and _is_overdue(stop, case.policy, case.now)))
    )


def _leave(case: Situation, memory: Memory, stop: Stop) -> Decision:
    process = memory.process
    assert process is not None
    why = f"process {process.pid} finishes its tasks while a new worker starts"
    left = replace(
        returning(case, memory.without_process()),
        leaving=(*memory.leaving, Leaving(process, stop)),
        is_replacing=True,
    )
    return Decision(left, (Leave(process),), (PendingEvent("instance.finishing", why),))


def returning(case: Situation, memory: Memory) -> Memory:
    """Return the memory of an instance whose worker was stopped to be started again."""
    state = InstanceState.PENDING
    if memory.record.given_up:
        state = InstanceState.DISABLED
    elif memory.record.retry_at > case.now:
        state = InstanceState.BACKOFF
    return memory.in_state(
        state,
        case.now,
        memory.why_start,
        ran_before=memory.ran_before or memory.answered_since is not None,
        answered_since=None,
    )
