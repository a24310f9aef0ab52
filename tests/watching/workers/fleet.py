"""One branch, and workers on its broker that it has not started."""

import pytest

from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from tests.controller.house import BROKER, House

NODE = "celery@pod"
ATTACHED = Announcement("shop", "v7", frozenset({"limits", "refused-messages", "stacks"}))


class Fleet(House):
    """The app ``shop`` has no queue and no instance. A heartbeat counts for half an hour."""

    def __init__(self, watched_app, **parts):
        super().__init__(BranchInfo(id=BranchId("b1")), watched_app=watched_app, **parts)
        self.running_workers = self.service.running_workers
        self.declare()
        self.service.telemetry.collecting.judge()
        self.clock.advance(100.0)

    def answers(self, node=NODE, **profile):
        self.surveys.workers[node] = WorkerProfile(**profile)

    def beats(self, node=NODE, *, online=True, **more):
        event = WorkerEvent(node, self.clock.wall(), online=online, period_s=600.0, **more)
        self.listeners.deliver(BROKER, event)

    def joins(self, node=NODE, **profile):
        self.answers(node, **profile)
        self.beats(node)

    def leaves(self, node=NODE):
        self.surveys.workers.pop(node, None)
        self.beats(node, online=False)

    def reports(self, kind, uuid="a", node=NODE, queue="orders", **more):
        event = TaskEvent(TaskEventKind(kind), uuid, node, self.clock.wall(), queue=queue, **more)
        self.listeners.deliver(BROKER, event)

    def listed(self):
        return {each.node: each for each in self.running_workers.unsupervised()}

    def remembered(self):
        return {each.node: each for each in self.running_workers.unsupervised_on(BROKER)}

    def surveys_after(self, seconds):
        """Let time pass, and return whether the branch then surveys by itself."""
        before = self.surveys.pings
        self.clock.advance(seconds)
        self.service.unmanaged_workers.refresh()
        return self.surveys.pings > before


@pytest.fixture
def watched():
    """The branch watches the workers as those of ``shop``."""
    fleet = Fleet("shop")
    yield fleet
    fleet.stop()


@pytest.fixture
def unwatched():
    fleet = Fleet(None)
    yield fleet
    fleet.stop()
