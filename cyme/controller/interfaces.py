"""The interfaces that the use cases need from the other parts of the branch."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from cyme.models.figures.vitals import InstanceVitals
from cyme.models.records import App, Instance, Record, Release, WorkerSpec
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.workers import EarlierWorker, TaskHolders, WorkerProgress


class Supervision(Protocol):
    """The supervisor, as the use cases need it. It knows only the instances of this branch."""

    def status(self, instance: str) -> InstanceStatus: ...

    def wait_for(
        self, instance: str, states: Collection[InstanceState], timeout_s: float
    ) -> InstanceStatus:
        """Wait until an instance is in one of the states, or time out; return its status."""

    def wait_left(self, timeout_s: float, *, staying: Collection[str] = ()) -> Sequence[str]:
        """Wait until only ``staying`` instances have workers; return others that still do."""

    def restart(self, instance: str) -> None:
        """Restart a worker gracefully, and reset its restart policy."""

    def progress(self, instance: str) -> WorkerProgress:
        """Return a worker's progress towards the revision that the app's release assigns to it."""

    def limit_stop(self, instance: str, within_s: float) -> bool:
        """Limit the time for a stopping worker's tasks; return whether the instance is known."""

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        """Return the uptime of workers in seconds. Instances without a worker are left out."""

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        """Return the tasks that workers may have. Instances without a worker are left out."""

    def earlier_workers(self) -> Sequence[EarlierWorker]:
        """Return the workers here that finish their tasks after a restart, move or deletion."""

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        """Drop the tasks of an earlier worker and end it."""

    def obstacle(self, instance: str) -> str:
        """Return what this machine lacks to replace a running worker; empty if nothing."""

    def vitals(self) -> Sequence[InstanceVitals]:
        """Return the vitals of the workers of this branch's instances."""


class ReleaseStarter(Protocol):
    """Starts the release that applies the change of an app to its workers."""

    def of_change(self, before: App, after: App, by: str) -> Release | None:
        """Return the release for a change; None if the change restarts no worker."""

    def start(self, app: App, release: Release, deadline: float, *more: Record) -> Release:
        """Write a new release, and other records with it."""


class LinkFollower(Protocol):
    """Lets a requested restart take the code that a moved symbolic link leads to."""

    def moved(self, instance: Instance) -> WorkerSpec | None:
        """Return the spec with which a restart follows a moved link; None if it follows none."""

    def follow(self, instance: Instance, spec: WorkerSpec, by: str) -> None:
        """Note that an instance runs with a spec of ``moved`` from now on. Its code has loaded."""


class Hosting(Protocol):
    """The hosting half, as the use cases of instances need it."""

    @property
    def restarts(self) -> LinkFollower: ...
