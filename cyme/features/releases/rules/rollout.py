"""The next step of a release, given its record and the reports of the branches.

``cyme.models.releases`` defines what the record means, and why any branch may take the next step.

=============  ==================================================================================
``checking``   Every branch that runs a worker of the app loads the new code.
``first``      One worker runs with it. It answers, stays up, passes the gate, and its tasks go no
               worse than those of the others.
``running``    The others follow, a part at a time. Their tasks are compared too.
``reverting``  The workers go back, a part at a time.
=============  ==================================================================================

Laws:

* No worker restarts before every branch that is present has loaded the new code.
* No second worker restarts before the first has passed, and no part before the last part runs.
* A step needs only the record and fresh reports. A branch that takes over remembers nothing.
* A branch that is silent delays the release. A branch that is gone, or runs an earlier Cyme, does
  not. The reason names its instances at the end.
* An instance that was failing before the release gets the new revision, and cannot fail it.
* A release that nobody can judge reports that and goes on.
* A change of the app is watched only briefly, because programs wait for its workers. Only a deploy
  waits for a full verdict.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from cyme.features.releases.rules.task_comparison import Comparison
from cyme.models.records import BranchId, Instance, Release, ReleaseKind, ReleaseState
from cyme.models.releases import EVERYONE, affects, going_back, is_admitted, part_size
from cyme.models.workers import FAILURES_FATAL, WorkerProgress
from cyme.timers import timer_s

#: The first worker must stay up this long, in seconds, and is judged by this many tasks.
STAYS_UP_S = timer_s(10.0)
TASKS_JUDGED = 20


#: After a change of the app, the second worker waits this long for failures of the first.
GLANCE_S = 3.0

#: By default new code has this long to load, and a worker to answer, in seconds. An application
#: that starts slowly has ``START_FACTOR`` times what it needed before.
START_TIMEOUT_S = 35.0
START_FACTOR = 3.0

#: A busy machine slows a start down, but the worker still computes. A starting worker that uses no
#: processor waits for something, and has less time.
IDLE_START_TIMEOUT_S = 30.0
IDLE_START_FACTOR = 1.5

#: A worker that is busy with other tasks has this long to begin the gate, in seconds.
GATE_WAITS_S = 900.0

#: A record names at most this many instances that it does not judge, and a reason, or
#: the list of first workers, this many.
EXCUSED_MAX = 1000
NAMED_MAX = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class CodeCheck:
    """Whether the new code loads on a branch."""

    has_ended: bool = False
    error: str = ""
    took_s: float = 0.0  # so far, if it has not ended


@dataclass(frozen=True, slots=True, kw_only=True)
class GateRun:
    """The gate of a release on the first worker."""

    has_ended: bool = False
    error: str = ""
    waits_s: float = 0.0  # since it was sent
    runs_s: float = 0.0  # since it began, or since nothing keeps it from beginning


@dataclass(frozen=True, slots=True, kw_only=True)
class BranchReport:
    """What a branch reports of a release."""

    check: CodeCheck = CodeCheck()
    workers: tuple[WorkerProgress, ...] = ()
    gate: GateRun = GateRun()


@dataclass(frozen=True, slots=True, kw_only=True)
class Fleet:
    """The enabled instances of an app, and what the driving branch has heard of them."""

    driver: BranchId
    instances: Sequence[Instance]  # sorted by name
    reports: Mapping[BranchId, BranchReport]
    silent: frozenset[BranchId] = frozenset()  # owners that are present and did not answer
    older: frozenset[BranchId] = frozenset()  # owners that know no releases
    tasks: Comparison = field(default_factory=Comparison)


def next_step(release: Release, fleet: Fleet) -> Release:
    """Return the release after its next step, or unchanged if it has to wait."""
    return _Rollout(release, fleet).next_step()


def is_loaded(fleet: Fleet) -> bool:
    """Return whether the new code has loaded on all branches that were asked."""
    checks = [report.check for report in fleet.reports.values()]
    return not fleet.silent and all(check.has_ended and not check.error for check in checks)


def stranded(release: Release, fleet: Fleet) -> list[Instance]:
    """Return the first workers that cannot go back, because their branches are gone.

    Such a worker outlives its branch and would go on failing tasks. It is shut down through the
    broker, and another branch takes its instance over. The tasks of a pinned instance wait in
    their queues instead, which loses none.
    """
    if release.state is not ReleaseState.REVERTING:
        return []
    heard = {*fleet.reports, *fleet.silent, *fleet.older}
    return [
        each for each in fleet.instances if each.name in release.tried and each.owner not in heard
    ]


class _Rollout:
    def __init__(self, release: Release, fleet: Fleet) -> None:
        self.release, self.fleet = release, fleet
        self.is_deploy = release.kind is ReleaseKind.DEPLOY
        self.owners = {
            str(each.name): each.owner for each in fleet.instances if affects(release, each.spec)
        }
        reported = {
            worker.instance: worker
            for branch, report in fleet.reports.items()
            for worker in report.workers
            if self.owners.get(worker.instance) == branch
        }
        excused = set(release.excused)
        #: The workers that the release waits for, sorted. A silent branch has made no progress.
        self.workers = {
            name: reported.get(name, WorkerProgress(instance=name))
            for name, owner in self.owners.items()
            if (owner in fleet.reports or owner in fleet.silent) and name not in excused
        }
        self.admitted = [each for name, each in self.workers.items() if is_admitted(release, name)]

    def next_step(self) -> Release:
        match self.release.state:
            case ReleaseState.CHECKING:
                return self._checking()
            case ReleaseState.FIRST:
                return self._failed() or self._first()
            case ReleaseState.RUNNING:
                return self._failed() or self._running()
            case ReleaseState.REVERTING:
                return self._reverting()
        return self.release

    @property
    def _start_timeout_s(self) -> float:
        if self.release.start_timeout_s is not None:
            return self.release.start_timeout_s
        checks = (report.check for report in self.fleet.reports.values())
        took = [check.took_s for check in checks if check.has_ended]
        took += [each.start_took_s for each in self.workers.values()]
        return max(START_TIMEOUT_S, START_FACTOR * max(took, default=0.0))

    def _checking(self) -> Release:
        release = self.release
        for branch, report in sorted(self.fleet.reports.items()):
            if error := self._load_error(report.check):
                reason = f"release {release.number} does not load on branch {branch}: {error}"
                return replace(release, state=ReleaseState.FAILED, reason=reason)
        if not is_loaded(self.fleet):
            return release
        if self.is_deploy and not self.workers and (away := self._away()):
            # Nobody has loaded the code, and those branches would start all workers with it.
            return replace(release, reason=f"it waits for the branches of {_named(away)}")
        failing = [name for name, each in self.workers.items() if each.is_failing]
        if len(failing) == len(self.workers):
            if not (failing and self.is_deploy):
                return self._done("no worker was running to try it on")
            failing = []  # the deploy may be the repair, and has to show that
        return self._with_first(replace(release, excused=tuple(failing[:EXCUSED_MAX])))

    def _load_error(self, check: CodeCheck) -> str:
        # A change of the app has all the time that its application needs.
        is_limited = self.release.kind is not ReleaseKind.CHANGE
        if is_limited and not check.has_ended and check.took_s > self._start_timeout_s:
            return (
                f"it is still loading after {check.took_s:.0f} s; raise start_timeout to allow "
                "more time"
            )
        return check.error

    def _with_first(self, release: Release) -> Release:
        """Choose the first worker. On another branch, it can go back after this branch has died."""
        names = [name for name in self.workers if name not in release.excused]
        first = min(names, key=lambda name: self.owners[name] == self.fleet.driver)
        reason = f"{first} runs it first"
        tried = (*release.tried, first)[-NAMED_MAX:]
        return replace(release, state=ReleaseState.FIRST, first=first, tried=tried, reason=reason)

    def _failed(self) -> Release | None:
        """Return the step that goes back, if a new worker or its tasks have failed."""
        release, tasks = self.release, self.fleet.tasks
        faults = [(self._fault_of(each), each) for each in self.admitted]
        for fault, worker in faults:
            if fault:
                hung = "" if worker.failures else worker.instance
                return replace(going_back(release, f"release {release.number} {fault}"), hung=hung)
        if tasks.fault and release.kind is not ReleaseKind.ROLLBACK:
            reason = f"release {release.number} {tasks.fault}"
            return replace(going_back(release, reason), hung=tasks.hung)
        return None

    def _fault_of(self, worker: WorkerProgress) -> str:
        # Any worker may be killed once. The first worker of a deploy has to stay up.
        is_on_trial = self.is_deploy and self.release.state is ReleaseState.FIRST
        if worker.failures >= (1 if is_on_trial else FAILURES_FATAL):
            return f"failed on {worker.instance}: {worker.trouble}"
        if worker.silent_s and worker.silent_s > self._silence_max_s(worker):
            return f"hangs on {worker.instance}: it has not answered for {worker.silent_s:.0f} s"
        return ""

    def _silence_max_s(self, worker: WorkerProgress) -> float:
        if not worker.is_idle or self.release.start_timeout_s is not None:
            return self._start_timeout_s
        starts = (each.start_took_s for each in self.workers.values())
        check = self.fleet.reports[self.owners[worker.instance]].check
        took_s = max(worker.start_took_s or max(starts), check.took_s)
        return max(IDLE_START_TIMEOUT_S, IDLE_START_FACTOR * took_s)

    def _first(self) -> Release:
        release, tasks = self.release, self.fleet.tasks
        worker = self.workers.get(release.first)
        if worker is None:
            return self._without_first()
        if not worker.is_current:
            return release
        if release.gate is not None:
            gate = self.fleet.reports[self.owners[release.first]].gate
            if not gate.has_ended or gate.error:
                return self._without_gate(gate)
        if not self._is_watched(worker):
            return release
        verdict = f"{release.first} answers"
        if tasks.ended:
            noun = "task" if tasks.ended == 1 else "tasks"
            verdict = f"{release.first} ran {tasks.ended} {noun}, of which {tasks.failed} failed"
        elif tasks.running:
            verdict += f", but none of its {tasks.running} tasks ended during the check"
        elif self.is_deploy:
            verdict += ", but received no task during the check"
        if release.gate is not None:
            verdict += f"; it passed the gate {release.gate}"
        passed = replace(release, state=ReleaseState.RUNNING, has_passed=True, reason=verdict)
        return self._next_part(passed)

    def _without_first(self) -> Release:
        """The first instance was stopped or deleted, or its branch is gone."""
        if self.workers:
            return self._with_first(self.release)
        if self._away():
            return self.release
        if self.is_deploy and self.release.excused:
            return replace(self.release, excused=())  # as when all were failing at its start
        return self._done("no worker was running to try it on")

    def _without_gate(self, gate: GateRun) -> Release:
        release, error, hung = self.release, gate.error, ""
        if not error and gate.runs_s > self._start_timeout_s:
            error, hung = f"it has not ended after {gate.runs_s:.0f} s", release.first
        if not error and gate.waits_s > GATE_WAITS_S:
            error = f"it has not started after {gate.waits_s:.0f} s"
        if not error:
            return release
        reason = f"release {release.number} failed the gate {release.gate} on {release.first}"
        return replace(going_back(release, f"{reason}: {error}"), hung=hung)

    def _is_watched(self, first: WorkerProgress) -> bool:
        tasks, watch_s = self.fleet.tasks, self.release.watch_s
        has_enough = tasks.ended >= TASKS_JUDGED
        if self.is_deploy:
            is_judged = first.up_s >= watch_s or (has_enough and first.up_s >= STAYS_UP_S)
            return is_judged and not tasks.is_undecided
        return has_enough or first.up_s >= GLANCE_S or len(self.workers) == 1 or self._is_blind

    @property
    def _is_blind(self) -> bool:
        """Whether waiting for tasks would give no information."""
        return self.release.kind is ReleaseKind.ROLLBACK or not self.fleet.tasks.has_baseline

    def _running(self) -> Release:
        if not all(each.is_current for each in self.admitted):
            return self.release
        if self.release.reached != EVERYONE:
            return self._next_part(self.release)
        up_s = max((each.up_s for each in self.admitted), default=STAYS_UP_S)
        is_judged = self.fleet.tasks.ended >= TASKS_JUDGED or up_s >= STAYS_UP_S
        if self.is_deploy or self._is_blind or is_judged:
            return self._done(self.release.reason)
        return self.release

    def _next_part(self, release: Release) -> Release:
        waiting = [name for name in self.workers if not is_admitted(release, name)]
        size = part_size(release, len(self.workers))
        return replace(release, reached=waiting[size - 1] if len(waiting) > size else EVERYONE)

    def _done(self, verdict: str) -> Release:
        notes = [verdict]
        older = [name for name, owner in self.owners.items() if owner in self.fleet.older]
        if older:
            is_new_code = self.release.before.code != self.release.after.code
            how = (
                "restart those instances to load the new code"
                if is_new_code
                else "those instances restart without checks"
            )
            notes.append(f"the branches of {_named(older)} run an earlier Cyme: {how}")
        notes += self._absentees()
        return replace(
            self.release, state=ReleaseState.DONE, is_declared=True, reason="; ".join(notes)
        )

    def _away(self) -> list[str]:
        heard = {*self.fleet.reports, *self.fleet.silent, *self.fleet.older}
        return [name for name, owner in self.owners.items() if owner not in heard]

    def _absentees(self) -> list[str]:
        away = self._away()
        return [f"the branches of {_named(away)} are away, and will follow later"] if away else []

    def _reverting(self) -> Release:
        release = self.release
        returning = [each for name, each in self.workers.items() if name > release.reached]
        if not all(each.is_current or each.failures >= FAILURES_FATAL for each in returning):
            return release
        if release.reached:
            names = [each.instance for each in self.admitted]
            staying = names[: -part_size(release, len(self.workers))]
            return replace(release, reached=staying[-1] if staying else "")
        notes, state = [release.reason, *self._absentees()], ReleaseState.REVERTED
        if lost := stranded(release, self.fleet):
            notes.append(f"{_named(each.name for each in lost)} was asked to shut down")
        if pinned := [each.name for each in lost if each.pinned]:
            notes.append(f"{_named(pinned)} is pinned, and has no worker until its branch returns")
        if failing := [each.instance for each in returning if not each.is_current]:
            notes.append(f"{_named(failing)} did not come back")
        if release.is_in_place:
            state = ReleaseState.FAILED
            notes.append(
                "the code was replaced in place, so restarted workers still run the new code: "
                "restore the files and deploy again"
            )
        return replace(release, state=state, reason="; ".join(notes))


def _named(instances: Iterable[str]) -> str:
    names = list(instances)
    more = len(names) - NAMED_MAX
    return ", ".join(names[:NAMED_MAX]) + (f" and {more} more" if more > 0 else "")
