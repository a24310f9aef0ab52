"""Diagnoses the brokers whose event leader is this branch, and keeps their open findings."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.brokers.keys import Access, broker_key
from cyme.controller.use_cases import Context, UseCases
from cyme.values import replace
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.diagnosis.facts.progress import ProgressFactFinder
from cyme.watching.diagnosis.facts.question import Asked, joined
from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import (
    LATELY_S,
    Diagnosis,
    Finding,
    together,
)
from cyme.watching.diagnosis.rules.open_findings import OpenFindings
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.vitals.use_cases import Vitals

#: Timeout for a whole diagnosis of brokers nearby, in seconds.
DIAGNOSIS_TIMEOUT_S: Final = 3.0

#: Nobody waits for the periodic diagnosis, so an overloaded branch may finish it this much later.
OVERTIME_S: Final = 20.0

#: Number of brokers that are diagnosed concurrently.
AT_A_TIME: Final = 16

_LATE: Final = Diagnosis(unknown=("the state of a broker (it took too long)",), is_whole=False)


class LedBrokers(UseCases):
    def __init__(
        self,
        context: Context,
        broker_facts: BrokerFactFinder,
        progress_facts: ProgressFactFinder,
        subjects: SubjectFinder,
        vitals: Vitals,
        queue_monitor: QueueMonitor,
    ) -> None:
        super().__init__(context)
        self._broker_facts = broker_facts
        self._progress_facts = progress_facts
        self._subjects = subjects
        self._vitals = vitals
        self._queue_monitor = queue_monitor
        self._open: dict[object, OpenFindings] = {}
        self._named_queues: set[str] = set()
        self._checked_at: dict[object, float] = {}  # see ``has_checked``; monotonic seconds
        self._diagnosed_at = -inf

    def diagnose_all(self, *, is_thorough: bool) -> None:
        """Update the open findings of the brokers whose events this branch reads."""
        led = [
            each for each in self._subjects.questions(None) if self._leaders.is_here(each.broker)
        ]
        for place in self._open.keys() - {each.place for each in led}:
            del self._open[place]
            self._checked_at.pop(place, None)
        timeout_s = DIAGNOSIS_TIMEOUT_S + self._broker_facts.allowance_s(led)
        asked = [replace(each, is_thorough=is_thorough) for each in led]
        self.diagnose(asked, "", timeout_s, overtime_s=OVERTIME_S)
        self._diagnosed_at = self._clock.monotonic()

    def diagnosed_at(self) -> float:
        """Return when ``diagnose_all`` last ended, in monotonic seconds."""
        return self._diagnosed_at

    def open_findings(self) -> list[Finding]:
        """Return the open findings of those brokers, without a new diagnosis."""
        return [finding for each in self._open.values() for finding in each.all()]

    def has_checked(self, app: str | None) -> bool:
        """Return whether the open findings of an app, or of all apps, are complete after a start.

        That takes a diagnosis without gaps, or as long as the rules need to see a fault again.
        """
        return all(
            self._checked_at.get(each.place, inf) <= self._clock.monotonic()
            for each in self._subjects.places()
            if each.may_concern(app) and self._leaders.is_here(each.broker)
        )

    def diagnose(
        self, asked: Iterable[Asked], task: str, timeout_s: float, *, overtime_s: float = 0.0
    ) -> Diagnosis:
        """Diagnose on this branch; apps that share queues are diagnosed together."""
        alike: dict[object, list[Asked]] = {}
        for each in asked:
            alike.setdefault(each.place, []).append(each)
        every = map(joined, alike.values())
        questions = {each.place: each for each in every if each.queues != frozenset()}

        def ask(place: object) -> Diagnosis:
            question = questions[place]
            facts = self._broker_facts.gather(question, timeout_s=timeout_s)
            facts = replace(self._progress_facts.added(question, facts), task=task)
            if task:  # its diagnosis leaves out what does not concern the task
                return diagnose(facts)
            fresh = diagnose(facts)
            if question.queues is None and not facts.failure:
                # Without a worker and a message, waiting would show no earlier fault again.
                is_empty = not facts.workers and all(each.depth == 0 for each in facts.queues)
                at = self._clock.monotonic() + (0.0 if fresh.is_whole or is_empty else LATELY_S)
                self._checked_at[place] = min(at, self._checked_at.get(place, at))
            return self._open_of(question).after(fresh, facts, question.queues)

        def late(question: Asked) -> Diagnosis:
            kept = self._open_of(question).unchecked(question.queues, self._clock.wall())
            return replace(_LATE, findings=() if task else kept)

        answers = for_all(questions, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s + overtime_s)
        self._watch_named_queues()
        return together(answers.get(place) or late(each) for place, each in questions.items())

    def _watch_named_queues(self) -> None:
        """Have the queues of open findings watched, so that the lists of queues have them."""
        named: dict[Access, dict[str, tuple[str, ...]]] = {}
        if any(each.queue for each in self.open_findings()):
            questions = self._subjects.places()
            listed = {(each.scope, name) for each in questions for name in each.there.queues}
            for asked in questions:
                access = broker_key(asked.broker), asked.broker.options
                named[access] = self._unlisted_queues(asked, listed)
        self._queue_monitor.watch_also(named)
        names = {name for queues in named.values() for name in queues}
        if names - self._named_queues:
            self._vitals.expire()
        self._named_queues = names

    def _unlisted_queues(
        self, asked: Asked, listed: set[tuple[str, str]]
    ) -> dict[str, tuple[str, ...]]:
        """Return an app for each queue that only a finding names, and add those to ``listed``."""
        queues: dict[str, tuple[str, ...]] = {}
        for finding in self._open.get(asked.place, OpenFindings()).all():
            if not finding.queue or (asked.scope, finding.queue) in listed:
                continue
            apps = [app for app in asked.apps if finding.app in {app, ""}]
            if apps:  # a queue gets one row, also if several apps share its broker
                listed.add((asked.scope, finding.queue))
                queues[finding.queue] = (min(apps),)
        return queues

    def _open_of(self, question: Asked) -> OpenFindings:
        """Return a broker's open findings. A branch that stands in for its leader keeps none."""
        if not self._leaders.is_here(question.broker):
            return OpenFindings()
        return self._open.setdefault(question.place, OpenFindings())
