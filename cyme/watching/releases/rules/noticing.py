"""Decides when a group of attached workers shows a new release, or a rollback.

Laws:

* A name that is new to a group gets a trial there. More workers of a known name get none.
* The first release that Cyme sees has no trial, because it may have run for months.
* In a group that is new to Cyme, a worker whose start it has not seen gets time to tell its age.
* The platform has rolled a group back when all workers of its latest name are gone, and workers of
  an earlier name have started. Only that gives the app a record of a rollback.
* If the earlier workers have merely gone on, the group returns to their name after the trial.
* Workers that Cyme cannot tell apart are no evidence of either of their releases.
* A name that has failed or was taken back gets another trial when it is rolled out again. A worker
  that restarts after a crash is no such rollout.
* A name has one record, however many groups it reaches, until all groups have left it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.models.groups import sorted_queues
from cyme.models.names import as_name, group_name
from cyme.models.records import Release, ReleaseKind, ReleaseState
from cyme.models.releases import OPEN, Verdict, is_baseline, labelled, verdict_of
from cyme.models.releases.groups import GroupRelease, Histories, named_in
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.performance.worker_releases import rejected

#: A platform may replace a worker this many seconds after its shutdown, and after its crash.
#: Kubernetes waits up to five minutes between two restarts.
REPLACED_S: Final = timer_s(10.0)
RESTARTED_S: Final = timer_s(330.0)
#: A worker has this many seconds to tell its age. A solo worker answers only between two tasks.
AGE_AWAITED_S: Final = timer_s(120.0)

_FIRST: Final = "it is the first release that Cyme has seen, so there is none to compare it with"


def is_gone(worker: RunningWorker, now: float) -> bool:
    """Return whether a worker has ended so long ago that its platform will not replace it."""
    pause_s = RESTARTED_S if worker.is_lost else REPLACED_S
    return not worker.runs and now - worker.seen_at >= pause_s


class Change(Struct, frozen=True):
    """What the workers of one group show.

    Attributes:
        reached: The release that the group runs now.
        left: The one that it ran, if the change takes that back.
        record: The next record of the app, if the change needs one.
    """

    reached: GroupRelease
    left: GroupRelease | None = None
    record: Release | None = None

    def watched_for(self, watch_s: float) -> Change:
        """Return the change with the length of its trial, if it begins one."""
        if not self.reached.is_on_trial:
            return self
        record = self.record and replace(self.record, watch_s=watch_s)
        return Change(replace(self.reached, watch_s=watch_s), self.left, record)


class Observation(Struct, frozen=True):
    """One look at an app. ``blank`` is its next record, which says nothing yet."""

    blank: Release
    latest_first: Sequence[Release]  # the records that have a label
    histories: Histories
    workers: Sequence[RunningWorker]  # the oldest first
    now: float

    def arrival(self) -> Change | None:
        """Return the next release that has reached a group; None if the workers show none."""
        changes = (self._arrival_of(each) for each in self.workers if each.release)
        return next(filter(None, changes), None)

    def rollback(self) -> Change | None:
        """Return the next group that has returned to an earlier release."""
        changes = (self._rollback_of(history[0]) for history in self.histories.values())
        return next(filter(None, changes), None)

    # --- arrivals --------------------------------------------------------------------------------

    def _arrival_of(self, worker: RunningWorker) -> Change | None:
        history = self.histories.get(worker.group, ())
        if known := named_in(history, worker.release):
            return self._trial(worker) if self._is_next_attempt(worker, known) else None
        record = labelled(self.latest_first, worker.release)
        if not worker.group and record is not None and record.state not in OPEN:
            # It is most likely one more worker of a group that has the release.
            return self._trial(worker) if self._may_be_job(worker, record) else None
        if not history:
            return self._in_new_group(worker, record)
        is_forgotten = worker.started_at < history[-1].began_at
        return None if is_forgotten else self._trial(worker)

    def _may_be_job(self, worker: RunningWorker, record: Release) -> bool:
        """Return whether a worker that has ended unasked may be of a group that lacks its name."""
        if worker.runs or record is not self.latest_first[0] or is_baseline(record):
            return False
        return any(each.label != worker.release for each in self._without_workers())

    def _without_workers(self) -> list[GroupRelease]:
        """Return the latest release of each known group in which no worker runs."""
        occupied = {"", *(each.group for each in self.workers if each.runs)}
        return [history[0] for group, history in self.histories.items() if group not in occupied]

    def _is_next_attempt(self, worker: RunningWorker, known: GroupRelease) -> bool:
        latest = self.histories[worker.group][0]
        if known.is_kept or latest.is_on_trial:
            return False
        still_rolls_out = known is latest and not known.is_taken_back
        since = max(known.ended_at, latest.reached_at)
        if known.is_taken_back and known is not latest:
            since -= REPLACED_S  # a rollback is noticed that much later
        namesakes = (each for each in self.workers if each.node == worker.node)
        has_crashed = any(each.deaths for each in namesakes if each.release == worker.release)
        is_fresh = worker.runs and not has_crashed and worker.started_at > since
        return is_fresh and not still_rolls_out

    def _in_new_group(self, worker: RunningWorker, record: Release | None) -> Change | None:
        shows_group = worker.runs or worker.was_missed
        if record is None:
            if self.latest_first and worker.started_at > self.latest_first[-1].updated_at:
                return None if self._awaits_age(worker) else self._trial(worker)
            if not shows_group:
                return None
            first = replace(self._record(worker), state=ReleaseState.DONE, reason=_FIRST, tried=())
            return Change(self._untried(worker, first), record=first)
        if record.state in OPEN or not self._is_covered(worker, record):
            return self._trial(worker)
        return Change(self._untried(worker, record)) if shows_group else None

    def _awaits_age(self, worker: RunningWorker) -> bool:
        has_time_left = self.now - worker.online_since < AGE_AWAITED_S
        return worker.runs and worker.may_be_older and has_time_left

    def _is_covered(self, worker: RunningWorker, record: Release) -> bool:
        """Return whether the verdict of a record also stands for a group that is new to Cyme."""
        if is_baseline(record):
            return True
        # A branch of 0.5 has judged the workers that ran then, and has stored no groups.
        known = (named_in(history, worker.release) for history in self.histories.values())
        was_judged_by_groups = any(each.watch_s for each in filter(None, known))
        stored_at = (history[-1].reached_at for history in self.histories.values())
        return not was_judged_by_groups and worker.started_at <= min(stored_at, default=self.now)

    def _untried(self, worker: RunningWorker, record: Release) -> GroupRelease:
        is_first = is_baseline(record) and not record.undoes
        return replace(
            self._reached(worker, record),
            ended_at=self.now,
            verdict=Verdict.UNKNOWN if is_first else verdict_of(record),
            reason=_FIRST if is_first else record.reason,
            doubts=() if is_first else record.doubts or (),
        )

    def _trial(self, worker: RunningWorker) -> Change:
        known = labelled(self.latest_first, worker.release)
        joins = known is not None and not self._has_been_left(known, worker)
        record = known if known is not None and joins else self._record(worker)
        reached = replace(self._reached(worker, record), reason=f"{worker.node} runs it first")
        latest = next(iter(self.histories.get(worker.group, ())), None)
        left = self._taken_back(latest) if latest is not None and latest.is_on_trial else None
        return Change(reached, left, None if joins else record)

    def _has_been_left(self, record: Release, new: RunningWorker) -> bool:
        """Return whether an attempt to roll a name out is over, also in all other groups."""
        if record.state in OPEN or record.number not in rejected(self.latest_first):
            return False
        running = {each.group for each in self.workers if each.runs and each.release == new.release}
        known = (named_in(self.histories.get(it, ()), new.release) for it in running - {new.group})
        return all(each.is_taken_back for each in filter(None, known))

    def _record(self, worker: RunningWorker) -> Release:
        return replace(
            self.blank,
            label=worker.release,
            created_at=worker.started_at,
            tried=(as_name(worker.node),),
            state=ReleaseState.FIRST,
            reason=f"{worker.node} runs it first",
        )

    def _reached(self, worker: RunningWorker, record: Release) -> GroupRelease:
        return GroupRelease(
            group=worker.group,
            label=worker.release,
            number=record.number,
            queues=sorted_queues(worker.lasting_queues),
            began_at=worker.started_at,
            reached_at=self._after_all_of(worker.group),
        )

    def _after_all_of(self, group: str) -> float:
        """Return the present, unless that would not put a release first in a group's history."""
        latest = (each.reached_at + 0.001 for each in self.histories.get(group, ()))
        return max([self.now, *latest])

    # --- rollbacks -------------------------------------------------------------------------------

    def _rollback_of(self, latest: GroupRelease) -> Change | None:
        own = [each for each in self.workers if each.release == latest.label]
        if any(each.group == latest.group and not is_gone(each, self.now) for each in own):
            return None
        remains = any(not is_gone(each, self.now) for each in own)
        # Workers that never answered may be the short-lived ones of a group that has none now.
        may_be_jobs = not latest.group and bool(self._without_workers())
        if may_be_jobs and self.now - max(latest.began_at, latest.ended_at) < RESTARTED_S:
            return None
        for worker in reversed(self.workers):
            has_started = worker.started_at > latest.began_at and not may_be_jobs
            is_mixed = worker.mixed_at is not None and self.now - worker.mixed_at < REPLACED_S
            if is_mixed or (latest.is_on_trial and not has_started):
                continue
            history = self.histories.get(worker.group, ())
            # Another group can only take over with the release that it runs.
            earlier = named_in(
                history if worker.group == latest.group else history[:1], worker.release
            )
            if earlier is not None and _has_taken_over(worker, earlier, latest):
                reached_at = self._after_all_of(worker.group)
                reached = replace(earlier, reached_at=reached_at, is_taken_back=False)
                record = self._return_to(earlier.label) if has_started and not remains else None
                return Change(reached, self._taken_back(latest), record)
        return None

    def _taken_back(self, release: GroupRelease) -> GroupRelease:
        left = replace(release, is_taken_back=True, ended_at=self.now, waits_for="")
        if not release.is_on_trial:
            return left
        reason = f"release {release.number} ({release.label}) was replaced by a later release"
        return replace(left, verdict=Verdict.UNKNOWN, reason=reason)

    def _return_to(self, label: str) -> Release | None:
        earlier = labelled(self.latest_first, label)
        if earlier is None or earlier is self.latest_first[0]:
            return None
        if earlier.state is not ReleaseState.DONE:
            return None
        return replace(
            self.blank,
            label=label,
            kind=ReleaseKind.ROLLBACK,
            state=ReleaseState.DONE,
            reason=f"the workers have returned to release {earlier.title}",
            undoes=earlier.number + 1,
            restores=earlier.number,
            has_passed=earlier.has_passed,
            doubts=earlier.doubts,
        )


def _has_taken_over(worker: RunningWorker, own: GroupRelease, ended: GroupRelease) -> bool:
    """Return whether a worker with the release ``own`` does the job of one that has ended."""
    # The worker of a Job may begin and end between two looks.
    is_later_job = (
        worker.group == ended.group
        and not (worker.is_lost or ended.is_on_trial)
        and worker.started_at > ended.ended_at
    )
    if not (worker.runs or is_later_job) or own.label == ended.label:
        return False
    if worker.group == ended.group:
        return own.verdict in (Verdict.GOOD, Verdict.UNKNOWN)
    if ended.is_taken_back or not own.is_kept or own.began_at > ended.began_at:
        return False
    if not ended.group:
        return True
    # A group without a name of its own becomes another one when a rollout changes its queues.
    are_unnamed = all(each.group == group_name(each.queues) for each in (own, ended))
    shares_a_queue = not set(ended.queues).isdisjoint(worker.lasting_queues)
    has_returned = worker.started_at > ended.began_at and own.number < ended.number
    return are_unnamed and shares_a_queue and has_returned and ended.verdict is Verdict.FAILED
