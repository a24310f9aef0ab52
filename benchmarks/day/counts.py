"""Compares what the readers of events have counted with the ledger.

Chance decides which events a fault hits. So a count is right if it lacks only events that were
exposed to a fault. No fault explains a count that is too high.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from benchmarks.day.excuses import explains_unread, reconnects_readers
from benchmarks.day.ledger import Attempt, Ledger, Mark
from benchmarks.day.readers import Event, Reading, Trouble
from tests.support.days import Setup

STEPS = ("received", "started", "succeeded", "retried", "failed")


@dataclass(frozen=True, slots=True)
class Counts:
    """The readings of one side, beside the events that its ledger implies."""

    setup: Setup
    ledger: Ledger
    readings: Mapping[str, Reading]
    due: Counter[Event]
    exposed: Counter[Event]

    @classmethod
    def of(cls, setup: Setup, ledger: Ledger, readings: Mapping[str, Reading]) -> Counts:
        counts = cls(setup, ledger, readings, Counter(), Counter())
        for event, attempt, mark in _events(ledger):
            counts.due[event] += 1
            if any(explains_unread(each, attempt, mark, setup) for each in ledger.incidents):
                counts.exposed[event] += 1
        return counts

    def wrong(self, reader: str) -> dict[Event, str]:
        """Describe each wrong count of a reader."""
        counted = self.readings[reader].counts
        names = {each.task.kind.name for each in self.ledger.attempts.values()}
        events = (Event(name, step) for name in sorted(names) for step in STEPS)
        return {
            each: f"{each.task} {each.step} {counted[each]} of {self.due[each]}"
            for each in events
            if not 0 <= self.due[each] - counted[each] <= self.exposed[each]
        }

    def unexplained(self, reader: str) -> list[Trouble]:
        """Return the troubles of a reader while its broker was there."""
        return [
            trouble
            for trouble in self.readings[reader].troubles
            if not any(
                reconnects_readers(each, trouble.at, self.setup) for each in self.ledger.incidents
            )
        ]

    def figures(self) -> dict[str, float]:
        if not self.readings:
            return {}
        figures: dict[str, float] = {
            "events": self.due.total(),
            "events exposed to a fault": self.exposed.total(),
        }
        for name, reading in self.readings.items():
            figures[f"events that {name} lacks"] = (self.due - reading.counts).total()
            figures[f"troubles of {name}"] = len(reading.troubles)
        return figures


def reader_faults(cyme: Counts, plain: Counts) -> dict[str, list[str]]:
    """Return what is wrong with each reader beside Cyme, and right beside plain workers."""
    faults = {}
    for name, reading in cyme.readings.items():
        also_plain = plain.wrong(name)
        faults[f"miscounted by {name}"] = [
            text for event, text in cyme.wrong(name).items() if event not in also_plain
        ]
        troubles = cyme.unexplained(name) if plain.readings[name].troubles else reading.troubles
        if not plain.unexplained(name):
            faults[f"troubles of {name}"] = [each.text for each in troubles]
    return faults


def coverage(plain: Counts) -> str:
    """Say how many counts are right beside plain workers. Only those are a bar for Cyme."""
    right = sum(len(plain.due.keys() - plain.wrong(name).keys()) for name in plain.readings)
    return f"{right} of {len(plain.due) * len(plain.readings)} counts of readers compared"


def _events(ledger: Ledger) -> Iterator[tuple[Event, Attempt, Mark]]:
    for key, attempt in ledger.attempts.items():
        errors = attempt.task.attempts
        if int(key.rpartition("/")[2]) < len(errors) - 1:
            end = "retried"
        else:
            end = "failed" if errors[-1] else "succeeded"
        steps = {"received": attempt.received, "started": attempt.started, end: attempt.ended}
        for step, marks in steps.items():
            yield from ((Event(attempt.task.kind.name, step), attempt, mark) for mark in marks)
