"""A pass reads the tasks of queues, loses none, and keeps their order."""

import json

import pytest

from cyme.brokers.queues import amqp_pass
from cyme.brokers.queues.amqp_pass import DELAY_LEVELS, DELAY_QUEUES
from cyme.brokers.queues.browser import KombuBrowser
from cyme.brokers.queues.copies import KEYS_HEADER
from cyme.brokers.queues.messages import PAGE, task_in
from cyme.errors import BrokerUnavailable, NotSupported
from tests.adapters.rabbitmq import QUORUM, RABBITMQ, Refusal, Stored
from tests.adapters.redis import REDIS, envelope
from tests.adapters.relay import SQS

T = 600.0
BROWSER = KombuBrowser("b1")


def browse(broker=RABBITMQ, *, may_take=True, timeout_s=T):
    """Return the ids in the queue "orders", and the pass that has read them."""
    with BROWSER.browse(broker, ["orders"], may_take=may_take, timeout_s=timeout_s) as tasks:
        return [each.uuid for each in tasks], tasks


def peek(count, *queues):
    peeked = BROWSER.peek(RABBITMQ, queues or ["orders"], count, timeout_s=T)
    return {it: [each.uuid for each in tasks] for it, tasks in peeked.tasks.items()}


def deliveries_in(queue):
    return [each.deliveries for each in queue.messages]


def test_a_relayed_broker_cannot_be_browsed():
    with pytest.raises(NotSupported, match="Searches in queues"):
        browse(SQS)


def test_a_classic_queue_gets_its_messages_back_in_their_order(rabbitmq):
    queue = rabbitmq.queue("orders").add_tasks("a", "b", "c")
    ids, tasks = browse()
    assert (ids, tasks.unread, queue.ids()) == (["a", "b", "c"], {}, ["a", "b", "c"])


def test_a_pass_that_may_not_take_counts_the_messages(rabbitmq):
    queue = rabbitmq.queue("orders").add_tasks("a", "b")
    ids, tasks = browse(may_take=False)
    assert (ids, tasks.unread, deliveries_in(queue)) == ([], {"orders": 2}, [0, 0])


@pytest.mark.parametrize(
    ("arguments", "details", "harm"),
    [
        ({"x-queue-type": "stream"}, {}, "A stream does not show"),
        ({"x-queue-type": "mqtt"}, {}, "does not report the queue's type"),
        ({}, {"auto_delete": True}, "would delete an auto-delete queue"),
        ({"x-message-ttl": 1_000}, {"workers": 1}, "so short an x-message-ttl"),
        ({**QUORUM, "x-delivery-limit": 0}, {}, "With x-delivery-limit=0"),
    ],
)
def test_a_queue_that_a_read_would_harm_is_not_touched(rabbitmq, arguments, details, harm):
    queue = rabbitmq.queue("orders", arguments, **details).add_tasks("a")
    ids, tasks = browse()
    assert harm in tasks.unreadable["orders"]
    assert (ids, tasks.unread, deliveries_in(queue)) == ([], {"orders": 1}, [0])


def test_a_queue_whose_node_is_down_is_not_taken_for_empty(rabbitmq):
    rabbitmq.queue("orders", is_down=True)
    with pytest.raises(BrokerUnavailable, match="down or inaccessible"):
        browse()


def test_a_queue_that_withholds_its_messages_is_tried_once(rabbitmq):
    rabbitmq.queue("orders", withholds=True).add_tasks("a")
    ids, tasks = browse(timeout_s=5)
    assert (ids, tasks.unread) == ([], {"orders": 1})
    assert rabbitmq.names_in("basic_consume") == ["orders"]


def test_only_the_delayed_tasks_of_the_wanted_queues_are_yielded(rabbitmq):
    delayed = rabbitmq.queue(DELAY_QUEUES[0])
    for name in ("orders", "mails"):
        delayed.add_tasks(f"of {name}", key="0." * DELAY_LEVELS + name)
    assert browse()[0] == ["of orders"]


def test_delayed_tasks_in_a_quorum_queue_are_not_touched(rabbitmq):
    delayed = rabbitmq.queue(DELAY_QUEUES[0], QUORUM).add_tasks("a")
    assert "begin its delay anew" in browse()[1].unreadable[delayed.name]
    assert rabbitmq.names_in("basic_consume") == []


# --- quorum queues ------------------------------------------------------------------------------


def test_the_messages_of_a_quorum_queue_are_replaced_by_copies_in_their_order(rabbitmq):
    queue = rabbitmq.queue("orders", QUORUM).add_tasks("a", "b", "c")
    assert browse()[0] == ["a", "b", "c"]
    assert (queue.ids(), deliveries_in(queue)) == (["a", "b", "c"], [0, 0, 0])


def test_an_original_stays_if_the_queue_refuses_its_copy(rabbitmq):
    queue = rabbitmq.queue("orders", QUORUM, length_max=2, rejects_overflow=True)
    queue.add_tasks("a", "b", "c")
    browse()
    assert sorted(queue.ids()) == ["a", "b", "c"]


def test_a_copy_keeps_the_keys_of_its_original_that_lead_to_no_other_queue(rabbitmq):
    queue = rabbitmq.queue("orders", QUORUM)
    other = rabbitmq.queue("mails")
    queue.add(key="shop.pay", application_headers={"CC": ["", "orders", "mails"]})
    browse()
    assert (queue.messages[0].headers, other.messages) == ({KEYS_HEADER: ["shop.pay"]}, [])
    assert rabbitmq.published[-1].headers["BCC"] == ["shop.pay"]


def test_a_copy_does_not_reach_the_other_queues_of_its_exchange(rabbitmq):
    rabbitmq.exchanges["shop"] = "fanout"
    queues = [rabbitmq.queue(name, QUORUM) for name in ("orders", "audit")]
    rabbitmq.bindings = {(each.name, "shop", "") for each in queues}
    rabbitmq.route(Stored(b"", {}, "shop"))
    browse()
    assert [deliveries_in(each) for each in queues] == [[0], [0]]


def test_a_user_who_may_not_publish_takes_nothing_from_a_quorum_queue(rabbitmq):
    def refuse(_exchange):
        raise Refusal(403, "ACCESS_REFUSED - access to exchange 'amq.default' refused")

    queue = rabbitmq.queue("orders", QUORUM).add_tasks("a")
    rabbitmq.before["basic_publish"] = refuse
    assert "may not put copies" in browse()[1].unreadable["orders"]
    assert deliveries_in(queue) == [0]


def test_a_pass_takes_no_more_than_it_can_keep_for_copies(rabbitmq, monkeypatch):
    monkeypatch.setattr(amqp_pass, "COPIED_BYTES_MAX", 7_000)
    rabbitmq.queue("orders", QUORUM).add_tasks("a", "b", "c")
    rabbitmq.queue("classic").add_tasks("d", "e", "f")
    with BROWSER.browse(RABBITMQ, ["orders", "classic"], may_take=True, timeout_s=T) as tasks:
        assert len(list(tasks)) == 5
    assert tasks.unread == {"orders": 1}


def test_a_classic_queue_is_read_in_whole_windows(rabbitmq):
    rabbitmq.queue("orders").add_tasks("a", "b", "c")
    browse()
    assert rabbitmq.names_in("basic_consume") == ["orders"]


# --- the first messages -------------------------------------------------------------------------


def test_a_peek_delivers_only_the_first_messages_of_a_classic_queue(rabbitmq):
    queue = rabbitmq.queue("orders").add_tasks("a", "b", "c")
    assert (peek(2), deliveries_in(queue)) == ({"orders": ["a", "b"]}, [1, 1, 0])


def test_a_peek_keeps_the_order_of_a_quorum_queue(rabbitmq):
    queue = rabbitmq.queue("orders", QUORUM).add_tasks("a", "b", "c")
    assert (peek(1), queue.ids()) == ({"orders": ["a"]}, ["a", "b", "c"])


def test_a_long_quorum_queue_is_not_peeked_at(rabbitmq, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 2)
    rabbitmq.queue("orders", QUORUM).add_tasks("a", "b", "c")
    peeked = BROWSER.peek(RABBITMQ, ["orders"], 1, timeout_s=T)
    assert (peeked.tasks, "more than 2" in peeked.unreadable["orders"]) == ({}, True)


def test_a_queue_that_withholds_its_messages_does_not_look_empty(rabbitmq):
    rabbitmq.queue("orders", withholds=True).add_tasks("a")
    assert peek(1, "orders", "missing") == {"missing": []}


# --- Redis --------------------------------------------------------------------------------------


def test_the_tasks_of_a_list_are_read_page_by_page_and_the_oldest_comes_first(redis):
    ids = [f"u{number}" for number in range(PAGE + 1)]
    redis.keys["orders"] = [envelope(each) for each in reversed(ids)]
    assert (browse(REDIS)[0], len(redis.arguments_of("LRANGE"))) == (ids, 2)


def test_the_tasks_that_a_pass_has_no_time_for_are_counted(redis):
    redis.keys["orders"] = [envelope("a"), envelope("b")]
    ids, tasks = browse(REDIS, timeout_s=0)
    assert (ids, tasks.unread) == ([], {"orders": 2})


# --- foreign messages ---------------------------------------------------------------------------


@pytest.mark.parametrize("body", [b"hello", json.dumps({"id": 7}).encode()])
def test_a_message_without_an_id_is_no_task(body):
    assert task_in({}, {}, body, "orders") is None


def test_only_a_text_names_a_group():
    body = json.dumps([[], {}, {"chain": [{"options": {"group_id": it}} for it in ("g1", 7)]}])
    assert task_in({"task": "mail", "id": "u1"}, {}, body.encode(), "orders").groups == ("g1",)
