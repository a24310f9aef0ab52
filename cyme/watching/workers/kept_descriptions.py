"""Keeps the descriptions of a large fleet for a moment, because several loops read all of them.

A worker is described anew at once if it starts, ends, falls silent, answers or changes its release.
Only what each heartbeat or task changes can be out of date, such as its last sign and its load.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from cyme.models.running_workers import RunningWorker
from cyme.watching.workers.roster import WorkerPast

#: The seconds for which the description of a worker is used, and that of one which has ended.
DESCRIPTION_KEPT_S: Final = 15.0
ENDED_KEPT_S: Final = 120.0


class _Kept(NamedTuple):
    worker: RunningWorker
    signs: object
    at: float
    kept_s: float

    def lasts(self, now: float) -> bool:
        return 0 <= now - self.at < self.kept_s


class KeptDescriptions:
    """The descriptions of one broker's workers. ``now`` is in monotonic seconds."""

    def __init__(self) -> None:
        self._kept: dict[str, _Kept] = {}
        self._swept_at = 0.0

    def of(
        self,
        pasts: Iterable[WorkerPast],
        describe: Callable[[WorkerPast], RunningWorker],
        now: float,
    ) -> list[RunningWorker]:
        if now - self._swept_at >= DESCRIPTION_KEPT_S:
            self._kept = {name: it for name, it in self._kept.items() if it.lasts(now)}
            self._swept_at = now
        workers = []
        for past in pasts:
            signs = _signs(past)
            kept = self._kept.get(past.id)
            if kept is None or kept.signs != signs or not kept.lasts(now):
                kept_s = ENDED_KEPT_S if past.has_ended else DESCRIPTION_KEPT_S
                kept = self._kept[past.id] = _Kept(describe(past), signs, now, kept_s)
            workers.append(kept.worker)
        return workers


def _signs(past: WorkerPast) -> object:
    of_surveys = past.asked_at, past.profile, past.answers, past.misses
    if (heard := past.heard) is None:
        return of_surveys
    of_end = None if heard.left_at is None else heard.seen_at
    return of_surveys, heard.began_at, heard.is_up, heard.release, heard.mixed_at, of_end
