"""Workers that no branch has started are found by their answers and by their events."""

import pytest

from cyme.models.application import Application
from cyme.models.running_workers import WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from tests.controller.house import BROKER
from tests.controller.town import put, running_application
from tests.watching.workers.test_identity import send, stated


@pytest.fixture
def town():
    with running_application("shop") as town:
        for house in town:
            house.code.there["shop"] = Application(tasks=("shop.add", "shop.charge", "celery.map"))
            house.service.applications.insist_on(house.records.app("shop"), 5.0)
        town["b1"].declare("orders", app="shop")
        town.gossip()
        put(town, queues=["orders"])
        town.gossip()
        yield town


def listed(town):
    return {each.node: each for each in town["b1"].service.running_workers.unsupervised()}


def test_a_worker_that_answers_is_compared_with_the_apps_of_its_queues(town):
    old = WorkerProfile(queues=("orders", "own"), registered=("shop.add",))
    town["b2"].surveys.workers = {"w1@b2": old, "w1@laptop": old, "else@box": WorkerProfile()}
    found = listed(town)
    assert found.keys() == {"w1@laptop", "else@box"}
    laptop = found["w1@laptop"]
    assert (laptop.apps, laptop.shared_queues) == (("shop",), ("orders",))
    assert laptop.missing_tasks == ("shop.charge",)
    assert found["else@box"].problems == ()


def test_a_worker_that_has_ended_is_listed_only_if_tasks_failed_on_it(town):
    leader = town["b2"]
    now = leader.clock.wall()
    failed = TaskEvent(
        TaskEventKind.FAILED, "a", "old@box", now, queue="orders", exception="NotRegistered('x')"
    )
    leader.listeners.deliver(BROKER, failed, WorkerEvent("idle@box", now, online=True))
    assert {each.state for each in listed(town).values()} == {"silent"}
    ends = [WorkerEvent(node, now, online=False) for node in ("old@box", "idle@box")]
    leader.listeners.deliver(BROKER, *ends)
    (gone,) = listed(town).values()
    assert (gone.node, gone.state, gone.discarded) == ("old@box", "gone", 1)


def test_a_silent_worker_keeps_its_queues_while_it_is_connected(town):
    surveys = town["b2"].surveys
    surveys.workers["solo@box"] = WorkerProfile(queues=("orders",))
    listed(town)
    surveys.workers, surveys.silent = {}, {"solo@box"}
    (silent,) = listed(town).values()
    assert (silent.state, silent.queues) == ("silent", ("orders",))
    surveys.silent = set()
    assert listed(town) == {}


def test_the_leader_surveys_once_a_minute_and_when_a_new_worker_is_heard(town):
    leader = town["b2"]
    refresh = leader.service.unmanaged_workers.refresh
    for _ in range(3):
        refresh()
        town["b1"].service.unmanaged_workers.refresh()
        leader.clock.advance(5.0)
    assert (leader.surveys.pings, town["b1"].surveys.pings) == (1, 0)
    leader.surveys.workers["new@box"] = WorkerProfile(queues=("orders",))
    leader.listeners.deliver(BROKER, WorkerEvent("new@box", leader.clock.wall(), online=True))
    refresh()
    (known,) = leader.service.running_workers.unsupervised_on(BROKER)
    assert (known.queues, leader.surveys.pings) == (("orders",), 2)
    leader.clock.advance(60.0)
    refresh()
    assert leader.surveys.pings == 3


def test_a_worker_that_has_not_answered_yet_is_not_said_to_lack_tasks(town):
    leader = town["b2"]
    listed(town)
    leader.service.telemetry.collecting.judge()
    send(leader, "worker-online", stated=stated("a1"))
    (worker,) = leader.service.running_workers.unsupervised_on(BROKER)
    assert (worker.apps, worker.missing_tasks) == (("shop",), ())
