"""Waits for the verdict on a release of attached workers. Any branch answers from its records."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import gevent

from cyme.controller.use_cases import UseCases
from cyme.features.releases.attached.facts import AttachedFacts
from cyme.features.releases.rules.report import named
from cyme.features.releases.writer import ReleaseWriter
from cyme.models.releases import Verdict, labelled, verdict_of
from cyme.models.releases.attached import is_cut_short
from cyme.reports.unmanaged_workers import UnmanagedWorkers

VERDICT_POLL_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Judgement:
    """A verdict with its evidence."""

    verdict: Verdict
    reason: str
    number: int | None = None
    doubts: tuple[str, ...] = ()
    unseen: tuple[str, ...] = ()


class Verdicts(UseCases):
    _attached_facts: AttachedFacts
    _release_writer: ReleaseWriter
    _unmanaged_workers: UnmanagedWorkers

    def wait(self, app: str, label: str, *, is_strict: bool, wait_s: float) -> Judgement:
        """Return the verdict once it is final, or else as it is after some time."""
        deadline = self._clock.monotonic() + wait_s
        while True:
            release = labelled(self._release_writer.all(app), label)
            left_s = deadline - self._clock.monotonic()
            if left_s <= 0 or (release and verdict_of(release).is_final):
                break
            gevent.sleep(min(VERDICT_POLL_S, left_s))
        if release is None:
            return Judgement(Verdict.ABSENT, self._why_absent(app, label))
        verdict, reason = verdict_of(release), release.waits_for or release.reason
        if is_cut_short(release):
            reason = (
                f"branch {release.stamp.origin} runs Cyme 0.4 or before, and has ended the trial; "
                "upgrade all branches, or give the watch a cluster of its own"
            )
        if is_strict and release.doubts and verdict is Verdict.GOOD:
            verdict = Verdict.FAILED
            reason = f"{release.doubts[0]}. That is a doubt, and the verdict is strict"
        return Judgement(
            verdict, reason, release.number, release.doubts or (), release.unseen or ()
        )

    def _why_absent(self, app: str, label: str) -> str:
        if self._records.instances_of(app):
            return f"Cyme runs workers of {app} itself, so 'cyme deploy' judges its releases"
        if not self._unmanaged_workers.is_watched_app(app):
            return f"no worker has announced it, and this branch does not watch {app}"
        running = [each for each in self._attached_facts.workers(app) if each.runs]
        if any(each.label == label for each in running):
            return "a worker has announced it, but Cyme has not begun its trial"
        notes = ["no worker has announced it"]
        if labels := named(each.label for each in running if each.label):
            notes.append(f"the workers run {labels}")
        if unnamed := named(each.node for each in running if not each.label):
            how = f"a worker needs 'import cyme_worker.attach', CYME_RELEASE and CYME_APP={app}"
            notes.append(f"Cyme cannot tell the release of {unnamed} ({how})")
        return "; ".join(notes)
