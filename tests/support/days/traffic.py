"""A short description of traffic, and the jobs that follow from it.

Each run of a task is decided here, with its duration and its error. So two players of a day have
the same work, however late either of them is.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count

from tests.support.days.chance import Chance, stream


@dataclass(frozen=True, slots=True)
class Span:
    start_s: float
    end_s: float

    def __contains__(self, at_s: float) -> bool:
        return self.start_s <= at_s < self.end_s

    def at(self, share: float) -> float:
        return self.start_s + share * (self.end_s - self.start_s)


@dataclass(frozen=True, slots=True)
class ErrorKind:
    exception: str  # the name of a built-in class
    place: str  # the function of the application that raises it


#: Celery's own exception, which ends a task without an outcome.
IGNORE = ErrorKind("Ignore", "skip_duplicate")


@dataclass(frozen=True, slots=True)
class Text:
    """A character that a task repeats in its "arguments", its "result" or its "error"."""

    place: str
    code_point: int  # no string, because many formats cannot store half of a surrogate pair
    length: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskKind:
    """How an application uses one task name."""

    name: str
    queues: tuple[str, ...] = ("celery",)
    priorities: int = 1
    #: Durations are log-normal, and ``sigma`` is the length of their tail.
    median_s: float = 0.0
    sigma: float = 1.0
    longest_s: float = math.inf
    size_bytes: int = 100
    countdown: Span = Span(0.0, 0.0)
    #: The number of tasks in each stage: (1, 1, 1) is a chain, (4,) a group and (4, 1) a chord.
    canvas: tuple[int, ...] = (1,)
    #: The errors that any run can raise, each with its probability.
    errors: tuple[tuple[ErrorKind, float], ...] = ()
    max_retries: int = 0
    retry_delay_s: float = 1.0
    text: Text | None = None
    #: The runs of a backlog wait until its whole burst is sent, however slow the sender is.
    is_backlog: bool = False
    #: Each worker that listens runs a copy.
    is_broadcast: bool = False
    #: The names under which the old and the new code send the second task of a chain. A code with
    #: None has no such task, and sends nothing.
    follow_up: tuple[str | None, str | None] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    id: str
    kind: TaskKind
    queue: str
    priority: int
    run_s: float
    #: The error of each run, or None for a success. Each run but the last asks for a retry.
    attempts: tuple[ErrorKind | None, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A task or a canvas that is sent. A stage runs once the stage before it has succeeded."""

    at_s: float  # negative if the job already waits when the day begins
    countdown_s: float
    stages: tuple[tuple[Task, ...], ...]

    @property
    def tasks(self) -> tuple[Task, ...]:
        return tuple(task for stage in self.stages for task in stage)


@dataclass(frozen=True, slots=True)
class Flow:
    """Jobs that arrive at random within a span, except in idle spells."""

    kind: TaskKind
    rate_per_s: float
    span: Span = Span(0.0, math.inf)


@dataclass(frozen=True, slots=True)
class Burst:
    """A number of jobs that arrive evenly within a span."""

    kind: TaskKind
    jobs: int
    span: Span


@dataclass(frozen=True, slots=True)
class Outage:
    """Each run of some task names fails if it is due within a span."""

    names: tuple[str, ...]
    error: ErrorKind
    span: Span


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic:
    seed: int
    length_s: float = math.inf
    flows: tuple[Flow, ...] = ()
    bursts: tuple[Burst, ...] = ()
    idle_spells: tuple[Span, ...] = ()
    outages: tuple[Outage, ...] = ()

    @property
    def kinds(self) -> set[TaskKind]:
        return {each.kind for each in self.flows} | {each.kind for each in self.bursts}

    def jobs(self) -> Iterator[Job]:
        """Yield the jobs in the order of their times. A day of millions needs no memory."""
        by_name: dict[str, list[Flow | Burst]] = {}
        for source in self.flows + self.bursts:
            by_name.setdefault(source.kind.name, []).append(source)
        streams = (
            self._jobs_of(source, f"{name}-{number}")
            for name, sources in by_name.items()
            for number, source in enumerate(sources)
        )
        yield from heapq.merge(*streams, key=lambda job: job.at_s)

    def _jobs_of(self, source: Flow | Burst, label: str) -> Iterator[Job]:
        kind = source.kind
        ids = (f"{label}-{number}" for number in count())
        chance = stream(self.seed, f"tasks {label}")
        failing = stream(self.seed, f"errors {label}")
        outages = [each for each in self.outages if kind.name in each.names]

        def task(due_s: float) -> Task:
            return draw_task(kind, next(ids), chance, failing=failing, due_s=due_s, outages=outages)

        for at_s in self._arrivals(source, stream(self.seed, f"arrivals {label}")):
            countdown_s = kind.countdown.at(chance.random())
            stages = (tuple(task(at_s + countdown_s) for _ in range(size)) for size in kind.canvas)
            yield Job(at_s=at_s, countdown_s=countdown_s, stages=tuple(stages))

    def _arrivals(self, source: Flow | Burst, chance: Chance) -> Iterator[float]:
        if isinstance(source, Burst):
            yield from (source.span.at(number / source.jobs) for number in range(source.jobs))
            return
        at_s = source.span.start_s
        end_s = min(source.span.end_s, self.length_s)
        while (at_s := at_s + chance.expovariate(source.rate_per_s)) < end_s:
            if not any(at_s in spell for spell in self.idle_spells):
                yield at_s


def draw_task(
    kind: TaskKind,
    task_id: str,
    chance: Chance,
    *,
    failing: Chance,
    due_s: float = 0.0,
    outages: Sequence[Outage] = (),
) -> Task:
    """Return one task of a kind. ``failing`` decides on its errors."""
    run_s = min(kind.longest_s, kind.median_s * chance.lognormvariate(0, kind.sigma))
    return Task(
        id=task_id,
        kind=kind,
        queue=kind.queues[int(chance.random() * len(kind.queues))],
        priority=int(chance.random() * kind.priorities),
        run_s=run_s,
        attempts=tuple(_attempts(kind, due_s, run_s, outages, failing)),
    )


def _attempts(
    kind: TaskKind, due_s: float, run_s: float, outages: Sequence[Outage], chance: Chance
) -> Iterator[ErrorKind | None]:
    for attempt in range(kind.max_retries + 1):
        at_s = due_s + attempt * (run_s + kind.retry_delay_s)
        errors = [each.error for each in outages if at_s in each.span]
        errors += [error for error, probability in kind.errors if chance.happens(probability)]
        if not errors:
            yield None
            return
        yield errors[0]
