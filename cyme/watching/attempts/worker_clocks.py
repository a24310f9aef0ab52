"""Estimates how far the clocks of workers are from this branch's, and converts their times.

An event may arrive late, so a difference counts only when two events show it some seconds apart.
Tasks keep their workers' times, because a release compares those with other times of the same
machine. A reader that subtracts them from this branch's time converts them first.

An event whose time is off by more than ``SKEW_S_MAX`` has got the time of its arrival. Only the
heartbeats of its worker still show the difference, which the worker's answers have too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from msgspec import structs

from cyme.models.inspection import WorkerAnswer
from cyme.models.latest import Latest
from cyme.models.task_events import WorkerEvent
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask

#: A smaller difference is taken for the transit of an event, in seconds.
TRANSIT_S: Final = 2.0

#: Two differences agree within this part of them. A busy branch reads events seconds late.
STEADY_PART: Final = 0.1

#: A difference is reported once it has not changed for this many seconds. No backlog is so steady.
LASTING_S: Final = 10.0


class _Sample(NamedTuple):
    at: float
    late_s: float
    behind_s: float  # the last difference that two samples have agreed on
    steady_since: float
    steady_late_s: float  # ``late_s`` at that time
    lasting_s: float  # the last difference that has lasted


class WorkerClocks:
    def __init__(self, workers_max: int) -> None:
        self._samples: Latest[str, _Sample] = Latest(workers_max)
        self._beyond_max: Latest[str, _Sample] = Latest(workers_max)

    def note(self, node: str, claimed: float, now: float) -> None:
        """Record that a worker's event with the time ``claimed`` arrives now."""
        last = self._samples.get(node)
        if last is None or not 0 <= now - last.at < TRANSIT_S:
            self._samples[node] = _next_sample(last, now - claimed, now)

    def note_worker(self, event: WorkerEvent, now: float) -> None:
        self.note(event.node, event.at, now)
        last = self._beyond_max.get(event.node)
        if event.moved_s and (last is None or not 0 <= now - last.at < TRANSIT_S):
            self._beyond_max[event.node] = _next_sample(last, event.moved_s, now)
        elif last and event.period_s and not event.moved_s:
            del self._beyond_max[event.node]

    def behind_s(self, node: str) -> float:
        """Return the seconds to add to a time in a worker's answer; 0 unless its clock differs."""
        sample = self._beyond_max.get(node) or self._samples.get(node)
        return sample.behind_s if sample else 0.0

    def event_behind_s(self, node: str) -> float:
        """Return the same for the time of one of its events."""
        sample = self._samples.get(node)
        return sample.behind_s if sample else 0.0

    def lasting(self) -> dict[str, float]:
        """Return how far the clocks that surely differ are behind, in seconds, by node name."""
        samples = (*self._samples.items(), *self._beyond_max.items())
        return {node: each.lasting_s for node, each in samples if each.lasting_s}

    def tasks(self, tasks: Iterable[SeenTask]) -> list[SeenTask]:
        """Return tasks with the times of this branch's clock."""
        off = {node: each.behind_s for node, each in self._samples.items() if each.behind_s}
        if not off:
            return list(tasks)
        return [_task(each, off[each.worker]) if each.worker in off else each for each in tasks]

    def answers(self, by_node: Mapping[str, WorkerAnswer]) -> dict[str, WorkerAnswer]:
        """Return the answers of workers with the times of this branch's clock."""
        return {node: _answer(each, self.behind_s(node)) for node, each in by_node.items()}


def _next_sample(last: _Sample | None, late_s: float, now: float) -> _Sample:
    if last is None or abs(late_s) < TRANSIT_S:
        return _Sample(now, late_s, 0.0, now, late_s, 0.0)
    agrees = abs(late_s - last.late_s) < STEADY_PART * abs(late_s)
    behind_s = min(late_s, last.late_s) if agrees else last.behind_s
    if abs(late_s - last.steady_late_s) >= TRANSIT_S:
        return _Sample(now, late_s, behind_s, now, late_s, last.lasting_s)
    lasting_s = behind_s if now - last.steady_since >= LASTING_S else last.lasting_s
    return _Sample(now, late_s, behind_s, last.steady_since, last.steady_late_s, lasting_s)


def _answer(answer: WorkerAnswer, by_s: float) -> WorkerAnswer:
    # The worker waits for an ETA by its own clock.
    tasks = (
        replace(each, began_at=_later(each.began_at, by_s), eta=_later(each.eta, by_s))
        for each in answer.tasks
    )
    return replace(answer, tasks=tuple(tasks)) if by_s else answer


def _task(task: SeenTask, by_s: float) -> SeenTask:
    at = task.at + by_s
    sent_at = task.sent_at
    if sent_at is not None:  # the sender may have either clock, so take the shorter possible wait
        sent_at = max((it for it in (sent_at, sent_at + by_s) if it < at + TRANSIT_S), default=at)
    return structs.replace(
        task,
        at=at,
        sent_at=sent_at,
        received_at=_later(task.received_at, by_s),
        started_at=_later(task.started_at, by_s),
        ignored_start=_later(task.ignored_start, by_s),
        parked_at=_later(task.parked_at, by_s),
        ended_at=_later(task.ended_at, by_s),
    )


def _later(moment: float | None, by_s: float) -> float | None:
    return None if moment is None else moment + by_s
