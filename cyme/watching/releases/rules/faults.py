"""Decides when the code check, a worker or the gate of a release has failed, or takes too long."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from cyme.models.names import as_name
from cyme.models.records import BranchId, Release, ReleaseKind
from cyme.models.releases import (
    COMPARISON,
)
from cyme.models.workers import FAILURES_FATAL, WorkerProgress
from cyme.watching.releases.rules.fleet import AppInstances, CodeCheck, GateRun

#: If earlier workers exceeded ``max_memory`` too, a new one fails only this many times sooner. A
#: shorter life than ``LIFE_S_MIN`` seconds counts as that, because measurements are seconds apart.
OVERFLOW_FACTOR = 5.0
LIFE_S_MIN = 10.0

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


class Faults(Struct, frozen=True):
    """Judges the reports of one step. Each fault is in words, and empty if there is none."""

    release: Release
    fleet: AppInstances
    workers: Mapping[str, WorkerProgress]  # those that the release waits for
    owners: Mapping[str, BranchId]

    def of_check(self, check: CodeCheck) -> str:
        # A change of the app has all the time that its application needs.
        is_limited = self.release.kind is not ReleaseKind.CHANGE
        if is_limited and not check.has_ended and check.took_s > self._start_timeout_s:
            return (
                f"it is still loading after {check.took_s:.0f} s; raise start_timeout to allow "
                "more time"
            )
        return check.error

    def of_worker(self, worker: WorkerProgress) -> str:
        release = self.release
        is_deploy = release.kind is ReleaseKind.DEPLOY
        # Any worker may be killed once. Its branch forgets that after a minute, the release never.
        earlier_failures = as_name(worker.instance) in (release.recovered or ())
        if worker.failures + earlier_failures >= FAILURES_FATAL:
            return f"failed on {worker.instance}: {worker.trouble}"
        if worker.silent_s and worker.silent_s > self._silence_max_s(worker):
            return f"hangs on {worker.instance}: it has not answered for {worker.silent_s:.0f} s"
        compares = is_deploy and COMPARISON not in (release.waived or ())
        if worker.overflow is None or not compares:
            return ""
        life_s, _ = worker.overflow
        if self._is_too_soon(life_s):
            return f"exceeds max_memory on {worker.instance} after {life_s:.0f} s"
        return ""

    def of_gate(self, gate: GateRun) -> tuple[str, bool]:
        """Return the fault of the gate, and whether it hangs in its worker."""
        if gate.error:
            return gate.error, False
        if gate.runs_s > self._start_timeout_s:
            return f"it has not ended after {gate.runs_s:.0f} s", True
        if gate.waits_s > GATE_WAITS_S:
            return f"it has not started after {gate.waits_s:.0f} s", False
        return "", False

    @property
    def _start_timeout_s(self) -> float:
        if self.release.start_timeout_s is not None:
            return self.release.start_timeout_s
        took = [check.took_s for check in self.fleet.checks.values() if check.has_ended]
        took += [check.earlier_took_s for check in self.fleet.checks.values()]
        took += [each.start_took_s for each in self.workers.values()]
        return max(START_TIMEOUT_S, START_FACTOR * max(took, default=0.0))

    def _silence_max_s(self, worker: WorkerProgress) -> float:
        if not worker.is_idle or self.release.start_timeout_s is not None:
            return self._start_timeout_s
        # A worker that has never completed a start is measured by the slowest of the others.
        start_s = worker.start_took_s or max(each.start_took_s for each in self.workers.values())
        check = self.fleet.reports[self.owners[worker.instance]].check
        took_s = max(start_s, check.took_s, check.earlier_took_s)
        return max(IDLE_START_TIMEOUT_S, IDLE_START_FACTOR * took_s)

    def _is_too_soon(self, life_s: float) -> bool:
        """Return whether every earlier worker that exceeded ``max_memory`` lived far longer."""
        far_longer_s = OVERFLOW_FACTOR * max(life_s, LIFE_S_MIN)
        earlier_lives_s = (each.earlier_overflow_s for each in self.workers.values())
        return all(each > far_longer_s for each in earlier_lives_s if each is not None)
