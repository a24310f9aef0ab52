"""Plays the events of tasks into an account."""

from itertools import count

from cyme.models.task_events import TaskEvent, Usage
from cyme.models.task_events import TaskEventKind as Kind
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.record import Accounts
from cyme.watching.accounts.work import total_work
from cyme.watching.accounts.work_counter import WorkCounter
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.performance.runs import Series


class Shop:
    def __init__(self):
        self.record = Accounts()
        self.now = 1000.0
        self._counter = WorkCounter(self.record)
        self._recents = RecentTasks()
        self._ids = map(str, count())

    def report(self, kind, uuid, *, release=0, group="", **fields):
        self.now += 0.001
        event = TaskEvent(Kind(kind), uuid, "w@h", self.now, **fields)
        task = self._recents.take(event)
        origin = Origin(Series("shop", task.name, release), group)
        self._counter.take([(task, event)], origin, self.now)

    def orders(self, runs, *, receipts=1, run_s=0.1, kept_mb=0, countdown_s=0, **where):
        """Run one order a second. The first code receives their receipts."""
        for _ in range(runs):
            self.now += 1
            uuid = next(self._ids)
            self.report("received", uuid, name="order", eta=self.now + countdown_s, **where)
            usage = None if kept_mb is None else Usage(kept_bytes=int(kept_mb * 1024**2))
            self.report("succeeded", uuid, runtime_s=run_s, usage=usage, **where)
            for _ in range(receipts):
                self.report("received", next(self._ids), name="receipt", parent=uuid)
        return self

    def discards(self, tasks, **fields):
        for _ in range(tasks):
            self.now += 1
            self.report("revoked", next(self._ids), name="order", **fields)
        return self

    def work(self, name, release=0):
        periods = self.record.of("shop", name).periods
        return total_work(each.work for each in periods if each.release == release)
