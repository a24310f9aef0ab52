"""A kept message is sent again as it was, and stays kept unless the broker has accepted it."""

import json
from itertools import chain

import pytest

from cyme.brokers.tasks import failed_tasks_amqp, failed_tasks_redis
from cyme.brokers.tasks.failed_tasks import failed_tasks
from cyme.brokers.tasks.failed_tasks_files import FailedTaskFiles
from cyme.errors import BrokerUnavailable, DeadlineExceeded, NotSupported
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.failed_tasks import MESSAGES, MOMENTS, PRESENT_QUEUES, QUEUES
from cyme.worker_protocol.local_channel import FAILED
from tests.adapters.rabbitmq import RABBITMQ, REJECTS
from tests.adapters.redis import REDIS, Scores
from tests.adapters.relay import SQS


def copy(uuid, **changes):
    about = {
        "id": uuid,
        "at": 1.0,
        "exchange": "",
        "routing_key": "orders",
        "content_type": "application/json",
        "content_encoding": "utf-8",
        "headers": {"id": uuid},
        "properties": {},
    }
    return json.dumps(about | changes).encode() + b"\n[[], {}, {}]"


def send_all(broker=RABBITMQ):
    with failed_tasks(broker, "test") as kept:
        for task in list(kept):
            kept.send(task)
        kept.settle()
    return kept.sent, kept.refused


def test_a_broker_without_copies_is_not_opened():
    with (
        pytest.raises(NotSupported, match=r"Retries of failed tasks.*broker is Amazon SQS"),
        failed_tasks(SQS, "test"),
    ):
        pass


# --- RabbitMQ -----------------------------------------------------------------------------------


def keep(client, *bodies):
    client.declare(PRESENT_QUEUES.first)
    for body in bodies:
        client.add(PRESENT_QUEUES.first, body)


def test_a_queue_that_was_not_made_is_empty(any_rabbitmq):
    assert send_all(any_rabbitmq.broker) == (set(), set())


def test_only_the_copies_that_the_broker_has_confirmed_are_no_longer_kept(any_rabbitmq):
    foreign = [b"a foreign message", b"", b"{}\nx", b"null\n"]
    any_rabbitmq.declare("orders", {"x-max-length": 2, **REJECTS})
    keep(any_rabbitmq, copy("a"), *foreign, copy("b"), copy("c"))
    assert send_all(any_rabbitmq.broker) == ({"a", "b"}, {"c"})
    assert any_rabbitmq.take_ids("orders") == ["a", "b"]
    left = any_rabbitmq.take(PRESENT_QUEUES.first)
    assert [each.body or b"" for each in left] == [*foreign, copy("c")]


def test_a_short_queue_is_read_with_one_consumer(rabbitmq):
    copies = rabbitmq.queue(PRESENT_QUEUES.first)
    send_all()
    assert rabbitmq.names_in("basic_consume") == [copies.name]


def test_a_long_queue_is_read_window_by_window(any_rabbitmq, monkeypatch):
    monkeypatch.setattr(failed_tasks_amqp, "WINDOW", 2)
    keep(any_rabbitmq, *map(copy, "abcde"))
    with failed_tasks(any_rabbitmq.broker, "test") as kept:
        assert [each.id for each in kept] == list("abcde")


@pytest.mark.parametrize("gone", ["exchange", "queue"])
def test_a_task_whose_exchange_or_queue_is_gone_is_refused_alone_and_stays(any_rabbitmq, gone):
    lost = copy("a", **{gone: "gone"})
    any_rabbitmq.declare("orders")
    keep(any_rabbitmq, lost, copy("b"))
    assert send_all(any_rabbitmq.broker) == ({"b"}, {"a"})
    assert [each.body for each in any_rabbitmq.take(PRESENT_QUEUES.first)] == [lost]


def test_a_task_goes_to_the_queue_where_it_failed_without_its_senders_name(any_rabbitmq):
    any_rabbitmq.declare("mails")
    keep(any_rabbitmq, copy("a", queue="mails", properties={"user_id": "shop", "app_id": "web"}))
    send_all(any_rabbitmq.broker)
    [message] = any_rabbitmq.take("mails")
    assert (message.properties.get("user_id"), message.properties["app_id"]) == (None, "web")


def test_a_queue_whose_node_is_down_does_not_look_empty(rabbitmq):
    rabbitmq.queue(PRESENT_QUEUES.first, is_down=True)
    with pytest.raises(BrokerUnavailable, match="down or inaccessible"):
        send_all()


def test_a_user_who_may_read_none_of_the_queues_is_told(rabbitmq):
    rabbitmq.forbidden = set(QUEUES[1:])
    assert send_all() == (set(), set())
    rabbitmq.forbidden = set(QUEUES)
    with pytest.raises(BrokerUnavailable, match="ACCESS_REFUSED"):
        send_all()


# --- Redis --------------------------------------------------------------------------------------


def test_a_copy_that_has_given_way_during_the_pass_has_vanished(redis):
    redis.keys |= {MESSAGES: {"": "9", "a": "{}", "b": "{}"}, MOMENTS: Scores(b="2", a="1")}
    scanned = ["0", [*chain(*redis.keys[MOMENTS].items())]]
    redis.scripts[failed_tasks_redis.SCAN_SCRIPT] = lambda *_: scanned
    redis.scripts[failed_tasks_redis.READ_SCRIPT] = lambda *_: None
    with failed_tasks(REDIS, "test") as kept:
        oldest, _ = kept
        assert kept.details(oldest) == KeptDetails()
        kept.send(oldest)
    assert (kept.vanished, kept.sent) == ({"a"}, set())


# --- files --------------------------------------------------------------------------------------


def test_a_branch_that_does_not_list_its_files_fails_the_pass(relay):
    relay.failures["names", "there"] = DeadlineExceeded("It is late.")
    with pytest.raises(BrokerUnavailable, match="Branch 'there' does not list"):
        list(FailedTaskFiles(SQS, relay))


def test_a_torn_file_has_no_details(relay):
    relay.files["here", FAILED]["1000.7-a"] = copy("a")[:20]
    kept = FailedTaskFiles(SQS, relay)
    assert [kept.details(each) for each in kept] == [KeptDetails()]


def test_a_task_whose_sending_gets_no_answer_is_in_doubt_and_stays_kept(relay):
    relay.files["here", FAILED]["1000.7-a"] = copy("a")
    relay.answers = {"depths": {}, "publish": BrokerUnavailable("It is late.")}
    kept = FailedTaskFiles(SQS, relay)
    with pytest.raises(BrokerUnavailable):
        kept.send(*kept)
    assert (kept.unsure, kept.sent, len(relay.files["here", FAILED])) == ({"a"}, set(), 1)
