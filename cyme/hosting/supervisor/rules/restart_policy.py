"""Decides why, how soon and how often a worker is restarted.

A running worker is restarted on request, or after a change that remote control cannot apply.

A failed worker follows the restart policy. After the first failure it restarts at once. After each
further failure it waits longer, unless it ran well for a whole period in between. After more than
``failures_max`` failures, Cyme gives up until a user changes or restarts the instance. This is the
restart intensity of Erlang/OTP's supervisors (OTP Design Principles, "Maximum Restart Intensity").
The waits are exponential backoff with jitter, so workers that failed together do not restart
together.

A temporary error (a full disk, an unreachable broker, a slow import) does not count as a failure.
The worker is retried after short pauses for as long as it takes. The same applies to a failure
while an earlier worker still runs, because that worker may own a resource that its successor needs.

A worker that uses more than ``max_memory`` is replaced, unless it exceeded the limit before its
first task: its successor would do the same. Workers that repeatedly exceed the limit soon after
their start are replaced at most once a minute.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from zlib import crc32

from cyme.base.text.sizes import rounded_size, size_text
from cyme.hosting.supervisor.rules.memory_growth import keeper_of
from cyme.hosting.supervisor.rules.state import (
    CLEAN,
    Decision,
    DesiredState,
    Memory,
    MemoryUse,
    PendingEvent,
    RestartPolicy,
    RestartRecord,
    Situation,
)
from cyme.models.status import InstanceState
from cyme.values import replace

#: A temporary error may be retried a thousand times, and that many doublings overflow a float.
_DOUBLINGS_MAX = 30

#: A measurement within this many seconds after the start shows what a fresh worker uses.
JUST_STARTED_S = 15.0

#: After this many workers in a row went over ``max_memory`` within this many seconds, the next
#: ones run at least that long.
SHORT_LIVES_MAX = 3
SHORT_LIFE_S = 60.0

_BESIDE = "an earlier worker is still running; restart_order=stop-first would wait for it to end"


def why_restart(desired: DesiredState, memory: Memory) -> str | None:
    """Return why a living worker must restart; None if it need not."""
    if memory.process is None:
        return None
    if is_asked(desired, memory):
        return "a restart was requested"
    if is_too_large(desired, memory):
        use = memory.use
        excess = (
            f"it uses {rounded_size(use.used_bytes)} of memory after {use.ran_s:.0f} s, more than "
            f"{_limit(use)}"
        )
        return "; ".join(filter(None, (excess, use.keeper, "restarting it")))
    if desired.digest and memory.process.digest not in {"", desired.digest}:
        return f"{desired.why_changed}; restarting it"
    for queue, digest in desired.queues.items():
        # A worker ignores a second declaration of a queue that it knows, and replies ok.
        if (memory.declared.get(queue) or digest) != digest:  # it is empty while it is not known
            return f"the declaration of queue {queue!r} changed; restarting it"
    return None


def is_asked(desired: DesiredState, memory: Memory) -> bool:
    """Return whether a restart of this instance was requested."""
    return desired.restarts_asked > memory.restarts_seen


def why_not_forked(memory: Memory) -> str:
    """Return why the next worker starts cold in spite of ``preload``; empty if it need not.

    The fork may have caused the failure, or the fork server may have read an outdated password.
    """
    has_failed = memory.record.failures > 0 or memory.record.delays > 0
    is_doubtful = has_failed and not memory.ran_before
    return "the worker before it failed to start" if is_doubtful else ""


def measured(
    desired: DesiredState,
    memory: Memory,
    *,
    used_bytes: int,
    age_s: float,
    fresh_bytes: int | None = None,
    kept_bytes: Mapping[str, int] | None = None,
) -> Memory:
    """Return the supervisor's memory after a measurement of the present worker.

    Args:
        fresh_bytes: The size of the worker before its first task, if it has had one.
        kept_bytes: The memory that the tasks of each name have left in it.
    """
    use = memory.use
    limit = desired.max_memory_bytes
    ran_s = max(0.0, age_s - memory.start_took_s)
    if use.process != memory.process:
        if fresh_bytes is None:
            fresh_bytes = used_bytes if ran_s <= JUST_STARTED_S else 0
        use = MemoryUse(
            process=memory.process,
            limit_bytes=use.limit_bytes,
            least_bytes=fresh_bytes,
            short_lives=use.short_lives + 1 if use.exceeded_after_s < SHORT_LIFE_S else 0,
        )
    if use.limit_bytes != limit:
        use = replace(use, limit_bytes=limit, exceeded_after_s=inf, short_lives=0)
    is_over = limit is not None and used_bytes > limit
    use = replace(
        use,
        used_bytes=used_bytes,
        least_bytes=min(use.least_bytes, used_bytes),
        ran_s=ran_s,
        exceeded_after_s=min(use.exceeded_after_s, ran_s) if is_over else inf,
        keeper=keeper_of(kept_bytes or {}, used_bytes - use.least_bytes),
    )
    return replace(memory, use=use)


def is_too_large(desired: DesiredState, memory: Memory) -> bool:
    """Return whether the present worker is to be replaced for its memory."""
    use = memory.use
    limit = desired.max_memory_bytes
    if limit is None or (use.process, use.limit_bytes) != (memory.process, limit):
        return False
    is_spared = use.short_lives >= SHORT_LIVES_MAX and use.ran_s < SHORT_LIFE_S
    return use.least_bytes <= limit < use.used_bytes and not is_spared


def why_limit_too_low(desired: DesiredState, memory: Memory) -> str:
    """Return why restarts cannot keep the workers under ``max_memory``; empty if they can."""
    use = memory.use
    limit = desired.max_memory_bytes
    if limit is None or use.limit_bytes != limit or not desired.runs:
        return ""
    if use.least_bytes > limit:
        return (
            f"a fresh worker already uses {rounded_size(use.least_bytes)} of memory, more than "
            f"{_limit(use)}, so a restart would not help: raise the limit"
        )
    if use.short_lives >= SHORT_LIVES_MAX and min(use.ran_s, use.exceeded_after_s) < SHORT_LIFE_S:
        return (
            f"its workers exceed {_limit(use)} within a minute of starting, so each is replaced "
            "after a minute: raise the limit"
        )
    return ""


def _limit(use: MemoryUse) -> str:
    return f"max_memory={size_text(use.limit_bytes or 0)}"


def after_failure(case: Situation, memory: Memory, why: str, *, passes: bool = False) -> Decision:
    """Count one failure against the restart policy, and return the decision.

    A temporary cause (``passes``) uses up no restart.
    """
    ran_s = 0.0 if memory.answered_since is None else case.now - memory.answered_since
    policy = case.policy.restarts
    if memory.leaving and not passes and (memory.is_replacing or ran_s < policy.period_s):
        passes = True
        why = f"{why.removesuffix('.')}; {_BESIDE}"
    record = charged(
        memory.record, policy, name=case.name, ran_s=ran_s, now=case.now, passes=passes
    )
    state = InstanceState.PENDING
    kind = "instance.failed"
    reason = why
    why = why.removesuffix(".")  # more follows, unless it is tried at once
    if record.given_up:
        state = InstanceState.DISABLED
        kind = "instance.disabled"
        reason = (
            f"{why}; it failed {record.failures} times in a row and is not started again: fix the "
            "cause, then change or restart the instance"
        )
    elif record.retry_at > case.now:
        state = InstanceState.BACKOFF
        count = "" if passes else f"failure {record.failures}, "
        reason = f"{why}; {count}next try in {record.retry_at - case.now:.0f} s"
    failed = memory.in_state(
        state,
        case.now,
        reason,
        record=record,
        trouble=why,
        ran_before=memory.answered_since is not None,
        answered_since=None,
        failed_with=case.desired.settings,
    )
    return Decision(failed, events=(PendingEvent(kind, reason),))


def charged(
    record: RestartRecord,
    policy: RestartPolicy,
    *,
    name: str,
    ran_s: float,
    now: float,
    passes: bool = False,
) -> RestartRecord:
    """Return the record after one more failure, of a worker that had answered for ``ran_s``.

    The instance's name spreads the pauses over a fleet without a random source.
    """
    before = CLEAN if ran_s >= policy.period_s else record
    if passes:
        delays = before.delays + 1
        delay_s = min(_delay_s(policy, name, delays), policy.delay_s_max_passing)
        return replace(before, delays=delays, retry_at=now + delay_s)
    failures = before.failures + 1
    if failures > policy.failures_max:
        return replace(before, failures=failures, given_up=True)
    return RestartRecord(failures=failures, retry_at=now + _delay_s(policy, name, failures))


def _delay_s(policy: RestartPolicy, name: str, failures: int) -> float:
    if failures <= 1:
        return 0.0
    doublings = min(failures - 2, _DOUBLINGS_MAX)
    delay_s = min(policy.delay_s_max, policy.delay_s_first * 2.0**doublings)
    spread = crc32(f"{name} {failures}".encode()) / 0xFFFFFFFF
    return delay_s * (1.0 + policy.jitter * spread)
