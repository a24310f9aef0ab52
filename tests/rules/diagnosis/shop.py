"""A queue with workers, simulated second by second, and diagnosed as its event leader does."""

import random
from collections import Counter, deque
from dataclasses import dataclass, field
from itertools import count
from math import inf

from cyme.models.broker import REDIS
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts.endings import ENDINGS, ending_of_event
from cyme.watching.accounts.record import Accounts
from cyme.watching.diagnosis.rules import accounts, piles, seen, timed
from cyme.watching.diagnosis.rules.backlog import Backlog
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts, QueueFacts, WorkerFacts
from cyme.watching.diagnosis.rules.open_findings import OpenFindings
from cyme.watching.history.missing_periods import Drops, Reason, Span
from cyme.watching.ledger.seen_workers import per_minute, workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.queue_history import QueueHistory
from tests.rules.diagnosis.builders import supervised

BEGIN = 1_000_000.0


@dataclass
class Task:
    uuid: str
    name: str
    run_s: float
    sent_at: float
    end: str = "succeeded"
    began_at: float | None = None


@dataclass
class Worker:
    name: str
    slots: int
    takes: bool = True  # False: it answers, and takes nothing
    is_heard: bool = True
    interval_s: float = 0.0  # of a rate limit on all tasks
    started_at: float = BEGIN - 3600.0
    last_start: float = 0.0
    running: list = field(default_factory=list)
    reserved: deque = field(default_factory=deque)


class Shop:
    """``looks`` has each diagnosis."""

    def __init__(self, seed=0, *, workers=1, slots=2, **options):
        self.chance = random.Random(seed)
        self.workers = [Worker(f"w{n + 1}", slots, **options) for n in range(workers)]
        self.now, self.queue, self.flows, self.looks = BEGIN, deque(), {}, []
        self._ledger, self._history, self._backlog = TaskLedger(), QueueHistory(), Backlog()
        self._ledger.missed_at = BEGIN
        self._errors = Accounts()
        self._open, self._ids, self._taken = OpenFindings(), count(), 0
        self.schedules, self._other_queues = {}, ()
        self.drops, self._dropped = None, Drops()  # a function that chooses the tasks to drop

    def ran_in(self, queue, name, run_s, times):
        """Report tasks that the worker of another queue has run."""
        self._other_queues = (QueueFacts(name=queue, depth=0),)
        for _ in range(times):
            task = Task(f"t{next(self._ids)}", name, run_s, self.now)
            for kind in ("received", "succeeded"):
                self._report(Worker("other", 1), task, kind, queue=queue, runtime_s=run_s)
        return self

    def send(self, name, run_s, times=1, **more):
        for _ in range(times):
            self.queue.append(Task(f"t{next(self._ids)}", name, run_s, self.now, **more))

    def flow(self, name, per_s, run_s, **more):
        self.flows[name] = per_s, run_s, more
        return self

    def every(self, name, period_s, run_s):
        self.schedules[name] = period_s, run_s
        return self

    def run(self, seconds, look_every_s=10):
        for _ in range(int(seconds)):
            self.now += 1.0
            for name, (per_s, run_s, more) in self.flows.items():
                times = int(per_s) + (self.chance.random() < per_s % 1)
                self.send(name, run_s, times, **more)
            for name, (period_s, run_s) in self.schedules.items():
                self.send(name, run_s, times=int((self.now - BEGIN) % period_s == 0))
            for worker in self.workers:
                self._work(worker)
            if (self.now - BEGIN) % 5 == 0:
                is_heard = all(each.is_heard for each in self.workers) and not self.drops
                self._history.note(self.now, len(self.queue), self._taken if is_heard else None)
                self._taken = 0
            if (self.now - BEGIN) % look_every_s == 0:
                self.looks.append(self._look())
        return self

    def kill(self, worker):
        """End a worker with its running tasks, and start it again."""
        for task in worker.running:
            self._report(worker, task, "lost")
        self.queue.extendleft(worker.reserved)
        worker.running, worker.reserved, worker.started_at = [], deque(), self.now

    def _work(self, worker):
        for task in [it for it in worker.running if it.began_at + it.run_s <= self.now]:
            worker.running.remove(task)
            self._end(worker, task)
        budget_s = float(worker.slots)  # short tasks follow each other within the second
        while worker.takes and budget_s > 0:
            room = float("inf") if worker.interval_s else worker.slots
            while self.queue and len(worker.reserved) < room:
                worker.reserved.append(self.queue.popleft())
                self._taken += 1
                self._report(worker, worker.reserved[-1], "received", queue="orders")
            is_limited = self.now - worker.last_start < worker.interval_s
            if not worker.reserved or len(worker.running) >= worker.slots or is_limited:
                return
            task = worker.reserved.popleft()
            task.began_at = worker.last_start = self.now
            self._report(worker, task, "started")
            if task.run_s < 1:
                budget_s -= task.run_s
                self._end(worker, task)
            else:
                worker.running.append(task)

    def _end(self, worker, task):
        more = {"exception": "KeyError()"} if task.end == "failed" else {}
        self._report(worker, task, task.end, runtime_s=task.run_s, **more)

    def _report(self, worker, task, kind, **more):
        if self.drops and self.drops(task):
            self._ledger.note_shed(1, self.now)
            self._dropped.add(Span(self.now - 2, self.now, Reason.EVENTS_DROPPED))
        elif worker.is_heard:
            node = f"{worker.name}@b1"
            event = TaskEvent(TaskEventKind(kind), task.uuid, node, self.now, task.name, **more)
            known = self._ledger.take(event, self.now)
            if known and event.kind in ENDINGS and not self.drops:
                self._errors.take(ending_of_event(known, event, "shop", 0), self.now)

    def _look(self):
        tasks, outcomes = list(self._ledger.recents), self._ledger.outcomes
        by_node = workers_seen(tasks, self.now)
        began = [moment for each in by_node.values() for moment in each.done_of("orders")]
        in_rate, out_rate = self._history.rates()
        queue = QueueFacts(
            name="orders",
            app="shop",
            depth=len(self.queue),
            depth_before=len(self.queue),
            oldest_s=self.now - self.queue[0].sent_at if self.queue else 0.0,
            in_rate=in_rate,
            out_rate=out_rate,
            is_growing=self._history.is_growing(),
            done_lately=len(began),
            per_minute=per_minute(began, self.now),
        )
        latest = sorted(tasks, key=lambda each: each.received_at)[-30:]
        received = Counter(each.name for each in latest)
        names = tuple(
            NameFacts(
                name=name,
                outcomes=stats,
                app="shop",
                queue="orders",
                received=received[name],
                errors=self._errors.of("shop", name),
            )
            for name, stats in outcomes.by_name.items()
        )
        longest_s = seen.longest_runtimes(tasks)
        facts = Facts(
            now=self.now,
            kind=REDIS,
            queues=(queue, *self._other_queues),
            workers=tuple(self._facts_of(each, by_node) for each in self.workers),
            names=names,
            usual_s={
                it.name: it.outcomes.run_s.usual.typical for it in names if it.name in longest_s
            },
            longest_s=longest_s,
            missed_at=self._ledger.missed_at,
            dropped=tuple(self._dropped.since(self.now - 600)),
            dropped_at=max((each.until for each in self._dropped.since(0)), default=-inf),
            periodic=frozenset(self.schedules),
        )
        self._backlog = self._backlog.after(self.now, Case.of(facts, queue).waiting)
        known_s, polled = piles.complete_s(facts, tasks), self._history.depths(self.now)
        progress = accounts.by_queue(facts, tasks, lambda _: polled, known_s)["orders"]
        progress = replace(progress, backlog=self._backlog)
        facts = replace(
            facts,
            progress={"orders": progress},
            piles=dict(piles.of_names(facts, tasks, known_s)),
            ended=accounts.ended_lately(facts, tasks, None),
            failures=accounts.fresh_failures(outcomes, self.now),
            timed=timed.periods_s(tasks),
            put_off=accounts.put_off(tasks, self.now),
        )
        return self._open.after(diagnose(facts), facts, None)

    def _facts_of(self, worker, by_node):
        held = [
            HeldTask(
                uuid=task.uuid,
                name=task.name,
                queue="orders",
                began_at=task.began_at,
                holding=Holding.ACTIVE if task.began_at else Holding.RESERVED,
                is_acknowledged=bool(task.began_at),
            )
            # A worker does not list the tasks that wait for a rate limit.
            for task in (*worker.running, *(() if worker.interval_s else worker.reserved))
        ]
        limits = {"mail": f"{3600 / worker.interval_s:g}/h"} if worker.interval_s else {}
        events = by_node.get(f"{worker.name}@b1")
        return WorkerFacts(
            model=supervised(worker.name, slots=worker.slots),
            queues=frozenset({"orders"}),
            state_s=self.now - worker.started_at,
            answer=WorkerAnswer(
                queues=("orders",),
                tasks=tuple(held),
                reserved=len(held) - len(worker.running),
                slots=worker.slots,
                rate_limits=limits,
            ),
            is_heard=worker.is_heard,
            seen=tuple(events.tasks) if events else (),
            took_s=self.now - events.took_at if events else None,
            done_lately=sum(map(len, events.done.values())) if events else 0,
        )

    def story(self):
        """Return the causes of the looks, without repeats: ``["", "slots-busy", ""]``."""
        causes = [",".join(it.cause for it in look.findings) for look in self.looks]
        return [
            each for before, each in zip([None, *causes], causes, strict=False) if each != before
        ]
