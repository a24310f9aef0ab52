"""A cluster in virtual time: machines, their branches, the network and the broker between them."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Iterable, Sequence

from cyme.hosting.cluster.protocol.fence import STALE_AFTER_S
from cyme.hosting.cluster.protocol.node import Node, NodeSettings
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.models.branches import BranchState
from cyme.models.member import Profile
from cyme.models.records import BranchId, Instance, Record
from cyme.values import replace
from tests.support.simulation.life import Life
from tests.support.simulation.machines import (
    Disk,
    SimulatedBroker,
    SimulatedMachine,
    SimulatedWorker,
    Timeline,
    chance,
)
from tests.support.simulation.network import Network, Weather
from tests.support.simulation.quiescence import RULES, Rule, unrest
from tests.support.simulation.transcript import Transcript
from tests.support.simulation.watch import Violation, Watch

#: Shorter timeouts than in a real cluster, so that runs are short.
HASTY = OwnershipPolicy(
    takeover_s=5.0,
    majority_factor=3.0,
    rank_s=1.0,
    leave_s=12.0,
    retry_s=2.0,
    retry_s_max=8.0,
    alive_s=6.0,
    unfit_s=6.0,
    stale_s=30.0,
    settle_s=1.0,
    prepare_s=12.0,
    examine_s=4.0,
    write_s=4.0,
)

#: Once faults have stopped, all rules must be met within the first time, and stay so for the
#: second, in seconds.
SETTLE_S_MAX = 150.0
SETTLE_TIMEOUT_S = 6.0
_WORLD_POLL_S = 1.0

#: For this many seconds after a fault, its branch is exempt from rules that involve others.
DISTURBED_S = 60.0

#: The range of the interval between beacons, in seconds.
_BEACON_S = (1.0, 3.0)

#: Without beacons, every branch gets the addresses of this many branches to join.
_SEEDS = 3

NodeFactory = Callable[[NodeSettings, Iterable[Record]], Node]


class World:
    """A cluster in virtual time: the branches ``b1`` and so on.

    They find each other by beacons. Without beacons, they join a few known branches, and addresses
    never change.
    """

    def __init__(
        self,
        seed: int,
        branches: int,
        *,
        policy: OwnershipPolicy = HASTY,
        weather: Weather | None = None,
        beacon: bool = False,
        transcript: Transcript | None = None,
        node: NodeFactory = Node,
    ) -> None:
        self.random = chance(seed, "world")
        self.policy = policy
        self.beacon = beacon
        self.transcript = transcript if transcript is not None else Transcript()
        self.timeline = Timeline()
        self.weather = weather if weather is not None else Weather()
        self.network = Network(self.timeline, chance(seed, "network"), self.weather)
        self.broker = SimulatedBroker()
        self.watch = Watch(self)
        self.network.on_message = self.watch.sent
        self.calm_since = 0.0
        self.skipped_s = 0.0  # how far the calendar has jumped
        self._make_node = node
        self._numbers = 0
        self._disturbed: dict[str, float] = {}
        self.machines: dict[str, SimulatedMachine] = {}
        self.cloned: set[str] = set()  # the branches of which a second one has run
        for number in range(1, branches + 1):
            self.add_machine(f"b{number}", f"b{number}")
        self.timeline.after(1.0, self._each_second)

    def add_machine(self, name: str, branch: str, disk: Disk | None = None) -> SimulatedMachine:
        machine = self.machines[name] = SimulatedMachine(
            name,
            branch,
            disk if disk is not None else Disk(),
            clock_s=self.random.uniform(0.0, 1e6),
        )
        return machine

    @property
    def wall(self) -> float:
        return 1.0e9 + self.skipped_s + self.timeline.now

    def lives(self) -> list[Life]:
        return [m.life for m in self.machines.values() if m.life is not None]

    def is_known(self, instance: Instance) -> bool:
        """Return whether running branches have the records of an instance and of its app.

        All machines that had them may be replaced before a new one has received them.
        """
        disks = [life.machine.disk.records for life in self.lives()]
        keys = (("instance", instance.name), ("app", instance.app))
        return all(any(key in records for records in disks) for key in keys)

    def machine_of(self, branch: str) -> SimulatedMachine | None:
        machines = [m for m in self.machines.values() if m.branch == branch]
        living = [m for m in machines if m.life is not None]
        return next(iter(living or machines), None)

    def is_looked_after(self, worker: SimulatedWorker) -> bool:
        return self.machines[worker.machine].life is not None

    def next_number(self) -> int:
        self._numbers += 1
        return self._numbers

    def record(self, who: str, what: str) -> None:
        self.transcript.record(self.timeline.now, who, what)

    def run(self, seconds: float) -> None:
        try:
            self.timeline.run_until(self.timeline.now + seconds)
        except Violation:
            raise
        except Exception as exc:  # whatever a node raises is a violation
            where = "".join(traceback.format_exception(exc)[-4:])
            raise Violation("nothing raises", where) from exc

    def settle(
        self,
        timeout_s: float = SETTLE_S_MAX,
        rules: Sequence[Rule] = RULES,
        stays_s: float = SETTLE_TIMEOUT_S,
    ) -> float:
        """Run until all rules have held for ``stays_s``; return the seconds until they held.

        Raises:
            Violation: The rules were not met within ``timeout_s``.
        """
        began = self.timeline.now
        since: float | None = None
        while since is None or self.timeline.now < since + stays_s:
            self.run(_WORLD_POLL_S)
            if not (violations := unrest(self, rules)):
                since = self.timeline.now if since is None else since
                continue
            since = None
            if self.timeline.now > began + timeout_s:
                raise Violation("everything settles", "; ".join(violations))
        return since - began

    def _each_second(self) -> None:
        self.timeline.after(1.0, self._each_second)
        for life in self.lives():
            if not life.node.cluster.fence.is_stale:
                life.machine.disk.ran_at = self.wall
        self.watch.every_call_is_settled_in_time()
        self.watch.every_instance_is_taken_over()

    def disturb(self, *names: str) -> None:
        self.calm_since = self.timeline.now
        for name in names or list(self.machines):
            self._disturbed[name] = self.timeline.now

    def was_disturbed(self, name: str) -> bool:
        return self.timeline.now < self._disturbed.get(name, float("-inf")) + DISTURBED_S

    def start(self, name: str) -> None:
        machine = self.machines[name]
        if machine.life is not None or not machine.powered or machine.retired is not None:
            return
        self.disturb(name)
        machine.disk.boot += 1
        if self.beacon:
            machine.port += 1
        calls_at, heartbeats_at = self.endpoints(machine)
        profile = Profile(
            calls_at=calls_at,
            heartbeats_at=heartbeats_at,
            nonce=f"{self.random.getrandbits(64):016x}",
            protocol=machine.protocol,
            instances_max=machine.instances_max,
            drained=machine.drained,
        )
        machine.disk.nonce = profile.nonce
        settings = NodeSettings(
            branch=BranchId(machine.branch),
            boot=machine.disk.boot,
            profile=profile,
            seed=self.random.getrandbits(64),
            joins=() if self.beacon else self._seeds(machine),
            known=machine.disk.known,
            gone=machine.disk.gone,
            is_stale=0 < machine.disk.ran_at < self.wall - STALE_AFTER_S,
            policy=self.policy,
        )
        self.record(name, f"starts, boot {machine.disk.boot}, at {calls_at}")
        node = self._make_node(settings, list(machine.disk.records.values()))
        life = Life(self, machine, node, calls_at=calls_at, heartbeats_at=heartbeats_at)
        machine.life = life
        self.network.attach(life)
        life.begin()
        if self.beacon:
            life.after(self.random.uniform(0.0, 0.5), self._hear_beacons, life)

    def _seeds(self, machine: SimulatedMachine) -> tuple[str, ...]:
        seeds = list(self.machines.values())[:_SEEDS]
        return tuple(self.endpoints(seed)[0] for seed in seeds if seed is not machine)

    def start_all(self, within_s: float = 1.0) -> None:
        for name in self.machines:
            self.timeline.after(self.random.uniform(0.0, within_s), self.start, name)

    def endpoints(self, machine: SimulatedMachine) -> tuple[str, str]:
        return (
            f"tcp://{machine.name}:{9000 + 2 * machine.port}",
            f"tcp://{machine.name}:{9001 + 2 * machine.port}",
        )

    def crash(self, name: str) -> None:
        machine = self.machines[name]
        if machine.life is not None:
            self.disturb(name)
            self.record(name, "crashes")
            machine.life.end()

    def power_off(self, name: str) -> None:
        self.disturb(name)
        machine = self.machines[name]
        machine.powered = False
        self.record(name, "loses power")
        if machine.life is not None:
            machine.life.end()
        for worker in self.broker.on(name):
            self.broker.end(worker)

    def power_on(self, name: str) -> None:
        self.machines[name].powered = True
        self.start(name)

    def halted(self, life: Life, reason: str) -> None:
        """Record that a branch has halted, because another branch has its id.

        The machine's operator then removes the copy and its workers.
        """
        machine = life.machine
        self.disturb(machine.name)
        machine.retired = reason
        life.end()
        for worker in self.broker.on(machine.name):
            self.broker.end(worker)

    def pause(self, name: str, *, machine: bool = False) -> None:
        self.disturb(name)
        self.record(name, "freezes" if machine else "is paused")
        if machine:
            self.broker.frozen.add(name)
        if (life := self.machines[name].life) is not None:
            life.pause()

    def resume(self, name: str) -> None:
        self.disturb(name)
        self.broker.frozen.discard(name)
        if (life := self.machines[name].life) is not None and life.paused:
            self.record(name, "goes on")
            life.resume()

    def leave(self, name: str) -> None:
        life = self.machines[name].life
        if life is None or life.paused or life.leaving:
            return
        self.disturb(name)
        self.record(name, "is asked to stop")
        life.leaving = True
        life.perform(life.node.leave(life.now))
        life.after(self.random.uniform(0.3, 2.0), self._left, life)

    def drain(self, name: str, *, drained: bool) -> None:
        self.disturb(name)
        machine = self.machines[name]
        machine.drained = drained
        self.record(name, "is drained" if drained else "is not drained any more")
        if machine.life is not None:
            machine.life.after(0.0, self._set_drained, machine.life)

    def clone(self, name: str, *, empty: bool = False) -> str:
        """Start a second branch of the same id, from a copy of the directory or an empty one."""
        self.disturb()
        origin = self.machines[name]
        self.cloned.add(origin.branch)
        twin_name = f"{name}-{'again' if empty else 'copy'}{self.next_number()}"
        disk = Disk() if empty else origin.disk.copied()
        self.add_machine(twin_name, origin.branch, disk)
        self.start(twin_name)
        return twin_name

    def kill_worker(self, number: int) -> None:
        workers = self.broker.workers()
        if workers:
            worker = workers[number % len(workers)]
            self.disturb(worker.machine)
            self.record(worker.machine, f"{worker.instance}@{worker.branch} is killed")
            self.broker.end(worker)

    def heal(self) -> None:
        self.disturb()
        self.record("-", "all faults end")
        self.network.walls.clear()
        self.network.deaf.clear()
        self.network.slow.clear()
        self.network.weather = self.weather
        self.broker.up = True
        self.broker.cut_off.clear()
        for name, machine in self.machines.items():
            machine.disk.full = False
            machine.capable = True
            self.resume(name)
            if machine.drained:
                self.drain(name, drained=False)

    def return_all(self, within_s: float = 1.0) -> None:
        """Start all absent branches, except copies of branches that are running."""
        for name, machine in self.machines.items():
            machine.powered = True
            self.timeline.after(self.random.uniform(0.0, within_s), self._return, name)

    def _return(self, name: str) -> None:
        machine = self.machines[name]
        present = self.machine_of(machine.branch)
        if present is None or present.life is None:
            self.start(name)
        elif present.life.leaving:  # others may know of no other branch to join
            self.timeline.after(_WORLD_POLL_S, self._return, name)

    def _left(self, life: Life) -> None:
        life.perform(life.node.left(life.now))
        life.record("has stopped")
        life.end()

    def _set_drained(self, life: Life) -> None:
        profile = replace(life.node.cluster.profile, drained=life.machine.drained)
        life.perform(life.node.change_profile(life.now, profile))
        if not life.machine.drained:
            return
        others = [
            other.machine.branch
            for other in self.lives()
            if life.node.cluster.state(other.machine.branch) is BranchState.ALIVE
            and not other.machine.drained
            and other is not life
        ]
        for instance in life.machine.disk.instances():
            if instance.owner == life.machine.branch and others:
                life.service.ask(instance.name, "move", self.random.choice(others))

    def _hear_beacons(self, life: Life) -> None:
        life.after(self.random.uniform(*_BEACON_S), self._hear_beacons, life)
        for other in self.network.routers():
            if other is not life and other.alive and self.network.reaches(other.name, life.name):
                life.perform(life.node.on_found(life.now, other.calls_at))
