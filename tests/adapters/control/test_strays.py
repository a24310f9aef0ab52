"""A stray queue has messages, and lies where no worker of the cluster looks."""

import pytest

from cyme.brokers.control.strays import strays
from cyme.models.inspection import StraySearch
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, envelope

SEARCH = StraySearch(known=frozenset({"orders", "orders:2"}), queues=("orders",))


@pytest.fixture
def found(connected):
    def found(broker, search=SEARCH):
        queues = strays(connected(broker), broker, "test", search)
        return [(each.name, each.location) for each in queues]

    return found


@pytest.mark.parametrize(
    ("key", "stray"),
    [
        ("orders", None),
        ("orders\x06\x163", None),
        ("orders:2", None),
        ("orders:5", ("orders", "the priority list 'orders:5'")),
        ("shop:orders", ("orders", "keys with the prefix 'shop:'")),
        ("preorders", ("preorders", "")),
        ("mails:5", ("mails:5", "")),
    ],
)
def test_a_list_on_redis_is_stray_unless_workers_read_it(redis, found, key, stray):
    redis.keys[key] = [envelope("u1")]
    assert found(REDIS) == ([stray] if stray else [])


def test_the_queue_is_also_looked_for_in_the_other_databases(redis, found):
    for number in (0, 2):
        redis.databases[number]["orders"] = [envelope("u1")]
    assert found(REDIS) == [("orders", "database 2 of the same server")]


def test_an_empty_queue_on_rabbitmq_is_not_stray(rabbitmq, found):
    rabbitmq.queue("order").add_tasks("u1")
    rabbitmq.queue("Orders")
    assert found(RABBITMQ, StraySearch(guesses=("order", "Orders", "none"))) == [("order", "")]


def test_without_names_to_ask_for_no_connection_is_opened(rabbitmq, found):
    assert found(RABBITMQ, StraySearch(virtual_hosts=("shop",))) == []
    assert rabbitmq.attempts == 1
