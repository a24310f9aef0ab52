"""An attached worker consumes from no queue that its app has paused."""

from types import SimpleNamespace

import pytest
from kombu import Queue

from cyme.inside.worker import paused_queues
from tests.doubles import recorder, spy


@pytest.fixture
def pause(worker, monkeypatch):
    """Return what pauses just some queues, and then names those that the worker consumes from."""

    def pause(*names):
        worker.cyme_rules.paused = frozenset(names)
        worker.consumer.cyme_paused.follow()
        return [each.name for each in worker.consumer.task_consumer.queues]

    for name in ("Rounds", "new_alarm"):
        monkeypatch.setattr(paused_queues, name, recorder(getattr(paused_queues, name)))
    worker.cyme_rules = SimpleNamespace(paused=frozenset(), on_pauses=[])
    worker.app.conf.task_queues = [Queue("high"), Queue("own", auto_delete=True), Queue("low")]
    worker.app.conf.task_default_queue = "high"
    worker.start(paused_queues.install)
    return pause


def test_only_the_resumed_queue_comes_back(pause):
    assert pause("high", "low") == ["own"]
    assert pause("low") == ["own", "high"]


def test_a_round_without_a_change_asks_the_broker_nothing(pause, worker):
    consume = spy(worker.consumer.task_consumer, "consume")
    pause()
    consume.assert_not_called()


def test_the_order_is_restored_without_leaving_a_queue_that_would_be_deleted(pause, worker):
    worker.channel.queue_order_strategy = "priority"
    pause("high")
    assert pause() == ["own", "high", "low"]
