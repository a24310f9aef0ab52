"""Makes one finding of a cause and its effects."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Evidence,
    Finding,
    stops_a_queue,
)

#: The causes that name only the symptom. Any other cause that stops their queue explains them.
GENERAL: Final = frozenset({Cause.NO_PROGRESS, Cause.FALLING_BEHIND})

_STOPPING: Final = frozenset(filter(stops_a_queue, Cause)) - GENERAL
_SLOWING: Final = {Cause.TASK_HANGS, Cause.WORKER_DIFFERS, Cause.TASK_SLOWER, Cause.TASK_FLOODS}

#: Causes, the effects that they explain, and what a cause and its effect have in common.
_EXPLAINS: Final = (
    ({Cause.RESULT_BACKEND_DOWN}, {Cause.TASKS_FAILING, Cause.SLOTS_BUSY, *_SLOWING}, "app"),
    ({Cause.WORKER_DIFFERS, Cause.TASK_ENDS_WORKERS}, {Cause.TASKS_FAILING}, "name"),
    ({Cause.TASK_ENDS_WORKERS}, {Cause.TASKS_LOST}, "name"),
    ({Cause.WORKER_RESTARTS}, {Cause.TASKS_LOST}, "queue"),
    ({Cause.VISIBILITY_TIMEOUT, Cause.CONSUMER_TIMEOUT}, {Cause.TASKS_DOUBLED}, "queue"),
    ({Cause.WORKER_RESTARTS}, {Cause.INSTANCE_NOT_RUNNING, Cause.NO_CONSUMER}, "instances"),
    ({Cause.WORKER_DIFFERS}, {Cause.TASK_SLOWER}, "name"),
    ({Cause.TASK_HANGS}, {Cause.LIMIT_TOO_LOW, *GENERAL}, "name"),
    ({Cause.WORKER_DIFFERS}, {Cause.WORKER_DIFFERS}, "instances"),  # with another name of tasks
    ({Cause.TASKS_FAILING}, {Cause.SLOTS_BUSY, Cause.TASK_FLOODS, Cause.TASK_SLOWER}, "name"),
    ({Cause.INSTANCE_NOT_RUNNING, Cause.CONSUMER_STALLED}, {Cause.TASK_FLOODS}, "queue"),
    ({Cause.TASK_SLOWER, Cause.TASK_LOOPS}, {Cause.TASK_FLOODS}, "queue"),
    ({Cause.TASK_LOOPS, *_SLOWING}, {Cause.SLOTS_BUSY}, "queue"),
    (_STOPPING, {*GENERAL, Cause.WAITS_LONGER, Cause.QUEUE_DEEP}, "queue"),
    ({Cause.RESULT_BACKEND_DOWN, Cause.LIMIT_NOT_PERMITTED}, GENERAL, "app"),
    ({Cause.TASK_HANGS, Cause.INSTANCE_NOT_RUNNING}, GENERAL, "instances"),
    ({Cause.TASKS_FAILING, Cause.WORKFLOW_STALLED}, GENERAL, "name"),
    ({Cause.WAITS_LONGER}, {Cause.FALLING_BEHIND}, "queue"),
    (GENERAL, {Cause.QUEUE_DEEP}, "queue"),
)
_SHARED: Final = {shared for _, _, shared in _EXPLAINS}

#: The cause of a finding, one of its fields, and the value of that field.
_Sign = tuple[Cause, str, object]


def without_effects(diagnosis: Diagnosis) -> Diagnosis:
    """Return a diagnosis in which each effect is evidence of its cause."""
    findings = dict(enumerate(diagnosis.findings))
    causes = _causes_by_sign(diagnosis.findings)
    for number in sorted(findings, reverse=True):
        effect = findings[number]
        explaining = (at for sign in _signs_of_causes(effect) for at in causes.get(sign, ()))
        at = min((each for each in explaining if each != number and each in findings), default=None)
        if at is not None:
            seen = (*findings[at].evidence, Evidence(effect.reason.removesuffix(".")))
            findings[at] = replace(findings[at], evidence=seen)
            del findings[number]
    return replace(diagnosis, findings=tuple(findings.values()))


def _causes_by_sign(findings: Iterable[Finding]) -> dict[_Sign, list[int]]:
    numbers: dict[_Sign, list[int]] = {}
    for number, each in enumerate(findings):
        for shared in _SHARED:
            if value := getattr(each, shared):
                numbers.setdefault((each.cause, shared, value), []).append(number)
    return numbers


def _signs_of_causes(effect: Finding) -> Iterator[_Sign]:
    for causes, effects, shared in _EXPLAINS:
        if effect.cause in effects:
            yield from ((cause, shared, getattr(effect, shared)) for cause in causes)
