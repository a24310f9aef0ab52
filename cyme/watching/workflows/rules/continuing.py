"""Decides which tasks a *continue* sends, and which chords must wait for them again.

Laws:

* only kept messages are sent, and a sent message is no longer kept. So nothing is sent twice;
* if a chord's callback could not run afterwards, nothing is sent at all.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from cyme.errors import CannotContinue, Conflict
from cyme.models.tasks import KeptChord, KeptDetails
from cyme.values import replace
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.workflows.rules.shape import (
    FAILED,
    SUCCESS,
    Shape,
    Step,
    has_begun,
    progress_of,
    steps_in,
)

_FOR_GOOD = (
    "Nothing was sent. Check which steps have run, and send only the others from the application."
)
_FOR_NOW = "Nothing was sent. Continue when its running tasks have ended."


class Continuation(Struct, frozen=True, kw_only=True):
    """What to do.

    Attributes:
        uuids: The tasks to send.
        again: Those, and the tasks that wait for them.
        tasks: How many of ``uuids`` have failed. The others poll a chord.
        following: How many tasks were not sent because of them.
        left_out: How many failed tasks cannot run again. No callback waits for those.
    """

    uuids: Sequence[str]
    again: Sequence[str]
    chords: Sequence[KeptChord]
    tasks: int
    following: int
    left_out: int


def may_continue(shape: Shape) -> bool:
    """Return whether a task has failed, or a chord was given up whose tasks ran again."""
    is_given_up = any(task.ended_at is not None for task in _unlocks(shape))
    return is_given_up or bool(_failed(shape))


def candidates(shape: Shape) -> list[WorkflowTask]:
    """Return the tasks whose messages may be needed. Raises ``Conflict`` if there are none."""
    tasks = [*_failed(shape), *(task for task in _unlocks(shape) if task.state not in FAILED)]
    if not tasks:
        raise _nothing_failed(shape)
    return tasks


def is_all_that_failed(shape: Shape, uuid: str) -> bool:
    """Return whether a chord waits for a task or a group, and nothing else has failed."""
    around = _groups_around(shape)
    failed = _failed(shape)
    waiting = _awaited(shape)
    return bool(failed) and all(
        uuid in {task.uuid, *around[task.uuid]} and not waiting.isdisjoint(around[task.uuid])
        for task in failed
    )


def lacks_callback(shape: Shape) -> bool:
    """Return whether all members of a chord have succeeded, and its callback has not come."""
    members = (progress_of(steps_in([[shape.steps[group]]])) for group in _awaited(shape))
    return any(each.succeeded == each.total for each in members)


def final(why: str) -> Conflict:
    return CannotContinue(f"The workflow cannot continue: {why}. {_FOR_GOOD}")


def without_application(app: str) -> Conflict:
    """This is not final, so a retry does not use up the last message that has the callback."""
    return Conflict(
        f"The chord's callback cannot run, because the app {app!r} has no application to read "
        "results with. Nothing was sent. Start the watch with -A, or give the app its application. "
        "To run a task without the callback, add --force to its retry or its correction."
    )


def refusal(group: str, why: str, *, may_pass: bool = False) -> Conflict:
    error, advice = (Conflict, _FOR_NOW) if may_pass else (CannotContinue, _FOR_GOOD)
    return error(f"The callback of the chord {group} cannot run: {why}. {advice}")


def continuation(
    shape: Shape, kept: Mapping[str, KeptDetails], cancelled: Collection[str]
) -> Continuation:
    """Return what to do, given the kept messages of the candidates. Raises ``Conflict``."""
    waiting = _awaited(shape)
    around = _groups_around(shape)
    kept = {uuid: details for uuid, details in kept.items() if uuid not in cancelled}
    left_out = []
    for task in (failed := _failed(shape)):
        group = next((each for each in around[task.uuid] if each in waiting), None)
        details = kept.get(task.uuid)
        if details is None and group is not None:
            raise refusal(group, _why_not(task, cancelled))
        if details is None:
            left_out.append(task)
        elif details.is_in_chord and not details.chords:
            why = f"a worker of an earlier Cyme ran its task {task.uuid}"
            raise refusal(task.group or task.uuid, why)
    if not kept:
        raise final(_why_not(left_out[0], cancelled)) if left_out else _nothing_failed(shape)
    return Continuation(
        uuids=list(kept),
        again=sorted({*kept}.union(*(each.later for each in kept.values()))),
        chords=_chords(shape, kept.values()),
        tasks=len(failed) - len(left_out),
        following=_following(shape.lanes, kept)[0],
        left_out=len(left_out),
    )


def _following(lanes: Sequence[list[Step]], sent: Collection[str]) -> tuple[int, bool]:
    """Count the unsent tasks that wait for some tasks; also return whether lanes have any such."""
    count = 0
    has_any = False
    for lane in lanes:
        is_freed = False
        for step in lane:
            if is_freed or (step.uuid in sent and step.state in FAILED):
                count += progress_of(steps_in([[step]])).not_sent
                is_freed = True
            else:
                within, has_some = _following(step.lanes, sent)
                count += within
                is_freed = has_some and step.is_group
        has_any |= is_freed
    return count, has_any


def _failed(shape: Shape) -> list[WorkflowTask]:
    return [step.task for step in shape.steps.values() if step.task and step.state in FAILED]


def _unlocks(shape: Shape) -> list[WorkflowTask]:
    """Return the tasks that poll a chord whose callback has not come."""
    waiting = _awaited(shape)
    return [task for group, task in shape.unlocks.items() if group in waiting]


def _nothing_failed(shape: Shape) -> Conflict:
    reason = "The workflow has no failed task, so there is nothing to continue."
    if _awaited(shape):
        reason += (
            " A chord's callback is still to come. If 'cyme why' reports the chord as stuck, "
            "send only the callback from the application: no message with it is left."
        )
    return Conflict(reason)


def _why_not(task: WorkflowTask, cancelled: Collection[str]) -> str:
    if task.uuid in cancelled or task.state == "REVOKED":
        return f"its task {task.uuid} was cancelled or has expired"
    if task.state == "LOST":
        return f"its task {task.uuid} was lost with its worker"
    return f"the message of its task {task.uuid} is not kept, or was sent again already"


def _chords(shape: Shape, kept: Collection[KeptDetails]) -> list[KeptChord]:
    """Return the chords of some messages, with what events know of them."""
    chords_by_group: dict[str, KeptChord] = {}
    for chord in (chord for details in kept for chord in details.chords):
        if chord.members or chord.group not in chords_by_group:
            chords_by_group[chord.group] = chord
    succeeded: dict[str, list[str]] = {}
    for step in shape.steps.values():
        if step.task is not None and step.state == SUCCESS:
            succeeded.setdefault(step.task.group, []).append(step.uuid)
    polled = {group for group, task in shape.unlocks.items() if task.ended_at is None}
    return [
        replace(
            chord,
            succeeded=() if chord.members else tuple(succeeded.get(group, ())),
            is_polled=group in polled,
        )
        for group, chord in chords_by_group.items()
    ]


def _awaited(shape: Shape) -> set[str]:
    """Return the groups whose callback no worker has reported."""
    return {
        step.after.uuid
        for step in shape.steps.values()
        if step.after is not None and step.after.is_group and not has_begun(step)
    }


def _groups_around(shape: Shape) -> Mapping[str, tuple[str, ...]]:
    """Return the groups that wait for each step, the innermost first. A group waits for itself."""
    groups_by_step: dict[str, tuple[str, ...]] = {}
    waiting: list[tuple[Sequence[list[Step]], tuple[str, ...]]] = [(shape.lanes, ())]
    for lanes, groups in waiting:
        for step in (step for lane in lanes for step in lane):
            groups_by_step[step.uuid] = (step.uuid, *groups) if step.is_group else groups
            # No group waits for what a task's own code has sent.
            waiting.append((step.lanes, groups_by_step[step.uuid] if step.is_group else ()))
    return groups_by_step
