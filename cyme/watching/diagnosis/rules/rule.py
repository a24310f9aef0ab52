"""The signature of all rules, and the statements that a rule can make."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from msgspec import Struct, field

from cyme.values import replace
from cyme.watching.diagnosis.rules.case import Case, CheckResult, cases_of
from cyme.watching.diagnosis.rules.findings import Basis, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts


class Doubt(Struct, frozen=True):
    """Evidence that is missing, so that Cyme cannot tell whether all is well."""

    text: str
    late_step_of: str = ""  # the app, if the doubt is about a step of a workflow


class Question(Struct, frozen=True):
    """An observation that may be a fault, or may be meant. It is shown if there is no finding."""

    text: str
    counts: Basis = field(default_factory=Basis)


class Note(Struct, frozen=True):
    """A clause about something that needs no action now. It takes the place of "All is well".

    Beside a finding, only a note that ``may_be_loss`` of work is shown.
    """

    text: str
    may_be_loss: bool = False
    is_unknown: bool = False  # whether it says what Cyme cannot know


class RuledOut(Struct, frozen=True):
    text: str


class Fallback(Struct, frozen=True):
    """A statement that counts ``unless`` the finding of an earlier rule explains it."""

    statement: Statement
    unless: Callable[[Finding], bool]


Statement = Finding | Doubt | Question | Note | RuledOut

#: The facts of a broker at its event leader, or those of the cluster at the asked branch.
F = TypeVar("F")
Rule = Callable[[F], Iterable[Statement | Fallback]]


def statements(rules: Iterable[Rule[F]], facts: F) -> list[Statement]:
    """Apply rules in their order."""
    made: list[Statement] = []
    earlier: list[Finding] = []
    for rule in rules:
        own = [
            each.statement if isinstance(each, Fallback) else each
            for each in rule(facts)
            if not (isinstance(each, Fallback) and any(map(each.unless, earlier)))
        ]
        made += own
        earlier += (each for each in own if isinstance(each, Finding))
    return made


def unless_named(statement: Statement, *subjects: str) -> Fallback:
    """Return a statement that gives way to a finding about one of some queues or task names."""
    named = set(subjects) - {""}
    return Fallback(statement, lambda it: not named.isdisjoint({it.queue, it.name}))


def for_each_queue(*checks: Callable[[Case], CheckResult]) -> Rule[Facts]:
    """Return the rule that checks each queue from which workers should consume."""

    def rule(facts: Facts) -> Iterator[Statement]:
        for case in (each for each in cases_of(facts) if not each.queue.is_paused):
            facts.give_way()
            for verdict in filter(None, (check(case) for check in checks)):
                yield RuledOut(verdict) if isinstance(verdict, str) else in_queue(case, verdict)

    return rule


def for_each_name(
    *checks: Callable[[Facts, NameFacts, Case | None], Finding | None],
) -> Rule[Facts]:
    """Return the rule that checks each name of tasks, with the queue of its latest task."""

    def rule(facts: Facts) -> Iterator[Finding]:
        cases = {each.queue.name: each for each in cases_of(facts)}
        for name in facts.each_name():
            yield from filter(None, (check(facts, name, cases.get(name.queue)) for check in checks))

    return rule


def in_queue(case: Case, finding: Finding) -> Finding:
    return replace(finding, queue=case.queue.name, app=finding.app or case.queue.app)
