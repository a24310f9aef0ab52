"""Queues and workers in simulated time, scaled by the real rules."""

import heapq
from collections import deque
from dataclasses import dataclass, field

from cyme.models.scaling import WorkerLoad
from cyme.watching.accounts.evidence import Count
from cyme.watching.scaling.rules.inputs import GroupLoad, Outcome, Phase, ScalingAction, Worker
from cyme.watching.scaling.rules.plan import plan

LOOK_S = 2.0
START_S = 6.0


@dataclass
class SimulatedWorker:
    name: str
    queue: str
    ready_at: float
    is_added: bool = True
    is_raised: bool = False
    is_retiring: bool = False
    begun: int = 0
    running: list = field(default_factory=list)  # a heap of (ends at, began at, fails)
    reserved: deque = field(default_factory=deque)


class Plant:
    """Workers run ``own`` tasks at a time, or ``most`` when raised. A slot reserves ``prefetch``.

    Attributes:
        steps: Every step with its moment.
        waits: When each task was sent, and how long it waited.
        fails: Tells whether a task that begins now fails.
    """

    def __init__(self, bounds, *, own=1, most=4, prefetch=0, by_hand=("tasks",), tick_s=0.5):
        self.bounds, self.own, self.most, self.prefetch = bounds, own, most, prefetch
        self.now, self.tick_s, self.memory, self.reports = 0.0, tick_s, {}, ()
        self.queues = {name: deque() for name in by_hand or ("tasks",)}
        self.workers = [
            SimulatedWorker(f"w-{queue}", queue, 0.0, is_added=False) for queue in by_hand
        ]
        self.steps, self.waits = [], []
        self.outcomes = {name: deque(maxlen=200) for name in self.queues}
        self.fails = lambda: False
        self.is_releasing = False
        self.policies = {}  # by the name of a queue

    def restart(self, name, seconds):
        """Restart a worker, whose running tasks finish unseen."""
        worker = next(each for each in self.workers if each.name == name)
        worker.ready_at, worker.begun, worker.running = self.now + seconds, 0, []

    def send(self, count, runtime_s, queue="tasks"):
        self.queues[queue].extend([(self.now, runtime_s)] * count)

    def size(self, queue=None):
        return sum(queue in (None, each.queue) for each in self.workers)

    @property
    def active(self):
        return sum(len(each.running) for each in self.workers)

    def times(self, action):
        return [at for at, step in self.steps if step.action is action]

    def run(self, seconds, each_tick=lambda: None):
        for _ in range(round(seconds / self.tick_s)):
            each_tick()
            self.now += self.tick_s
            for worker in self.workers:
                self._work(worker)
            if self.now % LOOK_S == 0:
                self._look()

    def _slots(self, worker):
        return self.most if worker.is_raised else self.own

    def _work(self, worker):
        if worker.ready_at > self.now:
            return
        queue = () if worker.is_retiring else self.queues[worker.queue]
        slots, running, at = self._slots(worker), worker.running, self.now - self.tick_s
        while True:
            while len(running) < slots and (worker.reserved or queue):
                sent_at, runtime_s = (worker.reserved or queue).popleft()
                self.waits.append((sent_at, at - sent_at))
                heapq.heappush(running, (at + runtime_s, at, self.fails()))
                worker.begun += 1
            if not running or running[0][0] > self.now:
                break
            at, _, has_failed = heapq.heappop(running)
            self.outcomes[worker.queue].append(Outcome(at, Count(has_failed, 1)))
        while queue and len(worker.reserved) < self.prefetch * slots:
            worker.reserved.append(queue.popleft())

    def _seen(self, worker):
        is_ready = worker.ready_at <= self.now
        load = WorkerLoad(
            queues=() if worker.is_retiring else (worker.queue,),
            slots=self._slots(worker),
            active=len(worker.running),
            reserved=len(worker.reserved),
            begun=worker.begun,
        )
        return Worker(
            name=worker.name,
            phase=Phase.RUNNING if is_ready else Phase.STARTING,
            slots_min=self.own,
            slots_max=self.most,
            is_raised=worker.is_raised,
            is_added=worker.is_added,
            is_retiring=worker.is_retiring,
            load=load if is_ready else None,
        )

    def _look(self):
        groups = [
            GroupLoad(
                queues=(name,),
                policy=self.policies.get(name),
                workers=tuple(self._seen(each) for each in self.workers if each.queue == name),
                depth=len(queue),
                new_slots=self.most,
                outcomes=tuple(self.outcomes[name]),
            )
            for name, queue in self.queues.items()
        ]
        planned = plan(self.bounds, groups, self.memory, self.now, is_releasing=self.is_releasing)
        self.memory, self.reports = planned.memory, planned.reports
        for step in planned.steps:
            self.steps.append((self.now, step))
            self._take(step)

    def _take(self, step):
        worker = next((each for each in self.workers if each.name == step.instance), None)
        match step.action:
            case ScalingAction.ADD:
                name, ready_at = f"auto-{len(self.steps)}", self.now + START_S
                self.workers.append(
                    SimulatedWorker(name, step.queues[0], ready_at, is_raised=step.is_raised)
                )
            case ScalingAction.RAISE_POOL | ScalingAction.LOWER_POOL:
                worker.is_raised = step.action is ScalingAction.RAISE_POOL
            case ScalingAction.RETIRE | ScalingAction.RECALL:
                assert worker.is_added
                worker.is_retiring = step.action is ScalingAction.RETIRE
            case ScalingAction.DELETE:
                assert worker.is_retiring
                assert not worker.running
                assert not worker.reserved
                self.workers.remove(worker)
