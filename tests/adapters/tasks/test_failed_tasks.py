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
from tests.adapters.rabbitmq import RABBITMQ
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


def send_all():
    with failed_tasks(RABBITMQ, "test") as kept:
        for task in list(kept):
            kept.send(task)
        kept.settle()
    return kept.sent, kept.refused


def test_a_broker_without_copies_is_not_opened():
    with pytest.raises(NotSupported, match="Retries of failed tasks"), failed_tasks(SQS, "test"):
        pass


# --- RabbitMQ -----------------------------------------------------------------------------------


@pytest.fixture
def copies(rabbitmq):
    return rabbitmq.queue(PRESENT_QUEUES.first)


def test_only_the_copies_that_the_broker_has_confirmed_are_no_longer_kept(rabbitmq, copies):
    orders = rabbitmq.queue("orders", length_max=2, rejects_overflow=True)
    for body in (copy("a"), b"a foreign message", copy("b"), copy("c")):
        copies.add(body)
    assert send_all() == ({"a", "b"}, {"c"})
    assert orders.ids() == ["a", "b"]
    assert [each.body for each in copies.messages] == [b"a foreign message", copy("c")]


def test_a_short_queue_is_read_with_one_consumer(rabbitmq, copies):
    send_all()
    assert rabbitmq.names_in("basic_consume") == [copies.name]


def test_a_long_queue_is_read_window_by_window(copies, monkeypatch):
    monkeypatch.setattr(failed_tasks_amqp, "WINDOW", 2)
    for uuid in "abcde":
        copies.add(copy(uuid))
    with failed_tasks(RABBITMQ, "test") as kept:
        assert [each.id for each in kept] == list("abcde")


def test_a_task_whose_exchange_is_gone_is_refused_alone(rabbitmq, copies):
    rabbitmq.queue("orders")
    copies.add(copy("a", exchange="gone"))
    copies.add(copy("b"))
    assert send_all() == ({"b"}, {"a"})


def test_a_task_goes_to_the_queue_where_it_failed_without_its_senders_name(rabbitmq, copies):
    mails = rabbitmq.queue("mails")
    copies.add(copy("a", queue="mails", properties={"user_id": "shop", "app_id": "web"}))
    send_all()
    properties = mails.messages[0].properties
    assert (properties.get("user_id"), properties["app_id"]) == (None, "web")


def test_a_queue_whose_node_is_down_does_not_look_empty(copies):
    copies.is_down = True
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
