"""Which messages count as waiting for a task whose parameters have changed."""

import pytest

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.open_tasks import OpenTask
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.releases.waiting_messages import WaitingMessages
from cyme.watching.tasks.use_cases import TaskReports
from tests.controller.house import BROKER
from tests.doubles import double, spy
from tests.watching.releases.test_group_steps import WORKER
from tests.watching.shop import NOW

SEEN = TaskSnapshot(uuid="a", name="mail", at=NOW, state="RECEIVED", worker="w@h", queue="orders")


@pytest.fixture
def reports():
    return double(TaskReports, **{"recent.return_value": []})


@pytest.fixture
def messages(shop, reports):
    parts = shop.browser, shop.inspections, {"cancelled"}, shop.surveys
    return WaitingMessages(shop.context, reports, *parts)


@pytest.fixture
def app(shop):
    return shop.records.app("shop")


def test_without_changed_tasks_no_queue_is_read(shop, app, messages):
    browse = spy(shop.browser, "browse")
    assert messages.calls(app, ()) == []
    browse.assert_not_called()


def test_cancelled_messages_and_those_of_other_tasks_do_not_count(shop, app, messages):
    shop.browser.tasks = [
        OpenTask("a", "mail", "orders"),
        OpenTask("cancelled", "mail", "orders"),
        OpenTask("b", "pay", "orders"),
    ]
    assert [each.task for each in messages.calls(app, {"mail"})] == ["mail"]
    assert len(messages.of_group(app, BROKER, {"mail"}, ["orders"], []).calls) == 1


def test_a_message_that_its_worker_has_begun_no_longer_waits(shop, app, messages, reports):
    reports.recent.return_value = [replace(SEEN, worker="w1@b1")]
    begun = HeldTask(uuid="a", name="mail", holding=Holding.ACTIVE)
    shop.inspections.answers["w1@b1"] = WorkerAnswer(tasks=(begun,))
    assert messages.calls(app, {"mail"}) == []


@pytest.mark.parametrize(("held", "count"), [({}, 1), ({"w@h": []}, 0)])
def test_the_events_of_a_worker_count_only_while_it_is_silent(
    shop, app, messages, reports, held, count
):
    reports.recent.return_value = [SEEN]
    shop.surveys.held_calls = lambda *_, **__: held
    workers = [replace(WORKER, is_identified=True)]
    assert len(messages.of_group(app, BROKER, {"mail"}, ["orders"], workers).calls) == count


def test_a_worker_without_the_addition_is_not_asked_for_its_messages(shop, app, messages):
    asking = spy(shop.surveys, "held_calls")
    messages.of_group(app, BROKER, {"mail"}, ["orders"], [replace(WORKER, asked_at=NOW)])
    asking.assert_not_called()
