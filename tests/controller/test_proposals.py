"""The judgement of changes, as a trial shows it."""

import pytest

from cyme.controller.proposals import check_followed
from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.application import Application
from cyme.models.records import EPOCH_STAMP, Broker, Schedule
from cyme.values import replace
from tests.controller.house import ADMIN, BROKER

HOURLY = {"task": "mail", "every_s": 3600.0}
OTHER = Broker("redis://127.0.0.1:7001/0")


@pytest.fixture
def trial(house):
    house.declare("mails")
    return house.service.dry_run(ADMIN)


@pytest.mark.parametrize(
    ("before", "changes", "broker"),
    [
        ({}, {"celery_app": "shop"}, None),
        ({}, {"celery_app": "shop", "broker": BROKER}, BROKER),
        ({"broker": OTHER}, {"celery_app": "shop"}, OTHER),
        ({"celery_app": "shop", "broker": BROKER}, {"celery_app": "next"}, BROKER),
        ({"celery_app": "shop"}, {"celery_app": None}, BROKER),
    ],
)
def test_only_a_broker_that_nobody_chose_gives_way_to_an_application(
    house, before, changes, broker
):
    house.admin.apps.put("shop", before)
    assert house.admin.apps.put("shop", changes).record.spec.broker == broker


@pytest.mark.parametrize("application", [{"celery_app": "shop"}, {"worker_command": "shop work"}])
def test_a_schedule_needs_a_known_queue_or_an_application_that_routes_it(trial, application):
    with pytest.raises(InvalidRequest, match="no application that could route"):
        trial.put_schedule("shop", "s", HOURLY)
    with pytest.raises(NotFound, match="did you mean mails"):
        trial.put_schedule("shop", "s", HOURLY | {"queue": "mials"})
    trial.put_schedule("shop", "s", HOURLY | {"queue": "dq.w1"})
    trial.put_instance("shop", "w1", application, branch=None)
    trial.put_schedule("shop", "s", HOURLY)


def test_the_queue_of_a_schedule_is_checked_only_when_it_changes(house, trial):
    house.admin.schedules.put("shop", "s", HOURLY | {"queue": "mails"})
    house.admin.queues.delete("shop", "mails")
    trial.put_schedule("shop", "s", {"every_s": 60.0})
    for queue in ("faxes", "posts"):
        with pytest.raises(NotFound):
            trial.put_schedule("shop", "s", {"queue": queue})


def test_schedules_have_the_time_zone_of_their_application(house, trial):
    app = house.records.app("shop")
    assert trial.zone_of(app) == "UTC"
    house.find_application.answer_with(lambda *_: Application(timezone="Europe/Oslo"))
    assert trial.zone_of(app) == "Europe/Oslo"


def test_a_followed_schedule_is_changed_at_its_source():
    followed = Schedule(app="shop", name="s", task="mail", stamp=EPOCH_STAMP, source="application")
    changes = {"is_enabled": False, "every_s": 5.0, "missed": "skip"}
    with pytest.raises(Conflict, match="beat_schedule: change every there"):
        check_followed(followed, changes)
    with pytest.raises(Conflict, match="Django's admin: change enabled, every there"):
        check_followed(replace(followed, source="django"), changes)
    check_followed(followed, {"is_enabled": False})


@pytest.mark.parametrize("next_app", ["blog", "wiki"])
def test_an_instance_that_a_trial_has_deleted_no_longer_constrains_its_app(house, trial, next_app):
    house.put("w1", max_concurrency=4)
    with pytest.raises(Conflict, match="already has an instance"):
        trial.put_instance(next_app, "w1", {}, branch=None)
    with pytest.raises(InvalidRequest, match="'w1' invalid"):
        trial.put_app("shop", {"pool": "solo"})
    trial.delete_instance("w1")
    trial.put_instance(next_app, "w1", {"max_concurrency": 4}, branch=None)
    trial.put_app("shop", {"show_arguments": True})


def test_an_application_that_has_not_loaded_may_declare_any_queue(trial):
    trial.put_app("shop", {"celery_app": "shop"})
    trial.put_instance("shop", "w1", {"queues": ["faxes"]}, branch="b1")
    with pytest.raises(NotFound, match="b9"):
        trial.put_instance("shop", "w2", {}, branch="b9")
