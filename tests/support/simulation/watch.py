"""The invariants that must be met at every step of a run.

Each rule is a method that is named after its invariant, and raises ``Violation`` with the details.
``tests.support.simulation.quiescence`` has the invariants of the final state.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from msgspec import structs

from cyme.hosting.cluster.protocol.actions import (
    Abandon,
    Examine,
    NodeAction,
    Prepare,
    Publish,
    Send,
    SendBack,
    Settle,
    Write,
)
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.messages import Heartbeat, Message
from cyme.hosting.cluster.protocol.node import TICK_S
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.models.branches import BranchState
from cyme.models.member import PRESENT, Statement
from cyme.models.records import Instance, Record, Release, ReleaseState, merging
from cyme.models.records.sync_items import Key, joined, key_of
from tests.support.simulation.machines import Phase, SimulatedWorker
from tests.support.simulation.transcript import items_of

if TYPE_CHECKING:
    from tests.support.simulation.life import Life
    from tests.support.simulation.machines import SimulatedMachine
    from tests.support.simulation.world import World

#: A call may be settled this long after its deadline: two ticks, plus the effect of a stall.
_SETTLE_S = 1.0

#: The messages that a branch may send in one second: a base, plus an amount for each branch.
MESSAGES_PER_S_MAX = 400
MESSAGES_PER_S_PER_BRANCH_MAX = 20

#: All branches detect a death within this many seconds, even after a false alarm.
_DETECTION_S = 20.0

#: The settings that ``bound_s`` does not sum: it counts them separately, or they do not apply to an
#: ordinary takeover.
_NOT_COUNTED = frozenset({"takeover_s", "majority_factor", "rank_s", "forget_s", "tries_max"})


class Violation(AssertionError):
    def __init__(self, rule: str, what: str) -> None:
        super().__init__(f"{rule}: {what}")
        self.rule = rule
        self.what = what


@dataclass(slots=True)
class RunFigures:
    """The statistics of a run.

    Attributes:
        messages: By kind; a published one counts for every listener.
        messages_per_s_max: The most that one branch sent in one second.
        writes: Changes of ownership.
        actions: Calls that were performed.
        acknowledged: Writes that were acknowledged to clients.
        orphaned_s_max: The longest time that an instance waited for a takeover.
        revocations: Tokens whose revocation became binding.
    """

    messages: Counter[str] = field(default_factory=Counter)
    messages_per_s_max: int = 0
    writes: int = 0
    calls: int = 0
    actions: int = 0
    acknowledged: int = 0
    orphaned_s_max: float = 0.0
    revocations: int = 0


@dataclass(slots=True)
class _OpenCall:
    life: Life
    deadline: float
    settled: bool = False


class Watch:
    """Checks the invariants.

    Attributes:
        acknowledged: The records that were acknowledged to clients, each with the machine.
        highest: The greatest record of each key that was ever durable anywhere.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self.figures = RunFigures()
        self.acknowledged: list[tuple[Record, str]] = []
        self.highest: dict[Key, Record] = {}
        self._tombstones: dict[tuple[str, Key], Record] = {}  # that each machine ever had
        self._asked: dict[str, _OpenCall] = {}
        self._actions: Counter[str] = Counter()
        self._incarnations: dict[tuple[str, int, str], int] = {}
        self._second = 0
        self._sent: Counter[Life] = Counter()  # in that second
        self._orphaned_since: dict[str, float] = {}

    def applied(self, machine: SimulatedMachine, before: Record | None, after: Record) -> None:
        key = key_of(after)
        if before is not None and before is not after:
            self.no_record_falls_back(machine, before, after)
        self.nothing_deleted_returns(machine, after)
        highest = self.highest.get(key)
        if isinstance(after, Instance) and isinstance(highest, Instance):
            self.epochs_grow_by_one(machine, highest, after)
        merged = joined(highest, after)
        assert not isinstance(merged, Statement)
        self.highest[key] = merged  # type: ignore[assignment]  # two records join to a record

    def nothing_deleted_returns(self, machine: SimulatedMachine, after: Record) -> None:
        place = machine.name, key_of(after)
        tombstone = self._tombstones.get(place)
        if after.deleted:
            self._tombstones[place] = after
        elif tombstone is not None and merging.merged(tombstone, after).deleted:
            raise Violation("nothing deleted returns", f"{machine.name} has {after} again")

    def no_record_falls_back(
        self, machine: SimulatedMachine, before: Record, after: Record
    ) -> None:
        if isinstance(before, Instance) and isinstance(after, Instance):
            ruled = (before.generation, before.epoch, before.owner)
            rules = (after.generation, after.epoch, after.owner)
            content = (before.generation, before.deleted, before.stamp)
            contents = (after.generation, after.deleted, after.stamp)
            fell = rules < ruled or contents < content
        elif isinstance(before, Release) and isinstance(after, Release):
            rank = list(ReleaseState).index
            fell = (after.created_at, rank(after.state)) < (before.created_at, rank(before.state))
        else:
            fell = after.stamp < before.stamp
        if fell:
            raise Violation(
                "no record falls back", f"on {machine.name} {after} took the place of {before}"
            )

    def epochs_grow_by_one(
        self, machine: SimulatedMachine, highest: Instance, after: Instance
    ) -> None:
        if after.epoch > highest.epoch + 1:
            raise Violation(
                "epochs grow by one",
                f"{after.name} came from epoch {highest.epoch} to {after.epoch} on {machine.name}",
            )

    def acknowledges(self, life: Life, record: Record) -> None:
        self.figures.acknowledged += 1
        self.acknowledged.append((record, life.name))

    def performs(self, life: Life, action: NodeAction) -> None:
        match action:
            case Publish() | Send() | SendBack():
                self._check_message(life, action.message)
            case Write() | Prepare() | Examine() | Abandon():
                self.a_fenced_branch_does_nothing(life, action)
                if isinstance(action, Write):
                    self.figures.writes += 1
                    self.a_takeover_is_one_step(life, action.instance)
                    self.a_move_has_a_standby_worker(life, action.instance)
                elif isinstance(action, Examine):
                    self.a_running_worker_has_its_grace_period(life, action.instance)

    def a_fenced_branch_does_nothing(
        self, life: Life, action: Write | Prepare | Examine | Abandon
    ) -> None:
        stalled = life.now - life.ticked_at > STALL_S + TICK_S
        if (life.node.cluster.fenced or stalled) and not isinstance(action, Abandon):
            raise Violation(
                "a fenced branch does nothing",
                f"{life.name} {'stood still' if stalled else 'is fenced'} and decides on "
                f"{type(action).__name__} of {action.instance.name}",
            )

    def a_takeover_is_one_step(self, life: Life, taken_over: Instance) -> None:
        stored = life.machine.disk.instance(taken_over.name)
        epoch = 0 if stored is None else stored.epoch
        if taken_over.owner != life.machine.branch or taken_over.epoch > epoch + 1:
            raise Violation(
                "a takeover is one step", f"{life.name}, which knows {stored}, writes {taken_over}"
            )

    def a_running_worker_has_its_grace_period(self, life: Life, instance: Instance) -> None:
        """Only the true end of the owner's workers shortens the wait for a takeover."""
        world = self._world
        view = life.node.cluster
        statement = view.statement_of(instance.owner)
        if statement is None:
            return
        has_left = statement.state is BranchState.LEFT
        grace_s = world.policy.leave_s if has_left else world.policy.takeover_s or 0.0
        if life.now >= view.state_since(instance.owner) + grace_s:
            return
        for worker in world.broker.workers(instance.name):
            if world.machines[worker.machine].disk.nonce == statement.profile.nonce:
                raise Violation(
                    "a running worker has its grace period",
                    f"{life.name} begins to take {instance.name}, which runs on {worker.machine}",
                )

    def a_move_has_a_standby_worker(self, life: Life, taken_over: Instance) -> None:
        stored = life.machine.disk.instance(taken_over.name)
        if stored is None or life.node.cluster.state(stored.owner) not in PRESENT:
            return
        if taken_over.spec.is_enabled is False or stored.owner == taken_over.owner:
            return
        worker = life.supervisor.worker(taken_over.name)
        if worker is None or worker.phase is not Phase.RUNNING:
            raise Violation(
                "a move starts a standby worker first",
                f"{life.name} takes {taken_over.name} from {stored.owner}, "
                "and runs no worker of it",
            )

    def received(self, life: Life, message: Message) -> None:
        world = self._world
        kind = type(message).__name__
        digest = message.digest if isinstance(message, Heartbeat) else 0
        world.transcript.add_to_digest(
            world.timeline.now, life.name, f"{kind} {message.sender.branch}", digest
        )
        if world.transcript.messages and not isinstance(message, Heartbeat):
            world.record(life.name, f"hears {message}")

    def sent(self, life: Life, message: Message, copies: int) -> None:
        self.figures.messages[type(message).__name__] += copies
        second = int(self._world.timeline.now)
        if second != self._second:
            self._second = second
            self._sent.clear()
        self._sent[life] += 1
        if self._sent[life] > self.figures.messages_per_s_max:
            self.figures.messages_per_s_max = self._sent[life]
            self.nobody_floods(life, self._sent[life])

    def nobody_floods(self, life: Life, messages: int) -> None:
        others = len(self._world.machines)
        if messages > MESSAGES_PER_S_MAX + MESSAGES_PER_S_PER_BRANCH_MAX * others:
            raise Violation("nobody floods", f"{life.name} sent {messages} messages in one second")

    def _check_message(self, life: Life, message: Message) -> None:
        sender = message.sender
        if sender.branch == life.machine.branch:
            nonce = life.node.cluster.profile.nonce
            own = (sender.branch, sender.boot, nonce)
            highest = self._incarnations.get(own, -1)
            self._incarnations[own] = max(highest, sender.incarnation)
        for item in items_of(message):
            if isinstance(item, Statement):
                self.only_the_subject_raises_its_incarnation(life, item)
            elif isinstance(item, Instance):
                self.nothing_is_sent_before_it_is_durable(life, item)

    def only_the_subject_raises_its_incarnation(self, life: Life, word: Statement) -> None:
        if word.branch == life.machine.branch or word.has_stopped_workers:
            return
        highest = self._incarnations.get((word.branch, word.boot, word.profile.nonce))
        if highest is None or word.incarnation > highest:
            raise Violation(
                "only the subject raises its incarnation",
                f"{life.name} says {word.state} of {word.branch!r}, boot {word.boot}, at "
                f"incarnation {word.incarnation}; that branch itself has come to {highest}",
            )

    def nothing_is_sent_before_it_is_durable(self, life: Life, instance: Instance) -> None:
        if instance.owner != life.machine.branch:
            return
        durable = life.machine.disk.instance(instance.name)
        sent = (instance.generation, instance.epoch)
        if durable is None or sent > (durable.generation, durable.epoch):
            raise Violation(
                "nothing is gossiped before it is durable",
                f"{life.name} gossips {instance}, and its disk has {durable}",
            )

    def stops(self, life: Life, worker: SimulatedWorker) -> None:
        record = life.machine.disk.instance(worker.instance)
        if record is None or record.deleted or record.spec.is_enabled is False:
            return
        if worker.phase is Phase.RUNNING and record.owner != life.machine.branch:
            self.no_hand_over_passes_zero_workers(life, worker, record)
            self.no_heal_stops_a_home(life, record)

    def no_hand_over_passes_zero_workers(
        self, life: Life, worker: SimulatedWorker, record: Instance
    ) -> None:
        """A branch gives an instance up only after the new owner's worker has been started."""
        world = self._world
        others = [other for other in world.broker.workers(record.name) if other is not worker]
        if any(other.phase is not Phase.STOPPING for other in others):
            return
        owner = world.machine_of(record.owner)
        if owner is None or world.was_disturbed(owner.name) or world.was_disturbed(life.name):
            return
        raise Violation(
            "a move never leaves zero workers",
            f"{life.name} stops the only worker of {record.name}, which belongs to "
            f"{record.owner} at epoch {record.epoch}",
        )

    def no_heal_stops_a_home(self, life: Life, record: Instance) -> None:
        machine = life.machine
        if record.home == machine.branch and not machine.drained and not machine.disk.full:
            raise Violation(
                "no heal stops a home",
                f"{life.name} stops {record.name}, whose home it is, as {record.owner} has it at "
                f"epoch {record.epoch}",
            )

    def calls(self, life: Life, call: str, deadline: float) -> None:
        self.figures.calls += 1
        self._asked[call] = _OpenCall(life, deadline)

    def settles(self, life: Life, settle: Settle) -> None:
        asked = self._asked.get(settle.call)
        if asked is None or asked.settled:
            raise Violation(
                "a call is settled once", f"{life.name} settles {settle.call} that is not open"
            )
        asked.settled = True
        if settle.ok and not self._actions[settle.call]:
            raise Violation("an answer has a cause", f"{settle.call} was answered by nobody")

    def has_effect(self, life: Life, call: str) -> None:
        self.figures.actions += 1
        self._actions[call] += 1
        if self._actions[call] > 1:
            raise Violation(
                "a call has one effect", f"{life.name} performs {call}, which was performed before"
            )

    def every_call_is_settled_in_time(self) -> None:
        for call, asked in list(self._asked.items()):
            if asked.settled or not asked.life.alive:
                del self._asked[call]
            elif asked.life.acts and asked.life.now > asked.deadline + _SETTLE_S:
                raise Violation(
                    "every call is settled in time",
                    f"{asked.life.name} still waits for {call}, "
                    f"{asked.life.now - asked.deadline:.1f} s after its deadline",
                )

    def every_instance_is_taken_over(self) -> None:
        world = self._world
        bound = bound_s(world.policy, len(world.machines))
        somebody_could = any(life.acts and life.machine.has_room for life in world.lives())
        if bound is None or not world.broker.up or not somebody_could:
            self._orphaned_since.clear()
            return
        now = world.timeline.now
        for record in self.highest.values():
            if not isinstance(record, Instance):
                continue
            if self._is_taken_over(record) or not world.is_known(record):
                self._orphaned_since.pop(record.name, None)
                continue
            since = max(self._orphaned_since.setdefault(record.name, now), world.calm_since)
            self.figures.orphaned_s_max = max(
                self.figures.orphaned_s_max, now - self._orphaned_since[record.name]
            )
            if now - since > bound:
                raise Violation(
                    "every instance is taken over",
                    f"nobody has run {record.name} of {record.owner} for {now - since:.0f} s, "
                    f"although somebody could; the bound is {bound:.0f} s",
                )

    def _is_taken_over(self, record: Instance) -> bool:
        if record.deleted or record.pinned or record.spec.is_enabled is False:
            return True
        workers = self._world.broker.workers(record.name)
        if any(worker.phase is not Phase.STOPPING for worker in workers):
            return True
        owner = self._world.machine_of(record.owner)
        return owner is not None and owner.life is not None and owner.life.acts


def bound_s(policy: OwnershipPolicy, branches: int) -> float | None:
    """Return the maximum time that an instance may wait for a takeover, in seconds.

    It is the sum of failure detection, the grace period, the delays of all ranks, and all timeouts
    that may cause a retry. It is None if takeovers are disabled.
    """
    if policy.takeover_s is None:
        return None
    timeout_s = sum(
        getattr(policy, setting.name)
        for setting in structs.fields(policy)
        if setting.name.endswith("_s") and setting.name not in _NOT_COUNTED
    )
    grace_s = policy.takeover_s * policy.majority_factor
    return _DETECTION_S + grace_s + policy.rank_s * branches + float(timeout_s)
