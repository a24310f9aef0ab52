"""The three places where the watching half calls the hosting half, which is built after it.

A watch may never start that half. It then has no instance and no other branch, so only the calls
with an answer here can occur.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from msgspec import Struct

from cyme.branch.late_binding import LateBound
from cyme.branch.single_branch import SingleBranch
from cyme.controller.application.interfaces import ReadStacks, WorkerLogs
from cyme.controller.interfaces import Supervision
from cyme.models.branches import BranchInfo, ClusterView
from cyme.models.cluster import Membership
from cyme.models.figures.vitals import InstanceVitals
from cyme.models.records import BranchId, Instance
from cyme.models.stacks import Thread
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.worker_log import LogPiece, LogPosition
from cyme.models.workers import EarlierWorker, TaskHolders, WorkerProgress
from cyme.watching.diagnosis.rules.findings import Finding
from cyme.watching.vitals.measures import BranchMeasures


class LateMembers(LateBound[Membership]):
    """The ``Membership`` of all parts: a single branch, until the cluster starts."""

    def __init__(self, single: SingleBranch) -> None:
        super().__init__()
        self._single = single

    @property
    def _now(self) -> Membership | SingleBranch:
        return self._part if self.is_bound else self._single

    def ids(self) -> Sequence[BranchId]:
        return self._now.ids()

    def absent(self) -> Sequence[BranchId]:
        return self._now.absent()

    def info(self, branch: str) -> BranchInfo | None:
        return self._now.info(branch)

    def view(self) -> ClusterView:
        return self._now.view()

    def alive(self) -> int:
        return self._now.alive()

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        return self._now.status(instance)

    def pids(self, instance: Instance) -> tuple[int, ...]:
        return self._now.pids(instance)

    def is_unfenced(self) -> bool:
        return self._now.is_unfenced()

    def returned_at(self) -> float:
        return self._now.returned_at()

    def remembered(self) -> Sequence[BranchId]:
        return self._now.remembered()

    def not_joined(self) -> str:
        return self._now.not_joined()

    def clock_behind_s(self, branch: BranchId) -> float:
        return self._now.clock_behind_s(branch)

    def lag_s(self) -> float:
        return self._now.lag_s()

    def forward(
        self, branch: BranchId, call: str, arguments: Mapping[str, object], *, timeout_s: float
    ) -> object:
        return self._now.forward(branch, call, arguments, timeout_s=timeout_s)

    def take(self, instance: Instance, *, timeout_s: float) -> Instance:
        return self._part.take(instance, timeout_s=timeout_s)

    def delete(self, branch: BranchId) -> None:
        self._part.delete(branch)

    def drain(self, drained: bool, *, remembered: bool = True) -> None:
        self._part.drain(drained, remembered=remembered)


class AlertingSupervision(Supervision, Protocol):
    """The supervisor, as the use cases and the alerts need it."""

    def trouble(self, instance: str) -> str: ...

    def memory_growth(self, instance: str) -> str: ...


class OwnWorkers(Struct, frozen=True):
    """The parts that know the workers of this branch's instances."""

    supervisor: AlertingSupervision
    logs: WorkerLogs
    read_stacks: ReadStacks


class LateOwnWorkers(LateBound[OwnWorkers]):
    """The ``Supervision``, the ``WorkerLogs`` and the ``ReadStacks`` of the use cases."""

    def vitals(self) -> Sequence[InstanceVitals]:
        return self._part.supervisor.vitals() if self.is_bound else ()

    def earlier_workers(self) -> Sequence[EarlierWorker]:
        return self._part.supervisor.earlier_workers() if self.is_bound else ()

    def status(self, instance: str) -> InstanceStatus:
        return self._part.supervisor.status(instance)

    def wait_for(
        self, instance: str, states: Collection[InstanceState], timeout_s: float
    ) -> InstanceStatus:
        return self._part.supervisor.wait_for(instance, states, timeout_s)

    def wait_left(self, timeout_s: float, *, staying: Collection[str] = ()) -> Sequence[str]:
        return self._part.supervisor.wait_left(timeout_s, staying=staying)

    def restart(self, instance: str) -> None:
        self._part.supervisor.restart(instance)

    def progress(self, instance: str) -> WorkerProgress:
        return self._part.supervisor.progress(instance)

    def limit_stop(self, instance: str, within_s: float) -> bool:
        return self._part.supervisor.limit_stop(instance, within_s)

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        return self._part.supervisor.uptimes(instances) if self.is_bound else {}

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        return self._part.supervisor.task_holders(instances) if self.is_bound else {}

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        self._part.supervisor.end_earlier_worker(instance, pid)

    def obstacle(self, instance: str) -> str:
        return self._part.supervisor.obstacle(instance)

    def trouble(self, instance: str) -> str:
        return self._part.supervisor.trouble(instance)

    def memory_growth(self, instance: str) -> str:
        return self._part.supervisor.memory_growth(instance)

    def begin(
        self, instance: str, *, lines: int | None, since: float | None, whole: bool
    ) -> LogPiece:
        return self._part.logs.begin(instance, lines=lines, since=since, whole=whole)

    def read(self, instance: str, position: LogPosition, *, whole: bool) -> LogPiece:
        return self._part.logs.read(instance, position, whole=whole)

    def of_task(self, instance: str, uuid: str) -> Sequence[str]:
        return self._part.logs.of_task(instance, uuid) if self.is_bound else ()

    def secrets(self, instance: str) -> Sequence[str]:
        return self._part.logs.secrets(instance) if self.is_bound else ()

    def has_more(self, instance: str, position: LogPosition | None) -> bool:
        return self._part.logs.has_more(instance, position)

    def marking(
        self, pattern: str, *, ignores_case: bool
    ) -> AbstractContextManager[Callable[[str], str]]:
        return self._part.logs.marking(pattern, ignores_case=ignores_case)

    def read_stacks(self, pid: int, timeout_s: float) -> tuple[Thread, ...]:
        return self._part.read_stacks(pid, timeout_s)


class HostingReports(Protocol):
    """What the hosting half adds to the loops and the metrics of the watching half."""

    def findings(self) -> Iterable[Finding]: ...

    def allows_schedules(self, app: str) -> bool: ...

    def with_measures(self, measures: BranchMeasures) -> BranchMeasures: ...


class LateReports(LateBound[HostingReports]):
    """The ``HostingReports`` of the loops and the metrics."""

    def findings(self) -> Iterable[Finding]:
        return self._part.findings() if self.is_bound else ()

    def allows_schedules(self, app: str) -> bool:
        return not self.is_bound or self._part.allows_schedules(app)

    def with_measures(self, measures: BranchMeasures) -> BranchMeasures:
        return self._part.with_measures(measures) if self.is_bound else measures
