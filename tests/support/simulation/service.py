"""Simulates the requests of clients and other branches, as far as they affect the cluster."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyme.hosting.cluster.protocol.actions import Perform, Settle
from cyme.models.branches import BranchState
from cyme.models.records import (
    App,
    AppName,
    BranchId,
    Instance,
    InstanceName,
    Queue,
    QueueName,
    Record,
    Stamp,
    WorkerSpec,
)
from cyme.models.records.sync_items import Key
from cyme.values import replace

if TYPE_CHECKING:
    from tests.support.simulation.life import Life

#: The app of all instances.
APP = AppName("shop")

CALL_TIMEOUT_S = 5.0

#: The range of the time that a call from another branch takes, in seconds.
_PERFORM_S = (0.001, 0.05)

Arguments = dict[str, str]


@dataclass(frozen=True, slots=True)
class Refused(Exception):
    why: str


class Service:
    def __init__(self, life: Life) -> None:
        self._life = life
        self._world = life.world
        self._disk = life.machine.disk
        self._latest = self._disk.latest_stamp()

    def saw(self, stamp: Stamp) -> None:
        self._latest = max(self._latest, stamp)

    def declare(self, key: Key, kind: str) -> None:
        """Create, change (``put``) or delete an app or a queue."""
        before = self._disk.records.get(key)
        if kind == "delete" and (before is None or before.deleted):
            return
        stamp = self.next_stamp()
        record: Record
        if key[0] == "app":
            record = App(name=AppName(key[1]), spec=WorkerSpec(), stamp=stamp)
        else:
            record = Queue(app=AppName(key[1]), name=QueueName(key[2]), stamp=stamp)
        version = 1 if before is None else before.version + 1
        self._commit(replace(record, version=version, deleted=kind == "delete"), _nothing)

    def ask(self, name: str, kind: str, target: str = "") -> None:
        """Perform an action on an instance, here or on the responsible branch.

        The kinds are ``create`` (on the target), ``change``, ``enable``, ``disable``, ``delete``
        and ``move`` (to the target).
        """
        record = self._disk.instance(name)
        if record is not None and (kind != "create" or not record.deleted):
            where = record.owner
        else:
            where = BranchId(target or self._life.machine.branch)
        arguments = {"name": name, "action": kind, "target": target}
        if where == self._life.machine.branch:
            self._do(
                "instance", arguments, lambda ok, value: self._life.record(_outcome(ok, value))
            )
        else:
            self.call(where, "instance", arguments)

    def call(self, target: str, method: str, arguments: Arguments) -> None:
        id_ = f"{self._world.random.getrandbits(128):032x}"
        timeout_s = CALL_TIMEOUT_S * self._world.random.uniform(0.2, 2.0)
        self._world.watch.calls(self._life, id_, self._life.now + timeout_s)
        self._life.perform(
            self._life.node.call(
                self._life.now,
                call=id_,
                target=BranchId(target),
                method=method,
                arguments=json.dumps(arguments).encode(),
                timeout_s=timeout_s,
            )
        )

    def settle(self, settle: Settle) -> None:
        self._world.watch.settles(self._life, settle)

    def perform(self, asked: Perform) -> None:
        self._life.after(self._world.random.uniform(*_PERFORM_S), self._perform, asked)

    def _perform(self, asked: Perform) -> None:
        self._world.watch.has_effect(self._life, asked.call)

        def answer(ok: bool, value: str) -> None:
            self._life.perform(
                self._life.node.on_performed(
                    self._life.now, asked.call, ok=ok, value=value.encode()
                )
            )

        self._do(asked.method, json.loads(asked.arguments), answer)

    def _do(self, method: str, arguments: Arguments, answer: Callable[[bool, str], None]) -> None:
        try:
            match method:
                case "count":
                    answer(True, "counted")
                case "take":
                    self._take(arguments["name"], answer)
                case _:
                    self._do_to_instance(arguments, answer)
        except Refused as refused:
            answer(False, refused.why)

    def _take(self, name: str, answer: Callable[[bool, str], None]) -> None:
        record = self._disk.instance(name)
        if record is None or record.deleted:
            raise Refused("not known here")
        self._life.record(f"takes {name} from {record.owner}")
        self._life.perform(self._life.node.take(self._life.now, record))
        answer(True, "under way")

    def _do_to_instance(self, arguments: Arguments, answer: Callable[[bool, str], None]) -> None:
        name = arguments["name"]
        kind = arguments["action"]
        target = arguments["target"]
        before = self._disk.instance(name)
        if not self._life.is_unfenced:
            raise Refused("this branch does not know yet what it owns")
        if kind == "create":
            after = self._created(name, before)
        elif before is None or before.deleted:
            raise Refused("not found")
        elif before.owner != self._life.machine.branch:
            raise Refused(f"owned by {before.owner}")
        elif kind == "move":
            self._move(before, target)
            answer(True, "asked")
            return
        else:
            after = self._changed(before, kind)
        self._commit(after, lambda: answer(True, f"{kind} {name}"))

    def _created(self, name: str, before: Instance | None) -> Instance:
        if before is not None and not before.deleted:
            raise Refused("exists")
        me = BranchId(self._life.machine.branch)
        if self._life.machine.drained:
            raise Refused("drained")
        if self._disk.count_owned(me) >= self._life.machine.instances_max:
            raise Refused("full")
        return Instance(
            name=InstanceName(name),
            app=APP,
            home=me,
            owner=me,
            epoch=1 if before is None else before.epoch + 1,
            generation=1 if before is None else before.generation + 1,
            stamp=self.next_stamp(),
            version=1 if before is None else before.version + 1,
            spec=WorkerSpec(is_enabled=True),
            pinned=name.endswith("pinned"),
        )

    def _changed(self, before: Instance, kind: str) -> Instance:
        after = replace(before, version=before.version + 1, stamp=self.next_stamp())
        match kind:
            case "delete":
                return replace(after, deleted=True, spec=WorkerSpec())
            case "enable" | "disable":
                return replace(after, spec=WorkerSpec(is_enabled=kind == "enable"))
        return after

    def _move(self, instance: Instance, target: str) -> None:
        if self._life.node.cluster.state(target) is not BranchState.ALIVE:
            raise Refused(f"{target} is absent")
        if target != self._life.machine.branch:
            self.call(target, "take", {"name": instance.name})

    def _commit(self, record: Record, done: Callable[[], None]) -> None:
        if record.deleted:
            record = replace(record, updated_at=self._world.wall)

        def written(now_there: Sequence[Record]) -> None:
            self._life.perform(self._life.node.on_applied(self._life.now, now_there, here=True))
            self._world.watch.acknowledges(self._life, record)
            done()

        self._life.write([record], written, _nothing)

    def next_stamp(self) -> Stamp:
        now_ms = int((self._world.wall + self._life.machine.skew_s) * 1000)
        self._latest = self._latest.next(now_ms, self._life.machine.branch)
        return self._latest


def _nothing() -> None:
    """Do nothing: no caller waits."""


def _outcome(ok: bool, value: str) -> str:
    return f"did {value}" if ok else f"refused: {value}"
