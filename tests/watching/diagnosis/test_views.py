"""Each branch, and each question, shows the same findings, whatever the clocks show."""

import pytest

from cyme.models.application import Application
from cyme.models.inspection import HeldTask, StrayQueue
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.task_events import WorkerEvent
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import WORDS, observed
from tests.controller.house import BROKER
from tests.rules.diagnosis.test_views import OF_APP, own, views_of
from tests.watching.diagnosis import test_diagnoses
from tests.watching.diagnosis.test_diagnoses import TASK, runs

town = test_diagnoses.town

#: The asked branch reads these from its records and its members.
FRESH = {Cause.RELEASE_FAILED, Cause.BRANCH_NOT_JOINED, Cause.BRANCH_FAILED}


@pytest.fixture(autouse=True)
def _calm(town, monkeypatch):
    # On a busy machine, one pause of the process can outlast these times.
    monkeypatch.setattr("cyme.watching.diagnosis.facts.cluster.BRANCHES_TIMEOUT_S", 60.0)
    monkeypatch.setattr("cyme.watching.diagnosis.use_cases.DIAGNOSIS_TIMEOUT_S", 60.0)
    runs(town)
    often = {"task": "mail", "queue": "orders", "every_s": 5.0}
    town["b1"].operator.schedules.put("shop", "often", often)
    town.gossip()
    for house in town:
        house.queue_monitor.depths = {}
        house.service.telemetry.collecting.judge()


def causes(house, subject=""):
    return [each.cause for each in house.service.diagnoses.why(subject).findings]


def deliver(town, event):
    for house in town:
        if house.service.leads(BROKER):
            house.listeners.deliver(BROKER, event)


@pytest.mark.parametrize("cause", sorted(WORDS.keys() - FRESH))
def test_the_finding_of_one_branch_is_in_every_view(town, cause):
    town["b2"].findings = [own(cause, broker=BROKER.masked_url)]
    assert [causes(house) for house in town] == [[cause]] * 3
    assert town["b1"].service.diagnoses.why().is_whole
    assert {it for it in OF_APP.values() if causes(town["b1"], it) == [cause]} == views_of(cause)


def test_a_schedule_shows_that_no_schedule_of_its_app_is_sent(town):
    town["b2"].findings = [observed(Cause.SCHEDULE_NOT_SENT, "shop", "so", "shop")]
    assert causes(town["b1"], "often") == [Cause.SCHEDULE_NOT_SENT]


def test_an_app_on_a_shared_broker_shows_a_queue_that_no_record_names(town):
    town["b1"].admin.apps.put("blog", {})
    town["b1"].admin.queues.put("blog", "posts")
    town.gossip()
    for house in town:
        house.find_application.answer_with(lambda *_: Application(tasks=("mail",)))
        house.inspections.strays = lambda *_, **__: [
            StrayQueue(name="outbox", depth=2, task="mail")
        ]
    deliver(town, WorkerEvent("w1@b2", 0.0, online=True, sends_to="outbox"))
    assert causes(town["b1"], "shop") == causes(town["b1"]) != []
    assert causes(town["b1"], "blog") == []


def test_a_task_is_not_old_because_its_workers_clock_is_behind(town):
    for _ in range(2):
        for clock in {house.clock for house in town}:
            clock.advance(5.0)
        theirs = town["b1"].clock.wall() - 3000
        deliver(town, WorkerEvent("w1@b2", theirs, online=True))
    runs(town, HeldTask(uuid=TASK, name="mail", began_at=theirs - 0.3, queue="orders"))
    [worker] = town["b1"].service.running_tasks.running()
    assert worker.tasks[0].runs_s == pytest.approx(0.3)
    assert " min" not in town["b1"].service.diagnoses.why(TASK).summary


def test_a_start_is_not_slow_because_its_branchs_clock_is_behind(town):
    asked = town["b1"]
    status = InstanceStatus(state=InstanceState.STARTING, reason="", since=asked.clock.wall() - 601)
    asked.members.statuses["w1"] = (status, 0.5)
    assert causes(asked) == [Cause.INSTANCE_NOT_RUNNING]
    asked.behind_s["b2"] = 600.0
    assert causes(asked) == []
