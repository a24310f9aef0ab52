"""Stores the outlines of the groups' releases, and reviews a trial with them.

One worker of each group is asked once for each release. The outline is stored, because the earlier
workers may be gone long before a trial. Messages are read only if a task has narrower parameters.
"""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Final

from msgspec import Struct

from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.records import App
from cyme.models.releases.groups import GroupRelease, on_trial_in
from cyme.models.releases.outlines import Outline
from cyme.models.running_workers import RunningWorker
from cyme.store.group_releases import packed, stored_histories, unpacked
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.rules import outlines
from cyme.watching.releases.rules.attached_trial import workers_of
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.rules.waiting_calls import Waiting
from cyme.watching.releases.waiting_messages import ANSWER_S, WaitingMessages
from cyme.watching.workers.use_cases import Workers

#: The pause after a question for outlines that a worker has not answered, in seconds.
OUTLINE_RETRY_S: Final = 10.0

#: A review of waiting messages is used for this many seconds.
REVIEW_KEPT_S: Final = 10.0

#: A step begins no further review after this many seconds of them, because new runs wait for it.
REVIEWING_S_MAX: Final = 1.0


class _Look(Struct, frozen=True):
    review: Review
    at: float


class Outlines(UseCases):
    def __init__(
        self,
        context: Context,
        workers: Workers,
        surveys: WorkerSurveys,
        waiting_messages: WaitingMessages,
        group_writer: GroupReleaseWriter,
    ) -> None:
        super().__init__(context)
        self._workers = workers
        self._surveys = surveys
        self._waiting_messages = waiting_messages
        self._group_writer = group_writer
        self._missed_at: dict[str, float] = {}  # by app
        self._looks: dict[str, dict[object, _Look]] = {}  # by app and trial
        self._reviewing_s = 0.0

    def follow(self, app: App, workers: Sequence[RunningWorker]) -> None:
        """End a step of an app: store the outlines that it lacks, and forget those of no use."""
        histories = stored_histories(self._records, app.name)
        trials = set(map(_key, on_trial_in(histories)))
        looks = self._looks.get(app.name, {})
        self._looks[app.name] = {key: each for key, each in looks.items() if key in trials}
        self._reviewing_s = 0.0
        lacking = []
        for history in histories.values():
            needed = outlines.comparable(history)
            lacking += [each for each in needed if not each.outline]
            for old in (each for each in history if each.outline and each not in needed):
                self._group_writer.set_outline(app, old, "")
        is_due = self._clock.monotonic() - self._missed_at.get(app.name, -inf) >= OUTLINE_RETRY_S
        if lacking and is_due:
            self._fetch(app, lacking, workers)

    def _fetch(
        self, app: App, lacking: Sequence[GroupRelease], workers: Sequence[RunningWorker]
    ) -> None:
        # A worker that never answers may log an error for each question, so only a trial asks it.
        on_trial = {each.group for each in lacking if each.is_on_trial}
        askable = (each for each in workers if each.has_answered or each.group in on_trial)
        able = list(filter(outlines.may_describe, askable))
        random.shuffle(able)  # so that one busy worker is not asked for ever
        able.sort(key=lambda each: each.answers)
        chosen = {(each.group, each.release): each for each in able}
        asked = {it: worker for it in lacking if (worker := chosen.get((it.group, it.label)))}
        if not asked:
            return
        names = {each.node for each in asked.values()}
        nodes = [each.node for each in workers if each.runs and each.node in names]
        answers: Mapping[str, Outline] = {}
        with suppress(CymeError):  # a later step asks again
            answers = self._surveys.outlines(
                self._workers.watched_broker, nodes, timeout_s=ANSWER_S
            )
        for release, worker in asked.items():
            if worker.id in answers:
                self._group_writer.set_outline(app, release, packed(answers[worker.id]))
            else:
                self._missed_at[app.name] = self._clock.monotonic()

    def review(
        self, app: App, trial: GroupRelease, workers: Sequence[RunningWorker], *, is_last: bool
    ) -> Review | None:
        """Return what the outlines mean for a trial; None if this step has no time left for that.

        The messages are read at the first call, and again if the step ``is_last`` of the trial.
        """
        began_at = self._clock.monotonic()
        looks = self._looks.setdefault(app.name, {})
        look = looks.get(_key(trial))
        if look and (not is_last or began_at - look.at < REVIEW_KEPT_S):
            return look.review
        earlier = outlines.predecessor(trial, stored_histories(self._records, app.name))
        if earlier is None or not earlier.outline:
            return Review()
        if not trial.outline:
            return outlines.without_outline(trial, workers_of(trial, workers))
        if self._reviewing_s >= REVIEWING_S_MAX:
            return None
        difference = outlines.difference(unpacked(earlier.outline), unpacked(trial.outline))
        waiting = Waiting()
        if tasks := difference.tasks:
            holders = [each for each in workers if each.group in (trial.group, earlier.group)]
            broker = self._workers.watched_broker
            waiting = self._waiting_messages.of_group(app, broker, tasks, trial.queues, holders)
        look = _Look(difference.review(waiting), self._clock.monotonic())
        looks[_key(trial)] = look
        self._reviewing_s += look.at - began_at
        return look.review


def _key(trial: GroupRelease) -> object:
    return trial.group, trial.label, trial.began_at
