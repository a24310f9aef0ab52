"""One branch with two apps, each on its own broker."""

from contextlib import nullcontext
from unittest.mock import create_autospec

from cyme.brokers.surveys import LimitReader
from cyme.models.branches import BranchInfo
from cyme.models.open_tasks import Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.listing.filters import TaskFilter
from cyme.worker_protocol.cancelled_ids import is_scope_entry
from tests.controller.house import BROKER, OPERATOR, House
from tests.support import WALL_S
from tests.support.surveys import FakePass

W1 = "w1@b1"
OTHER = Broker("redis://127.0.0.1:7001/0")


class Scene(House):
    """The app ``shop`` has two queues and the worker w1. ``post`` has another broker."""

    def __init__(self):
        self.limit_reader = create_autospec(LimitReader, instance=True)
        super().__init__(BranchInfo(id="b1", instances_max=9), limit_reader=self.limit_reader)
        self.admin.apps.put("post", {"broker": OTHER})
        self.declare("letters", app="post")
        self.put("p1", "post", queues=("letters",))
        self.declare("orders", "mail")
        self.put("w1", queues=("orders",))
        self.supervisor.runs("w1")
        self.holds()
        self.service.telemetry.collecting.judge()
        self.cancelling = self.operator.task_cancelling

    def holds(self, *tasks, **more):
        self.surveys.held[W1] = Holdings(tasks=tasks, **more)

    def hear(self, uuid, kind, node=W1, queue="orders", at=WALL_S):
        event = TaskEvent(TaskEventKind(kind), uuid, node, at, name="pay", queue=queue)
        self.listeners.deliver(BROKER, event)

    def cancel(self, *, dry_run=False, selection=None, caller=OPERATOR, **wanted):
        return self.cancelling.cancel_all(
            TaskFilter(**wanted), dry_run=dry_run, selection=selection, caller=caller
        )

    def has_lines(self, lines):
        self.admin.limits.put("shop", "pay", {"at_once": 1})
        self.limit_reader.lines.return_value = nullcontext(lines)

    def shows_taken(self, *tasks):
        """Redis also shows the messages that workers have taken from any queue."""

        def browse(*arguments, original=self.browser.browse, **named):
            with original(*arguments, **named) as waiting:
                return nullcontext(FakePass([*waiting, *tasks], is_shown=True, shows_taken=True))

        self.browser.browse = browse

    @property
    def ids(self):
        return {each for each in self.cancelled.moments if not is_scope_entry(each)}


def task(uuid, queue="orders", **more):
    return OpenTask(uuid, "pay", queue, **more)
