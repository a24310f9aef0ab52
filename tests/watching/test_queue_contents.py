"""Who may see and disturb the waiting tasks of a queue."""

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.brokers.surveys import LimitReader, WaitingLine
from cyme.errors import BrokerUnavailable, Forbidden
from cyme.models.branches import BranchInfo
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.limits import LimitUsage
from cyme.models.open_tasks import OpenTask
from cyme.models.records import BranchId, Broker
from cyme.models.task_events import TaskEventKind
from cyme.models.tasks import WaitingTask
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from tests.controller.house import BROKER, OPERATOR, VIEWER, House
from tests.doubles import double, spy, stub

REDIS = Broker("redis://127.0.0.1/1")


@pytest.fixture
def house():
    house = House(BranchInfo(id=BranchId("b1"), instances_max=100))
    house.declare("mails")
    house.queue_monitor.depths["mails"] = 1
    yield house
    house.stop()


def contents(house, caller=OPERATOR, **more):
    return house.service.queue_tasks.contents("shop", "mails", count=5, caller=caller, **more)


@pytest.mark.parametrize("is_shown", [True, False])
def test_only_operators_see_arguments_and_no_secret_among_them(house, is_shown):
    house.admin.apps.put("shop", {"broker": REDIS, "show_arguments": is_shown})
    task = WaitingTask(uuid="u1", unmasked=Unmasked("(4711,)", "{'password': 'hunter2'}"))
    house.queue_monitor.waiting = lambda *_, **__: [task]
    [listed] = contents(house, VIEWER).tasks
    [first] = house.viewer.queue_tasks.queued("shop", "mails", count=1)
    for each in (listed, first):
        assert (each.args, each.kwargs) == (None, None)
    [listed] = contents(house).tasks
    [first] = house.operator.queue_tasks.queued("shop", "mails", count=1)
    for each in (listed, first):
        assert each.args == ("(4711,)" if is_shown else None)
        assert "hunter2" not in str(each.kwargs)


def test_rabbitmqs_messages_are_taken_only_when_an_operator_asks(house):
    house.admin.apps.put("shop", {"broker": Broker("amqp://127.0.0.1//")})
    house.browser.must_take = True
    house.browser.tasks = [OpenTask("u1", "send", "mails")]
    counted = contents(house)
    assert (counted.tasks, counted.counts["queued"], counted.needs_peek) == ((), 1, True)
    with pytest.raises(Forbidden):
        contents(house, VIEWER, may_take=True)
    assert house.browser.taken == 0

    peeked = contents(house, may_take=True)
    assert ([each.uuid for each in peeked.tasks], peeked.needs_peek) == (["u1"], False)


def test_limits_without_figures_leave_their_counts_unknown(house):
    def usage(*_, **__):
        raise BrokerUnavailable("It is away.")

    house.service.limits.usage = usage
    found = contents(house)
    assert (found.counts["queued"], found.counts["limited"]) == (1, None)
    assert any("It is away." in each for each in found.notes)


def test_a_queue_without_workers_causes_no_inspection(house):
    assert contents(house).counts["queued"] is not None
    assert house.inspections.asked == []


def test_only_the_workers_that_may_have_tasks_of_the_queue_are_asked(house):
    house.put("own")
    house.put("foreign", app="blog")
    house.supervisor.runs("own", 7)
    house.supervisor.runs("foreign", 8)
    contents(house)
    assert house.inspections.asked == [("own@b1",)]


def test_a_task_at_a_worker_is_placed_by_the_queues_of_its_own_broker(house):
    house.queue_monitor.depths["mails"] = 0
    house.admin.apps.put("blog", {"broker": REDIS})
    house.admin.queues.put("blog", "posts")
    house.put("w0", app="blog", queues=("posts",))
    house.put("w1")
    for app, name, queue in (("blog", "w0", "posts"), ("shop", "w1", "mails")):
        house.supervisor.runs(name, 7)
        held = HeldTask(uuid=app, name="send", holding=Holding.ACTIVE, queue=queue)
        house.inspections.answers[f"{name}@b1"] = WorkerAnswer(tasks=(held,))
    house.declare("other")
    house.put("w1", queues=("other",))
    house.admin.queues.put("blog", "news")
    house.put("w0", app="blog", queues=("news",))
    for app, queue in (("blog", "posts"), ("shop", "mails")):
        assert [
            each.uuid for each in house.operator.queue_tasks.contents(app, queue, count=5).tasks
        ] == [app]


def test_the_history_is_not_searched_for_tasks_that_wait_at_the_broker(house):
    house.queue_monitor.waiting = lambda *_, **__: [WaitingTask(uuid="u1")]
    find = spy(house.service.telemetry.known, "find")
    assert [each.uuid for each in contents(house).tasks] == ["u1"]
    find.assert_not_called()


@pytest.mark.parametrize(
    ("kind", "sent_at"), [(TaskEventKind.SENT, 40.0), (TaskEventKind.FAILED, None)]
)
def test_a_queued_task_has_the_age_of_its_sent_event_or_a_note(house, kind, sent_at):
    house.queue_monitor.waiting = lambda *_, **__: [WaitingTask(uuid="u1")]
    house.service.telemetry.known.seen = {"u1": SeenTask("u1", kind, sent_at=40.0)}.get
    found = contents(house)
    assert [each.sent_at for each in found.tasks] == [sent_at]
    assert any("task_send_sent_event" in each for each in found.notes) is (sent_at is None)


def test_a_broker_that_shows_no_messages_gives_only_their_number(house, monkeypatch):
    kind = BROKER.kind
    monkeypatch.setattr(Broker, "kind", property(lambda _: replace(kind, shows_messages=False)))
    found = contents(house)
    assert (found.tasks, found.counts["queued"]) == ((), 1)
    assert found.notes == (f"{kind.name} does not show a queue's messages.",)


def test_only_the_filled_and_readable_lines_of_the_queue_are_read_and_each_once(request):
    lines = [WaitingLine("full", 1, False), WaitingLine("", 1, False), WaitingLine("no", 0, False)]
    reader = double(LimitReader, **{"lines_of_queue.return_value": lines})
    house = House(limit_reader=reader)
    request.addfinalizer(house.stop)
    house.declare("mails")
    house.queue_monitor.depths["mails"] = 1
    waiting = stub(house.queue_monitor, "waiting", return_value=[])
    usages = [
        LimitUsage(task="send", waiting={"mails": 2}),
        LimitUsage(task="pay", waiting={"x": 1}),
    ]
    stub(house.service.limits, "usage", return_value=usages)
    stub(house.service.limits, "stored", side_effect=lambda _app, task: task)
    contents(house)
    assert reader.lines_of_queue.call_args.args[2] == ["send"]
    assert [each.args[1] for each in waiting.mock_calls] == ["mails", "full"]


def test_without_limits_the_broker_is_asked_for_no_lines(house):
    found = contents(house)
    assert found.counts["limited"] == 0
    assert all("no time into a message" in each for each in found.notes)
