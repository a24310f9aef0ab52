"""How a cluster settles the tasks of the workers that it has started."""

import pytest
from msgspec import structs

from cyme.errors import NotFound
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.task_events import WorkerEvent
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.settling.loop import LOOK_PERIOD_S, UNREAD_S
from tests.controller.house import BROKER
from tests.controller.town import Town, put
from tests.doubles import stub
from tests.watching.collecting.collecting import collector, judge, judged, task_event


@pytest.fixture
def town():
    """Two branches; the worker of ``w1`` runs on ``b2``, and that of ``w2`` on ``b1``."""
    town = Town()
    town["b1"].declare("q")
    town.gossip()
    put(town, "w1", branch="b2")
    put(town, "w2", branch="b1")
    with judged(town):
        yield town


def take(town, *events):
    """Have the collector hear events, and let time pass; return the collector."""
    listening, _ = collector(town)
    listening.listeners.deliver(BROKER, *events)
    listening.clock.advance(10.0)
    return listening


def polled(house, *uuids):
    """Have a branch look for lost tasks; return the states of some tasks then."""
    house.service.settling.settle()
    return [house.service.task_reports.find(uuid).state for uuid in uuids or ("u1",)]


def elsewhere(town):
    """Return the branch that does not collect, and the node of its worker."""
    _, other = collector(town)
    return other, "w1@b2" if other is town["b2"] else "w2@b1"


@pytest.mark.parametrize("node", ["w1@b2", "w2@b1"])
def test_a_task_is_lost_when_its_worker_ended(town, node):
    listening = take(
        town, task_event("started", node=node), task_event("received", "u2", node=node)
    )
    name, branch = node.split("@")
    town[branch].supervisor.running_s[name] = 99.0
    assert polled(listening, "u1", "u2") == ["STARTED", "RECEIVED"]
    town[branch].supervisor.running_s[name] = 1.0  # another process by now
    assert polled(listening, "u1", "u2") == ["LOST", "PENDING"]


def test_a_task_that_raised_ignore_is_not_lost_but_its_replacement_may_be(town):
    events = []
    for uuid in ("u1", "u2"):
        started = task_event("started", uuid, node="w1@b2")
        events += started, WorkerEvent("w1@b2", started.at, online=True, ignored=uuid)
    listening = take(town, *events, structs.replace(started, at=started.at + 1))
    assert polled(listening, "u2") == ["LOST"]
    listening.clock.advance(LOOK_PERIOD_S)
    assert polled(listening) == ["UNKNOWN"]


def test_a_task_is_lost_with_a_worker_that_was_killed_and_started_again_at_once(town):
    listening = take(town, task_event("started", pid=7))
    town["b1"].supervisor.running_s["w1"] = town["b2"].supervisor.running_s["w1"] = 9.5
    for pid, state in ((7, "STARTED"), (8, "LOST")):
        running = InstanceStatus(state=InstanceState.RUNNING, reason="", pids=(pid,))
        listening.members.statuses["w1"] = running, 0.0
        assert polled(listening) == [state]


@pytest.mark.parametrize("node", ["w1@b2", "w2@b1"])
def test_an_earlier_worker_keeps_only_the_tasks_that_it_lists(town, node):
    listening = take(town, task_event("started", node=node), task_event("started", "u2", node=node))
    name, branch = node.split("@")
    town[branch].supervisor.running_s[name] = 1.0  # the worker that ran u2 was killed
    town[branch].supervisor.listed[name] = ("u1",)
    assert polled(listening, "u1", "u2") == ["STARTED", "LOST"]


def test_a_task_that_is_acknowledged_late_is_delivered_again(town):
    changes = {"celery_app": "shop.tasks", "python": "/srv/venv/bin/python"}
    town["b1"].admin.apps.put("shop", changes)
    town.gossip()
    other, node = elsewhere(town)
    other.tasks.late = {"late"}
    names = ("late", "soon")
    collector(town)[0].machine.missing = {"/srv/venv/bin/python"}
    listening = take(town, *(task_event("started", each, node=node, name=each) for each in names))
    for _ in range(3):
        assert polled(listening, *names) == ["PENDING", "LOST"]
    assert len(other.tasks.sources) == 1


def test_what_a_worker_reports_while_its_application_is_asked_counts(town, monkeypatch):
    listening = take(town, task_event("started", name="add"))

    def late_tasks(_app, _names):
        listening.listeners.deliver(BROKER, task_event("succeeded", after_s=0.5))
        return ()

    monkeypatch.setattr(listening.service.settling._facts, "_late_tasks", late_tasks)
    assert polled(listening) == ["SUCCESS"]


def test_the_worker_of_an_instance_that_is_deleted_may_finish_its_task(town):
    listening = take(town, task_event("started", node="w9@b2"))
    town["b2"].supervisor.running_s["w9"] = 99.0
    assert polled(listening) == ["STARTED"]


def test_a_branch_that_does_not_answer_leaves_its_tasks_as_they_are(town):
    other, node = elsewhere(town)
    listening = take(town, task_event("started", node=node))
    town.cut.add(str(other.records.branch_id))
    assert polled(listening) == ["STARTED"]


def test_a_task_is_lost_when_another_branch_took_its_instance_over(town):
    other, node = elsewhere(town)
    listening = take(town, task_event("started", node=node))
    town.change(str(other.records.branch_id), state=BranchState.FAILED)
    assert polled(listening) == ["STARTED"]
    listening.give_away(node.partition("@")[0], str(listening.records.branch_id))
    assert polled(listening) == ["LOST"]


def test_a_task_whose_end_may_have_been_missed_is_forgotten(town):
    listening = take(town, task_event("started"))
    listening.listeners.listening[BROKER.url].on_shed(3)
    listening.clock.advance(10.0)
    with pytest.raises(NotFound):
        polled(listening)


def test_a_branch_that_listens_no_more_concludes_nothing(town):
    listening = take(town, task_event("started"))
    town.change(str(listening.records.branch_id), state=BranchState.LEAVING)
    judge(*town.houses.values())
    assert polled(listening) == ["STARTED"]


def test_no_task_is_lost_while_its_end_may_wait_in_the_backlog(town):
    listening = take(town, task_event("started"))
    for lag_s, state in ((4.0, "STARTED"), (0.0, "LOST")):
        listening.listeners.listening[BROKER.url].on_backlog(lag_s, 0.0)
        assert polled(listening) == [state]


def test_nobody_is_asked_about_a_task_that_was_just_heard(town):
    listening, _ = collector(town)
    _, node = elsewhere(town)
    listening.service.settling.settle()  # the first round searches the history
    listening.listeners.deliver(BROKER, task_event("started", node=node))
    town.asked.clear()
    listening.service.settling.settle()
    assert town.asked == []


def test_a_task_that_is_heard_during_the_check_is_not_lost(town):
    _, node = elsewhere(town)
    listening = take(town, task_event("received", node=node, name="add"))

    def start_meanwhile(*call):
        listening.listeners.deliver(BROKER, task_event("started", after_s=9, node=node))
        return town.carry(*call)

    listening.members.answer = start_meanwhile
    assert polled(listening) == ["STARTED"]


def test_the_last_events_in_files_have_time_before_a_task_is_lost(town):
    listening = take(town, task_event("started", name="add", node="w1@b2"))
    [key] = listening.service.telemetry.collecting.listening()
    listening.service.telemetry.collecting.sink_of(key).use(Broker("sqs://127.0.0.1:1"))
    assert polled(listening) == ["STARTED"]
    listening.clock.advance(UNREAD_S)
    assert polled(listening) == ["LOST"]


def after_a_gap(town):
    listening = take(town, task_event("started", name="add", node="w1@b2"))
    [ledger] = listening.service.telemetry.collecting.ledgers().values()
    ledger.note_gap(listening.clock.wall())
    polled(listening)
    listening.clock.advance(LOOK_PERIOD_S)
    return listening


def test_a_task_whose_end_may_have_been_missed_is_not_lost(town):
    assert polled(after_a_gap(town)) == ["UNKNOWN"]


def test_no_outcome_is_unknown_beside_a_branch_that_lacks_that_state(town):
    other, _ = elsewhere(town)
    town.change(str(other.records.branch_id), version="0.7.0")
    assert polled(after_a_gap(town)) == ["STARTED"]


def test_an_end_that_another_leader_has_heard_counts(town):
    listening = after_a_gap(town)
    other, _ = elsewhere(town)
    ended = RecentTasks().take(task_event("failed", after_s=1, node="w1@b2")).snapshot()
    stub(other.service.telemetry.known, "find", return_value=[ended])
    assert polled(listening) == ["FAILURE"]
    assert listening.service.telemetry.known.seen("u1") is None
