"""The signature of all checks, and what several of them share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from math import ceil, floor, log10

from msgspec import Struct

from cyme.base.text.words import does
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewFacts
from cyme.watching.review.rules.items import Item


class Doubt(Struct, frozen=True):
    """Why a check cannot tell, as a clause."""

    why: str


class Fine(Struct, frozen=True):
    """A check has looked at something, and has found no mistake."""


Statement = Item | Doubt | Fine

#: A check that does not apply to a broker yields nothing.
Rule = Callable[[ReviewFacts], Iterable[Statement]]
TaskRule = Callable[[ReviewFacts, ReviewedTask], Statement]


def for_each_task(rule: TaskRule) -> Rule:
    """Return the check that applies a rule to each task."""

    def check(facts: ReviewFacts) -> Iterator[Statement]:
        if not facts.tasks:
            yield Doubt("Cyme has seen no task yet")
        for task in facts.tasks:
            facts.broker.give_way()
            yield rule(facts, task)

    return check


def for_each_task_with_workers(rule: TaskRule) -> Rule:
    """Return the same for a rule that needs the options of a task, which only its workers know."""

    def check(facts: ReviewFacts) -> Iterator[Statement]:
        if not facts.tasks:
            yield Doubt("Cyme has seen no task yet")
        elif facts.silent:
            yield Doubt(f"{does(facts.silent, 'have')} not reported the options of the tasks")
        elif not facts.workers:
            yield Doubt("no worker runs, and only workers know the options of their tasks")
        for task in facts.tasks:
            facts.broker.give_way()
            if task.workers:
                yield rule(facts, task)

    return check


def rounded_up(seconds: float) -> int:
    """Return a number for a setting, with one digit that is not 0: 70 for 61, 4000 for 3601."""
    step: int = 10 ** floor(log10(max(seconds, 1)))
    return max(1, ceil(seconds / step)) * step
