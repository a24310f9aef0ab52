"""A town whose branches collect what a test has workers tell."""

from contextlib import contextmanager

from cyme.models.branches import BranchState
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.waiting import eventually


def task_event(kind, uuid="u1", after_s=0.0, **more):
    """Return an event of a task on the worker ``w1@b1``."""
    return TaskEvent(TaskEventKind(kind), uuid, more.pop("node", "w1@b1"), WALL_S + after_s, **more)


def judge(*houses):
    """Let branches judge who collects."""
    for house in houses:
        house.service.telemetry.collecting.judge()


@contextmanager
def judged(town):
    """Let the branches know of one another and judge who collects; close the town at the end."""
    town.gossip()
    judge(*town.houses.values())
    yield
    town.close()


def collector(town, broker=BROKER):
    """Return the branch that listens to a broker, and one that does not."""
    listening = [house for house in town.houses.values() if broker.url in house.listeners.listening]
    others = [house for house in town.houses.values() if house not in listening]
    assert len(listening) == 1
    return listening[0], others[0]


def gone(town, house):
    """Let a branch fail, and all know it."""
    town.change(house.records.branch_id, state=BranchState.FAILED)
    town.cut.add(house.records.branch_id)


def leave(town, house):
    """Have a branch hand on to another one what it collects."""
    town.change(house.records.branch_id, state=BranchState.LEAVING)
    judge(*town.houses.values())
    eventually(lambda: not house.listeners.listening)
