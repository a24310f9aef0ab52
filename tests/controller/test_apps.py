import pytest

from cyme.base.text.words import NAMES_MAX
from cyme.controller import apps
from cyme.controller.results import Written
from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    Forbidden,
    InvalidRequest,
    NotFound,
    StorageUnavailable,
    TooLarge,
)
from cyme.models.application import Application
from cyme.models.records import Broker, WorkerSpec
from tests.controller.house import ADMIN, BROKER, OPERATOR


def _put(house, name="shop", **changes):
    return house.operator.apps.put(name, changes)


def test_an_app_keeps_the_broker_that_it_was_created_with_and_what_is_not_given(house):
    first = _put(house, pool="gevent", max_concurrency=4)
    assert (first.created, first.changed) == (True, True)
    assert first.record.spec == WorkerSpec(broker=BROKER, pool="gevent", max_concurrency=4)
    assert (first.record.version, first.record.created_at) == (1, house.clock.wall())
    house.clock.advance(60.0)
    assert _put(house, pool="gevent") == Written(first.record, created=False, changed=False)
    assert house.writes == 1
    second = _put(house, max_concurrency=None, broker=Broker("amqp://h")).record
    noted = ("amqp://h",)
    assert second.spec == WorkerSpec(pool="gevent", broker=Broker("amqp://h"), operator_urls=noted)
    assert (second.version, second.updated_at) == (2, second.created_at + 60.0)
    assert second.stamp > first.record.stamp
    assert _put(house, broker=None).record.spec.broker == BROKER


def test_an_app_that_is_not_there_can_be_created_unless_its_name_is_reserved(house):
    with pytest.raises(NotFound, match="PUT /shop/ creates it"):
        house.service.find.app("shop")
    with pytest.raises(NotFound, match=r"named 'events'\. That name is reserved"):
        house.service.find.app("events")


def test_every_write_is_recorded_with_its_caller_and_no_value(house):
    _put(house)
    assert (house.last_event().kind, house.last_event().reason) == (
        "app.created",
        "created by otto",
    )
    _put(house, broker=Broker("amqp://me:hush2@h"), pool="solo")
    event = house.last_event()
    assert (event.kind, event.app) == ("app.changed", "shop")
    assert event.reason == "broker, pool changed by otto"
    assert event.data == {"by": "otto", "changed": ["broker", "pool"]}


def test_refuses_what_cannot_be(house):
    for name, changes in (("ping", {}), ("shop", {"queues": []}), ("shop", {"odd": 1})):
        with pytest.raises(InvalidRequest):
            _put(house, name, **changes)
    assert house.writes == 0


def test_a_change_must_fit_every_instance(house):
    house.put("w1", max_concurrency=4)
    with pytest.raises(InvalidRequest, match="'w1' invalid") as caught:
        _put(house, pool="solo")
    assert caught.value.faults[0].parameter == "max_concurrency"


def test_what_is_tried_fits_what_the_application_sets(house):
    house.code.there["shop"] = Application(pool="gevent")
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.admin.applications.get("shop")
    many, dry_run = {"max_concurrency": 5_000}, house.service.dry_run(ADMIN)
    dry_run.put_app("shop", many)
    dry_run.put_instance("shop", "w1", many, branch=None)
    assert house.put("w1", **many).spec.max_concurrency == 5_000


def test_who_may_write_what(house):
    with pytest.raises(Forbidden, match="celery_app"):
        _put(house, celery_app="proj")
    house.admin.apps.put("shop", {"celery_app": "proj"})
    # What is as it was is no change, and takes no administrator.
    assert _put(house, celery_app="proj", pool="solo").changed
    with pytest.raises(Forbidden, match="celery_app"):
        _put(house, celery_app=None)


def test_there_are_not_more_apps_than_the_limit(house, monkeypatch):
    monkeypatch.setattr(apps, "APPS_MAX", 1)
    _put(house)
    for create in (_put, lambda house, app: house.put(app=app)):
        with pytest.raises(TooLarge):
            create(house, "bar")
    assert _put(house, pool="solo").changed


def test_what_the_database_refuses_did_not_happen(house):
    house.store.failure = StorageUnavailable("It is read-only.")
    with pytest.raises(StorageUnavailable):
        _put(house)
    with pytest.raises(DeadlineExceeded):
        house.service.apps.put("shop", {}, caller=house.admin._usual["caller"], timeout_s=0.0)
    assert (house.service.apps.names(), house.kinds()) == ([], [])
    house.store.failure = None
    assert _put(house).created


def test_an_app_with_instances_is_deleted_by_force_alone_and_all_at_once(house):
    house.declare("tasks")
    for number in range(NAMES_MAX + 2):
        house.put(f"w{number:02}")
    before = house.writes
    with pytest.raises(Conflict, match=r"w00, w01.*w04 and 2 more"):
        house.operator.apps.delete("shop")
    house.operator.apps.delete("shop", force=True, if_match=1)
    assert (house.writes, house.service.instances.names()) == (before + 1, [])
    assert house.kinds()[-2:] == ["instance.deleted", "app.deleted"]
    for find in (
        lambda: house.service.find.app("shop"),
        lambda: house.operator.apps.delete("shop"),
    ):
        with pytest.raises(NotFound):
            find()


def test_the_policies_of_an_app_are_deleted_with_it(house):
    _put(house)
    limit = house.operator.limits.put("shop", "shop.call", {"at_once": 2}).record
    house.operator.apps.delete("shop")
    assert house.records.same(limit).deleted


def test_the_check_of_a_broker_runs_code_only_for_an_administrator(house):
    house.code.there["shop"] = Application()
    with pytest.raises(Forbidden):
        house.service.apps.check_broker("shop", {"celery_app": "shop"}, caller=OPERATOR)
    assert not house.code.loaded
    house.service.apps.check_broker("shop", {"celery_app": "broken"}, caller=ADMIN)
    house.service.apps.check_broker("shop", {"celery_app": "shop"}, caller=ADMIN)
    assert [each.celery_app for each in house.code.loaded] == ["shop"]


def test_a_change_of_an_implied_app_leaves_its_worker_on_the_broker_of_the_application(house):
    house.code.there["shop"] = Application(broker_url="redis://shop/3")
    instance = house.put(celery_app="shop")
    house.known.load_for(instance.spec)
    assert house.service.find.broker_of(instance).url == "redis://shop/3"
    house.admin.apps.put("shop", {"max_concurrency": 2})
    assert house.service.find.broker_of(instance).url == "redis://shop/3"
