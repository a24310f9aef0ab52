"""The trial of a release that a platform rolls out: that of a deploy, without its restarts.

A platform replaces workers at any time. So all new workers with the same queues form a group, and
each group takes the place of one worker on trial.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import inf

from cyme.features.releases.rules.fleet import BranchReport, Fleet
from cyme.features.releases.rules.noticing import AttachedWorker
from cyme.features.releases.rules.report import named
from cyme.features.releases.rules.rollout import TRIAL_MAX, Rollout
from cyme.features.releases.rules.task_comparison import Comparison
from cyme.models.records import BranchId, Release, ReleaseState
from cyme.models.releases import PLATFORM
from cyme.models.workers import WorkerProgress
from cyme.text.words import counted

#: The events and the uptime of a worker give starts that differ by up to this many seconds.
START_MARGIN_S = 5.0


def next_step(
    release: Release,
    workers: Sequence[AttachedWorker],
    tasks: Comparison,
    *,
    watched_s: float,
    now: float,
    back_at: float = -inf,
) -> Release:
    """Return the release after its next step. Cyme has seen its workers for ``watched_s``.

    The broker's last outage ended at ``back_at``. A process that began before then may only have
    lost its connection, so its end is no crash.
    """
    new = workers_of(release, workers)
    if all(each.is_gone(now) for each in new) and not tasks.errors.fault:
        reason = "all its workers have ended before the verdict"
        ended = replace(release, state=ReleaseState.REVERTED, taken_back_by=PLATFORM, reason=reason)
        return ended if watched_s >= release.watch_s else release
    groups: dict[str, list[AttachedWorker]] = {}
    for each in new:
        groups.setdefault(each.group, []).append(each)
    since = max(release.created_at - START_MARGIN_S, back_at)
    progress = [_progress(groups[name], since, watched_s, now) for name in sorted(groups)]
    here = BranchId(release.stamp.origin)
    fleet = Fleet(
        driver=here,
        instances=(),
        reports={here: BranchReport(workers=tuple(progress[:TRIAL_MAX]))},
        tasks=_with_missing_tasks(tasks, new, workers),
        groups={it.group: it.group for it in workers if it.runs and it.label and it.queues},
    )
    # The platform may reach the other groups later.
    lacks_groups = fleet.groups.keys() - groups.keys() and watched_s < release.watch_s
    trial = _Trial(replace(release, trial=tuple(sorted(groups))), fleet)
    step = trial.step(may_pass=any(each.runs for each in new) and not lacks_groups)
    return replace(step, trial=None, hung="", waits_for=trial.waits_for or None)


def workers_of(release: Release, workers: Sequence[AttachedWorker]) -> list[AttachedWorker]:
    """Return the workers of a release, without those of an earlier trial of its name."""
    own = (each for each in workers if each.label == release.label)
    return [each for each in own if each.ended_at is None or each.ended_at >= release.created_at]


def _progress(
    group: Sequence[AttachedWorker], since: float, watched_s: float, now: float
) -> WorkerProgress:
    crashes = {it.node: sum(at >= since for at in it.crashes) for it in group}
    running = [each for each in group if each.runs]
    # A machine that fails ends several workers once. Some platforms name each restart anew.
    failures = max(crashes.values()) if running else sum(crashes.values())
    crashed = named(node for node, count in crashes.items() if count)
    silent_s = min((each.silent_s for each in running), default=0.0)
    began_at = min(at for each in group for at in (each.began_at, *each.crashes))
    return WorkerProgress(
        instance=group[0].group,
        is_current=not silent_s,
        failures=failures,
        trouble=f"{crashed} ended without a shutdown ({counted(sum(crashes.values()), 'time')})",
        up_s=min(watched_s, now - began_at),
        silent_s=min(watched_s, silent_s),
    )


def _with_missing_tasks(
    tasks: Comparison, new: Sequence[AttachedWorker], workers: Sequence[AttachedWorker]
) -> Comparison:
    """Add doubts about earlier tasks that the new workers would discard, or have not run."""
    groups = {each.group for each in new if each.registered}
    known = {name for each in workers if each.group in groups for name in each.registered}
    lost = known.intersection(tasks.errors.unseen).difference(*(it.registered for it in new))
    awaited = {name for each in groups for name in tasks.of(each).awaited} - lost
    doubts = list(tasks.errors.doubts)
    if lost:
        doubts.append(
            f"the new workers have not registered {named(sorted(lost))}, which ran before"
        )
    if awaited:
        doubts.append(f"the new workers have not run {named(sorted(awaited))}, which is frequent")
    return replace(tasks, errors=replace(tasks.errors, doubts=tuple(doubts)))


class _Trial(Rollout):
    def _owners(self) -> dict[str, BranchId]:
        here = self.fleet.driver
        return {each.instance: here for each in self.fleet.reports[here].workers}

    def step(self, *, may_pass: bool) -> Release:
        if failed := self._failed():
            return replace(failed, state=ReleaseState.FAILED)
        return self._noted() or (self._trial(self.admitted[0]) if may_pass else self.release)

    def _next_part(self, release: Release) -> Release:
        """The platform restarts the other workers, so the release ends with its trial."""
        self.release = release
        kept, tasks = replace(self._kept(), is_declared=False), self.fleet.tasks
        if tasks.errors.is_open and not tasks.has_baseline:
            reason = f"{kept.reason}; Cyme has seen too few earlier tasks to weigh that"
            return replace(kept, has_passed=False, reason=reason)
        has_evidence = any(each.ended or each.unreported for each in tasks.tallies.values())
        return replace(kept, has_passed=has_evidence)
