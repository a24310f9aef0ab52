"""What happened to each planned run on one side, by the lines of its sender and its tasks.

A line has a time, a step, a task's id, the number of the attempt, and who wrote it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.support.days import Day, Fault, Job, Task
from tests.support.days.habits import TOMORROW_S


def worker_name(number: int) -> str:
    return f"w{number}"


class Mark(NamedTuple):
    at: float
    worker: str


class Incident(NamedTuple):
    """A fault, with the times at which it really happened."""

    fault: Fault
    began_at: float
    ended_at: float


@dataclass(slots=True, eq=False)
class Attempt:
    """One planned run of a task. It should start once and end once."""

    task: Task
    delay_s: float
    #: A worker sends this attempt when those have ended. If there are none, the sender does.
    after: list[Attempt]
    sending: list[Mark] = field(default_factory=list)
    sent: list[Mark] = field(default_factory=list)
    refused: list[Mark] = field(default_factory=list)
    #: The task before it ran on a code that does not send it.
    omitted: list[Mark] = field(default_factory=list)
    received: list[Mark] = field(default_factory=list)
    started: list[Mark] = field(default_factory=list)
    ended: list[Mark] = field(default_factory=list)
    #: The last attempt of a backlog. No other can run until that one is sent.
    held_by: Attempt | None = None

    @property
    def sent_at(self) -> float | None:
        causes = [each.ended for each in self.after] or [self.sent]
        return max(marks[0].at for marks in causes) if all(causes) and not self.omitted else None

    @property
    def due_at(self) -> float:
        """When an attempt that was sent could start."""
        sent_at = self.sent_at
        assert sent_at is not None
        if self.held_by and self.held_by.sent:
            return self.held_by.sent[0].at
        return max(sent_at, (self.sending[0].at if self.sending else sent_at) + self.delay_s)

    @property
    def is_expected(self) -> bool:
        return self.sent_at is not None and self.delay_s < TOMORROW_S

    @property
    def is_missing(self) -> bool:
        return not self.ended and self.is_expected

    @property
    def wait_s(self) -> float:
        return max(0.0, self.started[0].at - self.due_at)


@dataclass(slots=True)
class Ledger:
    attempts: dict[str, Attempt] = field(default_factory=dict)
    incidents: list[Incident] = field(default_factory=list)
    began_at: float = 0.0
    #: The tasks that workers hold at the end of a day with gaps, and those that only Redis keeps.
    scheduled: set[str] = field(default_factory=set)
    stranded: set[str] = field(default_factory=set)

    @classmethod
    def planned(cls, day: Day) -> Ledger:
        ledger = cls()
        backlogs = defaultdict(list)
        for job in day.traffic.jobs():
            ledger._plan(job)
            if job.tasks[0].kind.is_backlog:
                backlogs[job.at_s].append(ledger.attempts[f"{job.tasks[0].id}/0"])
        for backlog in backlogs.values():
            for attempt in backlog:
                attempt.held_by = backlog[-1]
        return ledger

    def _plan(self, job: Job) -> None:
        stage_before: list[Attempt] = []
        for stage in job.stages:
            last_attempts = []
            for task in stage:
                after = stage_before
                delay_s = 0.0 if stage_before else job.countdown_s
                for number in range(len(task.attempts)):
                    attempt = self.attempts[f"{task.id}/{number}"] = Attempt(task, delay_s, after)
                    after = [attempt]
                    delay_s = task.kind.retry_delay_s
                last_attempts += after
            if any(task.attempts[-1] for task in stage):
                return
            stage_before = last_attempts

    def read(self, lines: Iterable[str]) -> None:
        for line in lines:
            at, step, task_id, number, worker = line.split()
            getattr(self.attempts[f"{task_id}/{number}"], step).append(Mark(float(at), worker))

    def by_task(self) -> dict[str, list[Attempt]]:
        tasks = defaultdict(list)
        for each in self.attempts.values():
            tasks[each.task.id].append(each)
        return dict(tasks)

    def busy_until(self) -> float:
        """Return the time of the last thing that has happened, or is known to be coming."""
        times = [self.began_at, *(each.ended_at for each in self.incidents)]
        for each in self.attempts.values():
            times += (mark.at for mark in each.received[:1] + each.ended)
            times += (mark.at + each.task.run_s for mark in each.started[-1:])
            if each.is_expected:
                times.append(each.due_at)
        return max(times)
