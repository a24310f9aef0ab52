"""Tasks that wait in the line of a limit are not lost."""

from types import SimpleNamespace

import pytest
from amqp import Channel
from kombu import Queue

from cyme.brokers.queues import limits
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker
from cyme.worker_protocol.limits.amqp_lines import GIVEN_BACK_MAX, AmqpLines
from cyme.worker_protocol.limits.definitions import Line
from cyme.worker_protocol.limits.session import Session
from tests.doubles import double


def test_a_peek_begins_only_when_no_worker_can_delete_its_lines(monkeypatch):
    line = Line("cyme.limit.shop.pay", "orders", "")
    session = double(Session)
    session.lines.return_value = {line: 3}
    session.keep.side_effect = [False, True]  # a worker is deleting a line at first
    monkeypatch.setattr(limits, "_session", lambda _connection: session)
    reader = limits.KombuLimitReader("b1")
    wanted = [TaskLimit(task="pay", at_once=1)]
    with reader.lines(Broker("amqp://127.0.0.1:1//"), "shop", wanted, timeout_s=60) as lines:
        assert lines == {line.name: "orders"}
        assert [each.args for each in session.keep.call_args_list] == [(line,), (line,)]


@pytest.mark.parametrize(
    ("bound", "room"),
    [
        ({}, GIVEN_BACK_MAX),
        ({"max_length": 10}, 3),
        ({"queue_arguments": {"x-max-length": 10}}, 3),
        ({"max_length": 7}, 0),
    ],
)
def test_a_queue_gets_back_only_the_tasks_that_it_has_room_for(bound, room):
    channel = double(Channel)
    channel.queue_declare.return_value = SimpleNamespace(message_count=7)
    session = SimpleNamespace(_messages=channel)
    assert AmqpLines._room_in(session, Queue("orders", **bound)) == room
