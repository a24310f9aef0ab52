"""How often a branch asks the broker about limits."""

import pytest

from cyme.models.limits import LimitUsage
from tests.controller.house import OPERATOR, House

CALL = {"caller": OPERATOR, "timeout_s": 5.0}


class Reader:
    """A ``LimitReader`` that counts its connections."""

    def __init__(self):
        self.connections, self.waiting = 0, {}

    def check(self, _broker, _app, _limit, *, timeout_s):
        """Permit every limit."""

    def usage(self, _broker, _app, limits, *, timeout_s):
        self.connections += 1
        return [LimitUsage(task=each.task, waiting=self.waiting) for each in limits]


@pytest.fixture
def reader():
    return Reader()


@pytest.fixture
def shop(reader):
    house = House(limit_reader=reader)
    house.declare("orders")
    house.service.limits.put("shop", "call", {"at_once": 1}, **CALL)
    house.service.limits.delete("shop", "call", **CALL)
    yield house
    house.stop()


def connections_in(shop, reader, seconds):
    """Ask as often as the scaler of an idle app does."""
    before = reader.connections
    for _ in range(seconds // 4):
        shop.clock.advance(4)
        shop.service.limits.usage("shop", timeout_s=5.0)
    return reader.connections - before


def test_a_deleted_limit_without_tasks_is_rarely_read(shop, reader):
    assert connections_in(shop, reader, 100) == 25  # a worker may still return a task
    connections_in(shop, reader, 100)
    assert connections_in(shop, reader, 3600) <= 12


def test_a_late_task_of_a_deleted_limit_is_found_and_followed(shop, reader):
    connections_in(shop, reader, 200)
    reader.waiting = {"orders": 1}
    connections_in(shop, reader, 300)
    assert connections_in(shop, reader, 400) == 100


def test_a_limit_that_is_set_again_is_read_at_once(shop, reader):
    connections_in(shop, reader, 200)
    shop.service.limits.put("shop", "call", {"at_once": 1}, **CALL)
    assert connections_in(shop, reader, 400) == 100


def test_a_limit_that_is_set_and_deleted_between_two_questions_is_read_again(shop, reader):
    connections_in(shop, reader, 200)
    shop.service.limits.put("shop", "call", {"at_once": 1}, **CALL)
    shop.service.limits.delete("shop", "call", **CALL)
    assert connections_in(shop, reader, 100) == 25
