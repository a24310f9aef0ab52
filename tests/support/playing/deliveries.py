"""The messages of a day's jobs, and the fields that Celery's events have for them."""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass
from functools import lru_cache
from hashlib import blake2b
from typing import Any
from uuid import UUID

from cyme.models.task_events import Follower
from tests.support.days import ErrorKind, Job, Task
from tests.support.playing.scene import Message

_CELERY = "/srv/venv/lib/python3.11/site-packages/celery/app"

#: Python raises this before the first line of a task.
WRONG_ARGUMENTS = ErrorKind("TypeError", "")


def uuid_of(name: str) -> str:
    return str(UUID(bytes=blake2b(name.encode(), digest_size=16).digest(), version=4))


class Stage:
    """The tasks of a job that are sent together."""

    def __init__(self, job: Job, number: int = 0, parent: str = "") -> None:
        self.job = job
        self.number = number
        self.parent = parent
        self.tasks = job.stages[number]
        self.later = [task for each in job.stages[number + 1 :] for task in each]
        self.unfinished = {task.id for task in self.tasks}

    def deliveries(self, eta: float | None = None) -> list[Delivery]:
        return [
            Delivery(uuid_of(task.id), task.kind.name, task.queue, eta, task=task, stage=self)
            for task in self.tasks
        ]

    def followers(self) -> tuple[Follower, ...]:
        is_chord = len(self.tasks) > 1
        return tuple(Follower(uuid_of(each.id), each.kind.name, is_chord) for each in self.later)

    def workflow_fields(self, task: Task) -> dict[str, Any]:
        """Return what ``task-received`` reports of a task's place in its canvas."""
        fields: dict[str, Any] = {}
        steps = [("", task.kind.name, -1, -1, 0)]
        first = self.job.stages[0]
        if len(first) > 1:  # Celery gives a chord's callback the id of the chord's group.
            group = fields["group"] = fields["outer_group"] = uuid_of(f"group {first[0].id}")
            steps = [("", task.kind.name, -1, 1, 0), (group, "", -1, -1, 0)]
        for each in self.later:
            steps.append((uuid_of(each.id), each.kind.name, len(steps) - 1, -1, 0))
        if len(steps) > 1:
            fields["plan"] = json.dumps(steps, separators=(",", ":"))
        if self.parent:
            is_in_chain = self.number > 0 and len(first) == 1
            fields["root"] = uuid_of(first[0].id) if is_in_chain else self.parent
        return fields


@dataclass(slots=True, eq=False, kw_only=True)
class Delivery(Message):
    task: Task
    stage: Stage
    retries: int = 0
    deaths: int = 0
    signature: int = 0  # the version of the parameters that its sender knows

    def receipt_fields(self) -> dict[str, Any]:
        fields = self.stage.workflow_fields(self.task)
        if parent := self.uuid if self.retries else self.stage.parent:
            arguments = self.task.id.rsplit("#", 1)[0]  # A doubled follow-up has the same ones.
            fields |= {"parent": parent, "call": zlib.crc32(arguments.encode())}
        fields |= {"has_eta": self.eta is not None, "eta": self.eta}
        return dict(fields, name=self.name, queue=self.queue, retries=self.retries)


def exception_of(error: ErrorKind, task: Task) -> str:
    if error == WRONG_ARGUMENTS:
        return """TypeError("work() missing 1 required positional argument: 'shop'")"""
    return f"{error.exception}({task.id!r})"


@lru_cache(maxsize=256)
def traceback_of(error: ErrorKind, workdir: str, *, is_retry: bool) -> str:
    """Return the frames of an error. Each directory has the code on other lines.

    The traceback of a retry ends where the task calls ``retry``, and not where it has failed.
    """
    shift = zlib.crc32(workdir.encode()) % 40

    def own(line: int, function: str, code: str) -> str:
        return f'  File "{workdir}/shop.py", line {line + shift}, in {function}\n    {code}'

    head = "Traceback (most recent call last):"
    tracer = f'  File "{_CELERY}/trace.py", line 585, in trace_task\n    R = retval = fun(*args)'
    if error == WRONG_ARGUMENTS:
        return f"{head}\n{tracer}"
    line = 100 + zlib.crc32(repr(error).encode()) % 400
    raised = [own(20, "work", "step(task_id)"), own(line, error.place, "raise error")]
    if not is_retry:
        return "\n".join([head, tracer, *raised])
    link = "\nDuring handling of the above exception, another exception occurred:\n"
    retried = [
        own(22, "work", "raise task.retry(exc=error)"),
        f'  File "{_CELERY}/task.py", line 790, in retry\n    raise ret',
    ]
    return "\n".join([head, *raised, f"{error.exception}: no", link, head, tracer, *retried])
