"""A pass reads the tasks of queues, loses none, and keeps their order."""

import json

import pytest
from celery import Celery
from kombu import Exchange

from cyme.brokers.queues import amqp_pass, browser, redis_pass
from cyme.brokers.queues.amqp_pass import DELAY_LEVELS, DELAY_QUEUES
from cyme.brokers.queues.browser import KombuBrowser
from cyme.brokers.queues.copies import KEYS_HEADER
from cyme.brokers.queues.messages import PAGE, json_or_none, task_in
from cyme.brokers.surveys import Needed
from cyme.brokers.tasks.kept_details import kept_details
from cyme.errors import BrokerUnavailable, NotSupported
from tests.adapters.rabbitmq import QUORUM, RABBITMQ, Refusal
from tests.adapters.redis import REDIS, envelope
from tests.adapters.relay import SQS
from tests.waiting import eventually

T = 600.0
BROWSER = KombuBrowser("b1")


def browse(broker=RABBITMQ, *, may_take=True, timeout_s=T, **more):
    """Return the ids in the queue "orders", and the pass that has read them."""
    queues = ["orders", "missing"]
    with BROWSER.browse(broker, queues, may_take=may_take, timeout_s=timeout_s, **more) as tasks:
        return [each.uuid for each in tasks], tasks


def peek(broker, count):
    return BROWSER.peek(broker, ["orders", "missing"], count, timeout_s=T)


def take_marks(client, queue="orders"):
    """Empty a queue, and return for each of its tasks whether it is marked as redelivered."""
    return [(each.headers["id"], each.delivery_info["redelivered"]) for each in client.take(queue)]


def set_page(monkeypatch, size):
    for module in (browser, amqp_pass, redis_pass):
        monkeypatch.setattr(module, "PAGE", size)


def test_a_relayed_broker_cannot_be_browsed():
    with pytest.raises(NotSupported, match="Searches in queues"):
        browse(SQS)


def test_all_tasks_are_read_in_their_order_and_stay(any_broker, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 3)
    set_page(monkeypatch, 2)
    ids = list("abcdefg")
    for uuid, protocol in zip(ids, [2] * 6 + [1], strict=True):
        app = Celery(set_as_current=False, task_protocol=protocol)
        app.send_task("mail", task_id=uuid, group_id="g", queue="orders", connection=any_broker)
    with BROWSER.browse(any_broker.broker, ["orders"], may_take=True, timeout_s=T) as tasks:
        read = list(tasks)
    assert ([each.uuid for each in read], tasks.unread) == (ids, {})
    assert {(each.name, each.queue) for each in read} == {("mail", "orders")}
    assert [each.groups for each in read[:6]] == [("g",)] * 6
    assert [each.properties["correlation_id"] for each in any_broker.take("orders")] == ids


def test_the_tasks_that_a_pass_has_no_time_for_are_counted(any_broker):
    any_broker.declare("orders")
    any_broker.add_tasks("orders", "a", "b")
    ids, tasks = browse(any_broker.broker, timeout_s=0)
    assert (ids, tasks.unread) == ([], {"orders": 2})


def test_a_pass_that_may_not_take_counts_the_messages(any_rabbitmq):
    any_rabbitmq.declare("orders")
    any_rabbitmq.add_tasks("orders", "a", "b")
    ids, tasks = browse(any_rabbitmq.broker, may_take=False)
    assert (ids, tasks.unread) == ([], {"orders": 2})
    assert take_marks(any_rabbitmq) == [("a", False), ("b", False)]


@pytest.mark.parametrize(
    ("arguments", "flags", "harm"),
    [
        ({}, {"auto_delete": True}, "would delete an auto-delete queue"),
        ({**QUORUM, "x-delivery-limit": 0, "x-max-length": 9}, {}, "With x-delivery-limit=0"),
    ],
)
def test_a_queue_that_a_read_would_harm_is_not_touched(any_rabbitmq, arguments, flags, harm):
    any_rabbitmq.declare("orders", arguments, **flags)
    any_rabbitmq.add_tasks("orders", "a")
    for may_take in (True, False):
        ids, tasks = browse(any_rabbitmq.broker, may_take=may_take)
        assert (ids, tasks.unread) == ([], {"orders": 1})
        assert harm in tasks.unreadable["orders"]
    assert take_marks(any_rabbitmq) == [("a", False)]


def test_a_stream_is_not_read(any_rabbitmq):
    any_rabbitmq.declare("orders", {"x-queue-type": "stream"})
    any_rabbitmq.add_tasks("orders", "a")
    ids, tasks = browse(any_rabbitmq.broker)
    assert (ids, tasks.unread) == ([], {"orders": 1})
    assert "A stream does not show" in tasks.unreadable["orders"]


@pytest.mark.parametrize(
    ("arguments", "harm"),
    [
        ({"x-queue-type": "mqtt"}, "does not report the queue's type"),
        ({"x-message-ttl": 1_000}, "so short an x-message-ttl"),
    ],
)
def test_a_queue_of_unknown_type_or_with_short_lives_is_not_touched(rabbitmq, arguments, harm):
    queue = rabbitmq.queue("orders", arguments, workers=1).add_tasks("a")
    ids, tasks = browse()
    assert harm in tasks.unreadable["orders"]
    assert (ids, tasks.unread, queue.messages[0].deliveries) == ([], {"orders": 1}, 0)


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


def test_the_messages_of_a_quorum_queue_are_replaced_by_copies_in_their_order(any_rabbitmq):
    any_rabbitmq.declare("orders", QUORUM)
    any_rabbitmq.add_tasks("orders", "a", "b", "c")
    assert browse(any_rabbitmq.broker)[0] == ["a", "b", "c"]
    assert take_marks(any_rabbitmq) == [("a", False), ("b", False), ("c", False)]


def test_an_empty_binary_message_in_a_quorum_queue_is_copied_too(any_rabbitmq):
    any_rabbitmq.declare("orders", QUORUM)
    any_rabbitmq.add_tasks("orders", "a")
    any_rabbitmq.add("orders", b"")
    eventually(lambda: any_rabbitmq.length("orders") == 2)
    assert browse(any_rabbitmq.broker)[0] == ["a"]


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


def test_a_copy_reaches_no_other_queue_by_its_exchange_or_its_key(any_rabbitmq):
    for name in ("orders", "audit"):
        any_rabbitmq.declare(name, QUORUM, exchange=Exchange("shop", "fanout"))
    any_rabbitmq.add("audit", exchange="shop", headers={"id": "a", "task": "mail"})
    eventually(lambda: any_rabbitmq.length("orders"))
    assert browse(any_rabbitmq.broker)[0] == ["a"]
    assert take_marks(any_rabbitmq) == take_marks(any_rabbitmq, "audit") == [("a", False)]


def test_a_user_who_may_not_publish_takes_nothing_from_a_quorum_queue(rabbitmq):
    def refuse(_exchange):
        raise Refusal(403, "ACCESS_REFUSED - access to exchange 'amq.default' refused")

    queue = rabbitmq.queue("orders", QUORUM).add_tasks("a")
    rabbitmq.before["basic_publish"] = refuse
    assert "may not put copies" in browse()[1].unreadable["orders"]
    assert queue.messages[0].deliveries == 0


def test_a_pass_takes_no_more_than_it_can_keep_for_copies(any_rabbitmq, monkeypatch):
    monkeypatch.setattr(amqp_pass, "COPIED_BYTES_MAX", 7_000)
    queues = {"orders": QUORUM, "classic": {}}
    for name, arguments in queues.items():
        any_rabbitmq.declare(name, arguments)
        any_rabbitmq.add_tasks(name, "a", "b", "c")
    with BROWSER.browse(any_rabbitmq.broker, list(queues), may_take=True, timeout_s=T) as tasks:
        assert len(list(tasks)) == 5
    assert tasks.unread == {"orders": 1}


def test_a_classic_queue_is_read_in_whole_windows(rabbitmq):
    rabbitmq.queue("orders").add_tasks("a", "b", "c")
    browse()
    assert rabbitmq.names_in("basic_consume") == ["orders"]


# --- the first messages -------------------------------------------------------------------------


@pytest.mark.parametrize(("arguments", "is_marked"), [({}, True), (QUORUM, False)])
def test_a_peek_shows_the_first_tasks_and_keeps_the_order(any_rabbitmq, arguments, is_marked):
    any_rabbitmq.declare("orders", arguments)
    for uuid in "abc":
        any_rabbitmq.add("orders", headers={"id": uuid, "task": "mail", "argsrepr": f"({uuid},)"})
    eventually(lambda: any_rabbitmq.length("orders") == 3)
    tasks = peek(any_rabbitmq.broker, 2).tasks["orders"]
    assert [(each.uuid, each.unmasked.args) for each in tasks] == [("a", "(a,)"), ("b", "(b,)")]
    assert take_marks(any_rabbitmq) == [("a", is_marked), ("b", is_marked), ("c", False)]


def test_a_long_quorum_queue_is_not_peeked_at(any_rabbitmq, monkeypatch):
    monkeypatch.setattr(amqp_pass, "WINDOW", 2)
    any_rabbitmq.declare("orders", QUORUM)
    any_rabbitmq.add_tasks("orders", "a", "b", "c")
    peeked = peek(any_rabbitmq.broker, 1)
    assert peeked.tasks == {"missing": []}
    assert "more than 2" in peeked.unreadable["orders"]


def test_a_queue_that_withholds_its_messages_does_not_look_empty(rabbitmq):
    rabbitmq.queue("orders", withholds=True).add_tasks("a")
    assert peek(RABBITMQ, 1).tasks == {"missing": []}


# --- Redis --------------------------------------------------------------------------------------


@pytest.mark.parametrize(("forbidden", "command"), [((), "EVAL"), (["EVAL"], "LRANGE")])
def test_a_list_is_read_page_by_page_and_the_oldest_comes_first(redis, forbidden, command):
    ids = [f"u{number}" for number in range(PAGE + 1)]
    redis.keys["orders"] = [envelope(each) for each in reversed(ids)]
    redis.forbidden.update(forbidden)
    assert browse(REDIS)[0] == ids
    assert len([each for each in redis.arguments_of(command) if "orders" in each]) == 2


def test_only_the_oldest_messages_of_all_lists_are_read_if_they_are_enough(redis, monkeypatch):
    set_page(monkeypatch, 2)
    redis.keys["missing"] = [envelope("a")]
    redis.keys["orders"] = [envelope(each) for each in "gfedcb"]
    ids, tasks = browse(REDIS, needed=Needed(first=4))
    assert (ids, tasks.unread) == (list("abcd"), {"orders": 3})


def test_a_message_is_needed_by_its_name_its_shadow_or_its_id(redis):
    first_protocol = {"body": json.dumps({"id": "d", "task": "pay"}), "properties": {}}
    redis.keys["orders"] = [
        envelope("other"),
        json.dumps(first_protocol),
        envelope("c"),
        envelope("b", shadow="pay"),
        envelope("a", task="pay"),
    ]
    assert browse(REDIS, needed=Needed(names={"pay"}, has_id="c".__eq__))[0] == list("abcd")


@pytest.mark.parametrize(
    ("word", "headers", "is_needed"),
    [
        ("köln", {}, False),
        ("köln", {"kwargsrepr": "{'at': 'KÖLN'}"}, True),
        ("köln", {"argsrepr": "('Bonn...',)"}, True),
        ("köln", {"argsrepr": repr("Bonn" * 1_000)}, True),
        ("köln", {"kwargsrepr": None}, True),
        ("köln", {"retries": 1}, True),
        ("köln", {"shadow": "Köln"}, True),
        ("mai", {}, True),
        ("order", {}, True),
        ("u17", {}, True),
    ],
)
def test_a_message_that_may_have_a_word_is_needed(redis, word, headers, is_needed):
    redis.keys["orders"] = [envelope("u17", **{"argsrepr": "()", "kwargsrepr": "{}", **headers})]
    assert browse(REDIS, needed=Needed(word=word))[0] == ["u17"] * is_needed


# --- foreign messages ---------------------------------------------------------------------------


@pytest.mark.parametrize("body", [b"hello", json.dumps({"id": 7}).encode()])
def test_a_message_without_an_id_is_no_task(body):
    assert task_in({}, {}, body, "orders") is None


@pytest.mark.parametrize(
    ("headers", "body", "texts"),
    [
        ({}, [[4711], {"to": "J\xf6rg"}, {}], ("(4711,)", "{'to': 'J\xf6rg'}")),
        ({}, [[4711], [], None], ("(4711,)", "{}")),
        ({}, {"args": [[[[4711]]]], "kwargs": None}, ("([[[4711]]],)", "{}")),
        ({"argsrepr": "(***)"}, [[4711], {"n": 1}, {}], ("(***)", "{'n': 1}")),
        ({"argsrepr": "", "kwargsrepr": ""}, [[4711], {"n": 1}, {}], ("", "")),
        ({}, "no arguments", ("...", "...")),
        ({}, [["x" * 2**20], {}, {}], ("...", "...")),
    ],
    ids=["node", "php", "first protocol", "hidden", "emptied", "unknown", "large"],
)
def test_the_body_has_the_arguments_that_the_headers_lack(headers, body, texts):
    task = task_in({"task": "mail", "id": "u1", **headers}, {}, json.dumps(body).encode(), "orders")
    assert (task.unmasked.args, task.unmasked.kwargs) == texts


def test_a_message_is_read_if_it_has_what_only_python_writes_as_json():
    assert json_or_none(json.dumps([float("inf"), "\ud800"])) == [float("inf"), "\ud800"]


def test_only_a_text_names_a_group():
    body = json.dumps([[], {}, {"chain": [{"options": {"group_id": it}} for it in ("g1", 7)]}])
    assert task_in({"task": "mail", "id": "u1"}, {}, body.encode(), "orders").groups == ("g1",)


def test_a_message_gives_the_real_name_and_the_shadow_name():
    headers = {"task": "mail", "id": "u1", "shadow": "for ann"}
    for read in (task_in(headers, {}, b"", "orders"), kept_details({}, headers, {}, b"")):
        assert (read.name, read.shadow) == ("mail", "for ann")
