"""Who may see and disturb the waiting tasks of a queue."""

import pytest

from cyme.errors import BrokerUnavailable, Forbidden
from cyme.models.branches import BranchInfo
from cyme.models.open_tasks import OpenTask
from cyme.models.records import BranchId, Broker
from cyme.models.tasks import WaitingTask
from cyme.text.arguments import Unmasked
from tests.controller.house import OPERATOR, VIEWER, House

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
    [for_viewer] = contents(house, VIEWER).tasks
    assert (for_viewer.args, for_viewer.kwargs) == (None, None)
    [listed] = contents(house).tasks
    [first] = house.operator.vitals.waiting_tasks("shop", "mails", count=1)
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
