"""Each branch's work for a release: it loads the new code, runs the gate, and ends a hung worker.

The driving branch polls. The first call starts the work in the background, and later calls read its
progress. A branch that restarts begins the work again. ``facts`` gathers the rest of each report.
"""

from __future__ import annotations

import logging

from gevent.pool import Pool
from msgspec import Struct, field

from cyme.controller.application.known import KnownApplications
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.hosting.deploys.facts import ReleaseFacts, WorkerHistory, awaits_gate
from cyme.hosting.deploys.gate import ReleaseGate
from cyme.models.application import Application, ApplicationSource
from cyme.models.records import (
    App,
    Instance,
    Release,
    ReleaseState,
    WorkerSpec,
)
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.releases.rules.changes import Changes
from cyme.watching.releases.rules.fleet import BranchReport, CodeCheck, GateRun
from cyme.watching.releases.writer import without_secrets

logger = logging.getLogger(__name__)

#: First and longest pause before a broker or a directory is retried, in seconds. It doubles.
RETRY_FIRST_S = 5.0
RETRY_S_MAX = 60.0

#: A report waits this long for a check that it has started, in seconds. Many end sooner.
QUICK_CHECK_S = 0.1

#: The check of a dry run may take this part of its timeout.
CHECK_PART = 0.9

_UNFORESEEN = "internal error in the branch; see its log"


class _Work(Struct, kw_only=True):
    """The work of this branch for one release. Times are monotonic seconds."""

    release: tuple[int, float]  # its number and its start
    earlier_took_s: float = 0.0  # the latest load of the application before the release
    began_at: float = 0.0
    check: CodeCheck | None = None
    checked: frozenset[WorkerSpec] = frozenset()  # the own settings of the instances in that check
    unloadable: ApplicationSource | None = None  # the code that failed the check
    retry_at: float = 0.0
    retry_s: float = RETRY_FIRST_S
    gate_on: str = ""  # the instance that the gate was sent to
    gate: GateRun = field(default_factory=GateRun)
    history: WorkerHistory = field(default_factory=WorkerHistory)


class ReleaseChecks(UseCases):
    def __init__(
        self,
        context: Context,
        facts: ReleaseFacts,
        code_checker: CodeChecker,
        gate: ReleaseGate,
        supervisor: Supervision,
        known_applications: KnownApplications,
    ) -> None:
        super().__init__(context)
        self._facts = facts
        self._code_checker = code_checker
        self._gate = gate
        self._supervisor = supervisor
        self._known_applications = known_applications
        self._works: dict[str, _Work] = {}
        self._pool = Pool()  # two greenlets for each app, and one for each dry run

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    def forget(self, app: str) -> None:
        self._works.pop(app, None)

    @remote(writes=False)
    def release_report_here(self, app: App, release: Release) -> BranchReport:
        """Start the work that the driving branch's version of a release needs here, and report.

        Raises:
            Conflict: This branch knows a later step, so its report would describe that step.
        """
        self._owners.merge([app, release])
        if self._records.release(app.name) != release:
            raise Conflict(f"Release {release.number} has advanced or was replaced.")
        facts = self._facts
        work = self._work_for(app, release)
        instances = facts.instances_here(app)
        back_s = facts.broker_back_s(release, instances)
        workers = [facts.progress(release, each.name, work.history, back_s) for each in instances]

        for instance, worker in zip(instances, workers, strict=True):
            if worker.is_current:
                self._start_gate_if_due(app, release, instance, work)
            if instance.name == release.hung and worker.blocking_pid is not None:
                self._supervisor.end_earlier_worker(instance.name, worker.blocking_pid)
        self._start_check_if_due(app, release, work)

        return BranchReport(
            check=self._reported_check(release, work),
            workers=tuple(workers),
            gate=work.gate,
            broker_back_s=back_s,
            outages_s=facts.outages_s(release, instances),
            finishing=facts.finishing(app),
            waits_for=facts.waits_for(release, workers, work.gate),
        )

    def _work_for(self, app: App, release: Release) -> _Work:
        identity = release.number, release.created_at
        work = self._works.get(app.name)
        if work is None or work.release != identity:
            earlier = self._find_application(None, app) or Application()
            work = _Work(release=identity, earlier_took_s=earlier.load_took_s)
            self._works[app.name] = work
        return work

    # --- loading the new code -------------------------------------------------------------------

    def _start_check_if_due(self, app: App, release: Release, work: _Work) -> None:
        if release.state not in (ReleaseState.CHECKING, ReleaseState.FAILED):
            return
        specs = self._code_checker.specs(app, release)
        if self._needs_check(work, specs):
            work.check = CodeCheck()
            work.checked = specs
            work.began_at = self._clock.monotonic()
            self._pool.spawn(self._run_check, app, release, work).join(timeout=QUICK_CHECK_S)

    def _needs_check(self, work: _Work, specs: frozenset[WorkerSpec]) -> bool:
        if work.check is None:
            return True
        if work.check.error and self._is_worth_retrying(work):
            return True
        has_new_settings = not specs <= work.checked
        return work.check.has_ended and has_new_settings

    def _is_worth_retrying(self, work: _Work) -> bool:
        if work.unloadable is not None:  # the watch on its files retries it
            return not self._known_applications.has_failed(work.unloadable)
        return self._clock.monotonic() >= work.retry_at

    def _reported_check(self, release: Release, work: _Work) -> CodeCheck:
        check = work.check or CodeCheck()
        if work.check is not None and not work.check.has_ended:
            check = CodeCheck(took_s=self._clock.monotonic() - work.began_at)
        if release.state is not ReleaseState.CHECKING:
            # These are large, and only the first step reads them.
            check = replace(check, packages=(), changes=Changes(), added_tasks=(), removed_tasks=())
        return replace(check, earlier_took_s=work.earlier_took_s)

    def _run_check(self, app: App, release: Release, work: _Work) -> None:
        try:
            check, work.unloadable = self._code_checker.check(app, release)
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("checking release %d of %s failed", release.number, app.name)
            check = CodeCheck(has_ended=True, error=_UNFORESEEN)
            work.unloadable = None
        now = self._clock.monotonic()
        work.check = replace(check, took_s=now - work.began_at)
        work.retry_at = now + work.retry_s
        work.retry_s = min(2 * work.retry_s, RETRY_S_MAX)

    @remote(writes=False)
    def check_code_here(self, app: App, release: Release, *, timeout_s: float) -> CodeCheck:
        """Check a release that has not begun. After a timeout, the code goes on loading."""
        checking = self._pool.spawn(self._code_checker.check, app, release)
        checking.join(timeout=timeout_s * CHECK_PART)
        check: CodeCheck = checking.value[0] if checking.successful() else CodeCheck()
        return check

    # --- the gate -------------------------------------------------------------------------------

    def _start_gate_if_due(
        self, app: App, release: Release, instance: Instance, work: _Work
    ) -> None:
        if awaits_gate(release, instance.name) and work.gate_on != instance.name:
            work.gate_on = instance.name
            work.gate = GateRun()
            self._pool.spawn(self._run_gate, app, release, instance, work)

    def _run_gate(self, app: App, release: Release, instance: Instance, work: _Work) -> None:
        try:
            for run in self._gate.runs(app, release, instance):
                if work is not self._works.get(app.name):
                    return  # the release has ended or was replaced
                if work.gate_on != instance.name:
                    return  # another instance is the first now
                # The record may be another driver's version of the same step by now.
                latest = self._records.release(app.name)
                if latest is None or not awaits_gate(latest, instance.name):
                    work.gate_on = ""  # the instance may become the first again
                    return
                work.gate = replace(run, error=without_secrets(run.error, release))
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("the gate of release %d of %s failed", release.number, app.name)
            work.gate = GateRun(has_ended=True, error=_UNFORESEEN)
