"""Rules: does each open workflow go on?

A task that fails is the subject of ``not_run``. Here no task has failed, and the next step does not
come. A chain is no finding unless one of its tasks was lost, because a task may end its chain on
purpose.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.diagnosis.rules.case import STANDSTILL_S, cases_of
from cyme.watching.diagnosis.rules.findings import (
    ASK_AGAIN,
    LATELY_S,
    TASKS_MAX,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.inputs import DueStep, Facts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt
from cyme.watching.workflows.rules.shape import (
    SUCCESS,
    Shape,
    Step,
    progress_of,
    shape_of,
    steps_in,
)

#: A step is overdue if no worker has reported it this many seconds after it became due.
OVERDUE_S: Final = 45.0

_LOST: Final = "LOST"


def due_steps(tasks: Iterable[WorkflowTask], now: float) -> Iterator[DueStep]:
    """Yield the steps that no worker has reported, although nothing before them still runs."""
    shape = shape_of(tasks)
    for step in shape.steps.values():
        has_begun = any(each.task for each in steps_in([[step]]))
        if step.after is not None and not has_begun and (due := _due(shape, step, step.after, now)):
            yield due


def _due(shape: Shape, step: Step, before: Step, now: float) -> DueStep | None:
    steps = list(steps_in([[before]]))
    tasks = [each.task for each in steps if each.task is not None]
    lost = [each for each in tasks if each.state == _LOST]
    if not (lost or (tasks and before.is_group and progress_of(steps).state == SUCCESS)):
        return None
    last = max(lost or tasks, key=lambda each: each.at)
    unlock = shape.unlocks.get(before.uuid)
    # The unlock task sends the callback. It may wait for its countdown, or be done already.
    if unlock and not lost and (unlock.ended_at or unlock.at < last.at + OVERDUE_S / 2):
        return None
    return DueStep(
        name=step.name,
        after=last.uuid,
        after_name=last.name,
        app=last.app,
        due_s=max(0.0, now - last.at),
        is_lost=bool(lost),
        is_polled=unlock is not None and not unlock.ended_at,
        uuid="" if step.is_group or " " in step.uuid else step.uuid,
    )


def stalled_workflows(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each name of steps that are overdue."""
    alike: dict[tuple[str, str, bool], list[DueStep]] = {}
    for step in sorted(facts.due_steps, key=lambda each: each.due_s):
        if step.is_open or is_overdue(facts, step):
            alike.setdefault((step.app, step.name, step.is_lost), []).append(step)
    yield from map(_stalled, alike.values())


def pausing_workflows(facts: Facts) -> Iterator[Doubt]:
    """Yield a doubt for the step that is closest to being overdue, if it waits in no queue."""
    late = [each for each in facts.due_steps if STANDSTILL_S <= each.due_s < OVERDUE_S]
    is_empty = not any(each.depth for each in facts.queues)
    step = max(late, key=lambda each: each.due_s, default=None)
    if step and is_empty and not _may_be_under_way(facts, step):
        due = f"{step.name or 'a group'} has been due for {duration(step.due_s)}"
        yield Doubt(f"whether a workflow goes on ({due}; {ASK_AGAIN})", late_step_of=step.app)


def is_overdue(facts: Facts, step: DueStep) -> bool:
    if step.due_s < OVERDUE_S or (step.due_s >= LATELY_S and not step.is_polled):
        return False
    if not step.is_lost and facts.age(facts.dropped_at) < step.due_s:
        return False  # the events of the step may have been dropped
    return step.is_lost or step.is_polled or not _may_be_under_way(facts, step)


def _may_be_under_way(facts: Facts, step: DueStep) -> bool:
    """Return whether a step may wait in a queue, or may have run without an event."""
    cases = cases_of(facts)
    may_wait = any(
        each.queue.hidden
        or (each.queue.depth is None and not each.queue.is_missing)
        or (each.queue.depth and (each.queue.oldest_s is None or each.waited_s > OVERDUE_S / 2))
        for each in cases
    )
    is_limited = any(each.limit.task == step.name for each in facts.limits)
    is_unheard = bool(facts.unmanaged) or not all(it.is_heard for it in facts.workers if it.runs)
    return may_wait or is_limited or is_unheard or facts.age(facts.missed_at) < step.due_s


def _stalled(steps: Sequence[DueStep]) -> Finding:
    step = steps[0]
    name = step.name or "a group"
    if step.is_lost:
        reason = f"A workflow is stuck: {name} waits for {step.after_name}, which was lost."
        advice = (
            f"With task_acks_late, such a task returns to its queue. The steps before it have run, "
            f"so send only {step.after_name} and the steps after it."
        )
    else:
        reason = f"A chord is stuck: all its tasks have succeeded, but {name} does not follow."
        advice = (
            "A chord needs the results of its tasks. Check that they do not have ignore_result, "
            "that result_expires outlasts the chord, and that all workers use one result backend. "
            f"Unless {name} has run after all, send only that step."
        )
    seen = [f"{counted(len(steps), 'workflow')}, the oldest for {duration(steps[-1].due_s)}"]
    if step.is_polled:
        seen.append("celery.chord_unlock keeps polling the result backend")
    return Finding(
        cause=Cause.WORKFLOW_STALLED,
        app=step.app,
        name=step.name or step.after_name,
        reason=reason,
        evidence=tuple(map(Evidence, seen)),
        remedy=Remedy(RemedyAction.DESCRIBE_TASK, step.app, task=step.after),
        advice=f"{advice} Then mute this finding.",
        tasks=tuple(each.after for each in steps[:TASKS_MAX]),
        is_certain=step.is_lost or step.is_polled,
    )
