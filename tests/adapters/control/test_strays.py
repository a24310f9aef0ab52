"""A stray queue has messages, and lies where no worker of the cluster looks."""

import pytest

from cyme.brokers.control.strays import strays
from cyme.models.inspection import StrayQueue, StraySearch
from cyme.models.records import Broker
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import envelope

SEARCH = StraySearch(known=frozenset({"orders", "orders:2"}), queues=("orders",))


@pytest.fixture
def found(connected):
    def found(broker, search=SEARCH):
        return list(strays(connected(broker), broker, "test", search))

    return found


@pytest.mark.parametrize(
    ("key", "stray"),
    [
        ("orders", None),
        ("orders\x06\x163", None),
        ("orders:2", None),
        ("orders:5", ("orders", "the priority list 'orders:5'")),
        ("orders\x06\x165", ("orders", r"the priority list 'orders\x06\x165'")),
        ("theirs_orders", ("orders", "keys with the prefix 'theirs_'")),
        ("shop:orders", ("orders", "keys with the prefix 'shop:'")),
        ("bcast.9e8960c5-81e0-46be-847d-1965f6633ab2", None),
        ("webcast.jobs", ("webcast.jobs", "")),
        ("preorders", ("preorders", "")),
        ("mails:5", ("mails:5", "")),
    ],
)
def test_a_list_on_redis_is_stray_unless_workers_read_it(any_redis, found, key, stray):
    any_redis.store({key: [envelope("u1"), envelope("u2")], "foreign": ["no message"]})
    queues = [(it.name, it.location, it.depth, it.task) for it in found(any_redis.broker)]
    assert queues == ([(*stray, 2, "mail")] if stray else [])


def test_the_queue_is_also_looked_for_in_the_other_databases(any_redis, found):
    any_redis.store({"orders": [envelope("u1")]})
    server, _, number = any_redis.broker.url.rpartition("/")
    assert found(any_redis.broker) == []
    [stray] = found(Broker(f"{server}/{(int(number) + 1) % 16}"))
    assert (stray.name, stray.depth, stray.task) == ("orders", 1, "mail")
    assert stray.location == f"database {number} of the same server"


def test_an_empty_queue_on_rabbitmq_is_not_stray(any_rabbitmq, found):
    for name in ("order", "Orders"):
        any_rabbitmq.declare(name)
    any_rabbitmq.add_tasks("order", "u1")
    search = StraySearch(guesses=("none", "order", "Orders"))
    assert found(any_rabbitmq.broker, search) == [StrayQueue(name="order", depth=1)]


def test_without_names_to_ask_for_no_connection_is_opened(rabbitmq, found):
    assert found(RABBITMQ, StraySearch(virtual_hosts=("shop",))) == []
    assert rabbitmq.attempts == 1
