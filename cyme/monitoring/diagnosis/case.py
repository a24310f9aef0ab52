"""One queue that may be stuck: what the rules have in common."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from cyme.models.inspection import HeldTask
from cyme.monitoring.diagnosis.facts import Facts, QueueFacts, TroubledTask, WorkerFacts
from cyme.monitoring.diagnosis.findings import Evidence, Finding
from cyme.monitoring.diagnosis.remedies import Action, Remedy
from cyme.monitoring.diagnosis.words import counted, duration

#: A worker that took no task for so long while messages wait is not about to take one, in seconds.
PATIENCE_S: Final = 5.0

#: Slots that no task left for so long are busy, in seconds.
BUSY_S: Final = 10.0

#: A message that waits longer than this is not done within a minute, whatever else is, in seconds.
_WAITS_S: Final = 120.0
_MINUTE_S: Final = 60.0


@dataclass(frozen=True, slots=True)
class Case:
    """One queue, and the workers that are to consume from it.

    Attributes:
        workers: Those whose record, or whose own word, names the queue.
    """

    facts: Facts
    queue: QueueFacts
    workers: tuple[WorkerFacts, ...]

    @classmethod
    def of(cls, facts: Facts, queue: QueueFacts) -> Case:
        workers = (
            each
            for each in facts.workers
            if queue.name in each.queues or (each.answer and queue.name in each.answer.queues)
        )
        return cls(facts, queue, tuple(workers))

    @property
    def running(self) -> tuple[WorkerFacts, ...]:
        return tuple(each for each in self.workers if each.runs)

    @property
    def consuming(self) -> tuple[WorkerFacts, ...]:
        """The workers that run and do not say that they leave this queue out."""
        return tuple(
            each
            for each in self.running
            if each.answer is None or self.queue.name in each.answer.queues
        )

    @property
    def waits(self) -> bool:
        """Whether messages wait, and are not done soon."""
        queue = self.queue
        if not queue.depth:
            return False
        if queue.depth_before is not None and queue.depth < queue.depth_before:
            return False
        if any(each.is_heard for each in self.workers):
            # What left the queue may still wait at a worker, so what counts is what was done.
            done, drains = queue.per_minute, queue.done_lately > 0
        else:
            done, drains = (queue.out_rate or 0.0) * _MINUTE_S, True
        if queue.depth <= done and (queue.oldest_s or 0.0) < _WAITS_S:
            return False
        return not (drains and (queue.out_rate or 0.0) > (queue.in_rate or 0.0))

    def came_by(self, task: HeldTask | TroubledTask) -> bool:
        """Tell whether a task came by this queue, as far as is known."""
        return task.queue in {"", self.queue.name}

    def one_more(self, worker: WorkerFacts) -> Remedy:
        """Return the remedy that adds a worker like an existing one."""
        size = self.facts.sizes.get(worker.app, len(self.facts.workers))
        return Remedy(Action.SCALE, app=worker.app, instances=(worker.instance,), size=size + 1)

    def evidence(self, *seen: str) -> tuple[Evidence, ...]:
        """Return what was seen as evidence, and last what is known of the messages that wait."""
        told = [Evidence(text) for text in seen]
        if self.queue.depth:
            oldest_s = self.queue.oldest_s
            since = f", the oldest for {duration(oldest_s)}" if oldest_s else ""
            waiting = f"{counted(self.queue.depth, 'message')} in {self.queue.name}{since}"
            told.append(Evidence(waiting))
        return tuple(told)


#: A finding, or in words what it is not; the queue and its app are named for all rules alike.
Verdict = Finding | str | None
Rule = Callable[[Case], Verdict]


def names(workers: Sequence[WorkerFacts]) -> tuple[str, ...]:
    return tuple(each.instance for each in workers)
