"""Waits for the verdict on a release of attached workers. Any branch answers from its records."""

from __future__ import annotations

from typing import Final

import gevent

from cyme.controller.use_cases import Context, UseCases
from cyme.models.releases import Verdict
from cyme.store.group_releases import stored_histories
from cyme.values import replace
from cyme.watching.releases.attached.facts import AttachedFacts
from cyme.watching.releases.attached.loop import AttachedReleases
from cyme.watching.releases.attached.stranded_queues import StrandedQueues
from cyme.watching.releases.rules.report import named
from cyme.watching.releases.rules.verdicts import AppVerdicts, Judgement
from cyme.watching.releases.writer import ReleaseWriter
from cyme.watching.workers.use_cases import Workers

VERDICT_POLL_S: Final = 0.5


class Verdicts(UseCases):
    def __init__(
        self,
        context: Context,
        attached_facts: AttachedFacts,
        release_writer: ReleaseWriter,
        workers: Workers,
        attached_releases: AttachedReleases,
        stranded_queues: StrandedQueues,
    ) -> None:
        super().__init__(context)
        self._attached_facts = attached_facts
        self._release_writer = release_writer
        self._workers = workers
        self._attached_releases = attached_releases
        self._stranded_queues = stranded_queues

    def wait(
        self, app: str, label: str, *, group: str | None = None, is_strict: bool, wait_s: float
    ) -> Judgement:
        """Return the verdict once it is final, or else as it is after some time."""
        deadline = self._clock.monotonic() + wait_s
        while True:
            verdicts = self._verdicts(app, label)
            judgement = verdicts.judgement(label, group=group, is_strict=is_strict)
            left_s = deadline - self._clock.monotonic()
            if left_s <= 0 or (judgement and judgement.verdict.is_final):
                judgement = judgement or verdicts.absence(self._why_absent(app, label), group=group)
                return self._with_suspicion(judgement, app, label)
            gevent.sleep(min(VERDICT_POLL_S, left_s))

    def _with_suspicion(self, judgement: Judgement, app: str, label: str) -> Judgement:
        """A worker whose trial has not begun may be of the group that seems to have none."""
        if judgement.verdict is not Verdict.ABSENT or judgement.number is not None:
            return judgement
        is_announced = any(each.release == label for each in self._workers.watched(app))
        return replace(judgement, is_suspect=judgement.is_suspect or is_announced)

    def _verdicts(self, app: str, label: str) -> AppVerdicts:
        latest_first = self._release_writer.all(app)
        histories = stored_histories(self._records, app)
        groups = self._attached_facts.groups(app) if histories else {}
        lacking = [name for name, history in histories.items() if history[0].label != label]
        empty = [name for name in lacking if groups.get(name) is False]
        return AppVerdicts(
            latest_first,
            histories,
            groups,
            self._clock.wall(),
            stranded=self._stranded_queues.of(app, empty),
            occupied_at=self._attached_releases.occupied_at(app),
        )

    def _why_absent(self, app: str, label: str) -> str:
        if self._records.instances_of(app):
            return f"Cyme runs workers of {app} itself, so 'cyme deploy' judges its releases"
        if not self._workers.is_watched_app(app):
            return f"no worker has announced it, and this branch does not watch {app}"
        workers = self._attached_facts.workers(self._workers.watched_apps())
        running = [each for each in workers.get(app, ()) if each.runs]
        if any(each.release == label for each in running):
            return "a worker has announced it, but Cyme has not begun its trial"
        notes = ["no worker has announced it"]
        if labels := named(each.release for each in running if each.release):
            notes.append(f"the workers run {labels}")
        if unnamed := named(each.node for each in running if not each.release):
            how = f"a worker needs 'import cyme_worker.attach', CYME_RELEASE and CYME_APP={app}"
            notes.append(f"Cyme cannot tell the release of {unnamed} ({how})")
        return "; ".join(notes)
