import uuid
from functools import partial

import pytest
from gevent.event import AsyncResult

from cyme.controller import branches, lookup
from cyme.controller.results import Written
from cyme.errors import (
    Conflict,
    Forbidden,
    InvalidRequest,
    NotFound,
    OwnerUnreachable,
    TooLarge,
)
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import Broker, Stamp, WorkerSpec
from cyme.models.records.merging import merged
from cyme.models.status import InstanceState
from cyme.values import replace
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.waiting import eventually


def _put(house, name="w1", changes=None, *, app="shop", **more):
    return house.operator.instances.put(app, name, changes or {}, **more)


# --- creating and changing -----------------------------------------------------------------------


def test_an_instance_brings_its_app_along(house):
    written = _put(house)
    record = written.record
    assert (written.created, written.changed) == (True, True)
    assert (record.owner, record.home, record.epoch, record.version) == ("b1", "b1", 1, 1)
    assert house.service.find.app("shop").spec.broker == BROKER
    assert (house.writes, house.kinds()) == (1, ["app.created", "instance.created"])


def test_an_anonymous_instance_is_new_each_time_unless_its_key_is_known(house):
    assert uuid.UUID(_put(house, None).record.name)
    first = _put(house, None, {"max_concurrency": 2}, idempotency_key="k").record
    changed = _put(house, first.name, {"max_concurrency": 8}).record
    again = _put(house, None, {"max_concurrency": 2}, idempotency_key="k")
    assert again == Written(changed, created=False, changed=False), "a retry undoes no change"
    assert _put(house, None, idempotency_key="l").created
    assert _put(house, None, app="bar", idempotency_key="k").created
    assert len(house.service.instances.names()) == 4


def test_names_are_unique_in_the_cluster(house):
    _put(house)
    with pytest.raises(Conflict, match="The app 'shop' already has an instance"):
        _put(house, app="bar")
    assert house.service.apps.names() == ["shop"]


def test_a_put_that_differs_updates_and_a_repeated_one_changes_nothing(house):
    house.declare("tasks")
    changes = {"max_concurrency": 2, "arguments": "-B"}
    first, writes = _put(house, changes=changes), house.writes
    assert _put(house, changes=changes) == Written(first.record, created=False, changed=False)
    assert house.writes == writes
    house.clock.advance(60.0)
    written = _put(house, changes={"queues": ["tasks"], "max_concurrency": 3})
    record = written.record
    assert (written.created, written.changed, record.version) == (False, True, 2)
    assert (record.queues, record.spec.max_concurrency) == (("tasks",), 3)
    assert record.updated_at == record.created_at + 60.0
    assert house.last_event().data["changed"] == ["max_concurrency", "queues"]
    assert _put(house, changes={"queues": None}).record.queues == ()


@pytest.mark.parametrize(
    ("changes", "parameter"),
    [
        ({"queues": ["tasks"]}, "queues"),
        ({"pool": "solo", "max_concurrency": 2}, "max_concurrency"),
        ({"odd": 1}, "odd"),
    ],
)
def test_refuses_parameters_that_cannot_be(house, changes, parameter):
    with pytest.raises(InvalidRequest) as caught:
        _put(house, changes=changes)
    assert (caught.value.faults[0].parameter, house.writes) == (parameter, 0)


def test_who_may_write_what(house):
    for changes in ({"celery_app": "proj"}, {"arguments": "-I os"}, {"env": {"A": "1"}}):
        with pytest.raises(Forbidden):
            _put(house, changes=changes)
    house.put("w1", celery_app="proj", arguments="-I os", env={"B": "1", "A": "2"})
    assert house.service.find.instance("w1").spec.env == (("A", "2"), ("B", "1"))
    assert not _put(house, changes={"celery_app": "proj", "env": {"A": "2", "B": "1"}}).changed


AHEAD = Stamp(int(WALL_S * 1000) + 60_000, 7, "b2")


@pytest.mark.parametrize(
    "change",
    [
        lambda operator: operator.instances.put("shop", "w1", {"max_concurrency": 3}),
        lambda operator: operator.consumers.add("shop", "w1", "more"),
        lambda operator: operator.consumers.cancel("shop", "w1", "tasks"),
        lambda operator: operator.queues.delete("shop", "tasks", force=True),
        lambda operator: operator.instances.delete("w1"),
        lambda operator: operator.apps.delete("shop", force=True),
    ],
)
def test_every_change_of_an_instance_is_later_than_all_that_was_seen(house, change):
    house.declare("tasks", "more")
    seen = replace(house.put("w1", queues=["tasks"]), stamp=AHEAD, version=5)
    house.records.merge([seen], 5.0)
    change(house.operator)
    after = house.records.instance_or_tombstone("w1")
    assert after.stamp == Stamp(AHEAD.time_ms, after.stamp.counter, "b1")
    assert after.stamp > AHEAD
    assert (after.version, after.generation, after.epoch) == (6, 1, 1)
    assert merged(seen, after) is after


# --- placing -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("branch", "pinned", "is_pinned"),
    [(None, None, False), (None, True, True), ("b1", None, True), ("b1", False, False)],
)
def test_an_instance_is_created_with_or_without_a_pin(house, branch, pinned, is_pinned):
    assert _put(house, branch=branch, pinned=pinned).record.pinned is is_pinned


def test_a_pin_is_set_and_removed_and_recorded(house):
    _put(house)
    pinned = _put(house, pinned=True)
    assert (pinned.record.pinned, pinned.record.version) == (True, 2)
    assert (pinned.record.home, pinned.record.epoch) == ("b1", 1)
    assert house.last_event().reason == "pinned to branch 'b1' by otto"
    for branch, pin in ((None, True), ("b1", None), (None, None)):
        assert not _put(house, branch=branch, pinned=pin).changed
    freed = _put(house, changes={"pool": "solo"}, pinned=False)
    assert (freed.record.pinned, freed.record.version) == (False, 3)
    assert house.last_event().reason == "pool changed and pin removed by otto"
    assert house.last_event().data["changed"] == ["pool", "pinned"]


def test_an_instance_is_not_moved_by_a_put_but_the_answer_explains_how(house):
    _put(house)
    with pytest.raises(Conflict, match=r"POST /shop/instances/w1/move/\?branch=b2 moves"):
        _put(house, branch="b2")


def test_a_branch_that_is_full_or_not_there_takes_nothing(house):
    house.members.change("b1", instances_max=1)
    _put(house)
    with pytest.raises(TooLarge):
        _put(house, "w2")
    assert _put(house, changes={"pool": "solo"}).changed
    with pytest.raises(NotFound):
        _put(house, "w2", branch="b9")
    house.members.change("b2", instances_max=100, state=BranchState.FAILED)
    with pytest.raises(Conflict, match="'b2' is not alive, but failed"):
        _put(house, "w2", branch="b2")
    house.members.change("b1", state=BranchState.LEAVING)
    with pytest.raises(Conflict, match="No other branch is alive"):
        _put(house, "w2")


def test_a_broker_too_many_is_refused(house, monkeypatch):
    monkeypatch.setattr(branches, "BROKERS_MAX", 2)
    _put(house, "w1", {"broker": Broker("amqp://h1//")})
    with pytest.raises(TooLarge, match="2 brokers already"):
        _put(house, "w2", {"broker": Broker("amqp://h2//")})
    _put(house, "w3", {"broker": Broker("amqp://h1//")})
    _put(house, "w4")


#: What to do about an instance whose branch has failed, by whether it is pinned to that.
_WAY_OUT = {
    False: "'b2', which has failed.*Start it, or try again when another branch has",
    True: (
        "'b2', which has failed.*'w1' is pinned to it, so no other branch takes it over. Start "
        "that branch or.*move the instance"
    ),
}


@pytest.mark.parametrize("pinned", [False, True])
def test_what_belongs_to_a_branch_that_is_away_is_left_alone(house, pinned):
    _put(house, pinned=pinned)
    record = house.give_away("w1")
    house.members.change("b2", state=BranchState.FAILED)
    operator = house.operator
    for call in (
        lambda: _put(house, changes={"pool": "solo"}),
        lambda: operator.instances.delete("w1", "shop"),
        lambda: operator.instances.restart("w1", "shop"),
        lambda: operator.workers.stats("shop", "w1"),
        lambda: operator.events.history("shop", "w1"),
        lambda: operator.consumers.add("shop", "w1", "q"),
        lambda: operator.consumers.cancel("shop", "w1", "q"),
    ):
        with pytest.raises(OwnerUnreachable, match=_WAY_OUT[pinned]):
            call()
    assert (house.writes, house.members.forwarded) == (1, [])
    for status in (
        house.service.statuses.of(record),
        house.service.statuses.wait_until_running(record, 5.0),
    ):
        assert status.status.state is InstanceState.UNKNOWN


# --- reading -------------------------------------------------------------------------------------


def test_instances_are_listed_and_found_by_app_or_without(house):
    record = _put(house).record
    _put(house, "a", app="bar")
    assert house.service.instances.names() == ["a", "w1"]
    assert house.service.instances.names("shop") == ["w1"]
    find = house.service.find.instance
    assert find("w1") == find("w1", "shop") == record
    for name, app, why in (
        ("w1", "bar", "The app 'shop' has an instance of that name"),
        ("w1", "nope", "no app named 'nope'"),
        ("w9", None, "no instance named"),
    ):
        with pytest.raises(NotFound, match=why):
            find(name, app)


def test_an_instance_runs_as_it_and_its_app_specify_at_the_moment(house, monkeypatch):
    monkeypatch.setattr(lookup, "EFFECTIVE_KEPT_MAX", 1)
    effective = house.service.find.effective
    house.operator.apps.put("shop", {"pool": "gevent", "max_concurrency": 9})
    other, record = house.put("w2"), house.put("w1", max_concurrency=4)
    spec = effective(record)
    assert (spec.pool, spec.max_concurrency, spec.broker) == ("gevent", 4, BROKER)
    assert effective(record) is spec
    house.operator.apps.put("shop", {"pool": "threads", "max_concurrency": 8})
    assert (effective(record).pool, effective(other).max_concurrency) == ("threads", 8)
    assert effective(house.put("w1", max_concurrency=3)).max_concurrency == 3


# --- deleting and restarting ---------------------------------------------------------------------


def test_what_is_deleted_keeps_no_secret_and_is_another_one_when_it_is_created_again(house):
    house.put("w1", env={"KEY": "hush2"})
    delete = house.operator.instances.delete
    delete("w1", "shop")
    assert (house.last_event().kind, house.last_event().instance) == ("instance.deleted", "w1")
    with pytest.raises(NotFound):
        delete("w1")
    tombstone = house.records.instance_or_tombstone("w1")
    assert tombstone.spec == WorkerSpec()
    again = _put(house, app="bar").record
    assert (again.app, again.spec) == ("bar", WorkerSpec())
    assert (again.generation, again.version, again.epoch) == (2, 3, 2)
    assert merged(tombstone, again) is merged(again, tombstone) is again


def test_a_restart_is_passed_on_and_recorded_unless_the_instance_is_to_be_stopped(house):
    restart = house.operator.instances.restart
    _put(house)
    restart("w1", "shop")
    assert house.last_event().reason == "restart requested by otto"
    _put(house, changes={"is_enabled": False})
    with pytest.raises(Conflict, match="is_enabled is false"):
        restart("w1", "shop")
    assert house.supervisor.restarted == ["w1"]


def test_a_worker_runs_on_where_its_application_cannot_be_loaded_any_more(house):
    house.code.there["shop"] = Application()
    house.put("w1", celery_app="shop")
    house.supervisor.runs("w1")
    house.operator.instances.restart("w1")
    house.code.there.clear()
    with pytest.raises(Conflict, match=r"keeps running unchanged.*No module named 'shop'"):
        house.operator.instances.restart("w1")
    assert house.supervisor.restarted == ["w1"]
    house.supervisor.statuses.clear()
    house.operator.instances.restart("w1")
    assert house.supervisor.restarted == ["w1", "w1"], "one that does not run has its next chance"


def test_a_worker_runs_on_while_its_application_is_loaded_and_a_second_restart_begins_that_anew(
    house,
):
    house.code.there["shop"] = Application()
    house.put("w1", celery_app="shop")
    house.supervisor.runs("w1")
    restart = partial(house.operator.instances.restart, "w1", timeout_s=0.01)
    house.code.hangs = AsyncResult()
    restart()
    eventually(lambda: house.code.waiting == 2)  # the restart, too, and not only who asked for it
    assert house.supervisor.restarted == []
    restart()
    eventually(lambda: "instance.withheld" in house.kinds())
    assert house.supervisor.restarted == ["w1"]
    house.code.hangs = AsyncResult()
    restart()
    house.code.hangs.set()
    eventually(lambda: house.supervisor.restarted == ["w1", "w1"])


def test_a_key_does_not_keep_a_named_instance_from_changing(house):
    _put(house, idempotency_key="k")
    assert _put(house, changes={"pool": "solo"}, idempotency_key="k").changed


def test_an_event_names_only_the_parameters_that_differ(house):
    house.declare("tasks")
    house.put(queues=["tasks"])
    assert house.last_event().data["changed"] == ["queues"]
    house.put(queues=["tasks"], env={"A": "1"})
    assert house.last_event().reason == "env changed by anna"


def test_a_worker_is_not_restarted_while_the_machine_lacks_something_for_the_next(house):
    _put(house)
    house.supervisor.obstacles["w1"] = "its directory is missing"
    with pytest.raises(Conflict, match="its directory is missing"):
        house.operator.instances.restart("w1")
    assert house.supervisor.restarted == []
