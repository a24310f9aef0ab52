"""The facts and helpers that all rules share for one queue that may be stuck."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cached_property
from math import inf
from typing import Final

from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.base.text.retry_lines import retry_line
from cyme.base.text.words import counted, duration
from cyme.models.inspection import HeldTask
from cyme.models.running_workers import Ability
from cyme.watching.diagnosis.rules.findings import Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    QueueFacts,
    QueueProgress,
    TroubledTask,
    WorkerFacts,
)
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.ledger.baselines import SAMPLES_MIN

#: A worker that has taken no task for this many seconds while messages wait counts as stalled.
STALLED_AFTER_S: Final = 5.0

#: A sign, such as a busy slot or a waiting task, counts once it has lasted this many seconds.
LASTING_S: Final = timer_s(10.0)

#: Work that stands still for this many seconds is no finding yet, but no longer proves health.
STANDSTILL_S: Final = 20.0

#: A queue whose oldest message has waited this many seconds does not count as about to drain.
OLD_S: Final = 120.0
MINUTE_S: Final = 60.0

#: The branch counts a failure up to this many seconds after it has happened.
REPORTING_S: Final = 5.0

#: A backlog may grow for this many seconds and still be a passing one. Then it gets an answer.
PASSING_S: Final = 150.0

#: A sender may take this many seconds for a batch. Only time tells a batch from an overload.
SENDING_S: Final = 90.0

#: A batch may keep the tasks of other names waiting for this many minutes.
FLOOD_MINUTES: Final = 10.0


class Case(Struct, frozen=True, dict=True):
    """One queue, and the workers that should consume from it.

    Attributes:
        workers: The workers whose record or whose own answer names the queue.
    """

    facts: Facts
    queue: QueueFacts
    workers: tuple[WorkerFacts, ...]

    @classmethod
    def of(cls, facts: Facts, queue: QueueFacts) -> Case:
        return cls(facts, queue, tuple(facts.workers_by_queue.get(queue.name, ())))

    @cached_property
    def running(self) -> tuple[WorkerFacts, ...]:
        return tuple(each for each in self.workers if each.runs)

    @cached_property
    def consuming(self) -> tuple[WorkerFacts, ...]:
        """The running workers, except those that report that they do not consume the queue."""
        return tuple(
            each
            for each in self.running
            if each.answer is None or self.queue.name in each.answer.queues
        )

    @property
    def slots(self) -> int:
        return sum(each.slots_max or 1 for each in self.consuming)

    @property
    def unmanaged(self) -> tuple[str, ...]:
        """The node names of the unmanaged workers that consume from the queue."""
        return tuple(each.node for each in self.facts.unmanaged if self.queue.name in each.queues)

    @cached_property
    def reserved(self) -> int:
        """The number of the queue's tasks that workers have received and not started."""
        return sum(each.reserved_by_queue[self.queue.name] for each in self.running)

    @property
    def waiting(self) -> int:
        """The tasks that wait, in the queue and at workers."""
        return (self.queue.depth or 0) + self.reserved

    @property
    def limited(self) -> int:
        """The tasks of the queue that wait for one of Cyme's limits."""
        return sum(each.usage.waiting.get(self.queue.name, 0) for each in self.facts.limits)

    @property
    def progress(self) -> QueueProgress:
        return self.facts.progress.get(self.queue.name) or QueueProgress()

    @property
    def waited_s(self) -> float:
        """How long the oldest task has waited, as far as that is known."""
        in_queue_s = (self.queue.depth and self.queue.oldest_s) or 0.0
        return max(in_queue_s, self.facts.age(self.progress.reserved_at))

    @property
    def backlog_s(self) -> float:
        """For how long tasks are known to have waited without a break."""
        return max(self.waited_s, self.facts.age(self.progress.backlog.since))

    @property
    def ended_s(self) -> float:
        """The seconds since a task was last reported to end; infinite if none was."""
        ended_at = self.progress.ended_at
        return inf if ended_at is None else self.facts.age(ended_at)

    @property
    def idle_s(self) -> float:
        """The seconds since the last sign that a task has ended.

        Without the events of a consumer, it is a sign that the backlog falls or a task begins.
        """
        unheard = [each for each in self.running if not each.is_heard]
        if self.running and not unheard and (self.queue.consumers or 0) <= len(self.running):
            return self.ended_s
        began = (task.began_at for each in unheard for task in each.active)
        signs = filter(None, (self.progress.backlog.fell_at, *began))
        return min([self.ended_s, *map(self.facts.age, signs)])

    @property
    def is_overloaded(self) -> bool:
        """Whether over a minute's work waits, and the backlog grows or has lasted for minutes.

        It ignores the two samples that are a second apart, so that repeated diagnoses agree.
        """
        queue = self.queue
        if self.is_passing:
            return False
        if (queue.oldest_s or 0.0) >= OLD_S and not self.drains:
            return queue.out_rate is not None or queue.is_growing
        return queue.is_growing and self.waiting > self.per_minute

    @property
    def _has_short_batch(self) -> bool:
        return (self.progress.batch_s or inf) <= PASSING_S

    @property
    def is_passing(self) -> bool:
        """Whether the waiting tasks are a few that start next, or are behind a short batch."""
        are_next = self.waiting <= min(self.slots, SAMPLES_MIN - 1)
        return are_next or self._has_short_batch

    @property
    def may_be_batch(self) -> bool:
        """Whether a growing backlog may be a batch that its sender has not finished sending."""
        # A deploy judges a backlog by itself, and must not wait for this.
        return self.backlog_s < MINUTE_S and not self.queue.release

    @cached_property
    def would_drain(self) -> bool:
        """Whether the workers run as usual, and would finish the backlog if its sender stopped."""
        shares = self.progress.shares
        if not shares or self.queue.release or self.ended_s >= STANDSTILL_S:
            return False
        name = max(shares, key=shares.__getitem__)
        # Neither a schedule nor a changed route stops by itself.
        is_endless = name in self.facts.periodic or name in self.progress.moved_from
        is_slower = any(it.name == name and it.outcomes.run_s.deviates for it in self.facts.names)
        return not (is_endless or is_slower or self.delays_others_long(name))

    @property
    def is_taking_batch(self) -> bool:
        """Whether the backlog counts as a batch that is still being sent, and will drain."""
        return self.backlog_s < SENDING_S and self.would_drain

    def delays_others_long(self, name: str) -> bool:
        return self.waiting > FLOOD_MINUTES * self.per_minute and self.others_wait(name)

    @property
    def largest_share(self) -> tuple[str, ...]:
        """The evidence of which name takes the slots; empty if no event shows that."""
        shares = Counter(self.progress.shares).most_common(1)
        return tuple(f"{name} took {it:.0%} of the last minute's run time" for name, it in shares)

    @property
    def drains(self) -> bool:
        """Whether tasks wait, and fewer arrive than leave. Long ones do not leave every minute."""
        arriving = self.queue.in_rate
        return bool(self.waiting) and (
            self._has_short_batch
            or arriving == 0
            or (self.queue.out_rate or 0.0) > (arriving or 0.0)
        )

    @property
    def may_grow(self) -> bool:
        """Whether the scaler may still add a worker."""
        return len(self.running) < (self.queue.workers_max or 0)

    def others_wait(self, *names: str) -> bool:
        """Return whether tasks of other names wait too, or are overdue and so probably do."""
        held = (task for each in self.running for task in each.waiting if self.came_by(task))
        return any(task.name not in names for task in held) or any(
            each.name not in names
            and each.outcomes.arrivals >= SAMPLES_MIN
            and self.facts.age(each.outcomes.arrived_at) > each.outcomes.longest_gap_s
            and bool(self.queue.in_rate)
            for each in self.facts.names_in(self.queue.name)
        )

    @property
    def per_minute(self) -> float:
        if any(each.is_heard for each in self.workers):
            # Count finished tasks, because a task that left the queue may still wait at a worker.
            return self.queue.per_minute
        return (self.queue.out_rate or 0.0) * MINUTE_S

    @property
    def waits(self) -> bool:
        """Whether messages wait and will not be done soon."""
        queue = self.queue
        if not queue.depth:
            return False
        if queue.depth_before is not None and queue.depth < queue.depth_before:
            return False
        drains = queue.done_lately > 0 or not any(each.is_heard for each in self.workers)
        if queue.depth <= self.per_minute and (queue.oldest_s or 0.0) < OLD_S:
            return False
        return not (drains and (queue.out_rate or 0.0) > (queue.in_rate or 0.0))

    def came_by(self, task: HeldTask | TroubledTask) -> bool:
        """Return whether a task came from this queue, or from an unknown one."""
        return task.queue in {"", self.queue.name}

    def one_more(self, worker: WorkerFacts) -> Remedy:
        """Return the remedy that adds a worker like an existing one."""
        if self.queue.has_temporary_bounds:  # a new maximum would end them
            return Remedy(RemedyAction.DESCRIBE_APP, worker.app)
        if (most := self.queue.workers_max) is not None:
            return Remedy(RemedyAction.SCALE_MAX, worker.app, queue=self.queue.group, size=most + 1)
        size = self.facts.sizes.get(worker.app, len(self.facts.workers))
        return Remedy(
            RemedyAction.SCALE, app=worker.app, instances=(worker.instance,), size=size + 1
        )

    def evidence(self, *seen: str) -> tuple[Evidence, ...]:
        """Return the observations as evidence, followed by the figures of the waiting tasks."""
        evidence = [Evidence(text) for text in seen]
        if self.queue.depth:
            oldest_s = self.queue.oldest_s
            since = f", the oldest for {duration(oldest_s)}" if oldest_s else ""
            waiting = f"{counted(self.queue.depth, 'message')} in {self.queue.name}{since}"
            evidence.append(Evidence(waiting, self.queue.age_s))
        if self.reserved:
            evidence.append(Evidence(f"{counted(self.reserved, 'task')} reserved by workers"))
        if self.queue.release:
            evidence.append(Evidence(f"release {self.queue.release} is under way"))
        if most := self.queue.workers_max:
            evidence.append(Evidence(f"the scaler runs {len(self.running)} of {most} workers"))
        return tuple(evidence)


#: The result of one check of a queue: a finding, a sentence that rules a cause out, or None.
CheckResult = Finding | str | None


def cases_of(facts: Facts) -> list[Case]:
    return [Case.of(facts, each) for each in facts.queues]


def more_slots(facts: Facts, queue: str) -> Remedy | None:
    """Return the remedy that adds a worker to a queue, if its tasks wait for busy slots."""
    for case in (Case.of(facts, each) for each in facts.queues if each.name == queue):
        if case.waiting and case.consuming and all(each.is_busy for each in case.consuming):
            return case.one_more(case.consuming[0])
    return None


def keeps_failures(facts: Facts, app: str) -> bool:
    """Return whether a worker of an app keeps the messages that a retry sends again."""
    return any(it.app == app and it.model.can(Ability.RETRIES) for it in facts.workers)


def running_again(facts: Facts, app: str, name: str, since: float) -> str:
    """Return the clause about how the tasks of a name that have failed since a moment run again."""
    if keeps_failures(facts, app):
        return f"'{retry_line(app, since - REPORTING_S, name)}' runs the failed tasks again"
    return "send the failed tasks again; Cyme knows no worker that keeps their messages"


def names(workers: Sequence[WorkerFacts]) -> tuple[str, ...]:
    """Return each name once, also if several workers share it."""
    return tuple(dict.fromkeys(each.instance for each in workers))
