"""The supervisor, the broker and the code of a branch, which all answer from a scene."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import NoReturn

import gevent

from cyme.brokers.interfaces import BrokerView, QueueStatus
from cyme.errors import BrokerUnavailable, DeadlineExceeded, NotSupported
from cyme.hosting.supervisor.rules.state import RestartPolicy
from cyme.models.application import Application, ApplicationSource, Declaration
from cyme.models.broker import PolicyLoss
from cyme.models.inspection import (
    TASKS_MAX,
    Failure,
    HeldTask,
    Holding,
    Inspection,
    StrayQueue,
    StraySearch,
    TaskOptions,
    WorkerAnswer,
    WorkerSettings,
)
from cyme.models.names import direct_queue
from cyme.models.records import Broker
from cyme.models.releases.outages import Outages, ages_s
from cyme.models.status import UNSEEN, InstanceState, InstanceStatus
from cyme.models.workers import EarlierWorker, FinishingTask, TaskHolders, WorkerProgress
from tests.support.cluster import FakeSupervisor
from tests.support.days import Setup
from tests.support.inspections import FakeInspections
from tests.support.playing.scene import APP, BRANCH, KILLED, Scene, Worker

#: Seconds to load the application, and between two looks for a late answer.
LOAD_S = 1.0
LOOK_S = 0.1

_FORGIVEN_S = RestartPolicy().period_s


class SceneSupervisor(FakeSupervisor):
    def __init__(self, scene: Scene) -> None:
        super().__init__()
        self._scene = scene

    def status(self, instance: str) -> InstanceStatus:
        if (worker := self._scene.workers.get(instance)) is None:
            return UNSEEN
        state = InstanceState.RUNNING
        reason = "it answers"
        if not self._scene.broker.up:
            state = InstanceState.UNKNOWN
            reason = "its broker does not answer"
        elif worker.stopped_at is not None:
            state = InstanceState.STOPPING
            reason = "it finishes its tasks"
        elif worker.up_at is None:
            state = InstanceState.STARTING
            reason = "it has not answered yet"
        pids = (worker.pid, *(each.pid for each in self._earlier_of(instance)))
        since = worker.stopped_at or worker.up_at or worker.started_at
        return InstanceStatus(state=state, reason=reason, pids=pids, since=since)

    def progress(self, instance: str) -> WorkerProgress:
        scene = self._scene
        worker = scene.workers[instance]
        now = scene.clock.wall()
        is_new = worker.workdir == scene.wanted[instance]
        is_current = is_new and worker.is_up and bool(scene.broker.up)
        failures = worker.failures if now - worker.started_at < _FORGIVEN_S else 0
        up_at = worker.up_at or now
        return WorkerProgress(
            instance=instance,
            is_current=is_current,
            is_failing=not scene.broker.up or (failures > 0 and not worker.is_up),
            failures=failures if is_new else 0,
            trouble=KILLED if failures else "",
            up_s=now - up_at if is_current else 0.0,
            silent_s=now - worker.started_at if is_new and worker.up_at is None else 0.0,
            started_at=worker.started_at if is_new else None,
            start_took_s=up_at - worker.started_at,
            blocking_pid=None if worker.stopped_at is None else worker.pid,
            stopping_s=now - (worker.stopped_at or now),
        )

    def memory_growth(self, instance: str) -> str:
        return ""

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        now = self._scene.clock.wall()
        workers = self._scene.workers
        return {name: now - workers[name].started_at for name in instances if name in workers}

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        return {
            name: TaskHolders(
                up_s, tuple(id_ for it in self._earlier_of(name) for id_ in it.active)
            )
            for name, up_s in self.uptimes(instances).items()
        }

    def earlier_workers(self) -> list[EarlierWorker]:
        return [
            EarlierWorker(
                instance=worker.instance,
                app=APP,
                branch=BRANCH,
                pid=worker.pid,
                since=worker.stopped_at or 0.0,
                task_count=len(worker.active),
                tasks=tuple(
                    FinishingTask(uuid=each.uuid, name=each.name, began_at=each.began_at)
                    for each in worker.active.values()
                ),
            )
            for worker in self._scene.earlier
        ]

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        self._scene.end(pid)

    def _earlier_of(self, instance: str) -> list[Worker]:
        return [each for each in self._scene.earlier if each.instance == instance]


class SceneBroker(FakeInspections):
    """What verdicts use of ``Brokers``, ``Control``, ``QueueProbe`` and ``Inspections``."""

    def __init__(self, scene: Scene) -> None:
        super().__init__()
        self._scene = scene

    def control(self, broker: Broker) -> SceneBroker:
        scene = self._scene.at(broker)
        return self if scene is self._scene else SceneBroker(scene)

    def view_of(self, broker: Broker) -> BrokerView:
        return self._scene.broker

    def views(self) -> list[tuple[Broker, BrokerView]]:
        return [(self._scene.address, self._scene.broker)]

    def back_s(self, broker: Broker) -> float | None:
        view = self._scene.broker
        return self._scene.clock.monotonic() - view.since if view.revived else None

    def policy_losses(self) -> Sequence[PolicyLoss]:
        return ()

    def outages_s(self, broker: Broker) -> Outages:
        return ages_s(self._scene.outages, self._scene.clock.monotonic())

    def poll(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, QueueStatus]:
        self.answering((), timeout_s)
        return {name: self._status(name) for name in queues}

    def waiting(self, queue: str, *, count: int, timeout_s: float) -> NoReturn:
        raise NotSupported("A scene only counts its waiting messages.")

    def _status(self, queue: str) -> QueueStatus:
        scene = self._scene
        if not scene.setup.is_amqp:
            return QueueStatus(depth=scene.depth(queue))
        consumers = sum(it.is_up and queue in scene.queues_of(it) for it in scene.workers.values())
        return QueueStatus(depth=scene.depth(queue), consumers=consumers)

    def strays(
        self, broker: Broker, search: StraySearch, *, timeout_s: float
    ) -> Sequence[StrayQueue]:
        unread = self._scene.unread
        names = unread.keys() - search.known
        tasks = self._scene.unread_tasks
        if self._scene.setup.is_amqp:  # RabbitMQ lists neither its queues nor their messages.
            tasks = {}
            names &= set(search.guesses)
        return [
            StrayQueue(name=it, depth=unread[it], task=tasks.get(it, "")) for it in sorted(names)
        ]

    def tell_all(self, command: str, arguments: object, *, timeout_s: float) -> None:
        """The only such command switches events on, which all workers send anyway."""

    def close(self) -> None:
        """There is no connection."""

    def ask(
        self, nodes: Sequence[str], command: str, arguments: object, *, timeout_s: float
    ) -> Mapping[str, object]:
        answer = {"stats": self._stats, "active": _active}[command]
        return {each.node: answer(each) for each in self.answering(nodes, timeout_s)}

    def stats(self, node: str, *, timeout_s: float) -> Mapping[str, object]:
        for worker in self.answering([node], timeout_s):
            return self._stats(worker)
        raise DeadlineExceeded(f"The worker {node} did not answer within {timeout_s:g} s.")

    def inspect(self, broker: Broker, nodes: Sequence[str], *, timeout_s: float) -> Inspection:
        try:
            workers = self.control(broker).answering(nodes, timeout_s)
        except BrokerUnavailable as error:
            return Inspection(failure=Failure.of(error))
        return Inspection(workers={each.node: self._answer(each) for each in workers})

    def settings(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerSettings]:
        workers = self.control(broker).answering(nodes, timeout_s)
        return {each.node: self._settings(each) for each in workers}

    def _settings(self, worker: Worker) -> WorkerSettings:
        scene = self._scene.of(worker)
        is_prefork = scene.setup.pool == "prefork"
        return WorkerSettings(
            tasks=dict.fromkeys(scene.names, TaskOptions(acks_late=scene.setup.acks_late)),
            begun=frozenset(worker.begun),
            has_processes=is_prefork,
            has_time_limit=False if is_prefork else None,
        )

    def answering(self, nodes: Sequence[str], timeout_s: float) -> list[Worker]:
        """Wait for the broker and for the workers. A blocked one answers when its task ends.

        The order changes, so a caller that keeps one answer for a node name gets any of them.
        """
        scene = self._scene
        deadline = scene.clock.now_s + timeout_s
        asked = [each for each in scene.workers.values() if each.node in nodes]
        blocks = {each: next(iter(each.active)) for each in asked if scene.is_blocked(each)}
        while True:
            found = [each for each in asked if each.is_up and blocks.get(each) not in each.active]
            is_late = scene.clock.now_s >= deadline
            if scene.broker.up and (is_late or len(found) == len(asked)):
                return self._scene.shuffled(found)
            if is_late:
                raise BrokerUnavailable(f"The broker {scene.address.masked_url} does not answer.")
            gevent.sleep(LOOK_S)

    def _stats(self, worker: Worker) -> Mapping[str, object]:
        uptime_s = self._scene.clock.wall() - worker.started_at
        return {"pid": worker.pid, "total": dict(worker.begun), "uptime": uptime_s}

    def _answer(self, worker: Worker) -> WorkerAnswer:
        scene = self._scene.of(worker)
        setup = scene.setup
        own_queues = () if setup.is_attached else (direct_queue(worker.instance),)
        return WorkerAnswer(
            queues=(*scene.queues_of(worker), *own_queues),
            tasks=tuple(islice(held_tasks(worker, setup), TASKS_MAX)),
            reserved=len(worker.reserved),
            scheduled=len(worker.scheduled),
            slots=setup.slots,
            prefetch=setup.slots * setup.prefetch_multiplier + len(worker.scheduled),
            registered=scene.names,
            keeps_messages=True,
        )


def held_tasks(worker: Worker, setup: Setup) -> Iterator[HeldTask]:
    held = {
        Holding.ACTIVE: worker.active,
        Holding.RESERVED: worker.reserved,
        Holding.SCHEDULED: worker.scheduled,
    }
    for holding, messages in held.items():
        for each in messages.values():
            yield HeldTask(
                uuid=each.uuid,
                name=each.name,
                holding=holding,
                began_at=each.began_at,
                eta=each.eta if holding is Holding.SCHEDULED else None,
                queue=each.queue,
                is_acknowledged=holding is Holding.ACTIVE and not setup.acks_late,
            )


def _active(worker: Worker) -> list[dict[str, object]]:
    running = worker.active.values()
    return [{"id": each.uuid, "name": each.name, "time_start": each.began_at} for each in running]


class SceneCode:
    """``LoadedApplications`` on a machine where every directory has the scene's application."""

    def __init__(self, scene: Scene) -> None:
        setup = scene.setup
        self._application = Application(
            celery=f"{setup.celery}.0",
            broker_url=scene.address.url,
            queues=tuple(
                Declaration(name=each, exchange=each, exchange_type="direct", routing_key=each)
                for each in setup.queue_names
            ),
            consumed=setup.queue_names,
            concurrency=setup.slots,
            prefetch_multiplier=setup.prefetch_multiplier,
            acks_late=setup.acks_late,
            tasks=scene.names,
        )

    def known(self, source: ApplicationSource) -> Application:
        return self._application

    load = known

    def check(self, source: ApplicationSource) -> Application:
        gevent.sleep(LOAD_S)
        return self._application

    def break_off(self, source: ApplicationSource) -> None:
        """No load hangs."""

    def doubt_login(self, url: str | None) -> None:
        """The broker has no password."""
