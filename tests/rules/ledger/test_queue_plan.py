import pytest

from cyme.brokers.keys import broker_key
from cyme.controller.leaders.queue_plan import (
    BrokerQueues,
    Consumption,
    consumption_of,
    queues_by_broker,
    with_all_consumers,
)
from cyme.models.application import Application, Declaration
from cyme.models.figures.task_counts import TaskCount
from cyme.models.records import Broker, BrokerOptions
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from tests.rules.records import BROKER, app, instance, queue

OTHER = Broker("redis://:hush@127.0.0.1:7000/0")


def consuming(name, *queues, broker=None):
    return replace(instance(name, broker=broker), queues=queues)


def count(worker, queue, number, kind=TaskEventKind.RECEIVED):
    return TaskCount(name="t", worker=worker, queue=queue, kind=kind, exception="", count=number)


def found(apps, queues, instances):
    """Return the queues of the brokers of some records, by the URLs of the brokers."""
    brokers = {(broker_key(each), each.options): each.url for each in (BROKER, OTHER)}
    plan = queues_by_broker(apps, queues, instances, BROKER)
    return {brokers[access]: each for access, each in plan.items()}


# --- which queues there are -------------------------------------------------------------------


def test_a_broadcast_is_known_as_one():
    fanout = {"exchange": "x", "exchange_type": "fanout", "routing_key": ""}
    own = Declaration(name="all", options='{"queue_auto_delete": true}', **fanout)
    application = Application(queues=(own, Declaration(name="shared", **fanout)))
    (plan,) = queues_by_broker([app()], [], [], BROKER, lambda *_: application).values()
    assert (set(plan.queues), plan.broadcasts) == ({"all", "shared"}, {"all"})


def test_queues_are_on_the_brokers_of_their_apps():
    plan = found(
        [app(broker=None), app("bank", broker=OTHER)],
        [queue("b"), queue("a"), queue("a", "bank")],
        [consuming("w1", "a"), consuming("w2")],
    )
    assert plan == {
        BROKER.url: BrokerQueues(
            queues={"a": ("shop",), "b": ("shop",)},
            consumers={"w1": frozenset({"a"}), "w2": frozenset()},
        ),
        OTHER.url: BrokerQueues(queues={"a": ("bank",)}, consumers={}),
    }
    assert list(plan[BROKER.url].queues) == ["a", "b"]


def test_a_queue_is_also_where_an_instance_consumes_from_it():
    plan = found([app()], [queue("a")], [consuming("w1", "a", broker=OTHER)])
    assert plan[OTHER.url] == BrokerQueues(
        queues={"a": ("shop",)}, consumers={"w1": frozenset({"a"})}
    )
    assert plan[BROKER.url].consumers == {}


def test_an_instance_is_on_its_broker_though_it_has_its_direct_queue_alone():
    plan = found([app()], [], [consuming("w1", broker=OTHER)])
    assert plan == {OTHER.url: BrokerQueues(queues={}, consumers={"w1": frozenset()})}


def test_one_queue_may_be_known_to_several_apps():
    again = Broker(BROKER.url.replace("secret", "other"))
    plan = found([app(), app("bank", broker=again)], [queue("a"), queue("a", "bank")], [])
    assert plan[BROKER.url].queues == {"a": ("bank", "shop")}


@pytest.mark.parametrize(
    ("transport", "is_shared"),
    [("{'visibility_timeout': 7200}", True), ("{'global_keyprefix': 'a:'}", False)],
)
def test_a_queue_has_the_consumers_of_all_who_mean_the_same_one(transport, is_shared):
    here = (broker_key(OTHER), BrokerOptions())
    there = (broker_key(OTHER), BrokerOptions(transport=transport))
    queues, consumers = {"a": ("shop",)}, {"w1": frozenset({"a"})}
    plans = with_all_consumers(
        {
            here: BrokerQueues(queues=queues, consumers={}),
            there: BrokerQueues(queues=queues, consumers=consumers),
        }
    )
    assert plans[there].consumers == consumers
    assert plans[here].consumers == (consumers if is_shared else {})


def test_what_an_app_left_behind_is_on_the_default_broker():
    plan = found([], [queue("a")], [consuming("w1", "a")])
    assert plan[BROKER.url].queues == {"a": ("shop",)}


# --- who takes from them ----------------------------------------------------------------------

TWO = {"w1@b1": frozenset({"a"}), "w2@b1": frozenset({"a"})}
HEARD = {"w1@b1", "w2@b1"}


def test_what_workers_of_one_queue_take_they_take_from_that():
    counts = [
        count("w1@b1", "", 5),
        count("w2@b1", "a", 7),
        count("w2@b1", "", 1),
        count("w1@b1", "", 99, TaskEventKind.STARTED),
        count("stranger@x", "a", 50),
    ]

    assert consumption_of(["a"], TWO, counts, {}, HEARD) == {
        "a": Consumption(nodes=frozenset(TWO), taken=13)
    }


def test_of_a_worker_of_several_queues_only_what_events_show_is_known():
    both = {"w1@b1": frozenset({"a", "b", "c"})}

    used = consumption_of(["a", "b"], both, [count("w1@b1", "a", 5)], {}, HEARD)
    assert (used["a"].taken, used["b"].taken) == (5, 0)
    counts = [count("w1@b1", "a", 5), count("w1@b1", "", 1)]
    used = consumption_of(["a", "b"], both, counts, {}, HEARD)
    assert (used["a"].taken, used["a"].unassigned) == (5, 1)
    assert (used["b"].taken, used["b"].unassigned) == (0, 1)
    assert [each.at_most().taken for each in (used["a"], Consumption())] == [6, None]


def test_what_a_worker_took_of_its_only_queue_is_known_before_its_sender_reports():
    consumers = {"w1@b1": frozenset({"a"}), "w2@b1": frozenset({"b", "c"})}
    counts = [count("w1@b1", "a", 5), count("w2@b1", "b", 5)]

    used = consumption_of(["a", "b"], consumers, counts, {"w1@b1": 2, "w2@b1": 3}, consumers)
    assert (used["a"].taken, used["b"].taken) == (7, 5)
    counts = [count("w1@b1", "", 4), count("w2@b1", "b", 5)]
    used = consumption_of(["a", "b"], consumers, counts, {}, consumers)
    assert (used["a"].taken, used["a"].unassigned) == (4, 0)


def test_of_a_worker_that_is_not_heard_nothing_is_known():
    assert consumption_of(["a"], TWO, [], {}, {"w1@b1"})["a"] == Consumption(
        nodes=frozenset(TWO), taken=None
    )


def test_from_a_queue_without_consumers_nothing_is_taken():
    assert consumption_of(["a"], {}, [], {}, ()) == {"a": Consumption(taken=0)}


ONE, OTHERS = frozenset({"w1"}), frozenset({"w1", "w2"})


@pytest.mark.parametrize(
    ("before", "now", "taken"),
    [
        ((ONE, 100), (ONE, 103), 3),
        ((ONE, 100, 7), (ONE, 103, 7), 3),
        ((ONE, 100), (ONE, None), None),
        ((ONE, None), (ONE, 100), None),
        ((ONE, 100), (OTHERS, 900), None),
        ((ONE, 100, 7), (ONE, 103, 8), None),
        ((ONE, 100), (ONE, 3), None),
    ],
)
def test_what_was_taken_meanwhile_is_known_if_the_same_workers_reported_all(before, now, taken):
    assert Consumption(*now).taken_since(Consumption(*before)) is taken


def test_no_rate_spans_dropped_events():
    after = Consumption(taken=9, shed=4).at_most()
    assert [after.taken_since(Consumption(taken=2, shed=each)) for each in (0, 4)] == [None, 7]
