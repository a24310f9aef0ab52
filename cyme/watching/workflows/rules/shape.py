"""Arranges the tasks of a workflow, and the steps that their plans announce, as nested lanes.

A *lane* is a sequence of steps, each of which waits for the one before. The members of a group are
lanes of that group, and the tasks that a task's own code has sent are lanes of that task.

Laws:

* every task is in exactly one lane, whatever its events claim;
* lanes are nested at most ``DEPTH_MAX`` deep, although a task may send itself for ever;
* a step that no worker has reported is ``NOT_SENT`` if it waits for a failure, else ``PLANNED``;
* a task with an unknown outcome has succeeded if a worker has reported the step that waits for it.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from math import inf
from typing import Final

from msgspec import Struct, field

from cyme.models.task_events import NAME_CHARS_MAX
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.worker_protocol.workflows import UNLOCK_TASK

DEPTH_MAX: Final = 8
SIZE_MAX: Final = 10_000_000

NOT_SENT: Final = "NOT_SENT"
PLANNED: Final = "PLANNED"
SUCCESS: Final = "SUCCESS"
UNKNOWN: Final = "UNKNOWN"
FAILED: Final = frozenset({"FAILURE", "REVOKED", "REJECTED", "LOST"})

_Planned = tuple[str, str, int, int, int]


class Step(Struct, eq=False):
    """A task or a group.

    Attributes:
        task: None for a group, and for a task that no worker has reported.
        size: The members of a group, if a plan has counted them.
        is_replaced: Whether ``Task.replace`` has passed its id to a task that is still to come.
        state: The state of a task, or that of a group's members that no worker has reported.
    """

    uuid: str
    name: str = ""
    is_group: bool = False
    task: WorkflowTask | None = None
    size: int = 0
    after: Step | None = None
    inside: Step | None = None
    is_replaced: bool = False
    state: str = PLANNED
    lanes: list[list[Step]] = field(default_factory=list)

    @property
    def unlisted(self) -> int:
        """The members of a group of which only their number is known."""
        return max(0, self.size - len(self.lanes))

    @property
    def is_reported(self) -> bool:
        return self.task is not None and not self.is_replaced


class Shape(Struct, frozen=True):
    """A workflow.

    Attributes:
        steps: All steps by their ids.
        unlocks: Celery's tasks that poll a chord, by the chord's group. Only failed ones are steps.
    """

    lanes: Sequence[list[Step]]
    steps: dict[str, Step]
    unlocks: dict[str, WorkflowTask]


class Progress(Struct, frozen=True, kw_only=True):
    """The progress of several tasks. The rest of ``total`` is under way or planned.

    Attributes:
        failed: How many have ended without success.
        not_sent: How many wait for one of those.
    """

    total: int = 0
    succeeded: int = 0
    failed: int = 0
    not_sent: int = 0

    @property
    def state(self) -> str:
        if self.failed:
            return "FAILURE"
        if self.succeeded == self.total:
            return SUCCESS
        return NOT_SENT if self.not_sent == self.total else "STARTED"


def steps_in(lanes: Iterable[Sequence[Step]]) -> Iterator[Step]:
    """Yield the steps of lanes, and all steps within them."""
    for lane in lanes:
        for step in lane:
            yield step
            if step.lanes:
                yield from steps_in(step.lanes)


def progress_of(steps: Iterable[Step]) -> Progress:
    states: Counter[str] = Counter()
    for step in steps:
        states[step.state] += step.unlisted if step.is_group else 1
    return Progress(
        total=states.total(),
        succeeded=states[SUCCESS],
        failed=sum(states[each] for each in FAILED),
        not_sent=states[NOT_SENT],
    )


def plan_in(text: str) -> Sequence[_Planned]:
    """Return the steps of a plan; none if it is invalid, for any client can send events."""
    try:
        plan = [
            (_text(uuid), _text(name), int(after), int(inside), min(int(size), SIZE_MAX))
            for uuid, name, after, inside, size in json.loads(text)
        ]
    except (ValueError, TypeError, OverflowError, RecursionError):
        return []
    return plan if all(max(step[2:4]) < len(plan) for step in plan) else []


def _text(value: object) -> str:
    return str(value)[:NAME_CHARS_MAX]


def shape_of(tasks: Iterable[WorkflowTask]) -> Shape:
    ordered = sorted(tasks, key=lambda task: task.began_at)
    steps = {task.uuid: Step(task.uuid, task.name, task=task) for task in ordered}
    unlocks = {}
    read = cache(plan_in)  # the members of a group have the same plan
    for task in ordered:
        own = steps[task.uuid]
        if task.plan:
            _apply(read(task.plan), task, steps)
        elif task.group:
            own.inside = _step(steps, task.group, "")
        if task.name == UNLOCK_TASK and own.inside is not None:
            unlocks[own.inside.uuid] = task
    for task in unlocks.values():
        if task.state not in FAILED:
            del steps[task.uuid]
    top = _nested(_lanes(steps), steps)
    for lane in top:
        _judge(lane, is_blocked=False)
    return Shape(top, steps, unlocks)


def _step(steps: dict[str, Step], uuid: str, name: str) -> Step:
    return steps.get(uuid) or steps.setdefault(uuid, Step(uuid, name, is_group=not name))


def _apply(plan: Sequence[_Planned], task: WorkflowTask, steps: dict[str, Step]) -> None:
    """Add what a task's plan knows. A later task knows more than an earlier one."""
    planned_steps: list[Step | None] = [steps[task.uuid]]
    for number, (uuid, name, _, _, _) in enumerate(plan[1:]):
        if uuid:
            planned_steps.append(_step(steps, uuid, name))
        else:  # once it is sent, it has an id and the task as its parent
            is_sent = task.state == SUCCESS
            planned_steps.append(None if is_sent else _step(steps, f"{task.uuid} {number}", name))
    for step, (_, _, after, inside, size) in zip(planned_steps, plan, strict=False):
        if step is None:
            continue
        if size > step.size and step.is_group:
            step.size = size
        if inside >= 0:
            step.inside = planned_steps[inside]
        if after >= 0 and (before := planned_steps[after]) is not step.after and before is not None:
            _put_after(step, before)
        if step.uuid == task.parent and (old := step.task) and old.state in {"STARTED", UNKNOWN}:
            step.is_replaced |= old is not task and (old.started_at or 0) < (task.ended_at or inf)


def _put_after(step: Step, before: Step) -> None:
    """Let a step follow another. The steps of ``Task.replace`` come in front of the replaced id."""
    first = before
    passed = {step, before}
    while first.after is not None and first.after not in passed:
        first = first.after
        passed.add(first)
    if first.after is None and step.after not in passed:
        first.after = step.after
    step.after = before


def _lanes(steps: dict[str, Step]) -> list[list[Step]]:
    """Return the lanes. Of several steps that follow one, only the first continues its lane."""
    following: dict[Step | None, Step] = {}
    for step in steps.values():
        following.setdefault(step.after, step)
    firsts = [
        each for each in steps.values() if each.after is None or following[each.after] is not each
    ]
    lanes = []
    placed = set()
    for first in (*firsts, *steps.values()):  # steps that follow each other in a circle come last
        lane: list[Step] = []
        link: Step | None = first
        while link is not None and link not in placed:
            placed.add(link)
            lane.append(link)
            link = following.get(link)
        if lane:
            lanes.append(lane)
    return lanes


def _nested(lanes: Sequence[list[Step]], steps: dict[str, Step]) -> list[list[Step]]:
    """Give each step its lanes, and return the outermost lanes."""
    lane_of = {step.uuid: lane for lane in lanes for step in lane}
    senders: dict[Step, Step] = {}  # of groups, which come after their members
    within: dict[Step | None, list[list[Step]]] = {}
    for lane in lanes:
        first = lane[0]
        sender = steps.get(first.task.parent) if first.task else senders.get(first)
        # A task that retries or replaces itself may be named as its own parent.
        if sender is not None and lane_of[sender.uuid] is lane:
            sender = None
        if first.inside is not None and sender is not None:
            senders.setdefault(first.inside, sender)
        within.setdefault(first.after or first.inside or sender, []).append(lane)
    top: list[list[Step]] = []
    for start in (None, *within):  # lanes that contain each other come last
        waiting = [(start, top, 0)]
        for owner, into, depth in waiting:
            for lane in within.pop(owner, ()):
                into.append(lane)
                is_deep = depth >= DEPTH_MAX
                waiting += [
                    (each, into if is_deep else each.lanes, depth + 1)
                    for each in lane
                    if each in within
                ]
    return top


def _judge(lane: Sequence[Step], *, is_blocked: bool, has_gone_on: bool = False) -> bool:
    """Set the states of a lane's steps; return whether a failure blocks what follows the lane.

    Args:
        has_gone_on: Whether the step that waits for the lane has begun.
    """
    for step, following in zip(lane, (*lane[1:], None), strict=True):
        is_followed = has_gone_on if following is None else has_begun(following)
        if step.task is not None and not step.is_replaced:
            step.state = SUCCESS if is_followed and step.task.state == UNKNOWN else step.task.state
            is_blocked = step.state in FAILED
        else:
            step.state = NOT_SENT if is_blocked else PLANNED
        has_callback = is_followed and step.is_group
        blocked = [_judge(it, is_blocked=is_blocked, has_gone_on=has_callback) for it in step.lanes]
        is_blocked |= step.is_group and any(blocked)
    return is_blocked


def has_begun(step: Step) -> bool:
    """Return whether a worker has reported a task, or the beginning of a group."""
    return step.is_reported or (step.is_group and any(has_begun(it[0]) for it in step.lanes))
