"""The code in a directory, and how each run ends with it.

A day plans the duration and the errors of each run. The code of a release may change that plan.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from cyme.values import replace
from tests.support.days import ErrorKind, Job, Task, TaskKind
from tests.support.days.chance import stream
from tests.support.days.traffic import draw_task
from tests.support.playing.defects import Defect
from tests.support.playing.deliveries import WRONG_ARGUMENTS, Delivery, Stage


class Discard(StrEnum):
    """A way in which a worker ends a task without its work, and without an error."""

    REVOKED = "revoked"
    EXPIRED = "expired"
    IGNORED = "ignored"


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskCode:
    """How the code of one task differs from the plan.

    Attributes:
        raises: What it raises in place of a planned error; None for nothing.
        throws: The classes of the exceptions that it declares.
        added_retries: How often it retries a task that was planned to fail.
        sends: The tasks that each success sends.
        calls: The tasks whose work each run does itself.
        kept_bytes: The memory that each run leaks.
        signature: The version of its parameters. It refuses a message with another version.
    """

    raises: Mapping[ErrorKind, ErrorKind | None] = field(default_factory=dict)
    throws: tuple[str, ...] = ()
    added_retries: int = 0
    sends: tuple[TaskKind, ...] = ()
    calls: tuple[TaskKind, ...] = ()
    time_factor: float = 1.0
    kept_bytes: int = 0
    signature: int = 0
    discard: Discard | None = None

    def raised_for(self, planned: ErrorKind) -> ErrorKind | None:
        return self.raises.get(planned, planned)


_AS_PLANNED = TaskCode()


@dataclass(frozen=True, slots=True)
class Code:
    """The tasks that differ from the plan, by their names."""

    tasks: Mapping[str, TaskCode] = field(default_factory=dict)

    def of(self, name: str) -> TaskCode:
        return self.tasks.get(name, _AS_PLANNED)

    def with_task(self, name: str, task: TaskCode) -> Code:
        return Code({**self.tasks, name: task})

    def follow_ups(self, parent: Delivery, now: float) -> Iterator[Delivery]:
        """Yield the messages that a successful run sends."""
        for number, kind in enumerate(self.of(parent.name).sends):
            task = _child(parent.task, kind, number)
            countdown_s = kind.countdown.at(stream(0, task.id).random())
            job = Job(at_s=0.0, countdown_s=countdown_s, stages=((task,),))
            eta = now + countdown_s if countdown_s else None
            [message] = Stage(job, parent=parent.uuid).deliveries(eta)
            yield replace(message, signature=self.of(kind.name).signature)


class Fate(NamedTuple):
    """How a run will end. It is *struck* if a defect or its arguments spoil it."""

    run_s: float
    error: ErrorKind | None
    retry_delay_s: float | None
    is_struck: bool = False


def fate_of(message: Delivery, code: TaskCode, defect: Defect | None) -> Fate:
    task = message.task
    attempt = message.retries
    if message.signature != code.signature:
        return Fate(0.0, WRONG_ARGUMENTS, None, is_struck=True)
    run_s = code.time_factor * task.run_s
    if defect and defect.strikes(task.id, attempt):
        delay_s = defect.retry_delay_s if attempt < defect.max_retries else None
        return Fate(run_s if defect.error else math.inf, defect.error, delay_s, is_struck=True)

    planned = _planned_error(task, attempt, code)
    error = code.raised_for(planned) if planned else None
    for kind in code.calls:
        called = _child(task, kind, attempt)
        run_s += called.run_s
        error = error or called.attempts[-1]
    is_retried = attempt < len(task.attempts) - 1 + code.added_retries
    return Fate(run_s, error, task.kind.retry_delay_s if is_retried else None)


def _planned_error(task: Task, attempt: int, code: TaskCode) -> ErrorKind | None:
    if attempt < len(task.attempts):
        return task.attempts[attempt]
    if code.added_retries:
        return _child(task, task.kind, attempt).attempts[0]
    return task.attempts[-1]  # A defect has caused more attempts than were planned.


def _child(parent: Task, kind: TaskKind, number: int) -> Task:
    task_id = f"{kind.name} of {parent.id}#{number}"
    chance = stream(number, task_id)
    return draw_task(kind, task_id, chance, failing=chance)
