"""The check of budgets sleeps until a check is due, or a task fails."""

from unittest.mock import Mock

import pytest

from cyme.brokers.interfaces import QueueProbe
from cyme.models.task_events import FAILED, TaskEvent
from cyme.watching.queues import broker_budgets
from cyme.watching.queues.broker_budgets import BrokerBudgets
from cyme.watching.queues.monitor import QueuePollers
from cyme.watching.queues.queue_poller import BrokerQueuePoller
from tests.support import FakeClock
from tests.waiting import eventually


@pytest.fixture
def probe():
    return Mock(spec=QueueProbe, **{"make_room.return_value": 3600.0})


@pytest.fixture
def budgets(probe, monkeypatch):
    monkeypatch.setattr(broker_budgets, "IDLE_TICK_S", 3600.0)
    pollers = QueuePollers()
    pollers.by_access["broker"] = Mock(spec=BrokerQueuePoller, probe=probe)
    budgets = BrokerBudgets(pollers, FakeClock())
    yield budgets
    budgets.stop(1.0)


def test_a_failure_causes_a_check_although_none_is_due(budgets, probe):
    budgets.check_due()
    eventually(lambda: probe.make_room.call_count == 1)
    assert budgets._pause_s() > 3000
    budgets.start()
    budgets.note(None, [Mock(spec=TaskEvent, kind=FAILED)])
    eventually(lambda: probe.make_room.call_count > 1)
    assert probe.note_failure.called


def test_the_next_tick_is_soon_while_tasks_fail(budgets):
    budgets.note(None, [Mock(spec=TaskEvent, kind=FAILED)])
    assert budgets._pause_s() <= 2 * broker_budgets.TICK_S
