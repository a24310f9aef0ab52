"""Which queues of failed tasks a branch asks for. RabbitMQ logs each that is missing."""

from types import SimpleNamespace

import pytest
from amqp.exceptions import NotFound

from cyme.brokers.queues import copy_queues
from cyme.brokers.queues.copy_queues import CopyQueues
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES, QUEUES


class Channel:
    def __init__(self):
        self.lengths, self.asked = {}, set()

    def queue_declare(self, queue, *, passive):
        self.asked.add(queue)
        if passive and queue not in self.lengths:
            raise NotFound(f"no queue {queue}")
        return SimpleNamespace(message_count=self.lengths[queue])


@pytest.fixture
def channel(monkeypatch):
    monkeypatch.setattr(copy_queues, "AFTER_FAILURE_PERIOD_S", 0.0)
    return Channel()


def asked(queues, channel):
    channel.asked = set()
    queues.renew(channel)
    return channel.asked


def test_missing_queues_are_asked_for_only_at_first_and_after_a_failure(channel):
    queues = CopyQueues()
    assert [asked(queues, channel) for _ in range(2)] == [set(QUEUES), set()]
    queues.note_failure()
    assert [asked(queues, channel) for _ in range(3)] == [set(QUEUES), set(QUEUES), set()]


def test_a_queue_that_comes_after_the_event_of_its_failure_stays_in_use(channel):
    queues = CopyQueues()
    queues.note_failure()
    queues.renew(channel)
    channel.lengths = dict.fromkeys(PRESENT_QUEUES, 1)
    assert queues.renew(channel) == queues.renew(channel) == channel.lengths
    queues.note_failure()
    assert asked(queues, channel) == set(PRESENT_QUEUES)
