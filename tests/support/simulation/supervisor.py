"""A minimal supervisor: it starts and stops workers as their ownership requires."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyme.hosting.cluster.protocol.ownership_policy import Availability
from cyme.models.records import Instance
from cyme.models.status import InstanceState, InstanceStatus
from tests.support.simulation.machines import Phase, SimulatedWorker
from tests.support.simulation.releases import (
    no_worker_has_half_a_release,
    one_release_runs_at_a_time,
)

if TYPE_CHECKING:
    from tests.support.simulation.life import Life

RECONCILE_S = 1.0

#: The delay before a change is reconciled, in seconds.
_NUDGE_S = 0.05

#: The ranges of the time that a worker takes to start, and to stop gracefully, in seconds.
_START_S = (0.5, 3.0)
_STOP_S = (0.2, 3.0)

#: The range of the time that examining the broker and the machine takes, in seconds.
_EXAMINE_S = (0.05, 1.0)

#: The probability that a standby worker fails to start.
_STILLBORN = 0.03

_STATES = {
    Phase.STARTING: InstanceState.STARTING,
    Phase.RUNNING: InstanceState.RUNNING,
    Phase.STOPPING: InstanceState.STOPPING,
}


class SimulatedSupervisor:
    def __init__(self, life: Life) -> None:
        self._life = life
        self._world = life.world
        self._machine = life.machine
        self._nudged = False
        self._standby: dict[str, Instance] = {}
        self._reported: dict[str, InstanceState] = {}

    def begin(self) -> None:
        self._life.after(RECONCILE_S * self._world.random.random(), self._reconcile_on_time)

    def nudge(self) -> None:
        if not self._nudged:
            self._nudged = True
            self._life.after(_NUDGE_S, self._reconcile_nudged)

    def worker(self, instance: str) -> SimulatedWorker | None:
        for worker in self._world.broker.workers(instance):
            if worker.machine == self._machine.name:
                return worker
        return None

    def examine(self, instance: Instance) -> None:
        delay_s = self._world.random.uniform(*_EXAMINE_S)
        self._life.after(delay_s, self._examined, instance)

    def prepare(self, instance: Instance) -> None:
        self._life.record(f"prepares {instance.name}")
        self._standby[instance.name] = instance
        worker = self.worker(instance.name)
        if worker is None:
            if self._world.random.random() < _STILLBORN:
                self._life.after(self._start_s(), self._stillborn, instance)
            elif self._world.broker.reached_from(self._machine.name):
                self._start(instance.name)
            else:
                self._life.after(self._start_s(), self._stillborn, instance)
        elif worker.phase is Phase.RUNNING:
            self._life.after(_NUDGE_S, self._report_standby, instance.name)

    def abandon(self, instance: Instance) -> None:
        self._life.record(f"abandons {instance.name}")
        self._standby.pop(instance.name, None)
        self.nudge()

    def _examined(self, instance: Instance) -> None:
        verdict, why = self._verdict(instance)
        self._life.record(f"finds {instance.name} of {instance.owner} {verdict}")
        self._life.perform(self._life.node.on_examined(self._life.now, instance, verdict, why))

    def _verdict(self, instance: Instance) -> tuple[Availability, str]:
        if not self._machine.capable:
            return Availability.UNFIT, "the machine lacks its interpreter"
        if not self._world.broker.reached_from(self._machine.name):
            return Availability.BROKER_AWAY, "the broker does not answer"
        if self._world.broker.answers(instance.name, instance.owner):
            return Availability.ALIVE, "its worker answers"
        return Availability.FREE, ""

    def _reconcile_on_time(self) -> None:
        self._life.after(
            RECONCILE_S * self._world.random.uniform(0.9, 1.1), self._reconcile_on_time
        )
        self._reconcile()
        self._life.releases.drive()

    def _reconcile_nudged(self) -> None:
        self._nudged = False
        self._reconcile()

    def _reconcile(self) -> None:
        if not self._life.is_unfenced or self._life.leaving:
            return
        instances = self._machine.disk.instances()
        mine: set[str] = {i.name for i in instances if i.owner == self._machine.branch}
        for name in mine:
            self._standby.pop(name, None)
        enabled: set[str] = {i.name for i in instances if i.spec.is_enabled is not False}
        for name in self._standby.keys() - enabled:
            del self._standby[name]
        self._stop_unwanted(mine, enabled)
        for instance in instances:
            if instance.name in mine and instance.name in enabled:
                self._start_owned(instance)
        one_release_runs_at_a_time(self._life)

    def _stop_unwanted(self, mine: set[str], enabled: set[str]) -> None:
        for worker in self._world.broker.on(self._machine.name):
            is_wanted = worker.instance in enabled and (
                worker.instance in mine or self._life.node.ownership.keeps(worker.instance)
            )
            if not is_wanted and worker.phase is not Phase.STOPPING:
                self._stop(worker)

    def _start_owned(self, instance: Instance) -> None:
        worker = self.worker(instance.name)
        if worker is not None and worker.spec != self._life.releases.spec_for(instance.name):
            self._world.broker.end(worker)
            worker = None
        if worker is not None:
            self._report(worker)
        elif self._world.broker.reached_from(self._machine.name):
            self._start(instance.name)

    def _start_s(self) -> float:
        return self._world.random.uniform(*_START_S)

    def _start(self, instance: str) -> None:
        self._life.record(f"starts {instance}@{self._machine.branch}")
        worker = self._world.broker.start(instance, self._machine.branch, self._machine.name)
        worker.spec = self._life.releases.spec_for(instance)
        worker.started_at = self._world.timeline.now
        no_worker_has_half_a_release(self._life, worker)
        # The process starts regardless of what happens to the branch meanwhile.
        self._world.timeline.after(self._start_s(), self._up, worker)

    def _up(self, worker: SimulatedWorker) -> None:
        if not worker.alive or worker.phase is not Phase.STARTING:
            return
        worker.phase = Phase.RUNNING
        self._life.record(f"runs {worker.instance}@{worker.branch}")
        self._life.after(0.0, self._came_up, worker)

    def _came_up(self, worker: SimulatedWorker) -> None:
        self._report_standby(worker.instance)
        self._report(worker)

    def _stop(self, worker: SimulatedWorker) -> None:
        self._life.record(f"stops {worker.instance}@{worker.branch}")
        self._world.watch.stops(self._life, worker)
        worker.phase = Phase.STOPPING
        self._report(worker)
        self._world.timeline.after(self._world.random.uniform(*_STOP_S), self._down, worker)

    def _down(self, worker: SimulatedWorker) -> None:
        if not worker.alive:
            return
        self._world.broker.end(worker)
        self._life.record(f"stopped {worker.instance}@{worker.branch}")
        self._life.after(0.0, self._went_down, worker.instance)

    def _went_down(self, instance: str) -> None:
        is_wanted = instance in self._standby and self._life.node.ownership.keeps(instance)
        if is_wanted and self.worker(instance) is None:
            self._start(instance)
        self.nudge()

    def _stillborn(self, instance: Instance) -> None:
        self._standby.pop(instance.name, None)
        self._life.record(f"cannot prepare {instance.name}")
        self._life.perform(
            self._life.node.on_standby(
                self._life.now, instance, running=False, why="it did not come up"
            )
        )

    def _report_standby(self, name: str) -> None:
        instance = self._standby.get(name)
        worker = self.worker(name)
        if instance is not None and worker is not None and worker.phase is Phase.RUNNING:
            self._life.perform(self._life.node.on_standby(self._life.now, instance, running=True))

    def _report(self, worker: SimulatedWorker) -> None:
        record = self._machine.disk.instance(worker.instance)
        state = _STATES[worker.phase]
        if record is None or record.owner != self._machine.branch:
            return
        if self._reported.get(worker.instance) is not state:
            self._reported[worker.instance] = state
            status = InstanceStatus(state=state, reason="the simulation says so")
            self._life.perform(self._life.node.on_status(self._life.now, worker.instance, status))
