"""Decides when the attached workers of an app show a new release, or a rollback.

Laws:

* A name without a record is a new release. More workers of a known name are none.
* The first release that Cyme sees has no trial, because it may have run for months.
* The platform has rolled back when workers of an earlier name have replaced all of the latest.
* A name that has failed or was taken back gets another trial when it is rolled out again. A worker
  that restarts after a crash is no such rollout.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass, replace
from typing import Final

from cyme.models.names import as_name
from cyme.models.records import Release, ReleaseKind, ReleaseState
from cyme.models.releases import OPEN, labelled
from cyme.monitoring.performance.worker_releases import rejected
from cyme.timers import timer_s

#: A platform may replace a worker this many seconds after its shutdown, and after its crash.
#: Kubernetes waits up to five minutes between two restarts.
REPLACED_S: Final = timer_s(10.0)
RESTARTED_S: Final = timer_s(330.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachedWorker:
    """A watched worker, which may have ended. Moments are seconds since 1970 UTC."""

    node: str
    label: str  # empty if it names no release
    began_at: float
    queues: tuple[str, ...] = ()  # sorted; empty until it has answered
    registered: tuple[str, ...] = ()
    is_solo: bool = False
    silent_s: float = 0.0
    ended_at: float | None = None
    is_lost: bool = False  # whether it has ended without a shutdown
    crashes: tuple[float, ...] = ()  # when those of its processes began that ended so

    @property
    def runs(self) -> bool:
        return self.ended_at is None

    @property
    def group(self) -> str:
        return f"the group {','.join(self.queues)}" if self.queues else "a worker"

    def is_gone(self, now: float) -> bool:
        pause_s = RESTARTED_S if self.is_lost else REPLACED_S
        return self.ended_at is not None and now - self.ended_at >= pause_s


def noticed(
    blank: Release, latest_first: Sequence[Release], workers: Sequence[AttachedWorker], now: float
) -> Release | None:
    """Return the next release, as a change of a ``blank`` one; None if the workers show none."""
    oldest_first = sorted((it for it in workers if it.label), key=lambda it: it.began_at)
    latest_first = [each for each in latest_first if each.label]
    if not latest_first:
        return next((_first(blank, each) for each in oldest_first if each.runs), None)
    taken_back = rejected(latest_first)
    for worker in oldest_first:
        if _needs_trial(worker, latest_first, taken_back):
            return replace(
                _of(blank, worker), state=ReleaseState.FIRST, reason=f"{worker.node} runs it first"
            )
    own = [each for each in workers if each.label == latest_first[0].label]
    if not all(each.is_gone(now) for each in own):
        return None
    queues = {queue for each in own for queue in each.queues}
    for worker in reversed(oldest_first):
        earlier = labelled(latest_first, worker.label)
        has_taken_over = worker.runs and (not queues or queues.intersection(worker.queues))
        if has_taken_over and earlier and earlier.state is ReleaseState.DONE:
            return _rollback(blank, earlier)
    return None


def _needs_trial(
    worker: AttachedWorker, latest_first: Sequence[Release], taken_back: Container[int]
) -> bool:
    known, latest = labelled(latest_first, worker.label), latest_first[0]
    if known is None:  # unless it is older than all that Cyme remembers
        return worker.began_at >= latest_first[-1].created_at
    if latest.state in OPEN or known.number not in taken_back:
        return False
    still_rolls_out = known is latest and known.state is ReleaseState.FAILED
    since = max(known.updated_at, latest.created_at - (REPLACED_S if latest.undoes else 0.0))
    is_fresh = worker.runs and not worker.crashes and worker.began_at > since
    return is_fresh and not still_rolls_out


def _of(blank: Release, worker: AttachedWorker) -> Release:
    tried = (as_name(worker.node),)
    return replace(blank, label=worker.label, created_at=worker.began_at, tried=tried)


def _first(blank: Release, worker: AttachedWorker) -> Release:
    reason = "it is the first release that Cyme has seen, so there is none to compare it with"
    return replace(_of(blank, worker), state=ReleaseState.DONE, reason=reason, tried=())


def _rollback(blank: Release, earlier: Release) -> Release:
    return replace(
        blank,
        label=earlier.label,
        kind=ReleaseKind.ROLLBACK,
        state=ReleaseState.DONE,
        reason=f"the workers have returned to release {earlier.title}",
        undoes=earlier.number + 1,
        restores=earlier.number,
        has_passed=earlier.has_passed,
        doubts=earlier.doubts,
    )
