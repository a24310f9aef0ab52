"""The deletion of an app deletes the kept copies that are known to be its own, and no others."""

import gevent
import pytest

from cyme.brokers.task_interfaces import FailedTask
from cyme.errors import BrokerUnavailable, Conflict, Forbidden
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.models.workers import EarlierWorker
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import copies
from tests.controller.house import BROKER
from tests.doubles import double
from tests.support.tasks import FakeFailedTasks
from tests.waiting import eventually
from tests.watching.workers.fleet import watched  # noqa: F401 - a fixture

OWN = {"worker": "w1@b1", "instance_app": "shop"}


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(copies, "PAUSE_S", 0.001)


@pytest.fixture
def house(house):
    house.members.change("b2", state=BranchState.FAILED)  # so that it leads no broker
    return house


@pytest.fixture
def earlier_workers(house, monkeypatch):
    workers = []
    monkeypatch.setattr(house.service.earlier_workers, "list", lambda *, app: workers)
    return workers


@pytest.fixture
def shared(house, earlier_workers):
    house.declare("orders", "common")
    house.declare("common", "posts", app="blog")
    house.put("w1")
    house.put("p1", app="blog")
    return house


def keep(house, uuid="a", *, age_s=0.0, broker=BROKER, **details):
    kept = house.tasks.failed.setdefault(broker.url, FakeFailedTasks())
    kept.kept.append(FailedTask(uuid, house.clock.wall() - age_s, None))
    kept.described[uuid] = KeptDetails(**details)


def left(house, broker=BROKER):
    return [each.id for each in house.tasks.failed[broker.url].kept]


def delete(house, app="shop"):
    return house.operator.kept_copies.delete_app(app, force=True)


@pytest.mark.parametrize(
    ("details", "is_own"),
    [
        (OWN | {"queue": "common"}, True),
        (OWN | {"other_queues": ("orders",)}, True),
        (OWN | {"other_queues": ("common",)}, False),
        ({"worker": "p1@b1", "instance_app": "blog", "queue": "orders"}, False),
        ({"worker": "w1@gone", "instance_app": "shop", "queue": "orders"}, True),
        ({"worker": "w1@other-cluster", "instance_app": "shop", "queue": "staging"}, False),
        ({"worker": "w1@b1"}, True),
        ({"worker": "w1@b1", "age_s": 60.0}, False),
        ({"worker": "p1@b1", "queue": "orders"}, False),
        ({"worker": "celery@pod", "queue": "orders"}, False),
        ({"worker": "celery@pod", "queue": "orders", "app": "shop"}, False),
        ({}, False),
    ],
)
def test_only_the_copies_of_the_apps_instances_are_counted_and_deleted(shared, details, is_own):
    keep(shared, **details)
    assert shared.operator.kept_copies.count("shop") == is_own
    assert left(shared) == ["a"]
    assert delete(shared) == ""
    assert left(shared) == ([] if is_own else ["a"])


@pytest.mark.parametrize(("app", "gone"), [("shop", {"own", "unnamed"}), ("blog", {"announced"})])
def test_a_watch_goes_by_the_announced_name_and_else_by_the_queue(watched, app, gone):  # noqa: F811
    watched.declare("orders", "common")
    watched.declare("common", app="blog")
    by_id = {
        "own": {"app": "shop", "queue": "common"},
        "unnamed": {"queue": "orders"},
        "announced": {"app": "blog", "queue": "orders"},
        "on a shared queue": {"queue": "common"},
        "on an unknown queue": {"queue": "other"},
        "of an instance": {"instance_app": "mall", "queue": "orders"},
    }
    for uuid, details in by_id.items():
        keep(watched, uuid, worker="celery@pod", **details)
    delete(watched, app)
    assert by_id.keys() - left(watched) == gone


def test_all_copies_in_the_channel_of_a_relayed_broker_are_the_apps(house):
    house.admin.apps.put("shop", {"broker": Broker("sqs://127.0.0.1:1")})
    sqs = house.service.find.broker_of(house.records.app("shop"))
    keep(house, broker=sqs)
    delete(house)
    assert left(house, sqs) == []


def test_a_refused_deletion_deletes_no_copy(shared):
    keep(shared, **OWN)
    with pytest.raises(Conflict, match="has instances"):
        shared.operator.kept_copies.delete_app("shop")
    with pytest.raises(Forbidden):
        shared.viewer.kept_copies.delete_app("shop", force=True)
    with pytest.raises(Forbidden):
        shared.viewer.kept_copies.count("shop")
    assert left(shared) == ["a"]


def test_copies_at_a_broker_that_was_away_go_later_but_not_those_of_a_new_app(shared):
    keep(shared, "old", **OWN)
    shared.tasks.failure = BrokerUnavailable("It is away.")
    assert shared.operator.kept_copies.count("shop") is None
    assert f"may be left at the broker {BROKER.masked_url}. It is away." in delete(shared)
    assert shared.records.app("shop") is None
    shared.clock.advance(1)
    shared.put("w1")
    keep(shared, "new", **OWN)
    shared.tasks.failure = None
    eventually(lambda: left(shared) == ["new"])


def test_a_broker_that_hangs_delays_the_answer_only_for_a_while(shared, monkeypatch):
    keep(shared, **OWN)
    monkeypatch.setattr(copies, "PASS_PART", 0.001)
    monkeypatch.setattr(FakeFailedTasks, "details", lambda *_: gevent.sleep(60))
    assert "The broker took too long." in delete(shared)


def test_a_task_that_fails_while_the_last_worker_finishes_leaves_no_copy(shared, earlier_workers):
    earlier_workers.append(double(EarlierWorker))
    delete(shared)
    gevent.sleep(10 * copies.PAUSE_S)  # a pass that did not wait would be over
    keep(shared, **OWN)
    earlier_workers.clear()
    eventually(lambda: left(shared) == [])


def test_a_deletion_and_a_retry_take_turns(shared):
    retries = shared.operator.task_retries
    refused = pytest.raises(Conflict, match="another request reads")
    with shared.service.task_retries.turns.taken(BROKER), refused:
        retries.retry_all(TaskFilter(), rate=50.0, dry_run=False, timeout_s=0.1)
    keep(shared, **OWN)
    with shared.service.task_retries.turns.taken(BROKER):
        assert "may be left" in delete(shared)
        assert left(shared) == ["a"]
    eventually(lambda: left(shared) == [])


def test_the_event_leader_reads_them_whichever_branch_is_asked(town):
    town["b1"].admin.instances.put("shop", "w1", {}, branch="b1")
    town.gossip()
    [leader] = town["b1"].service.context.leaders.of([BROKER])
    keep(town[leader], **OWN)
    assert {house.operator.kept_copies.count("shop") for house in town} == {1}
