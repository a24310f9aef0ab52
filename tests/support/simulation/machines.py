"""The simulated infrastructure: time, machines and their disks, workers, and the broker."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Mapping
from copy import copy
from dataclasses import dataclass, field
from enum import StrEnum
from random import Random
from typing import TYPE_CHECKING

from cyme.models.records import EPOCH_STAMP, BranchId, Instance, Record, Stamp, WorkerSpec
from cyme.models.records.sync_items import Key, joined, key_of
from cyme.watching.tokens.rules import TokenName

if TYPE_CHECKING:
    from tests.support.simulation.life import Life


_Entry = tuple[float, int, Callable[..., object], tuple[object, ...]]


def chance(seed: int, purpose: str) -> Random:
    """Return a random generator for one purpose, so that purposes do not affect each other."""
    return Random(f"{seed}/{purpose}")


class Timeline:
    """Virtual time. Actions for the same moment run in the order in which they were planned."""

    def __init__(self) -> None:
        self.now = 0.0
        self.happened = 0
        self._planned: list[_Entry] = []
        self._count = 0

    def after(self, delay_s: float, action: Callable[..., object], *arguments: object) -> None:
        self._count += 1
        heapq.heappush(self._planned, (self.now + delay_s, self._count, action, arguments))

    def run_until(self, end: float) -> None:
        planned = self._planned
        pop = heapq.heappop
        while planned and planned[0][0] <= end:
            self.now, _, action, arguments = pop(planned)
            self.happened += 1
            action(*arguments)
        self.now = end


@dataclass(slots=True, kw_only=True)
class Disk:
    """The state that outlives a branch. ``known`` has its last known peers, by endpoint."""

    records: dict[Key, Record] = field(default_factory=dict)
    boot: int = 0
    known: Mapping[str, str] = field(default_factory=dict)
    gone: frozenset[str] = frozenset()
    nonce: str = ""  # of the last life
    ran_at: float = 0.0
    full: bool = False
    tokens: tuple[TokenName, ...] = ()
    outlived: frozenset[BranchId] = frozenset()

    def merge(self, record: Record) -> tuple[Record | None, Record]:
        """Make a record durable, and return the stored record before and after the merge."""
        key = key_of(record)
        before = self.records.get(key)
        after = joined(before, record)
        assert isinstance(after, Record)
        self.records[key] = after
        return before, after

    def instance(self, name: str) -> Instance | None:
        record = self.records.get(("instance", name))
        assert record is None or isinstance(record, Instance)
        return record

    def instances(self) -> list[Instance]:
        return [
            record
            for record in self.records.values()
            if isinstance(record, Instance) and not record.deleted
        ]

    def count_owned(self, branch: str) -> int:
        return sum(instance.owner == branch for instance in self.instances())

    def latest_stamp(self) -> Stamp:
        return max((record.stamp for record in self.records.values()), default=EPOCH_STAMP)

    def copied(self) -> Disk:
        clone = copy(self)
        clone.records = dict(self.records)
        clone.full = False
        return clone


@dataclass(slots=True, eq=False)
class SimulatedMachine:
    """The machine of a branch. Two machines may have branches with the same id.

    Attributes:
        port: Determines the endpoints of the next life.
        clock_s: The offset of its monotonic clock; ``skew_s`` is that of its wall clock.
        capable: Whether it has what workers need.
        protocol: The protocol versions that its program supports.
        retired: Why its branch must not be started again; None if it may be.
    """

    name: str
    branch: str
    disk: Disk = field(default_factory=Disk)
    port: int = 0
    clock_s: float = 0.0
    skew_s: float = 0.0
    powered: bool = True
    capable: bool = True
    drained: bool = False
    instances_max: int = 1000
    protocol: tuple[int, int] = (1, 1)
    retired: str | None = None
    life: Life | None = None

    @property
    def has_room(self) -> bool:
        """Whether its branch may take another instance."""
        owned = self.disk.count_owned(self.branch)
        return self.capable and not self.drained and owned < self.instances_max


class Phase(StrEnum):
    STARTING = "starting"
    RUNNING = "running"
    STOPPING = "stopping"


@dataclass(slots=True, eq=False)
class SimulatedWorker:
    """A worker process; it answers as ``instance@branch``."""

    instance: str
    branch: str
    machine: str
    phase: Phase = Phase.STARTING
    alive: bool = True
    spec: WorkerSpec = field(default_factory=WorkerSpec)  # its app's, when it was started
    started_at: float = 0.0

    @property
    def works(self) -> bool:
        """Whether it processes tasks, even while it is stopping."""
        return self.alive and self.phase is not Phase.STARTING


class SimulatedBroker:
    """The one broker of all workers, which some machines may not reach.

    The workers on ``frozen`` machines do not answer at the moment.
    """

    def __init__(self) -> None:
        self.up = True
        self.cut_off: set[str] = set()
        self.frozen: set[str] = set()
        self._workers: dict[str, list[SimulatedWorker]] = {}

    def start(self, instance: str, branch: str, machine: str) -> SimulatedWorker:
        worker = SimulatedWorker(instance, branch, machine)
        self._workers.setdefault(instance, []).append(worker)
        return worker

    def end(self, worker: SimulatedWorker) -> None:
        if worker.alive:
            worker.alive = False
            self._workers[worker.instance].remove(worker)

    def workers(self, instance: str | None = None) -> list[SimulatedWorker]:
        if instance is not None:
            return list(self._workers.get(instance, ()))
        return [worker for workers in self._workers.values() for worker in workers]

    def on(self, machine: str) -> list[SimulatedWorker]:
        return [worker for worker in self.workers() if worker.machine == machine]

    def reached_from(self, machine: str) -> bool:
        return self.up and machine not in self.cut_off

    def answers(self, instance: str, branch: str) -> bool:
        return any(
            worker.branch == branch
            and worker.works
            and worker.machine not in self.cut_off
            and worker.machine not in self.frozen
            for worker in self._workers.get(instance, ())
        )
