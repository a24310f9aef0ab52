"""Runs the jobs and the faults of a day on simulated workers, which send Celery's events.

The workers are managed or attached, on a nearby Redis or RabbitMQ. They ignore priorities, and
only one of them runs a broadcast.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Mapping
from itertools import count
from typing import Any, cast

from cyme.controller.application.launch_options import HEARTBEAT_INTERVAL_S
from cyme.models.task_events import EXPIRED, Statement, TaskEvent, Usage, WorkerEvent, why_returned
from cyme.models.task_events import TaskEventKind as Kind
from cyme.values import replace
from cyme.worker_protocol.sessions.returns import ENDED
from tests.support.days import Day, ErrorKind, Fault, FaultKind, Job
from tests.support.days.chance import stream
from tests.support.days.traffic import IGNORE
from tests.support.playing.code import Code, Discard, Fate, fate_of
from tests.support.playing.defects import Defect, Planted, Run
from tests.support.playing.deliveries import Delivery, Stage, exception_of, traceback_of
from tests.support.playing.scene import APP, Message, Scene, Worker, label_of
from tests.support.playing.virtual_time import VirtualClock

#: The least and the most seconds for a worker's start, for the way of a message, for the way of a
#: batch of events, and for the return of a dead worker's messages.
START_S = 0.5, 4.0
HOP_S = 0.0003, 0.003
BATCH_S = 0.005, 0.1
RETURN_S = 0.1, 3.0
#: The same from the message of a retry to its event.
RETRIED_S = 0.0003, 0.03

#: A worker with so many tasks a second sends its events in batches.
BUSY_PER_S = 20

#: The branch's listener misses the events of so many seconds after a lost connection.
DEAF_S = 1.0

#: A platform replaces this part of its workers at a time.
UNAVAILABLE_PART = 0.25
#: A worker names each queue that it sends to once in so many seconds.
DESTINATION_S = 30.0

_CPU_S = 0.001
_AS_PLANNED = Code()


class Player(Scene):
    """``names`` are further tasks. The code in each directory has registered all tasks."""

    def __init__(self, day: Day, clock: VirtualClock, names: Iterable[str] = ()) -> None:
        super().__init__(day.setup, (*names, *(kind.name for kind in day.traffic.kinds)), clock)
        self._code: dict[str, Code] = {}
        self._consumed = frozenset(day.setup.queue_names)
        self._day = day
        self._jobs = day.traffic.jobs()
        self._chance = stream(day.seed, "player")
        self._pids = count(10_000, 10)
        self._planted: dict[tuple[str, str], Planted] = {}
        self._queues: dict[str, deque[Delivery]] = {}  # those with messages, the next one first
        self._fetching: dict[Worker, None] = {}  # the one that has waited longest is first
        self._unsent: dict[Worker, list[TaskEvent | WorkerEvent]] = {}
        self._is_heard = True
        rate_per_s = sum(each.rate_per_s for each in day.traffic.flows) / day.setup.workers
        self._events_s = BATCH_S if rate_per_s >= BUSY_PER_S else HOP_S

    def start(self) -> None:
        for instance in self.wanted:
            self._launch(instance)
            self._come_up(self.workers[instance])
        for fault in self._day.faults:
            self.clock.after(fault.at_s - self.clock.now_s, self._suffer, fault)
        self._await_job()

    def plant(self, workdir: str, defect: Defect) -> Planted:
        """Give the code in a directory a defect, from now on."""
        planted = self._planted[workdir, defect.task] = Planted(defect)
        return planted

    def install(self, workdir: str, code: Code) -> None:
        """Let the workers of a directory run some code, from now on."""
        self._code[workdir] = code

    def _code_of(self, worker: Worker) -> Code:
        return self._code.get(worker.workdir, _AS_PLANNED)

    # --- messages -------------------------------------------------------------------------------

    def depth(self, queue: str) -> int:
        return len(self._queues.get(queue, ())) + self.unread[queue]

    def _await_job(self) -> None:
        if job := next(self._jobs, None):
            self.clock.after(job.at_s - self.clock.now_s, self._send_job, job)

    def _send_job(self, job: Job) -> None:
        eta = self.clock.wall() + job.countdown_s if job.countdown_s else None
        self._publish(Stage(job).deliveries(eta))
        self._await_job()

    def _publish(self, messages: Iterable[Delivery]) -> None:
        for each in messages:
            if each.queue in self._consumed or each.task.kind.is_broadcast:
                self._queues.setdefault(each.queue, deque()).append(each)
            else:
                self.unread[each.queue] += 1
                self.unread_tasks.setdefault(each.queue, each.task.kind.name)
        self._deliver()

    def _put_back(self, messages: list[Delivery]) -> None:
        for each in reversed(messages):
            self._queues.setdefault(each.queue, deque()).appendleft(replace(each, began_at=None))
        self._deliver()

    def _deliver(self) -> None:
        while self._queues and self._fetching and self.broker.up:
            worker = next(iter(self._fetching))
            name = next(iter(self._queues))
            del self._fetching[worker]
            queue = self._queues.pop(name)
            message = queue.popleft()
            if queue:
                self._queues[name] = queue
            self._receive(worker, message)
            self._work(worker)

    def _receive(self, worker: Worker, message: Delivery) -> None:
        discard = self._code_of(worker).of(message.name).discard
        if discard in {Discard.REVOKED, Discard.EXPIRED}:  # Celery reports no receipt of these.
            exception = EXPIRED if discard is Discard.EXPIRED else ""
            fields = {"name": message.name, "queue": message.queue, "parent": message.stage.parent}
            self._report(worker, Kind.REVOKED, message, exception=exception, **fields)
            return
        self._report(worker, Kind.RECEIVED, message, **message.receipt_fields())
        if message.eta is None:
            worker.reserved[message.uuid] = message
        else:
            worker.scheduled[message.uuid] = message
            self.clock.after(message.eta - self.clock.wall(), self._make_due, worker, message)

    def _make_due(self, worker: Worker, message: Delivery) -> None:
        if worker.scheduled.pop(message.uuid, None):
            worker.reserved[message.uuid] = message
            self._work(worker)

    # --- runs -----------------------------------------------------------------------------------

    def _work(self, worker: Worker) -> None:
        """Fill a worker's slots, and let it fetch if its prefetch window has room."""
        setup = self.setup
        while worker.reserved and len(worker.active) < setup.slots and self.broker.up:
            self._begin(worker, cast("Delivery", worker.reserved.pop(next(iter(worker.reserved)))))
        held = len(worker.reserved) + setup.acks_late * len(worker.active)
        has_room = held < setup.slots * setup.prefetch_multiplier
        if has_room and worker.is_up and not self.is_blocked(worker):
            self._fetching[worker] = None
        else:
            self._fetching.pop(worker, None)

    def _begin(self, worker: Worker, message: Delivery) -> None:
        message.began_at = self.clock.wall()
        worker.lone_run = "" if worker.active else message.uuid
        worker.active[message.uuid] = message
        worker.begun[message.name] += 1
        self._report(worker, Kind.STARTED, message)
        planted = self._planted.get((worker.workdir, message.name))
        code = self._code_of(worker).of(message.name)
        fate = fate_of(message, code, planted.defect if planted else None)
        if planted and fate.run_s == math.inf:
            planted.runs.append(Run(self.clock.now_s, is_struck=True))
        else:
            self.clock.after(fate.run_s, self._finish, worker, message, fate, planted)

    def _finish(
        self, worker: Worker, message: Delivery, fate: Fate, planted: Planted | None
    ) -> None:
        if worker.active.pop(message.uuid, None) is None:
            return  # The worker was killed.
        if planted:
            planted.runs.append(Run(self.clock.now_s, fate.is_struck))
        discard = self._code_of(worker).of(message.name).discard
        if discard is Discard.IGNORED or fate.error == IGNORE:
            self._notify(worker, ignored=message.uuid)
        elif fate.error is None:
            self._succeed(worker, message, fate.run_s)
        else:
            self._fail(worker, message, fate.error, fate.retry_delay_s)
        self._work(worker)
        self._deliver()
        self._leave_if_done(worker)

    def _succeed(self, worker: Worker, message: Delivery, run_s: float) -> None:
        code = self._code_of(worker)
        for each in code.follow_ups(message, self.clock.wall()):
            self._name_destination(worker, each.queue)
            self._soon(HOP_S, self._publish, [each])
        usage = self._usage(worker, message)
        fields: dict[str, Any] = {"runtime_s": run_s, "usage": usage}
        if usage.kept_bytes is None and worker.lone_run == message.uuid:
            fields["kept_alone_bytes"] = code.of(message.name).kept_bytes
        self._report(worker, Kind.SUCCEEDED, message, **fields)
        stage = message.stage
        stage.unfinished.discard(message.task.id)
        if stage.later and not stage.unfinished:
            following = Stage(stage.job, stage.number + 1, message.uuid)
            self._soon(HOP_S, self._publish, following.deliveries())

    def _fail(
        self, worker: Worker, message: Delivery, error: ErrorKind, delay_s: float | None
    ) -> None:
        fields: dict[str, Any] = {
            "exception": exception_of(error, message.task),
            "traceback": traceback_of(error, worker.workdir, is_retry=delay_s is not None),
            "usage": self._usage(worker, message),
        }
        if delay_s is None:
            throws = self._code_of(worker).of(message.name).throws
            fields["is_expected"] = error.exception in throws
            fields["followers"] = message.stage.followers()
            self._report(worker, Kind.FAILED, message, **fields)
            return
        # A task sends its retry before it ends, so the next receipt may precede this event.
        eta = self.clock.wall() + delay_s
        retries = message.retries + 1
        self._soon(
            HOP_S, self._publish, [replace(message, eta=eta, retries=retries, began_at=None)]
        )
        self._soon(RETRIED_S, lambda: self._report(worker, Kind.RETRIED, message, **fields))

    def _usage(self, worker: Worker, message: Delivery) -> Usage:
        if self.setup.pool not in {"prefork", "solo"}:  # The tasks of other pools share memory.
            return Usage(_CPU_S)
        kept_bytes = self._code_of(worker).of(message.name).kept_bytes
        return Usage(_CPU_S, kept_bytes, kept_bytes)

    # --- events ---------------------------------------------------------------------------------

    def _soon(self, span_s: tuple[float, float], *call: Any) -> None:
        self.clock.after(self._chance.uniform(*span_s), *call)

    def _report(self, worker: Worker, kind: Kind, message: Message, **fields: Any) -> None:
        now = self.clock.wall()
        worker.clock += 1
        about = (kind, message.uuid, worker.node, now)
        fields |= {"pid": worker.pid, "clock": worker.clock, "statement": worker.statement}
        self._emit(worker, TaskEvent(*about, **fields))

    def _announce(self, worker: Worker, *, is_start: bool = False) -> None:
        state = {"active": len(worker.active), "period_s": HEARTBEAT_INTERVAL_S}
        self._notify(worker, online=worker.is_up, release=worker.label, is_start=is_start, **state)

    def _notify(self, worker: Worker, *, online: bool = True, **fields: Any) -> None:
        fields |= {"pid": worker.pid, "statement": worker.statement}
        self._emit(worker, WorkerEvent(worker.node, self.clock.wall(), online, **fields))

    def _name_destination(self, worker: Worker, queue: str) -> None:
        if self.clock.now_s >= worker.named_queues.get(queue, -math.inf) + DESTINATION_S:
            worker.named_queues[queue] = self.clock.now_s
            self._notify(worker, sends_to=queue)

    def _beat(self, worker: Worker) -> None:
        if worker.is_up:
            if self.broker.up and not self.is_blocked(worker):
                self._announce(worker)
            self.clock.after(HEARTBEAT_INTERVAL_S, self._beat, worker)

    def _emit(self, worker: Worker, event: TaskEvent | WorkerEvent) -> None:
        if worker not in self._unsent:
            self._soon(self._events_s, self._flush, worker)
        self._unsent.setdefault(worker, []).append(event)

    def _flush(self, worker: Worker) -> None:
        if self.broker.up and (events := self._unsent.pop(worker, None)) and self._is_heard:
            self.listeners.deliver(self.address, *events)

    # --- the life of a worker -------------------------------------------------------------------

    def want(self, workdirs: Mapping[str, str]) -> None:
        super().want(workdirs)
        self._soon(BATCH_S, self._supervise)

    def _supervise(self) -> None:
        for instance, worker in list(self.workers.items()):
            if worker.workdir != self.wanted[instance] and self._may_replace(worker):
                self._restart(worker)

    def _may_replace(self, worker: Worker) -> bool:
        if not self.setup.is_attached:  # The release sets the pace.
            return bool(self.broker.up)
        unavailable = sum(not each.is_up for each in self.workers.values())
        return worker.is_up and unavailable < UNAVAILABLE_PART * self.setup.workers

    def _launch(self, instance: str, failures: int = 0) -> None:
        worker = self.workers[instance] = Worker(
            instance=instance,
            pid=next(self._pids),
            workdir=self.wanted[instance],
            started_at=self.clock.wall(),
            label=label_of(self.wanted[instance]) if self.setup.is_attached else "",
            failures=failures,
        )
        if worker.label:
            queues = self.queues_of(worker)
            worker.statement = Statement(f"{worker.pid:x}", APP, "", worker.label, queues)
        self._soon(START_S, self._come_up, worker)

    def _come_up(self, worker: Worker) -> None:
        if not self.broker.up:
            self._soon(START_S, self._come_up, worker)
        elif worker.up_at is None and worker.stopped_at is None:
            worker.up_at = self.clock.wall()
            self._announce(worker, is_start=True)
            self._beat(worker)
            self._work(worker)
            self._deliver()
            if self.setup.is_attached:
                self._supervise()

    def _stop(self, worker: Worker) -> list[Delivery]:
        """Let a worker take no more tasks, and return those that it has not begun."""
        worker.stopped_at = worker.stopped_at or self.clock.wall()
        self._fetching.pop(worker, None)
        held = [*worker.reserved.values(), *worker.scheduled.values()]
        worker.reserved.clear()
        worker.scheduled.clear()
        return cast("list[Delivery]", held)

    def _restart(self, worker: Worker) -> None:
        self._soon(BATCH_S, self._put_back, self._stop(worker))
        if not self.is_blocked(worker):
            self._announce(worker)
        if worker.active and not self.is_blocked(worker):
            self.earlier.append(worker)
            self._launch(worker.instance)
        self._leave_if_done(worker)

    def _leave_if_done(self, worker: Worker) -> None:
        if worker.stopped_at is not None and not worker.active:
            self._remove(worker)

    def _remove(self, worker: Worker, failures: int = 0) -> None:
        if worker in self.earlier:
            self.earlier.remove(worker)
        else:
            self._launch(worker.instance, failures)

    def end(self, pid: int) -> None:
        for worker in (*self.workers.values(), *self.earlier):
            if worker.pid == pid:
                self._kill(worker)

    def _kill(self, worker: Worker, failures: int = 0) -> None:
        held = self._stop(worker)
        if self.setup.acks_late:
            running = cast("Iterable[Delivery]", worker.active.values())
            held += (replace(each, deaths=each.deaths + 1) for each in running)
        worker.active.clear()
        self._unsent.pop(worker, None)
        if self.setup.is_amqp:  # The broker requeues them itself, and no event reports that.
            self._soon(HOP_S, self._put_back, held)
        else:
            self._soon(RETURN_S, self._recover, worker, held)
        self._remove(worker, failures)

    def _recover(self, worker: Worker, messages: list[Delivery]) -> None:
        node = worker.node
        now = self.clock.wall()
        for each in messages:
            about = Kind.REQUEUED, each.uuid, node, now, each.name, each.queue
            why = why_returned(node, ENDED)
            self._emit(worker, TaskEvent(*about, returned=why, deaths=each.deaths))
        self._soon(HOP_S, self._put_back, messages)

    # --- faults ---------------------------------------------------------------------------------

    def _suffer(self, fault: Fault) -> None:
        worker = self.workers[f"w{fault.worker or 0}"]
        match fault.kind:
            case FaultKind.WORKER_KILL:
                self._kill(worker, failures=1)
                for notify in self.on_failure:
                    notify(worker.instance)
            case FaultKind.WORKER_RESTART:
                self._restart(worker)
            case FaultKind.EVICTION:
                for name in [each for each in self._queues if self._chance.happens(0.5)]:
                    del self._queues[name]
            case FaultKind.ALARM | FaultKind.BACKEND_STALL | FaultKind.RELEASE:
                pass  # Only its traffic is played.
            case FaultKind.PURGE | FaultKind.PLAIN_PURGE:
                self._queues.pop(self.setup.queue_names[0], None)
            case FaultKind.BRANCH_RESTART | FaultKind.BRANCH_KILL:
                self._deafen(fault)  # The branch keeps its memory.
            case FaultKind.NODE_LOSS:
                self._interrupt(replace(fault, duration_s=0.0))  # Another node takes the clients.
            case _:
                self._interrupt(fault)

    def _interrupt(self, fault: Fault) -> None:
        if fault.duration_s:
            self._set_broker(is_up=False)
            self.clock.after(fault.duration_s, self._resume)
        if fault.kind is FaultKind.DATA_LOSS:
            self._queues.clear()
        if fault.kind is not FaultKind.PAUSE:
            self._deafen(fault)

    def _deafen(self, fault: Fault) -> None:
        self._is_heard = False
        for sink in self.listeners.listening.values():
            sink.on_lost(fault.kind)
        self.clock.after(fault.duration_s + DEAF_S, self._reconnect)

    def _resume(self) -> None:
        self._set_broker(is_up=True)
        for worker in list(self._unsent):
            self._flush(worker)
        for worker in self.workers.values():
            self._work(worker)
        self._deliver()
        self._supervise()

    def _reconnect(self) -> None:
        self._is_heard = True
        for sink in self.listeners.listening.values():
            sink.on_connected()
