"""A platform that starts and stops the workers of a week, as Kubernetes and KEDA do."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count

import gevent

from cyme.models.task_events import Statement
from tests.support.days import Day, ErrorKind
from tests.support.days.weeks import Flaw, Workload
from tests.support.playing.defects import Defect
from tests.support.playing.deliveries import uuid_of
from tests.support.playing.player import BATCH_S, START_S, Player
from tests.support.playing.scene import Worker
from tests.support.playing.virtual_time import VirtualClock

#: Each container has its own namespace, so all workers have the same pid.
PID = 7
FIRST_RELEASE = "v0"

#: An old pod stops when a new one has been ready for this many seconds.
MIN_READY_S = 10.0
#: KEDA reads a queue this often, in seconds, and runs at most this many Jobs for it.
SCALING_PERIOD_S = 10.0
JOBS_MAX = 4
#: A Job that gets no task ends after this many seconds.
JOB_DEADLINE_S = 120.0

_NEW_ERROR = ErrorKind("KeyError", "render")


class Containers(Player):
    """The workers of one workload. Their directory is the name of their release."""

    def __init__(self, workload: Workload, day: Day, clock: VirtualClock) -> None:
        super().__init__(day, clock)
        self.workload = workload
        self.wanted.clear()  # the platform starts the workers
        self._consumed = frozenset({workload.queue})
        self._flaws: dict[str, Flaw] = {}

    def build(self, release: str, flaw: Flaw) -> None:
        self._flaws[release] = flaw
        if flaw is Flaw.RAISES:
            self.plant(release, Defect(task=self.workload.task, error=_NEW_ERROR))

    def queues_of(self, worker: Worker) -> tuple[str, ...]:
        is_wrong = self._flaws.get(worker.label) is Flaw.WRONG_QUEUE
        return (f"{self.workload.queue}-typo" if is_wrong else self.workload.queue,)

    def run(self, pod: str, release: str) -> Worker:
        workload = self.workload
        worker = Worker(
            instance=f"{pod}-{workload.app}",
            pid=PID,
            workdir=release,
            started_at=self.clock.wall(),
            label=release,
            host=workload.host or pod,
        )
        identity = uuid_of(worker.instance)[:8]
        queues = self.queues_of(worker)
        worker.statement = Statement(identity, workload.app, workload.group, release, queues)
        self.workers[worker.instance] = worker
        if self._flaws.get(release) is not Flaw.DIES:
            self._soon(START_S, self._come_up, worker)
        return worker

    def terminate(self, worker: Worker) -> None:
        if worker.stopped_at is not None:
            return
        self._soon(BATCH_S, self._put_back, self._stop(worker))
        if worker.up_at is not None and not self.is_blocked(worker):
            self._announce(worker)
        self._leave_if_done(worker)

    def _work(self, worker: Worker) -> None:
        if self.workload.queue not in self.queues_of(worker):
            return
        if self.workload.replicas or not worker.begun or worker.active:
            super()._work(worker)
        else:
            self.clock.after(0.0, self.terminate, worker)

    def _supervise(self) -> None:
        """Only the platform replaces a worker."""

    def _remove(self, worker: Worker, failures: int = 0) -> None:
        del self.workers[worker.instance]
        if self.setup.pool == "solo" and worker.stopped_at != self.clock.wall():
            self._announce(worker)  # its task has kept it from that


#: The release of each container of a pod.
Images = Mapping[Containers, str]


@dataclass(frozen=True, slots=True, eq=False)
class Pod:
    images: Images
    workers: Mapping[Containers, Worker]

    @property
    def is_ready(self) -> bool:
        return all(each.is_up for each in self.workers.values())


class Deployment:
    """Pods with the same containers. ``images`` are those that it should run."""

    def __init__(self, name: str, containers: Sequence[Containers]) -> None:
        self.images: Images = dict.fromkeys(containers, FIRST_RELEASE)
        self.replicas = containers[0].workload.replicas
        self._names: Iterator[str] = (f"{name}-{number}" for number in count())
        self._pods: list[Pod] = []

    def run(self) -> None:
        """Keep the pods. For Jobs, this never returns."""
        self.add(self.images, self.replicas)
        while not self.replicas:
            self._run_jobs()
            gevent.sleep(SCALING_PERIOD_S)

    def add(self, images: Images, pods: int) -> None:
        for _ in range(pods):
            name = next(self._names)
            workers = {each: each.run(name, release) for each, release in images.items()}
            self._pods.append(Pod(images, workers))

    def roll(self) -> None:
        """Replace the pods that have other images, each after a new one has got ready."""
        if not self.replicas:
            return  # the next Job has the new image
        for pod in [each for each in self._outdated() if not each.is_ready]:
            self._delete(pod)
        while len(self._pods) - len(self._outdated()) < self.replicas:
            self.add(self.images, 1)
            while not self._pods[-1].is_ready:
                gevent.sleep(1.0)
            gevent.sleep(MIN_READY_S)
            for pod in self._outdated()[:1]:
                self._delete(pod)
        self.delete_outdated()

    def delete_outdated(self) -> None:
        for pod in self._outdated():
            self._delete(pod)

    def _outdated(self) -> list[Pod]:
        return [each for each in self._pods if each.images != self.images]

    def _delete(self, pod: Pod) -> None:
        self._pods.remove(pod)
        for containers, worker in pod.workers.items():
            containers.terminate(worker)

    def _run_jobs(self) -> None:
        (containers,) = self.images
        for pod in list(self._pods):
            worker = pod.workers[containers]
            is_late = containers.clock.wall() - worker.started_at > JOB_DEADLINE_S
            if is_late or worker.stopped_at is not None:
                self._delete(pod)
        waiting = containers.depth(containers.workload.queue)
        self.add(self.images, min(waiting, JOBS_MAX) - len(self._pods))
