"""The next step of a release, given its record and the reports of the branches.

``cyme.models.releases`` defines what the record means, and why any branch may take the next step.

=============  ==================================================================================
``checking``   Every branch that runs a worker of the app loads the new code. A deploy needs the
               same code on all.
``first``      The trial. One worker runs with it, answers and passes the gate. In a deploy, one
               worker of each further group joins it. All stay up, and their tasks go no worse than
               those of the earlier code. The diagnosis finds nothing that they have brought.
``running``    The others follow, a part at a time. Their tasks are compared too.
``reverting``  The workers go back, a part at a time.
=============  ==================================================================================

Laws:

* No worker restarts before every branch that is present has loaded the new code.
* No second worker restarts before the first has passed the gate. No part restarts before every
  worker on trial has passed, or before the last part runs.
* A step needs only the record and fresh reports. A branch that takes over remembers nothing.
* A branch that is silent delays the release. A branch that is gone does not. The reason names its
  instances at the end.
* An instance that was failing before the release gets the new revision, and cannot fail it.
* A deploy passes its trial, and is done, only when no sign of a fault is open. A sign that the
  diagnosis has not explained after ``EXPLAINED_S`` is a doubt. The reason names what the
  diagnosis could not check.
* Thin evidence is a doubt, which lengthens the watch up to its limit. A deploy is kept with its
  doubts, unless it is strict.
* A release that nobody can judge reports that and goes on.
* A change of the app is watched only briefly, because programs wait for its workers. Only a deploy
  waits for a full verdict.
"""

from __future__ import annotations

from math import inf

from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import counted, does
from cyme.models.names import as_name, is_stand_in
from cyme.models.records import BranchId, Instance, Release, ReleaseKind, ReleaseState
from cyme.models.releases import (
    COMPARISON,
    EVERYONE,
    STRANDING,
    affects,
    going_back,
    is_admitted,
    on_trial,
    part_size,
)
from cyme.models.workers import FAILURES_FATAL, WorkerProgress
from cyme.values import replace
from cyme.watching.releases.rules import code, report
from cyme.watching.releases.rules.changes import ON_PURPOSE
from cyme.watching.releases.rules.faults import Faults
from cyme.watching.releases.rules.fleet import AppInstances, GateRun
from cyme.watching.releases.rules.report import NAMED_MAX, named

#: A worker on trial must stay up this long, in seconds, and is judged by this many tasks.
STAYS_UP_S = timer_s(10.0)
TASKS_JUDGED = 20

#: At most this many workers are watched at a time.
WATCHED_MAX = 10

#: The second worker waits this long for failures of the first.
GLANCE_S = 3.0

#: A deploy waits this long for the diagnosis to explain a sign of a fault, in seconds.
EXPLAINED_S = 180.0

#: A record names at most this many instances that it does not judge, and this many on trial.
EXCUSED_MAX = 1000
TRIAL_MAX = 200

#: It has at most this many doubts, and this many tasks that the release has not seen.
DOUBTS_MAX = 20
UNSEEN_MAX = 100


def next_step(release: Release, fleet: AppInstances) -> Release:
    """Return the release after its next step, or unchanged if it has to wait."""
    rollout = Rollout(release, fleet)
    step = rollout.next_step()
    waits_for = None
    if step is release:  # it has to wait, so the record names the first reason
        of_branches = [each.waits_for for _, each in sorted(fleet.reports.items())]
        waits_for = next(filter(None, [*of_branches, rollout.waits_for]), None)
    return step if step.waits_for == waits_for else replace(step, waits_for=waits_for)


def is_loaded(fleet: AppInstances) -> bool:
    """Return whether the new code has loaded on all branches that were asked."""
    checks = fleet.checks.values()
    return not fleet.silent and all(check.has_ended and not check.error for check in checks)


def stranded(release: Release, fleet: AppInstances) -> list[Instance]:
    """Return the workers of the trial that cannot go back, because their branches are gone.

    Such a worker outlives its branch and would go on failing tasks. It is shut down through the
    broker, and another branch takes its instance over. The tasks of a pinned instance wait in
    their queues instead, which loses none.
    """
    if release.state is not ReleaseState.REVERTING:
        return []
    tried = {*release.tried, *(release.trial or ())}
    return [each for each in fleet.instances if each.name in tried and fleet.is_away(each.owner)]


class Rollout:
    """One decision. A method that returns ``self.release`` unchanged makes the release wait."""

    def __init__(self, release: Release, fleet: AppInstances) -> None:
        self.release = release
        self.fleet = fleet
        self.is_deploy = release.kind is ReleaseKind.DEPLOY
        self.owners = self._owners()
        reported = {
            worker.instance: worker
            for branch, each in fleet.reports.items()
            for worker in each.workers
            if self.owners.get(worker.instance) == branch
        }
        excused = set(release.excused)
        asked = {*fleet.reports, *fleet.silent}
        #: The workers that the release waits for, sorted. A silent branch has made no progress.
        self.workers = {
            name: reported.get(name, WorkerProgress(instance=name))
            for name, owner in self.owners.items()
            if owner in asked and name not in excused
        }
        self.admitted = [each for name, each in self.workers.items() if is_admitted(release, name)]
        self.on_trial = [name for name in dict.fromkeys(on_trial(release)) if name in self.workers]
        self.stand_ins = {
            each.name for each in fleet.instances if is_stand_in(each.name, each.queues)
        }
        is_waived = COMPARISON in (release.waived or ())
        self.compares = release.kind is not ReleaseKind.ROLLBACK and not is_waived
        self.may_strand = STRANDING in (release.waived or ())
        self.faults = Faults(release, fleet, self.workers, self.owners)
        self.waits_for = ""  # the sign of a fault that has kept it from its step

    def _owners(self) -> dict[str, BranchId]:
        affected = (each for each in self.fleet.instances if affects(self.release, each.spec))
        return {each.name: each.owner for each in affected}

    def next_step(self) -> Release:
        match self.release.state:
            case ReleaseState.CHECKING:
                return self._checking()
            case ReleaseState.FIRST:
                return self._failed() or self._noted() or self._first()
            case ReleaseState.RUNNING:
                return self._failed() or self._noted() or self._running()
            case ReleaseState.REVERTING:
                return self._reverting()
        return self.release

    def _checking(self) -> Release:
        release = self.release
        checks = self.fleet.checks
        for branch, check in checks.items():
            if error := self.faults.of_check(check):
                reason = f"release {release.number} does not load on branch {branch}: {error}"
                return replace(release, state=ReleaseState.FAILED, reason=reason)
        if not is_loaded(self.fleet):
            return release
        if self.is_deploy and not self.workers and (away := self._away()):
            # Nobody has loaded the code, and those branches would start all workers with it.
            reason = f"it waits for the branches of {named(away)}"
            return release if reason == release.reason else replace(release, reason=reason)
        if difference := code.difference(release, checks) or self.fleet.objection:
            reason = f"release {release.number} restarted no worker, because {difference}"
            failed = replace(release, state=ReleaseState.FAILED, reason=reason)
            return replace(failed, warnings=self.fleet.warnings or None)
        # The findings from before the release can only be known before its first restart.
        return release if self.fleet.health.is_unsettled else self._begun()

    def _begun(self) -> Release:
        release = self.release
        checks = self.fleet.checks
        warnings = (
            *(release.warnings or ()),
            *self.fleet.warnings,
            *code.unmoved_links(release, checks),
        )
        release = replace(code.recorded(release, checks), warnings=warnings or None)
        release = replace(release, doubts=self.fleet.doubts[:DOUBTS_MAX] or None)
        # A stand-in has never run anything but this release.
        failing = [
            name
            for name, each in self.workers.items()
            if each.is_failing and name not in self.stand_ins
        ]
        if len(failing) == len(self.workers):
            if not (failing and self.is_deploy):
                return self._done(release, report.untried(release, self.fleet))
            failing = []  # the deploy may be the repair, and has to show that
        release = code.with_changed_tasks(release, checks)
        return self._with_first(replace(release, excused=tuple(failing[:EXCUSED_MAX])))

    def _with_first(self, release: Release) -> Release:
        names = [name for name in self.workers if name not in release.excused]
        first = min(names, key=self._rank_for_trial)
        reason = f"{first} runs it first"
        tried = (*release.tried, first)[-NAMED_MAX:]
        return replace(release, state=ReleaseState.FIRST, first=first, tried=tried, reason=reason)

    def _rank_for_trial(self, name: str) -> tuple[bool, ...]:
        """Prefer a worker on another branch, which can go back after this branch has died."""
        return (
            name in self.stand_ins or name in self.fleet.retiring,
            name not in self.on_trial,
            self.owners[name] == self.fleet.driver,
        )

    def _failed(self) -> Release | None:
        """Return the step that goes back, if a new worker or its tasks have failed."""
        tasks = self.fleet.tasks
        for worker in self.admitted:
            if fault := self.faults.of_worker(worker):
                hangs = worker.silent_s and not worker.failures
                return replace(self._back(fault), hung=worker.instance if hangs else "")
        if tasks.errors.fault and self.compares:
            return going_back(self.release, tasks.errors.fault)
        if tasks.fault and self.compares:
            return replace(self._back(tasks.fault), hung=tasks.hung)
        if fault := self.fleet.health.fault:
            return going_back(self.release, fault)
        return None

    def _noted(self) -> Release | None:
        """Return the step that records that a new worker has failed once, or runs well again."""
        if not self.is_deploy:
            return None
        release = self.release
        failed = release.failed_once or ()
        recovered = release.recovered or ()
        for worker in self.admitted:
            name = as_name(worker.instance)  # it may describe a group of attached workers
            if worker.failures and name not in failed and len(failed) < TRIAL_MAX:
                doubt = f"{worker.instance} failed once: {worker.trouble}"
                doubts = (*(release.doubts or ()), doubt)
                return replace(release, failed_once=(*failed, name), doubts=doubts[:DOUBTS_MAX])
            runs_well = worker.is_current and not worker.failures
            if runs_well and name in failed and name not in recovered:
                return replace(release, recovered=(*recovered, name))
        return None

    @property
    def _doubts(self) -> tuple[str, ...]:
        tasks = self.fleet.tasks
        health = self.fleet.health
        doubts = list(self.release.doubts or ())
        if self.is_deploy and self.compares:
            doubts += tasks.errors.work.doubts(has_backlog=health.has_backlog)
            doubts += (*tasks.errors.doubts, *tasks.long_runs, *health.doubts, self._open_sign)
        return tuple(dict.fromkeys(filter(None, doubts)))[:DOUBTS_MAX]

    def _refused_for_doubt(self) -> Release | None:
        release = self.release
        doubts = self._doubts
        if not (release.is_strict and doubts):
            return None
        reason = f"{doubts[0]}. That is a doubt, and release {release.number} is strict"
        return replace(going_back(release, reason), doubts=doubts)

    def _back(self, fault: str) -> Release:
        return going_back(self.release, f"release {self.release.title} {fault}")

    @property
    def _open_sign(self) -> str:
        """A sign that may yet turn out to be a fault of the release; empty if there is none."""
        if not self.compares:
            return ""
        return self.fleet.tasks.errors.pending or (self._sign_of_finding if self.is_deploy else "")

    @property
    def _sign_of_finding(self) -> str:
        tasks = self.fleet.tasks
        health = self.fleet.health
        if health.awaited_queues:
            return health.waits_for
        if health.is_unsettled:
            return "the diagnosis of the app has not settled"
        if tasks.polling:
            return f"{named(sorted(tasks.polling))} is retried, and has not succeeded after that"
        has_left_on_purpose = self.may_strand and not tasks.ended
        if not tasks.lagging or has_left_on_purpose:
            return ""
        has_work = health.waiting or any(tasks.of(name).running for name in tasks.lagging)
        may_pile_up_yet = has_work and self._newest_up_s < STAYS_UP_S
        if health.is_piling_up or may_pile_up_yet:
            return f"{does(sorted(tasks.lagging), 'end')} fewer tasks than before, and tasks wait"
        return ""

    @property
    def _newest_up_s(self) -> float:
        return min((each.up_s for each in self.admitted), default=inf)

    @property
    def _oldest_up_s(self) -> float:
        return max((each.up_s for each in self.admitted), default=inf)

    @property
    def _needs_more_runs(self) -> bool:
        errors = self.fleet.tasks.errors
        return errors.is_open or errors.work.is_open(has_backlog=self.fleet.health.has_backlog)

    def _awaits_errors(self) -> bool:
        """Return whether the next workers wait, because a sign has shown after the trial."""
        if self.fleet.tasks.errors.pending:
            return self._awaits_diagnosis()
        has_watch_left = self.is_deploy and self._oldest_up_s < self.release.watch_s
        return self._needs_more_runs and self.compares and has_watch_left

    def _awaits_diagnosis(self) -> bool:
        is_in_time = self._newest_up_s < self.release.watch_s + EXPLAINED_S
        self.waits_for = self._open_sign if is_in_time else ""
        if self.waits_for and self.fleet.tasks.errors.pending:
            # Without its counts, so that the record does not change with every run.
            self.waits_for = "an error fails the release unless it passes soon"
        return bool(self.waits_for)

    def _first(self) -> Release:
        release = self.release
        worker = self.workers.get(release.first)
        if worker is None:
            return self._without_first()
        if not worker.is_current:
            return release
        if release.gate is not None:
            gate = self.fleet.reports[self.owners[release.first]].gate
            if not gate.has_ended or gate.error:
                return self._without_gate(gate)
        return self._trial(worker)

    def _trial(self, first: WorkerProgress) -> Release:
        release = self.release
        tasks = self.fleet.tasks
        watched = [name for name in self.on_trial if not self._is_judged(self.workers[name])]
        if untried := self._untried():
            return self._widened(untried, first, len(watched))
        if watched:
            return release
        minds_starving = self.is_deploy and self.compares and not self.may_strand
        if minds_starving and tasks.starved:
            return self._back(f"{tasks.starved}. {ON_PURPOSE}")
        if self._awaits_diagnosis():
            return release
        verdict = report.verdict(release, self.fleet, self.on_trial)
        passed = replace(release, state=ReleaseState.RUNNING, has_passed=True, reason=verdict)
        return self._refused_for_doubt() or self._next_part(passed)

    def _widened(self, untried: list[str], first: WorkerProgress, watched: int) -> Release:
        """Let further groups join the trial, once the first worker has had time to fail."""
        if watched and first.up_s < GLANCE_S:
            return self.release
        joining = untried[: max(0, WATCHED_MAX - watched)]
        return self._joined_by(joining) if joining else self.release

    def _untried(self) -> list[str]:
        """Return one instance of each group that has none on trial yet."""
        if not self.is_deploy:
            return []
        group_of = self.fleet.groups.get
        chosen = {group_of(name): "" for name in self.on_trial}  # these groups need nobody
        for name in sorted(self.workers, key=self._rank_for_trial):
            chosen.setdefault(group_of(name), name)
        room = TRIAL_MAX - len(self.release.trial or ())
        return [name for name in chosen.values() if name][:room]

    def _joined_by(self, names: list[str]) -> Release:
        if any(self.owners[name] in self.fleet.silent for name in names):
            return self.release
        reason = f"{named([*self.on_trial, *names])} run it first, each for its group"
        return replace(self.release, trial=(*(self.release.trial or ()), *names), reason=reason)

    def _without_first(self) -> Release:
        """The first instance was stopped or deleted, or its branch is gone."""
        if self.workers:
            return self._with_first(self.release)
        if self._away():
            return self.release
        if self.is_deploy and self.release.excused:
            return replace(self.release, excused=())  # as when all were failing at its start
        return self._done(self.release, report.untried(self.release, self.fleet))

    def _without_gate(self, gate: GateRun) -> Release:
        release = self.release
        fault, hangs = self.faults.of_gate(gate)
        if not fault:
            return release
        step = self._back(f"failed the gate {release.gate} on {release.first}: {fault}")
        return replace(step, hung=release.first if hangs else "")

    def _is_judged(self, worker: WorkerProgress) -> bool:
        """Return whether a worker on trial has been watched for long enough."""
        tasks = self.fleet.tasks
        tally = self.fleet.tasks.of(worker.instance)
        has_enough = tally.ended >= TASKS_JUDGED
        if not self.is_deploy:
            is_waiting_useless = len(self.workers) == 1 or self._is_blind
            has_had_glance = has_enough or worker.up_s >= GLANCE_S
            return has_had_glance or is_waiting_useless
        may_hang = self.compares and tasks.is_undecided
        if may_hang or not worker.is_current:
            return False
        if worker.up_s >= self.release.watch_s:
            return True
        if worker.up_s < STAYS_UP_S or worker.failures:
            return False
        needs_no_tasks = worker.instance in self.stand_ins or not self.compares
        if needs_no_tasks:
            return True
        has_open_questions = tally.awaited or self._needs_more_runs
        return has_enough and not has_open_questions

    @property
    def _is_blind(self) -> bool:
        """Whether waiting for tasks would give no information."""
        return not (self.compares and self.fleet.tasks.has_baseline)

    def _running(self) -> Release:
        if not all(each.is_current for each in self.admitted) or self._awaits_errors():
            return self.release
        if self.release.reached != EVERYONE:
            return self._next_part(self.release)
        is_judged = self.fleet.tasks.ended >= TASKS_JUDGED or self._oldest_up_s >= STAYS_UP_S
        # A deploy has had its trial. Any other release has had only a glance so far.
        waits_for_tasks = not self.is_deploy and not self._is_blind
        needs_more_tasks = waits_for_tasks and not is_judged
        if self._awaits_diagnosis() or needs_more_tasks:
            return self.release
        # Old workers hide a queue or a broker that the new ones have left, until the last one goes.
        has_changes = self.is_deploy and self.compares and self.release.warnings
        if has_changes and self._newest_up_s < min(STAYS_UP_S, self.release.watch_s):
            return self.release
        return self._refused_for_doubt() or self._kept()

    def _kept(self) -> Release:
        doubts = self._doubts
        tasks = self.fleet.tasks
        notes = [self.release.reason, *report.unexplained(self.fleet.health)]
        if doubts:
            notes.insert(0, f"kept with {counted(len(doubts), 'doubt')}")
        unseen = tasks.errors.unseen[:UNSEEN_MAX] if self.is_deploy and self.compares else ()
        release = replace(self.release, doubts=doubts or None, unseen=unseen or None)
        return self._done(release, "; ".join(notes))

    def _next_part(self, release: Release) -> Release:
        waiting = [name for name in self.workers if not is_admitted(release, name)]
        size = part_size(release, len(self.workers))
        is_last_part = len(waiting) <= size
        return replace(release, reached=EVERYONE if is_last_part else waiting[size - 1])

    def _done(self, release: Release, verdict: str) -> Release:
        behind = self.fleet.behind[:EXCUSED_MAX]
        away = [name for name in self._away() if name not in behind]
        notes = [*report.in_part(behind), verdict, *report.unchecked(release, away)]
        notes += report.without_workers(release.removed_tasks, "new")
        done = replace(release, state=ReleaseState.DONE, is_declared=True, behind=behind or None)
        return replace(done, reason="; ".join(notes))

    def _away(self) -> list[str]:
        return [name for name, owner in self.owners.items() if self.fleet.is_away(owner)]

    def _reverting(self) -> Release:
        release = self.release
        returning = [each for name, each in self.workers.items() if name > release.reached]
        if not all(each.is_current or each.failures >= FAILURES_FATAL for each in returning):
            return release
        if release.reached:  # the next part goes back, from the last name to the first
            names = [each.instance for each in self.admitted]
            staying = names[: -part_size(release, len(self.workers))]
            return replace(release, reached=staying[-1] if staying else "")
        return self._reverted(returning)

    def _reverted(self, returning: list[WorkerProgress]) -> Release:
        release = self.release
        state = ReleaseState.REVERTED
        notes = [release.reason, *report.absentees(self._away())]
        if lost := stranded(release, self.fleet):
            notes.append(f"{named(each.name for each in lost)} was asked to shut down")
        if pinned := [each.name for each in lost if each.pinned]:
            notes.append(f"{named(pinned)} is pinned, and has no worker until its branch returns")
        if failing := [each.instance for each in returning if not each.is_current]:
            notes.append(f"{named(failing)} did not come back")
        was_requested = release.taken_back_by or release.kind is ReleaseKind.ROLLBACK
        if release.is_in_place:
            state = ReleaseState.FAILED
            notes.append(
                "the code was replaced in place, so restarted workers still run the new code: "
                "restore the files and deploy again"
            )
            notes += report.without_workers(release.removed_tasks, "new")
        elif not was_requested and not failing:
            notes[0] = report.after_rollback(release)
        notes += report.without_workers(release.added_tasks, "earlier")
        return replace(release, state=state, reason="; ".join(notes))
