"""What a watch learns when it asks the attached workers of a scene."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence, Set

from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, Namesakes, RollCall, WorkerProfile
from cyme.values import replace
from cyme.worker_protocol.additions import ADDITIONS
from tests.support.playing.ports import SceneBroker, held_tasks
from tests.support.playing.scene import Scene, Worker
from tests.support.surveys import FakeSurveys


class SceneSurveys(FakeSurveys):
    def __init__(self, scene: Scene, broker: SceneBroker) -> None:
        super().__init__()
        self._scene = scene
        self._broker = broker

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        return self.roll_call(broker, enables_events=False, wait_s=wait_s).nodes

    def roll_call(self, broker: Broker, *, enables_events: bool, wait_s: float) -> RollCall:
        self.enablings += enables_events
        every = [each.node for each in self._scene.at(broker).workers.values()]
        answers = Counter(it.node for it in self._broker.control(broker).answering(every, wait_s))
        if self._scene.setup.is_amqp:  # The workers of one name take turns with its commands.
            return RollCall(frozenset(answers))
        return RollCall(frozenset(answers), frozenset(it for it in answers if answers[it] > 1))

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str]:
        listeners = self._listeners(broker)
        if self._scene.setup.is_amqp:
            return listeners.keys() & nodes
        return set(nodes[: max(0, listeners.total() - others)])  # Redis only counts them.

    def namesakes(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Namesakes]:
        counts = self._listeners(broker) if self._scene.setup.is_amqp else Counter()
        workers = self._broker.control(broker).answering(nodes, timeout_s)
        return {
            node: Namesakes(
                [self._stats(it) for it in workers if it.node == node], counts.get(node)
            )
            for node in nodes
        }

    def _listeners(self, broker: Broker) -> Counter[str]:
        scene = self._scene.at(broker)
        workers = scene.workers.values()
        return Counter(each.node for each in workers if each.is_up or scene.is_blocked(each))

    def _stats(self, worker: Worker) -> WorkerProfile:
        profile = self._profile(worker)
        return replace(profile, queues=(), lasting_queues=(), registered=(), running=None)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        workers = self._broker.control(broker).answering(nodes, timeout_s)
        return {each.node: self._profile(each) for each in workers}

    def _profile(self, worker: Worker) -> WorkerProfile:
        scene = self._scene.of(worker)
        setup = scene.setup
        stated = worker.statement
        held = held_tasks(worker, setup)
        return WorkerProfile(
            queues=scene.queues_of(worker),
            lasting_queues=scene.queues_of(worker),
            registered=scene.names,
            acks_late=dict.fromkeys(scene.names, setup.acks_late),
            slots=setup.slots,
            pool=setup.pool,
            pid=worker.pid,
            uptime_s=self._scene.clock.wall() - worker.started_at,
            taken=worker.begun.total(),
            running=tuple(each for each in held if each.uuid in worker.active),
            announcement=Announcement(
                app=stated.app,
                release=stated.release,
                additions=frozenset(ADDITIONS),
                group=stated.group,
                identity=stated.identity,
            ),
        )
