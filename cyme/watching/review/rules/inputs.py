"""The facts that the checks receive. Moments are seconds since 1970 UTC."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

from msgspec import Struct, field

from cyme.models.inspection import HeldTask, StoredResults, TaskOptions, WorkerSettings
from cyme.watching.accounts.periods import Errors, errors_in
from cyme.watching.accounts.record import Account
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.performance.run_times import RunTimes


class Run(Struct, frozen=True, gc=False):
    """The latest attempt of a task that a worker has received.

    Attributes:
        ready_at: From when it could start: its ETA, else its sending, else its receipt.
        is_first: Whether it is no retry, has no ETA, and was sent by no other task.
        call: Its arguments, if they are stored.
    """

    uuid: str
    worker: str
    received_at: float
    ready_at: float
    started_at: float | None = None
    ended_at: float | None = None
    queue: str = ""
    is_first: bool = True
    call: str = ""
    peak_bytes: int | None = None

    @property
    def run_s(self) -> float:
        """How long it has run; 0 unless it has ended."""
        if self.started_at is None or self.ended_at is None:
            return 0.0
        return self.ended_at - self.started_at


class Retried(NamedTuple):
    """The start and the end of each attempt of one task, the first one first.

    Attributes:
        left_out: How many attempts after the first one the history has dropped.
    """

    attempts: Sequence[tuple[float, float]]
    has_failed: bool = False
    left_out: int = 0


class ReviewedWorker(Struct, frozen=True, dict=True):
    """A worker that has reported its settings.

    Attributes:
        stop_timeout_s: How long its tasks may go on at a stop; None if Cyme sets no limit.
    """

    facts: WorkerFacts
    settings: WorkerSettings
    stop_timeout_s: float | None = None

    @property
    def name(self) -> str:
        return self.facts.instance

    @cached_property
    def tasks_by_name(self) -> Mapping[str, Sequence[HeldTask]]:
        by_name: dict[str, list[HeldTask]] = {}
        for task in self.facts.tasks:
            by_name.setdefault(task.name, []).append(task)
        return by_name


class BeatEntry(NamedTuple):
    """What sends a periodic task.

    Attributes:
        period_s: The longest time between two runs.
        is_interval: Whether that time counts from the last run, and not by the clock.
        schedule: The name of Cyme's schedule; empty if the application's own beat sends it.
    """

    period_s: float
    is_interval: bool = False
    schedule: str = ""


class ReviewedTask(Struct, frozen=True, kw_only=True, dict=True):
    """The tasks of one name in one app.

    Attributes:
        run_times: Those of all its runs, also of failures.
        workers: Those that run it.
        runs: A sample of its latest runs, in the order of their receipts.
        retried: Its latest tasks that an outage has made retry, the latest first.
        unended: How many of its runs have had no end long after their workers stopped.
    """

    account: Account
    run_times: RunTimes
    workers: Sequence[ReviewedWorker] = ()
    runs: Sequence[Run] = ()
    retried: Sequence[Retried] = ()
    unended: int = 0
    entry: BeatEntry | None = None

    @property
    def name(self) -> str:
        return self.account.name

    @property
    def app(self) -> str:
        return self.account.app

    @cached_property
    def longest_s(self) -> float:
        """The length that its longest ended run has certainly had."""
        return max([self.run_times.least_of_longest_s, *(each.run_s for each in self.runs)])

    @cached_property
    def longest_countdown_s(self) -> float:
        """The longest time for which one of its ``runs`` has waited at a worker for its ETA."""
        return max((each.ready_at - each.received_at for each in self.runs), default=0.0)

    def errors(self, kind: str) -> Errors:
        return errors_in(self.account.periods if kind in self.account.kinds else (), (kind,))

    def options(self) -> Iterator[tuple[ReviewedWorker, TaskOptions]]:
        """Yield how each of its workers has set it up."""
        name = self.name
        for worker in self.workers:
            yield worker, worker.settings.tasks[name]

    def held_by(self, worker: ReviewedWorker) -> Sequence[HeldTask]:
        return worker.tasks_by_name.get(self.account.name, ())


class ReviewFacts(Struct, frozen=True, kw_only=True):
    """The facts about one broker.

    Attributes:
        broker: Those of the diagnosis.
        silent: The names of the running workers that have not reported their settings.
        beats: By app and task, the entries of its own beat; None if Cyme has not read them.
        results: The results among the keys of its Redis; None if they were not looked at.
    """

    broker: Facts
    workers: Sequence[ReviewedWorker] = ()
    silent: Sequence[str] = ()
    tasks: Sequence[ReviewedTask] = ()
    beats: Mapping[str, Mapping[str, BeatEntry] | None] = field(default_factory=dict)
    results: StoredResults | None = None

    @property
    def now(self) -> float:
        return self.broker.now
