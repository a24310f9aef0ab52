"""``cyme review``: the event leader of each broker reviews the apps on it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.peers.remote import remote
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.diagnosis.facts.question import Asked, joined
from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.review.facts import ReviewFactFinder
from cyme.watching.review.rules.checks import review
from cyme.watching.review.rules.items import Review, Unknown, together

#: Timeout for the review of brokers nearby, in seconds. Only a silent worker uses much of it.
REVIEW_TIMEOUT_S: Final = 6.0

#: The facts of the diagnosis may take this part of that time.
DIAGNOSIS_PART: Final = 0.5

#: Number of brokers that are reviewed concurrently.
AT_A_TIME: Final = 16


class Reviews(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        subjects: SubjectFinder,
        broker_facts: BrokerFactFinder,
        review_facts: ReviewFactFinder,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._subjects = subjects
        self._broker_facts = broker_facts
        self._review_facts = review_facts

    def review(self, app: str | None = None) -> Review:
        """Review one app and its brokers, or all apps."""
        name = "" if app is None else self._find.app(app).name
        self._applications.learn_unknown()  # they declare queues, and name brokers
        by_scope: dict[str, list[Asked]] = {}
        for place in self._subjects.places():
            if not name or name in place.apps:
                by_scope.setdefault(place.scope, []).append(place)
        if not by_scope:
            return Review(unknown=(Unknown("", "no queue or worker is known yet"),))
        first_places = (each[0] for each in by_scope.values())
        timeout_s = REVIEW_TIMEOUT_S + self._broker_facts.allowance_s(first_places)

        def ask(scope: str) -> Review:
            alike = by_scope[scope]
            key = self._subjects.key_for_leader(alike)
            call = self.review_here
            return self._leaders.ask(alike[0].broker, call, key=key, app=name, timeout_s=timeout_s)

        answers = for_all(by_scope, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s)
        missing = (by_scope[each] for each in by_scope if each not in answers)
        return together([*answers.values(), *map(_without_answer, missing)])

    @remote(writes=False)
    def review_here(self, key: str, app: str, *, timeout_s: float) -> Review:
        """Review an app, or all for an empty name, on a broker that this branch should lead."""
        scope = self._subjects.scope_of(key)
        by_place: dict[object, list[Asked]] = {}
        for question in self._subjects.questions(None):
            if question.scope == scope:
                by_place.setdefault(question.place, []).append(question)
        questions = (joined(alike) for alike in by_place.values())
        return together(
            self._review(each, app, timeout_s) for each in questions if not app or app in each.apps
        )

    def _review(self, asked: Asked, app: str, timeout_s: float) -> Review:
        if not self._leaders.is_here(asked.broker):
            why = f"the branch that reads the events of {asked.broker.masked_url} does not review"
            return Review(unknown=(Unknown("", f"{why} them (it is away)"),))
        apps = [app] if app else sorted(asked.apps)
        return review(self._review_facts.gather(asked, apps, timeout_s=DIAGNOSIS_PART * timeout_s))


def _without_answer(alike: Sequence[Asked]) -> Review:
    why = f"the review of {alike[0].broker.masked_url} has had no answer in time"
    return Review(unknown=(Unknown("", why),))
