"""Which queues a diagnosis reads, what it learns of them, and where it looks for stray tasks."""

import json
from types import SimpleNamespace

import pytest

from cyme.errors import BrokerUnavailable, NotSupported
from cyme.models.application import Application, Declaration
from cyme.models.inspection import StrayQueue, StraySearch
from cyme.models.records import Broker, ReleaseState
from cyme.values import replace
from cyme.watching.diagnosis.facts import queues
from cyme.watching.diagnosis.facts.queues import QUEUE_TIMEOUT_S, SENT_S, QueueFactFinder
from cyme.watching.diagnosis.rules.inputs import QueueFacts
from tests.doubles import stub
from tests.watching.shop import NOW, RABBIT, row


class Server:
    """The queues at a broker, each of which takes ``read_s`` to read."""

    def __init__(self, clock):
        self.clock, self.read_s = clock, 0.0
        self.rows, self.read = {}, []

    def has(self, *rows):
        self.rows = {each.name: each for each in rows}

    def look(self, _broker, app, name, *, timeout_s):
        self.read.append(name)
        self.clock.advance(self.read_s)
        return self.rows.get(name, row(name, app=app))


@pytest.fixture
def server(shop, monkeypatch):
    monkeypatch.setattr(queues, "time", shop.clock)
    monkeypatch.setattr(queues, "gevent", SimpleNamespace(sleep=shop.clock.advance))
    server = Server(shop.clock)
    shop.queue_monitor.look = server.look
    stub(shop.inspections, "strays", return_value=[])
    return server


@pytest.fixture
def finder(shop, server):
    return QueueFactFinder(
        shop.context, shop.queue_monitor, shop.inspections, shop.service.running_workers
    )


@pytest.fixture
def search(shop, finder):
    def run(asked, *found):
        shop.inspections.strays.return_value = list(found)
        finder.strays(asked, shop.ledger)
        return shop.inspections.strays.call_args.args[1]

    return run


def depths(facts):
    return {each.name: each.depth for each in facts}


@pytest.mark.parametrize(
    ("polled", "depth"),
    [
        (row("orders", 3), 3),
        (row("orders", 3, age_s=QUEUE_TIMEOUT_S), 3),
        (row("orders", 3, age_s=QUEUE_TIMEOUT_S + 1), 9),
        (row("orders", 3, age_s=None), 9),
        (row("orders", None), 9),
        (row("orders", 3, app="blog"), 9),
        (row("orders", 3, broker=RABBIT.masked_url), 9),
        (row("orders", 3, broker="redis://127.0.0.1:7000/5"), 9),
    ],
)
def test_only_a_fresh_poll_of_the_same_queue_saves_a_reading(shop, server, finder, polled, depth):
    shop.queue_monitor.queue_vitals = (polled,)
    server.has(row("orders", 9))
    assert depths(finder.first_look(shop.question(), ()))["orders"] == depth
    assert depths(finder.first_look(shop.question("orders"), ())) == {"orders": 9}


def test_of_many_stale_queues_the_deepest_are_read(shop, server, finder, monkeypatch):
    monkeypatch.setattr(queues, "QUEUES_MAX", 1)
    shop.queue_monitor.queue_vitals = (row("mail", None), row("orders", 1, age_s=9.0))
    finder.first_look(shop.question(), ())
    assert server.read == ["orders"]


def test_a_failed_reading_leaves_the_polled_figures_or_gives_its_reason(shop, finder):
    shop.queue_monitor.queue_vitals = (row("orders", 3, age_s=9.0),)
    stub(shop.queue_monitor, "look", side_effect=NotSupported("No."))
    assert finder.first_look(shop.question(), ()) == [
        QueueFacts(name="orders", app="shop", depth=3, age_s=9.0)
    ]
    assert finder.first_look(shop.question("mail"), ()) == [
        QueueFacts(name="mail", app="shop", error="No.")
    ]
    shop.queue_monitor.look.side_effect = BrokerUnavailable("Away.")
    with pytest.raises(BrokerUnavailable):
        finder.first_look(shop.question(), ())


@pytest.mark.parametrize("read_s", [QUEUE_TIMEOUT_S, 2 * QUEUE_TIMEOUT_S])
def test_a_slow_broker_leaves_the_other_queues_unknown(shop, server, finder, read_s):
    server.read_s = read_s
    assert finder.first_look(shop.question(), ()) == [
        QueueFacts(name="mail", app="shop", depth=0),
        QueueFacts(name="orders", error="the broker did not answer in time"),
    ]


def test_a_direct_queue_is_shown_if_it_has_tasks_or_is_the_only_subject(shop, server, finder):
    server.has(row("dq.a", 2), row("dq.b", hidden=1))
    found = finder.first_look(shop.question(), ("a", "b", "c"))
    assert depths(found) == {"dq.a": 2, "dq.b": 0, "mail": 0, "orders": 0}
    assert depths(finder.first_look(shop.question("dq.c", "mail"), ("a",))) == {"mail": 0}
    assert depths(finder.first_look(shop.question("dq.c"), ())) == {"dq.c": 0}


def test_rabbitmq_is_not_asked_for_unlikely_queues_in_the_background(shop, server, finder, search):
    asked = shop.question(broker=RABBIT, is_thorough=False)
    finder.first_look(asked, ("a",))
    assert server.read == ["mail", "orders"]
    assert (search(asked).queues, search(asked).guesses) == ((), ())
    assert search(replace(asked, is_thorough=True)).queues == ("mail", "orders")
    assert search(shop.question(is_thorough=False)).queues == ("mail", "orders")


@pytest.mark.parametrize(("passed_s", "apart_s"), [(0.5, 2.0), (3.0, 3.0)])
def test_filled_queues_are_read_again_a_moment_later(
    shop, server, finder, monkeypatch, passed_s, apart_s
):
    monkeypatch.setattr(queues, "BETWEEN_READINGS_S", 2.0)
    first = [QueueFacts(name=name, depth=depth) for name, depth in (("a", 0), ("b", 4), ("c", 5))]
    server.has(row("b", 3), row("c", None, age_s=None))
    began = shop.clock.monotonic()
    shop.clock.advance(passed_s)
    second = finder.second_look(shop.question(), first, began)
    assert [(it.depth_before, it.depth) for it in second] == [(None, 0), (4, 3), (None, 5)]
    assert shop.clock.monotonic() - began == apart_s


@pytest.mark.parametrize("read_s", [QUEUE_TIMEOUT_S, 2 * QUEUE_TIMEOUT_S])
def test_a_distant_broker_has_only_its_deepest_queue_read_again(shop, server, finder, read_s):
    server.read_s = read_s
    first = [QueueFacts(name="a", depth=1), QueueFacts(name="b", depth=2)]
    finder.second_look(shop.question(), first, shop.clock.monotonic())
    assert server.read == ["b"]


@pytest.mark.parametrize(("oldest_s", "shown_s"), [(9.0, 2.5), (1.0, 1.0), (None, None)])
def test_only_rabbitmq_counts_consumers_and_applies_arguments(
    shop, server, finder, oldest_s, shown_s
):
    options = json.dumps({"queue_arguments": {"x-message-ttl": 2500, "x-max-length": 7}})
    route = {"exchange": "mail", "exchange_type": "direct", "routing_key": "mail"}
    shop.has_application(Application(queues=(Declaration(name="mail", options=options, **route),)))
    server.has(row("mail", 3, consumers=2, oldest_s=oldest_s))
    plain = QueueFacts(name="mail", app="shop", depth=3, oldest_s=oldest_s)
    assert finder.first_look(shop.question("mail"), ()) == [plain]
    assert finder.first_look(shop.question("mail", broker=RABBIT), ()) == [
        replace(plain, consumers=2, oldest_s=shown_s, ttl_s=2.5, length_max=7)
    ]


@pytest.mark.parametrize(("state", "shown"), [(ReleaseState.FIRST, 3), (ReleaseState.DONE, None)])
def test_a_queue_names_the_release_that_is_under_way(shop, finder, state, shown):
    shop.release(3, state=state)
    assert [each.release for each in finder.first_look(shop.question("mail"), ())] == [shown]


def test_the_search_tries_where_tasks_were_sent_and_typos_of_idle_queues(shop, search):
    shop.hear("t1", "sent", queue="outbox")
    shop.hear("t2", "received", queue="served")
    shop.hear("t3", "started", queue="served")
    shop.hear("t4", "sent", queue="")
    for name, ago_s in (("recent", SENT_S - 1), ("old", SENT_S), ("older", SENT_S + 1)):
        shop.ledger.destinations[name] = ("w1@b1", NOW - ago_s)
    shop.queue_monitor.queue_vitals = (row("orders", out_rate=1.0), row("mail"))
    assert replace(search(shop.question()), virtual_hosts=()) == StraySearch(
        known=frozenset({"orders", "mail", "dq.w1"}),
        queues=("mail", "orders"),
        guesses=("recent", "outbox", "celery", "mails", "Mail"),
    )


def test_the_search_covers_the_virtual_hosts_of_the_same_server(shop, search):
    asked = shop.question(broker=RABBIT)
    for name, place in (("blog", "127.0.0.1"), ("bank", "127.0.0.2"), ("wiki", "127.0.0.1:1")):
        shop.admin.apps.put(name, {"broker": Broker(f"amqp://{place}/{name}")})
    shop.has_application(Application(broker_url=RABBIT.url))
    assert search(asked).virtual_hosts == ("blog", "shop")


def test_a_stray_is_checked_in_the_background_until_a_whole_search_misses_it(shop, search):
    quiet = shop.question(broker=RABBIT, is_thorough=False)
    search(shop.question(broker=RABBIT), StrayQueue(name="ordres", depth=1))
    for other_broker in ("amqp://other", "sqs://"):
        assert search(replace(quiet, key=other_broker)).guesses == ()
    assert search(replace(quiet, queues=frozenset({"mail"}))).guesses == ("ordres",)
    assert search(quiet).guesses == ("ordres",)
    assert search(quiet).guesses == ()


def test_a_queue_whose_tasks_went_elsewhere_is_sought_first_from_then_on(shop, search):
    search(shop.question(), StrayQueue(name="orders", depth=1, location="database 3"))
    assert search(shop.question()).queues == ("orders", "mail")


@pytest.mark.parametrize(("idle_s", "counts"), [(90.0, [1, 0]), (110.0, [0, 1])])
def test_a_stray_is_abandoned_if_nothing_came_while_events_were_read(shop, finder, idle_s, counts):
    shop.ledger.note_gap(NOW - 100)
    shop.inspections.strays.return_value = [StrayQueue(name="old", depth=1, idle_s=idle_s)]
    assert list(map(len, finder.strays(shop.question(), shop.ledger))) == counts
    shop.ledger.note_gap(NOW)  # a later gap does not change the judgement
    assert list(map(len, finder.strays(shop.question(), shop.ledger))) == counts


@pytest.mark.parametrize(
    ("named", "stray", "is_added"),
    [
        (["mail"], {"name": "mails"}, True),
        (["mail"], {"name": "mails", "has_workers": True}, False),
        (["mail"], {"name": "mails", "location": "database 3"}, False),
        (["mail"], {"name": "outbox", "task": "pay"}, False),
        ([], {"name": "outbox", "task": "pay"}, True),
        ([], {"name": "outbox", "task": "foreign"}, False),
        ([], {"name": "order"}, False),
        ([], {"name": "mail", "task": "pay"}, False),
    ],
)
def test_a_stray_counts_if_it_is_like_an_empty_queue_or_has_own_tasks(
    shop, finder, named, stray, is_added
):
    known = [QueueFacts(name="mail", depth=0), QueueFacts(name="orders", depth=1)]
    strays = [StrayQueue(depth=3, **stray)]
    found = finder.with_strays(shop.question(*named), known, strays, {"pay"}, shop.ledger)
    assert found == known + [QueueFacts(name=stray["name"], depth=3)] * is_added


def test_the_parts_of_a_stray_are_added_up_and_its_sender_is_named(shop, finder):
    shop.ledger.destinations["outbox"] = ("w1@b1", NOW)
    strays = [StrayQueue(name="outbox", depth=depth, task="pay") for depth in (3, 5)]
    assert finder.with_strays(shop.question(broker=RABBIT), [], strays, {"pay"}, shop.ledger) == [
        QueueFacts(name="outbox", depth=8, consumers=0, sender="shop")
    ]


def test_a_queue_has_the_maximum_of_its_group_or_else_of_its_app(shop, finder):
    def maximums():
        return [(it.workers_max, it.group) for it in finder.first_look(shop.question(), ())]

    shop.operator.scaling.put("shop", {"max": 5})
    shop.operator.scaling.put_group("shop", ("orders",), {"min": 1})
    assert maximums() == [(5, ""), (5, "orders")]
    shop.operator.scaling.put_group("shop", ("orders",), {"max": 2})
    assert maximums() == [(5, ""), (2, "orders")]
    shop.operator.scaling.put("shop", {"max": 6}, until=shop.clock.wall() + 60)
    temporary = [it.has_temporary_bounds for it in finder.first_look(shop.question(), ())]
    assert temporary == [True, False]
    shop.operator.scaling.pause("shop")
    assert maximums() == [(None, ""), (None, "")]


def test_an_undeclared_queue_is_remembered_only_if_it_had_tasks(shop, server, finder, search):
    server.has(row("filled", 2), row("mail", 2))
    finder.first_look(shop.question("filled", "empty", "mail"), ())
    later = search(shop.question(broker=RABBIT, is_thorough=False))
    assert (later.guesses, later.queues) == (("filled",), ())


def test_a_queue_that_cyme_declares_has_the_arguments_of_its_record(shop, finder):
    options = json.dumps({"queue_arguments": {"x-max-length": 7}})
    mail = shop.records.queue("shop", "mail")
    shop.records.apply([replace(mail, options=options, stamp=shop.records.next_stamp())])
    assert finder.first_look(shop.question("mail", broker=RABBIT), ())[0].length_max == 7
