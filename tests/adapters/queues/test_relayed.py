"""The queues and the limits of a relayed broker are read through its application."""

import pytest

from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues.relayed import RelayedLimitReader, RelayedProbe
from cyme.brokers.relay import BrokerLate
from cyme.brokers.surveys import WaitingLine
from cyme.errors import Conflict, NotSupported
from cyme.models.limits import TaskLimit
from tests.adapters.relay import RELAYED_REDIS, SQS

T = 60.0
PAY = TaskLimit(task="pay", at_once=1)


@pytest.fixture
def probe(relay):
    relay.answers = {"depths": {"orders": 3}, "hidden": {"orders": 1}, "purge": 3}
    return RelayedProbe(SQS, relay)


def test_a_queue_has_its_waiting_and_its_hidden_messages(probe):
    assert probe.poll(["orders"], timeout_s=T) == {"orders": QueueStatus(depth=3, hidden=1)}


def test_without_queues_the_application_is_not_asked(probe, relay):
    assert (probe.poll([], timeout_s=T), relay.asked) == ({}, [])


def test_a_missing_queue_has_nothing_to_purge(probe, relay):
    relay.answers["depths"] = {"orders": None}
    assert probe.purge("orders", count_max=9, timeout_s=T) == 0


@pytest.mark.parametrize(
    ("answers", "words"),
    [
        ({"depths": BrokerLate("It is late.")}, "Nothing was removed.*too slow"),
        ({"purge": "PurgeQueueInProgress"}, "does not purge.*PurgeQueueInProgress"),
    ],
)
def test_a_purge_that_cannot_be_done_says_why(probe, relay, answers, words):
    relay.answers |= answers
    with pytest.raises(Conflict, match=words):
        probe.purge("orders", count_max=9, timeout_s=T)


@pytest.mark.parametrize(
    ("method", "arguments"),
    [("check", [PAY]), ("usage", [[PAY]]), ("lines", [[PAY]]), ("give_back", [PAY, ["orders"]])],
)
def test_sqs_has_no_limits(relay, method, arguments):
    with pytest.raises(NotSupported, match="Limits need"):
        getattr(RelayedLimitReader(relay), method)(SQS, "shop", *arguments, timeout_s=T)


def test_a_queue_has_lines_only_for_the_limits_that_its_tasks_wait_for(relay):
    relay.answers["limits"] = [{"task": "pay", "waiting": {"orders": 2}}, {"task": "mail"}]
    reader = RelayedLimitReader(relay)
    lines = reader.lines_of_queue(RELAYED_REDIS, "shop", [PAY], "orders", timeout_s=T)
    assert lines == [WaitingLine("", 2, is_paused=False)]
