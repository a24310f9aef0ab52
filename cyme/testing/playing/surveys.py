"""What a watch learns when it asks the attached workers of a scene."""

# ruff: noqa: ARG002 - the ports decide the signatures

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set

from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.testing.playing.ports import SceneBroker, held_tasks
from cyme.testing.playing.scene import Scene, Worker
from cyme.testing.surveys import FakeSurveys
from cyme.worker_protocol.additions import ADDITIONS


class SceneSurveys(FakeSurveys):
    def __init__(self, scene: Scene, broker: SceneBroker) -> None:
        super().__init__()
        self._scene = scene
        self._broker = broker

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        every = [each.node for each in self._scene.at(broker).workers.values()]
        return frozenset(it.node for it in self._broker.control(broker).answering(every, wait_s))

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str]:
        running = {each.node for each in self._scene.at(broker).workers.values() if each.up_at}
        return running.intersection(nodes)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        workers = self._broker.control(broker).answering(nodes, timeout_s)
        return {each.node: self._profile(each) for each in workers}

    def _profile(self, worker: Worker) -> WorkerProfile:
        scene = self._scene.of(worker)
        setup = scene.setup
        held = held_tasks(worker, setup)
        return WorkerProfile(
            queues=scene.queues_of(worker),
            lasting_queues=scene.queues_of(worker),
            registered=scene.names,
            slots=setup.slots,
            pool=setup.pool,
            pid=worker.pid,
            uptime_s=self._scene.clock.wall() - worker.started_at,
            taken=worker.begun.total(),
            running=tuple(each for each in held if each.uuid in worker.active),
            announcement=Announcement(
                worker.app, worker.label, frozenset(ADDITIONS), group=worker.group
            ),
        )
