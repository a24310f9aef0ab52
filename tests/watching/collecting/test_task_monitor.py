"""A branch answers for each task once, from its memory and its file, without secrets."""

import pytest

from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.models.task_events import SentTask
from cyme.peers.peers import Peers
from cyme.watching.attempts.workflows import Ties
from cyme.watching.collecting.monitor import SentTasks
from cyme.watching.history import history as keeping
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.listing.positions import position_of
from tests.controller.house import BROKER, House
from tests.doubles import double
from tests.support import WALL_S
from tests.waiting import eventually
from tests.watching.collecting.collecting import judge, task_event
from tests.watching.history.tasks import writer


@pytest.fixture
def house(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 3600.0)
    house = House(task_history=writer(tmp_path))
    house.members.change("b2", state=BranchState.FAILED)
    house.put(show_arguments=True)
    house.service.telemetry.history.start()
    judge(house)
    yield house
    house.stop()


@pytest.fixture
def monitor(house):
    return house.service.telemetry


def test_a_task_whose_receipt_was_missed_is_listed_once(house, monitor):
    house.listeners.deliver(BROKER, task_event("started"))
    assert [each.uuid for each in monitor.known.search(TaskFilter(), 9, timeout_s=5).tasks] == [
        "u1"
    ]


def test_an_outdated_row_takes_no_place_in_an_order(house, monitor):
    house.listeners.deliver(BROKER, task_event("received", name="add"))
    monitor.history.write(whole=True)
    house.listeners.deliver(BROKER, task_event("started", after_s=1))
    order = TaskOrder(by_runtime=False, is_descending=True, now=WALL_S)
    tasks = monitor.known.first(TaskFilter(), order, 9, timeout_s=5)
    assert [each.state for each in tasks] == ["STARTED"]


def test_the_next_page_of_a_workflow_begins_after_its_cursor(house, monitor):
    house.listeners.deliver(BROKER, task_event("received", "a", root="r"))
    house.listeners.deliver(BROKER, task_event("received", "b", 1, root="r"))
    tasks, _ = monitor.known.tied(Ties(roots=("r",)), position_of(WALL_S, "a"), 9, timeout_s=5)
    assert [each.uuid for each in tasks] == ["b"]


def test_a_recent_task_is_found_on_any_broker(house, monitor):
    other = Broker("amqp://guest:guest@other//")
    house.admin.apps.put("bank", {"broker": other})
    judge(house)
    house.listeners.deliver(other, task_event("started"))
    assert monitor.known.seen("u1").state == "STARTED"


def test_the_texts_of_an_answer_share_their_secrets(monitor):
    shown = monitor.values.shown_answer("w1@b1", "('opensesame',)", "{'password': 'opensesame'}")
    assert shown == {"args": "('********',)", "kwargs": "{'password': '********'}"}


def test_the_masked_keys_of_another_app_do_not_apply_to_an_instance(house, monitor):
    house.admin.apps.put("bank", {"masked_keys": "iban"})
    assert monitor.values.shown_answer("w1@b1", [], {"iban": "AT1"})["kwargs"] == {"iban": "AT1"}


def test_only_a_success_or_a_later_event_is_news_for_another_branch(house):
    events = [("started", "quiet", 0), ("started", "later", 5), ("succeeded", "done", 0)]
    house.listeners.deliver(BROKER, *(task_event(*each) for each in events))
    since = dict.fromkeys(("quiet", "later", "done"), WALL_S + 1)
    news = house.service.settling.tasks_with_news_here(since, timeout_s=5)
    assert sorted(news) == ["done", "later"]


def test_each_leader_hears_only_of_the_tasks_of_its_broker():
    peers = double(Peers, here="b1")
    sent = SentTasks(lambda *_: None, peers)
    sent.start()
    for leader in ("b2", "b3"):
        task = SentTask(broker="", uuid=leader, name="add", app="shop", queue="q", url="", at=0)
        sent.note(task, leader)
    eventually(lambda: peers.ask.call_count == 2)
    sent.stop(5.0)
    told = {
        it.args[0]: [task.uuid for task in it.kwargs["sent"]] for it in peers.ask.call_args_list
    }
    assert told == {"b2": ["b2"], "b3": ["b3"]}
