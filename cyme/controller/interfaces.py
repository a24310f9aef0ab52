"""The interfaces that the use cases need from the other parts of the branch."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.workers import EarlierWorker, TaskHolders
from cyme.monitoring.vitals import InstanceVitals
from cyme.supervisor.rules.rollout import WorkerProgress


class Supervision(Protocol):
    """What the use cases ask of the supervisor, of instances of this branch."""

    def status(self, instance: str) -> InstanceStatus: ...

    def wait_for(
        self, instance: str, states: Collection[InstanceState], timeout_s: float
    ) -> InstanceStatus:
        """Wait until an instance is in one of the states; return how it is then, or at the end."""

    def wait_left(self, timeout_s: float, *, staying: Collection[str] = ()) -> Sequence[str]:
        """Wait until no worker is left but of some instances; return what others have one."""

    def restart(self, instance: str) -> None:
        """Restart a worker gracefully, and reset its restart policy."""

    def progress(self, instance: str) -> WorkerProgress:
        """Return how far a worker is with the revision that its app's release gives it."""

    def take_turn(self, app: str, instance: str, *, leave: bool) -> str:
        """Take the turn to restart that is kept here, or give it back; return who else has it."""

    def limit_stop(self, instance: str, within_s: float) -> bool:
        """Limit how long the tasks of a worker have that stops; tell whether it is known here."""

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        """Return for how long workers run, in seconds; without those of which none does."""

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        """Return which tasks their workers may have; without those of which no worker runs."""

    def earlier_workers(self) -> Sequence[EarlierWorker]:
        """Return the workers here that finish their tasks after a restart, move or deletion."""

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        """Drop the tasks of an earlier worker and end it."""

    def obstacle(self, instance: str) -> str:
        """Return what this machine lacks to replace a running worker; empty if nothing."""

    def vitals(self) -> Sequence[InstanceVitals]:
        """Return how the workers of the instances do that this branch owns."""
