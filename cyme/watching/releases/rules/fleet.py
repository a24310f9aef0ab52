"""What the branches report of a release, and what the driver gathers for its next step."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf

from msgspec import Struct, field

from cyme.models.records import BranchId, Instance, Targets
from cyme.models.releases.outages import Outages
from cyme.models.workers import WorkerProgress
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.changes import Changes
from cyme.watching.releases.rules.hangs import TaskRun
from cyme.watching.releases.rules.task_comparison import Comparison


class CodeCheck(Struct, frozen=True, kw_only=True):
    """Whether the new code loads on a branch."""

    has_ended: bool = False
    error: str = ""
    took_s: float = 0.0  # so far, if it has not ended
    targets: Targets = ()  # the directories that it was loaded from
    digest: str = ""  # of the app's own code
    #: For each package that was loaded: the directory that names its code, its name, its digest.
    packages: tuple[tuple[str, str, str], ...] = ()
    lost_tasks: tuple[str, ...] = ()  # the earlier code has them, and the new code does not
    lost_arguments: tuple[tuple[str, str], ...] = ()  # of tasks, if a limit counts by them
    earlier_took_s: float = 0.0  # how long the application needed for its latest load before this
    changes: Changes = Changes()
    added_tasks: tuple[str, ...] = ()  # only the new code of some instance has them
    removed_tasks: tuple[str, ...] = ()  # only its earlier code has them
    lost_data: str = ""  # why the directory of its bundle would lack a database or uploads


class GateRun(Struct, frozen=True, kw_only=True):
    """The gate of a release on the first worker."""

    has_ended: bool = False
    error: str = ""
    waits_s: float = 0.0  # since it was sent
    runs_s: float = 0.0  # since it began, or since nothing keeps it from beginning


class BranchReport(Struct, frozen=True, kw_only=True):
    """What a branch reports of a release."""

    check: CodeCheck = CodeCheck()
    workers: tuple[WorkerProgress, ...] = ()
    gate: GateRun = GateRun()
    knows_groups: bool = True  # without this mark, Cyme 0.7 tries no other group on the branch
    #: Since when a broker of its workers answers again, in seconds, if it was down during the
    #: release. It is 0 while the broker is down.
    broker_back_s: float | None = None
    finishing: tuple[TaskRun, ...] = ()  # the tasks of its earlier workers
    waits_for: str = ""  # as in ``Release``
    #: How many seconds ago the outages of those brokers began and ended.
    outages_s: Outages = ()


class AppInstances(Struct, frozen=True, kw_only=True):
    """The enabled instances of an app, and what the driving branch has heard of them."""

    driver: BranchId
    instances: Sequence[Instance]  # sorted by name
    reports: Mapping[BranchId, BranchReport]
    silent: frozenset[BranchId] = frozenset()  # owners that are present and did not answer
    tasks: Comparison = field(default_factory=Comparison)
    health: Health = field(default_factory=Health)
    retiring: frozenset[str] = frozenset()  # instances that have left their queues
    #: The group of each instance, also of a stopped one, in words: its queues, and its own pool.
    groups: Mapping[str, str] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()  # about what the new code changes for tasks that are in use
    doubts: tuple[str, ...] = ()  # about the same
    objection: str = ""  # why one of those changes fails the release
    behind: tuple[str, ...] = ()  # instances of branches that are away, with an earlier worker

    @property
    def checks(self) -> dict[BranchId, CodeCheck]:
        return {branch: report.check for branch, report in sorted(self.reports.items())}

    @property
    def outages_s(self) -> Outages:
        """Those of all branches. An outage whose start is not known covers all earlier time."""
        outages: list[tuple[float, float]] = []
        for each in self.reports.values():
            if each.broker_back_s is not None:
                outages += each.outages_s or [(inf, each.broker_back_s)]
        return tuple(outages)

    def is_away(self, branch: BranchId) -> bool:
        return branch not in self.reports and branch not in self.silent
