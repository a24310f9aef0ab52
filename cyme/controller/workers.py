"""Use cases of workers: their concurrency, their statistics and their stop timeout."""

from __future__ import annotations

from collections.abc import Mapping

from cyme.brokers.interfaces import Control
from cyme.brokers.monitors import Brokers
from cyme.controller.application.specs import pool_of
from cyme.controller.instances import Instances
from cyme.controller.interfaces import Supervision
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, Fault, InvalidRequest, NotFound
from cyme.models.access import Caller, Role, require
from cyme.models.records import Instance
from cyme.models.status import InstanceState
from cyme.models.workers import RunningTasks
from cyme.peers.remote import remote

#: States in which there is a worker that can be asked.
ASKABLE = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE, InstanceState.UNKNOWN})

_AUTOSCALE_NAMES = {"max_concurrency": "max", "min_concurrency": "min"}
#: Timeout for a worker to report its running tasks, in seconds.
RUNNING_TASKS_TIMEOUT_S = 2.0


class WorkerCommands(UseCases):
    def __init__(
        self, context: Context, instances: Instances, supervisor: Supervision, brokers: Brokers
    ) -> None:
        super().__init__(context)
        self._instances = instances
        self._supervisor = supervisor
        self._brokers = brokers

    def autoscale(self, app: str | None, instance: str) -> tuple[int, int]:
        """Return the maximum and the minimum concurrency of an instance."""
        spec = self._find.effective(self._find.instance(instance, app))
        return spec.max_concurrency or 1, spec.min_concurrency or 1

    def set_autoscale(
        self,
        app: str | None,
        instance: str,
        *,
        maximum: int | None,
        minimum: int | None,
        caller: Caller,
        timeout_s: float,
    ) -> Written[Instance]:
        """Change the concurrency of an instance; None leaves a limit unchanged.

        A pool that can be resized while it runs changes at once. Any other worker is restarted.
        """
        record = self._find.instance(instance, app)
        if maximum is not None and not pool_of(self._find.effective(record)).can_autoscale:
            minimum = maximum if minimum is None else minimum
        limits = {"max_concurrency": maximum, "min_concurrency": minimum}
        changes = {name: value for name, value in limits.items() if value is not None}
        try:
            return self._instances.put(
                record.app, record.name, changes, caller=caller, timeout_s=timeout_s
            )
        except InvalidRequest as exc:
            faults = [
                Fault(_AUTOSCALE_NAMES.get(fault.parameter, fault.parameter), fault.detail)
                for fault in exc.faults
            ]
            raise InvalidRequest(exc.detail, faults) from exc

    def stats(self, app: str | None, instance: str, *, timeout_s: float) -> Mapping[str, object]:
        record = self._find.instance(instance, app)
        return self._owners.ask(
            record, self.stats_here, app=app, instance=instance, timeout_s=timeout_s
        )

    @remote(writes=False)
    def stats_here(
        self, app: str | None, instance: str, *, timeout_s: float
    ) -> Mapping[str, object]:
        record = self._find.owned(instance, app)
        status = self._supervisor.status(instance)
        if status.state not in ASKABLE:
            raise Conflict(
                f"The instance {instance!r} is {status.state} ({status.reason}); only a running "
                "worker has statistics."
            )
        control, node = self._control_of(record)
        return control.stats(node, timeout_s=timeout_s)

    def running_tasks(self, instance: str, app: str | None) -> RunningTasks | None:
        """Return the running tasks of an instance's worker; None if it does not answer."""
        record = self._find.instance(instance, app)
        try:
            return self._owners.ask(
                record,
                self.running_tasks_here,
                name=record.name,
                app=record.app,
                timeout_s=RUNNING_TASKS_TIMEOUT_S,
            )
        except NotFound:
            raise
        except CymeError:
            return None

    @remote(writes=False)
    def running_tasks_here(self, name: str, app: str, *, timeout_s: float) -> RunningTasks | None:
        record = self._find.owned(name, app)
        if self._supervisor.status(name).state not in ASKABLE:
            return None
        control, node = self._control_of(record)
        return control.running_tasks(node, timeout_s=timeout_s)

    def _control_of(self, record: Instance) -> tuple[Control, str]:
        """Return the remote control of an instance's broker, and its node name there."""
        control = self._brokers.control(self._find.broker_of(record))
        return control, record.node

    def limit_stop(
        self,
        instance: str,
        app: str | None = None,
        *,
        within_s: float,
        caller: Caller,
        timeout_s: float,
    ) -> None:
        """Give the tasks of a stopping worker ``within_s`` seconds from now to finish.

        Tasks that run longer are dropped. This also applies to a worker whose stop was only just
        requested, and to the worker of a deleted instance.
        """
        require(caller, Role.OPERATOR, "stop instances")
        record = self._records.instance_or_tombstone(instance)
        if record is None or app not in (None, record.app):
            raise NotFound.of("instance", instance)
        self._peers.ask(
            record.owner,
            self.limit_stop_here,
            name=instance,
            within_s=within_s,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def limit_stop_here(self, name: str, *, within_s: float, caller: Caller) -> None:
        record = self._records.instance_or_tombstone(name)
        if self._supervisor.limit_stop(name, within_s) and record is not None:
            kind = "instance.stop-limited"
            action = f"its tasks were given {within_s:g} s to finish if it stops"
            self._writes.record(kind, caller, action, app=record.app, instance=name)
