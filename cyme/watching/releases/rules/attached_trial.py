"""The trial of a release that a platform rolls out: that of a deploy, without its restarts.

A platform replaces workers at any time. So each group has a trial of its own, in which its new
workers together take the place of the one worker on trial.

Laws:

* No trial passes while tasks wait in a queue that its group has left. A group that drops a queue is
  watched for the whole time, so that tasks can arrive there.
* Workers that come and go, as those of Jobs do, are judged also while none of them runs.
* No trial passes while its diagnosis has not settled, however long that takes.
* A trial that ends without a verdict is *suspect* if it has shown signs of harm, or if Cyme has
  lost its workers or their runs. No option lets such a release pass.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from math import inf

from cyme.base.text.words import counted
from cyme.models.records import BranchId, Release, ReleaseKind, ReleaseState
from cyme.models.releases import Verdict, verdict_of
from cyme.models.releases.groups import GroupRelease, group_title
from cyme.models.running_workers import Presence, RunningWorker
from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport
from cyme.watching.releases.rules.noticing import is_gone
from cyme.watching.releases.rules.report import named
from cyme.watching.releases.rules.rollout import Rollout
from cyme.watching.releases.rules.task_comparison import Comparison

#: The events and the uptime of a worker give starts that differ by up to this many seconds.
START_MARGIN_S = 5.0


def next_step(
    trial: GroupRelease,
    record: Release,
    workers: Sequence[RunningWorker],
    tasks: Comparison,
    health: Health,
    *,
    watched_s: float,
    now: float,
    back_at: float = -inf,
) -> GroupRelease:
    """Return a group's trial after its next step. Cyme has seen its workers for ``watched_s``.

    The broker's last outage ended at ``back_at``. A process that began before then may only have
    lost its connection, so its end is no crash.
    """
    new = workers_of(trial, workers)
    since = max(trial.began_at - START_MARGIN_S, back_at)
    shared = _shared_names(trial, workers)
    has_crashed = any(_crashes(each, since) for each in new if each.group)
    is_suspect = bool(shared or has_crashed or health.has_stranded_tasks or _has_errors(tasks))
    has_time_left = watched_s < trial.watch_s
    are_jobs = bool(tasks.ended) and _come_and_go(trial, new, workers)
    if all(is_gone(each, now) for each in new) and not (tasks.errors.fault or are_jobs):
        has_left_tasks = not (tasks.ended or health.filled_queues.isdisjoint(trial.queues))
        noted = replace(trial, is_suspect=is_suspect or has_left_tasks or not new)
        return noted if has_time_left else _without_workers(noted, now)
    title = group_title(trial.group)
    here = BranchId(record.stamp.origin)
    fleet = AppInstances(
        driver=here,
        instances=(),
        reports={here: BranchReport(workers=(_progress(title, new, since, watched_s, now),))},
        tasks=_with_missing_tasks(tasks, trial, new, workers),
        health=health,
    )
    rollout = _Trial(as_release(trial, record), fleet)
    is_held = health.has_stranded_tasks or (has_time_left and (health.dropped_queues or shared))
    step = rollout.step(may_pass=(are_jobs or any(each.runs for each in new)) and not is_held)
    verdict = verdict_of(step)
    waits_for = rollout.waits_for
    if not (waits_for or verdict.is_final):
        waits_for = health.waits_for or _awaited_tasks(trial, tasks) or _dropped(trial, health)
    if verdict.is_final:
        has_only_errors = _has_errors(tasks) and not tasks.errors.succeeded
        # Beside a canary, the earlier workers keep the queues empty that it has dropped.
        misses_work = bool(health.dropped_queues) and tasks.has_baseline and not tasks.ended
        is_suspect = verdict is Verdict.UNKNOWN and (has_only_errors or misses_work)
    taken = replace(
        trial,
        verdict=verdict,
        reason=step.reason,
        ended_at=now if verdict.is_final else 0.0,
        waits_for=waits_for,
        doubts=step.doubts or (),
        unseen=step.unseen or (),
        failed_once=step.failed_once or (),
        recovered=step.recovered or (),
        is_suspect=is_suspect,
    )
    return _despite_shared(taken, shared, tasks) if shared and taken.is_kept else taken


def reopened(release: GroupRelease) -> GroupRelease:
    """Return a release that is on trial again, because tasks wait in a queue that it has left."""
    return replace(release, verdict=Verdict.PENDING, ended_at=0.0, doubts=(), is_suspect=True)


def _come_and_go(
    trial: GroupRelease, new: Sequence[RunningWorker], workers: Sequence[RunningWorker]
) -> bool:
    """Return whether the workers on trial start anew after their shutdowns, and no others do."""
    shutdowns = (each.seen_at for each in new if not (each.runs or each.is_lost))
    latest_start = max((each.started_at for each in new), default=-inf)
    others = (it for it in workers if it.group == trial.group and it.release != trial.label)
    is_replaced = any(each.runs or each.started_at > latest_start for each in others)
    return min(shutdowns, default=inf) < latest_start and not is_replaced


def _has_errors(tasks: Comparison) -> bool:
    """Return whether the new workers have raised unusual errors, or Cyme may have missed some."""
    return bool(tasks.errors.pending or tasks.errors.doubts)


def _without_workers(trial: GroupRelease, now: float) -> GroupRelease:
    reason = "all its workers have ended before the verdict"
    ended = replace(trial, verdict=Verdict.UNKNOWN, is_taken_back=True, ended_at=now)
    return replace(ended, reason=reason, waits_for="")


def _shared_names(trial: GroupRelease, workers: Sequence[RunningWorker]) -> list[str]:
    """Return the node names under which Cyme cannot tell the new code from other code."""
    own = (each for each in workers if each.group == trial.group or each.release == trial.label)
    return [each.node for each in own if (each.mixed_at or -inf) >= trial.began_at]


def _despite_shared(step: GroupRelease, shared: Sequence[str], tasks: Comparison) -> GroupRelease:
    """The errors of the new code may have counted for the earlier code, which excuses them."""
    if step.verdict is Verdict.GOOD and not (tasks.errors.excused or _has_errors(tasks)):
        return step
    reason = (
        f"workers of two releases shared the node name {named(shared)}, so Cyme cannot tell their "
        "tasks apart. Upgrade cyme-worker, or give each worker its own name, as with -n NAME@%h"
    )
    return replace(step, verdict=Verdict.UNKNOWN, reason=reason, is_suspect=True)


def _dropped(trial: GroupRelease, health: Health) -> str:
    if not health.dropped_queues:
        return ""
    queues = named(health.dropped_queues)
    lasts = f"its trial lasts about {trial.watch_s:.0f} s"
    return f"the new workers of {group_title(trial.group)} do not consume from {queues}; {lasts}"


def as_release(trial: GroupRelease, record: Release) -> Release:
    """Return a group's trial as the rules of a deploy read it."""
    return replace(
        record,
        kind=ReleaseKind.DEPLOY,
        state=ReleaseState.FIRST,
        trial=(group_title(trial.group),),
        created_at=trial.began_at,
        watch_s=trial.watch_s,
        reason=trial.reason,
        has_passed=False,
        doubts=trial.doubts,
        unseen=None,
        failed_once=trial.failed_once,
        recovered=trial.recovered,
    )


def workers_of(trial: GroupRelease, workers: Sequence[RunningWorker]) -> list[RunningWorker]:
    """Return the workers on trial, without those of an earlier trial of the same name."""
    own = (each for each in workers if each.release == trial.label and each.group == trial.group)
    return [each for each in own if each.ended_at is None or each.ended_at >= trial.began_at]


def _awaited_tasks(trial: GroupRelease, tasks: Comparison) -> str:
    """Return which usual tasks a trial still lacks, once its workers have ended others."""
    title = group_title(trial.group)
    tally = tasks.of(title)
    if not (tally.ended and tally.awaited):
        return ""
    longest = f"its trial lasts about {trial.watch_s:.0f} s at most"
    return f"{title} has not run {named(tally.awaited)} yet; {longest}"


def _crashes(worker: RunningWorker, since: float) -> int:
    return sum(life.began_at >= since for life in worker.deaths)


def _silent_s(worker: RunningWorker, now: float) -> float:
    """Return for how long a worker has given no sign, although it would while it is busy."""
    is_silent = worker.state is Presence.SILENT and worker.is_quiet
    return now - worker.seen_at if is_silent and answers_when_busy(worker) else 0.0


def answers_when_busy(worker: RunningWorker) -> bool:
    return worker.has_answered and not worker.is_solo


def _progress(
    title: str, group: Sequence[RunningWorker], since: float, watched_s: float, now: float
) -> WorkerProgress:
    crashes: Counter[str] = Counter()
    for each in group:
        crashes[each.node] += _crashes(each, since)
    running = [each for each in group if each.runs]
    # A machine that fails ends several workers once. Some platforms name each restart anew.
    failures = max(crashes.values()) if running else sum(crashes.values())
    crashed = named(node for node, count in crashes.items() if count)
    silent_s = min((_silent_s(each, now) for each in running), default=0.0)
    earlier = (life.began_at for each in group for life in each.deaths)
    began_at = min((*(each.started_at for each in group), *earlier), default=now)
    return WorkerProgress(
        instance=title,
        is_current=not silent_s,
        failures=failures,
        trouble=f"{crashed} ended without a shutdown ({counted(sum(crashes.values()), 'time')})",
        up_s=min(watched_s, now - began_at),
        silent_s=min(watched_s, silent_s),
    )


def _with_missing_tasks(
    tasks: Comparison,
    trial: GroupRelease,
    new: Sequence[RunningWorker],
    workers: Sequence[RunningWorker],
) -> Comparison:
    """Add a doubt about earlier tasks that the new workers would discard."""
    if not any(each.registered for each in new):
        return tasks
    known = {name for each in workers if each.group == trial.group for name in each.registered}
    lost = known.intersection(tasks.errors.unseen).difference(*(it.registered for it in new))
    if not lost:
        return tasks
    doubt = f"the new workers have not registered {named(sorted(lost))}, which ran before"
    return replace(tasks, errors=replace(tasks.errors, doubts=(*tasks.errors.doubts, doubt)))


class _Trial(Rollout):
    def _owners(self) -> dict[str, BranchId]:
        here = self.fleet.driver
        return {each.instance: here for each in self.fleet.reports[here].workers}

    def step(self, *, may_pass: bool) -> Release:
        if failed := self._failed():
            return replace(failed, state=ReleaseState.FAILED)
        return self._noted() or (self._trial(self.admitted[0]) if may_pass else self.release)

    def _awaits_diagnosis(self) -> bool:
        """A deploy ends with a doubt after some time. The gate of a rollout has its own timeout."""
        if super()._awaits_diagnosis():
            return True
        health = self.fleet.health
        self.waits_for = self._sign_of_finding if health.is_unsettled or health.waits_for else ""
        return bool(self.waits_for)

    def _next_part(self, release: Release) -> Release:
        """The platform restarts the other workers, so the release ends with its trial."""
        self.release = release
        kept = replace(self._kept(), is_declared=False)
        tasks = self.fleet.tasks
        if tasks.errors.is_open and not tasks.has_baseline:
            reason = f"{kept.reason}; Cyme has seen too few earlier tasks to weigh that"
            return replace(kept, has_passed=False, reason=reason)
        has_evidence = any(each.ended or each.unreported for each in tasks.tallies.values())
        return replace(kept, has_passed=has_evidence)
