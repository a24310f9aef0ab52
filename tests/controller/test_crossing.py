"""Many writes at once: none is lost, and none slips through another."""

import gevent
import pytest
from gevent.event import Event

from cyme.errors import Conflict, NotFound
from tests.waiting import eventually


class Gate:
    """Holds up every write until it is opened."""

    def __init__(self, house):
        self.under_way = []
        self._opened = Event()
        house.store.before_write = self._wait

    def _wait(self, records):
        self.under_way.append(records)
        assert self._opened.wait(30.0)

    def open(self):
        self._opened.set()


def _put(house, name="w1"):
    return house.operator.instances.put("shop", name, {})


def test_no_change_is_lost_when_many_write_one_record(house):
    house.declare(*(f"q{n}" for n in range(20)))
    _put(house)
    house.store.before_write = lambda _records: gevent.idle()
    add = house.operator.consumers.add
    writes = [gevent.spawn(add, "shop", "w1", f"q{n}") for n in range(20)]
    gevent.joinall(writes, timeout=30.0, raise_error=True)
    record = house.service.find.instance("w1")
    assert (len(record.queues), record.version) == (20, 21)


def test_writes_of_different_records_do_not_wait_for_each_other(house):
    house.declare()
    gate = Gate(house)
    creations = [gevent.spawn(_put, house, f"w{n}") for n in range(10)]
    eventually(lambda: len(gate.under_way) == 10)
    gate.open()
    gevent.joinall(creations, timeout=30.0, raise_error=True)


def test_two_first_instances_create_their_app_once(house):
    house.store.before_write = lambda _records: gevent.idle()
    creations = [gevent.spawn(_put, house, f"w{n}") for n in range(5)]
    gevent.joinall(creations, timeout=30.0, raise_error=True)
    assert house.kinds().count("app.created") == 1
    assert house.service.find.app("shop").version == 1


def test_a_branch_has_no_more_instances_than_it_may_though_many_come_at_once(house):
    house.members.change("b1", instances_max=3)
    house.declare()
    house.store.before_write = lambda _records: gevent.idle()
    creations = [gevent.spawn(_put, house, f"w{n}") for n in range(9)]
    gevent.joinall(creations, timeout=30.0)
    assert len(house.service.instances.names()) == 3


def _delete_app(house):
    house.operator.apps.delete("shop")


def _delete_queue(house):
    house.operator.queues.delete("shop", "tasks")


def _add_consumer(house):
    house.operator.consumers.add("shop", "w0", "tasks")


@pytest.mark.parametrize(
    ("there", "first", "second", "error", "why"),
    [
        ((), _put, _delete_app, Conflict, "has instances: w1"),
        ((), _delete_app, _put, Conflict, "was just deleted"),
        (("w0",), _delete_queue, _add_consumer, NotFound, "no queue named 'tasks'"),
    ],
)
def test_what_is_deleted_and_what_is_in_it_do_not_cross(house, there, first, second, error, why):
    house.declare("tasks")
    for name in there:
        _put(house, name)
    gate = Gate(house)
    writing = gevent.spawn(first, house)
    eventually(lambda: gate.under_way)
    crossing = gevent.spawn(second, house)
    gevent.idle()
    gate.open()
    writing.get(timeout=30.0)
    with pytest.raises(error, match=why):
        crossing.get(timeout=30.0)


def test_no_change_is_lost_when_many_write_one_app(house):
    house.declare("a", "b")
    house.store.before_write = lambda _records: gevent.idle()
    writes = [
        *(gevent.spawn(house.operator.queues.pause, "shop", name) for name in "ab"),
        gevent.spawn(house.operator.apps.put, "shop", {"pool": "threads"}),
        gevent.spawn(house.operator.apps.put, "shop", {"max_concurrency": 2}),
    ]
    gevent.joinall(writes, timeout=30.0, raise_error=True)
    app = house.records.app("shop")
    assert (app.paused_queues, app.spec.pool, app.spec.max_concurrency) == (
        ("a", "b"),
        "threads",
        2,
    )


def test_of_two_apps_that_take_the_name_of_an_instance_at_once_one_is_refused(house):
    house.store.before_write = lambda _records: gevent.idle()
    writes = [gevent.spawn(house.put, "w1", app) for app in ("shop", "blog")]
    gevent.joinall(writes, timeout=30.0)
    assert sorted(isinstance(each.exception, Conflict) for each in writes) == [False, True]
