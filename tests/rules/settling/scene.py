"""A ledger with one worker of the queue ``orders``, and what a look at its tasks finds."""

from cyme.models.inspection import HeldTask, Holding, OwnCount, WorkerAnswer
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.ledger.heard_workers import PERIODS_MISSED_MAX
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.settling.rules.inputs import Evidence, QueueContent, QuietTask, Signs
from cyme.watching.settling.rules.verdicts import MAY_HAVE_ENDED, verdict_on

BEGAN_AT = 1_000_000.0
NODE = "w1@pod"
PERIOD_S = 2.0
SILENCE_S = PERIOD_S * PERIODS_MISSED_MAX + 1


class Scene:
    """The worker has the pid 7, and has come online a minute before the first event."""

    def __init__(self, *, beats=True):
        self.ledger = TaskLedger()
        self.now = BEGAN_AT
        self.listed_at = float("-inf")
        if beats:
            self.beat(0, is_start=True)
        self.wait(60)

    def wait(self, seconds):
        self.now += seconds
        return self

    def beat(self, active, after_s=0.0, *, online=True, pid=7, **more):
        self.wait(after_s)
        event = WorkerEvent(NODE, self.now, online, active, PERIOD_S, pid, **more)
        self.ledger.take(event, self.now)
        return self

    def report(self, *kinds, uuid="u", node=NODE, **more):
        fields = {"name": "pay", "queue": "orders", "pid": 7} | more
        for kind in kinds:
            self.ledger.take(
                TaskEvent(TaskEventKind(kind), uuid, node, self.now, **fields), self.now
            )
        return self

    def start(self, **more):
        return self.report("received", "started", **more)

    def gap(self, after_s=1.0):
        self.ledger.note_gap(self.wait(after_s).now)
        return self

    def answer(self, *uuids, holding=Holding.ACTIVE, pid=7, began_at=BEGAN_AT, **more):
        tasks = tuple(HeldTask(uuid=each, name="pay", holding=holding) for each in uuids)
        count = OwnCount(count=0, pid=pid, clock=0, uptime_s=self.now - began_at)
        return WorkerAnswer(**{"tasks": tasks, "own_count": count} | more)

    def quiet(self, uuid="u"):
        return QuietTask(self.ledger.recents.find(uuid), self.listed_at)

    def signs(self, **more):
        started = {}
        for task in self.ledger.recents.held():
            if task.kind is TaskEventKind.STARTED:
                started.setdefault(task.worker_id, []).append(task)
        known = {
            "now": self.now,
            "missed_at": self.ledger.ends_missed_at,
            "workers": {each.id: each for each in self.ledger.workers(BEGAN_AT)},
            "started": started,
            "connected": {NODE},
        }
        return Signs(**known | more)

    def verdict(self, answer=None, *, signs=None, late=False, others=None, **more):
        """Return the verdict on the task ``u``. Its queue is empty, and so is the broker."""
        answers = ({NODE: answer} if answer else {}) | (others or {})
        known = {
            "signs": self.signs(**signs or {}),
            "answers": answers,
            "listed": {it.uuid: node for node, each in answers.items() for it in each.tasks},
            "queues_of": {NODE: {"orders"}},
            "queues": {"orders": QueueContent(is_empty=True)},
            "delivered": (),
            "acks_late": {} if late is None else {"u": late},
            "recent": {each.uuid: each for each in self.ledger.recents},
        }
        return verdict_on(self.quiet(), Evidence(**known | more))

    def state(self, *answer, **more):
        """Return the same as a word: the name of a reason, a kind, or ``stays``."""
        verdict = self.verdict(*answer, **more)
        if verdict is None:
            return "stays"
        if verdict.kind is TaskEventKind.UNKNOWN:
            return WhyUnknown(verdict.reason).name
        return "may wait" if verdict.reason == MAY_HAVE_ENDED else verdict.kind.value
