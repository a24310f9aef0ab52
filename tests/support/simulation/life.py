"""One life of a branch: the process that drives a node until it crashes, halts or leaves."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from random import Random
from typing import TYPE_CHECKING

from cyme.hosting.cluster.protocol.actions import (
    Abandon,
    Examine,
    Halt,
    Link,
    Listen,
    MergeRecords,
    NodeAction,
    Perform,
    Prepare,
    Publish,
    Remember,
    ReportEvent,
    Send,
    SendBack,
    Settle,
    Write,
)
from cyme.hosting.cluster.protocol.messages import Message
from cyme.hosting.cluster.protocol.node import TICK_S, Node
from cyme.models.records import Instance, Record
from tests.support.simulation.machines import SimulatedMachine
from tests.support.simulation.releases import (
    SimulatedReleases,
)
from tests.support.simulation.service import Service
from tests.support.simulation.supervisor import SimulatedSupervisor

if TYPE_CHECKING:
    from tests.support.simulation.world import World

#: The number of messages that can wait for a paused branch. Further ones are lost.
INBOX_MAX = 5_000

#: A branch that has not ticked for this many seconds does not act until its next tick.
TICK_AGE_S_MAX = 3.0

#: The range of a tick's delay in seconds, because the process has other work.
_LATE_S = (0.0, 0.05)

#: The range of a commit's duration, in seconds.
_COMMIT_S = (0.001, 0.02)


@dataclass(slots=True)
class _Writing:
    records: Sequence[Record]
    written: Callable[[Sequence[Record]], None]
    refused: Callable[[], None]


@dataclass(eq=False, repr=False)
class Life:
    """One life of a branch, which drives its node as ``cyme.hosting.cluster.driver`` does."""

    world: World
    machine: SimulatedMachine
    node: Node
    _: KW_ONLY
    calls_at: str
    heartbeats_at: str

    def __post_init__(self) -> None:
        self.link: Link = (
            f"{self.machine.name}/{self.machine.disk.boot}/{self.world.next_number()}".encode()
        )
        self.alive = True
        self.paused = False
        self.leaving = False
        self.ticked_at = self.now
        self._planned: object = None  # identifies the planned tick
        self.supervisor = SimulatedSupervisor(self)
        self.service = Service(self)
        self.releases = SimulatedReleases(self)
        self._inbox: deque[tuple[Link | None, Message]] = deque()
        self._delayed: list[tuple[Callable[..., None], tuple[object, ...]]] = []
        self._writing: list[_Writing] = []
        self._perform: dict[type, Callable[[NodeAction], None]] = self._performers()

    @property
    def name(self) -> str:
        return self.machine.name

    @property
    def now(self) -> float:
        return self.world.timeline.now + self.machine.clock_s

    @property
    def is_unfenced(self) -> bool:
        return not self.node.cluster.fenced and self.now - self.ticked_at < TICK_AGE_S_MAX

    @property
    def acts(self) -> bool:
        return self.alive and not self.paused

    def begin(self) -> None:
        self.perform(self.node.start(self.now))
        self._plan_tick()
        self.supervisor.begin()

    def end(self) -> None:
        """End at once. Each pending write may or may not reach the disk."""
        if not self.alive:
            return
        self.alive = False
        self.world.network.detach(self)
        self.machine.life = None
        for writing in self._writing:
            if not self.machine.disk.full and _toss(self.world.random):
                for record in writing.records:
                    self.world.watch.applied(self.machine, *self.machine.disk.merge(record))
        self._writing.clear()

    def pause(self) -> None:
        self.paused = True

    def resume(self) -> None:
        """Resume the branch. It first handles its inbox, and then the postponed actions."""
        if not self.alive or not self.paused:
            return
        self.paused = False
        while self._inbox and self.alive:
            link, message = self._inbox.popleft()
            self.perform(self.node.on_message(self.now, link, message))
        if _toss(self.world.random):
            self._tick_once()
        delayed = self._delayed
        self._delayed = []
        for action, arguments in delayed:
            if self.alive:
                action(*arguments)
        if self.alive:
            self._tick_once()
            self._plan_tick()

    def after(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Schedule an action. A pause postpones it, and the end of this life cancels it."""
        self.world.timeline.after(delay_s, self._happen, action, arguments)

    def _happen(self, action: Callable[..., None], arguments: tuple[object, ...]) -> None:
        if self.paused:
            self._delayed.append((action, arguments))
        elif self.alive:
            action(*arguments)

    def _plan_tick(self) -> None:
        self._planned = planned = object()
        self.after(TICK_S + self.world.random.uniform(*_LATE_S), self._tick, planned)

    def _tick(self, planned: object) -> None:
        if planned is self._planned:
            self._tick_once()
            self._plan_tick()

    def _tick_once(self) -> None:
        if self.alive:
            self.perform(self.node.on_tick(self.now))
            self.ticked_at = self.now

    def receive(self, link: Link | None, message: Message) -> None:
        if self.paused:
            if len(self._inbox) < INBOX_MAX:
                self._inbox.append((link, message))
        elif self.alive:
            self.world.watch.received(self, message)
            self.perform(self.node.on_message(self.now, link, message))

    def perform(self, actions: Sequence[NodeAction]) -> None:
        for action in actions:
            if not self.alive:
                return
            self.world.watch.performs(self, action)
            self._perform[type(action)](action)

    def _performers(self) -> dict[type, Callable[..., None]]:
        network = self.world.network
        return {
            Publish: lambda action: network.publish(self, action.message),
            Send: lambda action: network.send(self, action.endpoint, action.message),
            SendBack: lambda action: network.reply(self, action.link, action.message),
            Listen: lambda action: network.listen(self, action.endpoints),
            MergeRecords: self._merge,
            Write: self._write,
            Examine: lambda action: self.supervisor.examine(action.instance),
            Prepare: lambda action: self.supervisor.prepare(action.instance),
            Abandon: lambda action: self.supervisor.abandon(action.instance),
            Settle: self.service.settle,
            Perform: self.service.perform,
            ReportEvent: self._record_event,
            Halt: self._halt,
            Remember: self._remember,
        }

    def record(self, what: str) -> None:
        self.world.record(self.name, what)

    def _record_event(self, action: ReportEvent) -> None:
        self.record(f"{action.kind} {action.instance or ''}: {action.reason}")

    def _halt(self, action: Halt) -> None:
        self.record(f"halts: {action.reason}")
        self.world.halted(self, action.reason)

    def _remember(self, action: Remember) -> None:
        self.machine.disk.known = action.branches
        self.machine.disk.gone = action.gone

    def write(
        self,
        records: Sequence[Record],
        written: Callable[[Sequence[Record]], None],
        refused: Callable[[], None],
    ) -> None:
        """Make records durable, then apply them. All pending writes share one commit."""
        self._writing.append(_Writing(records, written, refused))
        if len(self._writing) == 1:
            self.after(self.world.random.uniform(*_COMMIT_S), self._commit)

    def _commit(self) -> None:
        writings = self._writing
        self._writing = []
        for writing in writings:
            if not self.alive:
                return
            if self.machine.disk.full:
                writing.refused()
                continue
            now_there = []
            for record in writing.records:
                before, after = self.machine.disk.merge(record)
                self.service.saw(after.stamp)
                self.world.watch.applied(self.machine, before, after)
                now_there.append(after)
            writing.written(now_there)
            self.supervisor.nudge()

    def _merge(self, action: MergeRecords) -> None:
        records = action.records
        self.write(
            records,
            lambda now_there: self._applied(now_there, here=False),
            lambda: self.node.on_not_merged(records),
        )

    def _write(self, action: Write) -> None:
        instance = action.instance
        self.record(f"writes {describe(instance)}")
        self.write(
            [instance],
            lambda records: self._applied(records, here=True),
            lambda: self.perform(self.node.on_not_written(self.now, instance)),
        )

    def _applied(self, records: Sequence[Record], *, here: bool) -> None:
        self.perform(self.node.on_applied(self.now, records, here=here))


def _toss(random: Random) -> bool:
    return random.random() < 0.5


def describe(instance: Instance) -> str:
    deleted = ", deleted" if instance.deleted else ""
    return (
        f"{instance.name}: owner {instance.owner}, epoch {instance.epoch}, "
        f"home {instance.home}, generation {instance.generation}{deleted}"
    )
