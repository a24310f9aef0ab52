"""Stand-ins for the supervisor, brokers and cluster of a branch that does not run."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, NoReturn

from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.hosting.service import HostingService
from cyme.api.service.parts import Parts
from cyme.api.service.service import Service
from cyme.base.clock import Clock
from cyme.branch.settings import Settings
from cyme.controller.application.first_targets import FirstTargets
from cyme.controller.application.specs import explicit_spec
from cyme.errors import NotSupported, OwnerUnreachable, Unavailable
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.models.branches import BranchInfo, BranchState, ClusterView
from cyme.models.records import BranchId, Instance, Record
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.workers import Process, WorkerProgress
from cyme.store.records import RecordStore

#: The least time between two searches for workers, in seconds. A search scans all processes.
_WORKER_SEARCH_PAUSE_S = 1.0

_AWAKE = InstanceStatus(
    state=InstanceState.UNKNOWN, reason="its branch runs without HTTP, so its state is unknown"
)
_GONE = InstanceStatus(
    state=InstanceState.STOPPED, reason="its branch does not run, and neither does its worker"
)


class OnlyOnline:
    """Raises ``Unavailable`` for every attribute that a subclass does not define."""

    def __getattr__(self, name: str) -> NoReturn:
        raise Unavailable(
            "This needs a branch that answers. Start it with cyme-branch, with HTTP enabled."
        )


class _Unsupported:
    def __init__(self, action: str) -> None:
        self._action = action

    def __getattr__(self, name: str) -> _Unsupported:
        return self

    def __call__(self, *_: object, **__: object) -> NoReturn:
        raise NotSupported(f"Only a running branch {self._action}. Start the branch and ask again.")


def unsupported(action: str) -> Any:
    """Return a stand-in for a function or a part. Every call raises ``NotSupported``."""
    return _Unsupported(action)


class OfflineService(Service):
    """The use cases of a branch that does not run. A diagnosis would blame its absent workers."""

    def __init__(self, parts: Parts, hosting: HostingParts) -> None:
        super().__init__(parts, unsupported("starts its hosting half"))
        self.attach(HostingService(parts, hosting, self.areas))
        self.diagnoses = unsupported("can find out why tasks are stuck")


class OfflineQueues(OnlyOnline):
    """Watches no queue."""

    rows = known = tuple


class NoApplications:
    """Loads no application, so none is known, outdated or failing."""

    def _nothing(self, *_: object) -> None:
        return None

    last_good = is_behind = is_here = is_due = has_failed = source = _nothing
    load_for = of_spec = check_for = checked = break_off_for = doubt_password_of = _nothing
    failures = tuple
    spec_in_use = staticmethod(explicit_spec)

    def __init__(self) -> None:
        self.first_targets = FirstTargets()


class OfflineSupervisor(OnlyOnline):
    """Finds workers and ends those of deleted instances, but never starts or polls one.

    It must end them, because the branch may never start again. ``workers`` finds the processes. It
    is None if the branch runs, because the branch then manages them.
    """

    def __init__(self, workers: CeleryMulti | None, records: RecordStore, clock: Clock) -> None:
        self._workers = workers
        self._records = records
        self._clock = clock
        self._found: Mapping[str, Process | None] = {}
        self._observed_at = -_WORKER_SEARCH_PAUSE_S

    def status(self, instance: str) -> InstanceStatus:
        """Return whether the instance's worker exists. Its health is unknown."""
        if self._workers is None:
            return _AWAKE
        now = self._clock.monotonic()
        if now >= self._observed_at + _WORKER_SEARCH_PAUSE_S:
            names = [each.name for each in self._records.instances_owned()]
            self._found = {name: self._workers.find(name) for name in names}
            self._observed_at = now
        process = self._found.get(instance)
        pids = self._workers.observe(process).pids if process is not None else ()
        if not pids:
            return _GONE
        return InstanceStatus(
            state=InstanceState.UNKNOWN,
            reason="its worker runs unsupervised, because its branch does not run",
            pids=pids,
        )

    def end_deleted(self, records: Sequence[Record], here: bool) -> None:  # noqa: ARG002 - a listener
        """Stop the workers of deleted instances gracefully."""
        names = [each.name for each in records if isinstance(each, Instance) and each.deleted]
        if self._workers is not None and names:
            for name in names:
                if (process := self._workers.find(name)) is not None:
                    self._workers.signal(name, process, "TERM")

    def wait_for(self, instance: str, *_: object, **__: object) -> InstanceStatus:
        """Return the status at once, because waiting would not change it."""
        return self.status(instance)

    def wait_left(self, _timeout_s: float, *, staying: Collection[str] = ()) -> Sequence[str]:
        """Return the branch's instances at once, because no supervisor watches them end."""
        names = {each.name for each in self._records.instances_owned()}
        return sorted(names.difference(staying))

    vitals = earlier_workers = tuple

    def progress(self, instance: str) -> WorkerProgress:
        return WorkerProgress(instance=instance)

    def limit_stop(self, *_: object, **__: object) -> bool:
        return False

    def uptimes(self, *_: object) -> Mapping[str, Any]:
        return {}

    task_holders = uptimes

    def obstacle(self, *_: object, **__: object) -> str:
        return ""


class OfflineMembers(OnlyOnline):
    """A cluster of only this directory's branch, whose state is ``left`` if it does not run."""

    def __init__(self, branch: BranchId, settings: Settings, state: BranchState) -> None:
        self._info = BranchInfo(
            id=branch,
            state=state,
            loglevel=settings.loglevel,
            sup_interval_s=settings.sup_interval_s,
            labels=tuple(sorted(settings.labels)),
            boot=0,
        )
        self._name = settings.cluster

    def ids(self) -> Sequence[BranchId]:
        return [self._info.id]

    def absent(self) -> Sequence[BranchId]:
        """Return no branches, because other branches are not tracked offline."""
        return []

    def info(self, branch: str) -> BranchInfo | None:
        return self._info if branch == self._info.id else None

    def view(self) -> ClusterView:
        return ClusterView(
            name=self._name,
            branch=self._info.id,
            digest="0" * 16,
            fenced=True,
            branches=(self._info,),
            epochs={},
        )

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        """Return that nothing is known of an instance of another branch."""
        reason = f"its branch {instance.owner!r} cannot be reached from here"
        return InstanceStatus(state=InstanceState.UNKNOWN, reason=reason), 0.0

    def pids(self, *_: object) -> tuple[int, ...]:
        return ()

    def remembered(self) -> Sequence[BranchId]:
        return []

    def returned_at(self) -> float:
        return 0.0

    def is_unfenced(self) -> bool:
        return False

    def forward(self, branch: BranchId, call: str, *_: object, **__: object) -> object:
        raise OwnerUnreachable(
            f"It belongs to branch {branch!r}, which cannot be reached from this directory "
            f"({call}). Ask a running branch."
        )
