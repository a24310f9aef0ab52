"""A schedule is stored only with a message that can be sent, and no change overwrites another."""

import pytest

from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    Forbidden,
    InvalidRequest,
    NotFound,
    PreconditionFailed,
    TooLarge,
)
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.prepared_tasks import Preparation, Sending
from cyme.values import replace
from cyme.watching.schedules import use_cases
from tests.controller.house import House
from tests.doubles import spy, stub

EACH_MINUTE = {"task": "report", "every_s": 60.0}


@pytest.fixture
def house():
    house = House(BranchInfo(id="b1"))
    house.code.there["shop"] = Application(tasks=("report",))
    for app in ("blog", "shop"):
        house.admin.apps.put(app, {"celery_app": "shop"})
    yield house
    house.stop()


@pytest.fixture
def schedules(house):
    """The app ``shop`` has the schedule ``s``."""
    house.operator.schedules.put("shop", "s", EACH_MINUTE)
    return house.operator.schedules


def test_each_change_is_reported_as_what_it_is(house, schedules):
    changes = [EACH_MINUTE, {}, {"is_enabled": False}, {"every_s": 5.0}, {"is_enabled": True}]
    written = [schedules.put("blog", "s", each) for each in changes]
    assert [(it.created, it.changed, it.record.version) for it in written] == [
        (True, True, 1),
        (False, False, 1),
        *((False, True, version) for version in (2, 3, 4)),
    ]
    assert [each.reason for each in house.journal.recent(4)] == [
        f"schedule 's' {done} by otto" for done in ("created", "paused", "changed", "resumed")
    ]
    assert (schedules.all("blog"), len(schedules.all())) == ([written[-1].record], 2)


@pytest.mark.parametrize(("changes", "is_new"), [({"args": [1]}, True), ({"every_s": 5.0}, False)])
def test_the_message_is_made_again_only_if_its_content_changes(house, schedules, changes, is_new):
    house.tasks.routing_key = "elsewhere"
    assert ("elsewhere" in schedules.put("shop", "s", changes).record.message) is is_new


@pytest.mark.parametrize(
    ("prepared", "error", "words"),
    [
        (Preparation(parameter="name", why="is unknown"), InvalidRequest, "task: is unknown"),
        (Preparation(parameter="args", why="do not fit"), InvalidRequest, "args: do not fit"),
        (Preparation(parameter="queue", why="is closed"), InvalidRequest, "queue: is closed"),
        (Preparation(message="null"), Conflict, "Upgrade the branches"),
    ],
)
def test_a_task_without_a_message_is_refused(house, schedules, prepared, error, words):
    stub(house.tasks, "prepare_by_application", return_value=[prepared])
    with pytest.raises(error, match=words):
        schedules.put("shop", "new", EACH_MINUTE)


def test_a_mistyped_queue_is_refused(schedules):
    with pytest.raises(NotFound):
        schedules.put("shop", "s", {"queue": "tpyo"})


def test_schedules_are_bounded_in_number_and_size(house, schedules, monkeypatch):
    monkeypatch.setattr(use_cases, "SCHEDULES_PER_APP_MAX", 2)
    monkeypatch.setattr(use_cases, "MESSAGE_CHARS_MAX", len(schedules.get("shop", "s").message))
    schedules.put("shop", "second", EACH_MINUTE)
    with pytest.raises(TooLarge):
        schedules.put("shop", "third", EACH_MINUTE)
    house.tasks.routing_key += "2"
    with pytest.raises(InvalidRequest, match="too large"):
        schedules.put("shop", "s", {"args": [1]})


@pytest.fixture
def paused_meanwhile(house, schedules):
    def prepare(*arguments, original=house.tasks.prepare_by_application, **options):
        schedules.put("shop", "s", {"is_enabled": False})
        return original(*arguments, **options)

    house.tasks.prepare_by_application, house.tasks.routing_key = prepare, "elsewhere"


def test_a_slow_change_does_not_undo_a_pause(schedules, paused_meanwhile):
    with pytest.raises(Conflict, match="just changed"):
        schedules.put("shop", "s", {"args": [1]})


def test_a_renewed_message_does_not_undo_a_pause(house, schedules, paused_meanwhile):
    schedules.renew(house.records.app("shop"))
    assert not schedules.get("shop", "s").is_enabled


def test_only_unchanged_schedules_take_the_rhythm_of_their_replicas(house, schedules):
    schedules.put("blog", "s", EACH_MINUTE)
    aligned = [replace(each, since=7.0, stamp=replace(each.stamp)) for each in schedules.all()]
    paused = schedules.put("blog", "s", {"is_enabled": False}).record
    before = len(house.kinds())
    schedules.align(aligned)
    assert (schedules.get("blog", "s"), schedules.get("shop", "s").since) == (paused, 7.0)
    assert (house.kinds()[before:], house.last_event().app) == (["schedule.changed"], "shop")


def test_an_app_follows_its_beat_until_the_last_such_schedule_is_deleted(house, schedules):
    changed = house.service.context.writes.next_version
    for name in "ab":
        made = schedules.put("shop", name, EACH_MINUTE).record
        house.records.apply([changed(made, source="application")])
    house.records.apply([changed(house.records.app("shop"), follows_beat=True)])
    for name, follows in (("a", True), ("s", True), ("b", False)):
        schedules.delete("shop", name)
        assert house.records.app("shop").follows_beat is follows
    with pytest.raises(NotFound):
        schedules.get("shop", "s")


@pytest.mark.parametrize(
    ("app", "is_reached", "way"),
    [
        ("shop", True, "send_stored"),
        ("shop", False, "send_by_application"),
        ("plain", False, "send_stored"),
    ],
)
def test_the_application_sends_a_run_by_hand_if_its_broker_is_elsewhere(
    house, schedules, monkeypatch, app, is_reached, way
):
    house.declare("tasks", app="plain")
    schedules.put("plain", "s", {**EACH_MINUTE, "queue": "tasks"})
    monkeypatch.setattr(type(house.service.context.embedded), "reaches", lambda *_: is_reached)
    monkeypatch.setattr(house.service.application_runs, way, lambda *_: Sending(id="sent"))
    assert schedules.run_now(app, "s") == "sent"


def test_a_pause_does_not_wait_for_the_application(house, schedules):
    stub(house.service.applications, "insist_on", side_effect=Conflict("It does not load."))
    schedules.put("shop", "s", {"is_enabled": False})
    with pytest.raises(Conflict, match="does not load"):
        schedules.put("shop", "s", {"every_s": 5.0})


def test_a_run_does_not_create_the_queue_of_a_watched_app():
    house = House(BranchInfo(id="b1", instances_max=9), watched_app="shop")
    house.declare("tasks", app="blog")
    house.put("w1", app="blog")
    prepare = spy(house.tasks, "prepare")
    for app in ("blog", "shop", "tours"):
        house.declare("tasks", app=app)
        house.operator.schedules.put(app, "s", {**EACH_MINUTE, "queue": "tasks"})
    house.stop()
    queues = [each.kwargs["queue"] for each in prepare.call_args_list]
    undeclared = [each.app for each in queues if each == use_cases.undeclared(each)]
    assert undeclared == ["shop", "tours"]


def test_a_change_under_way_holds_up_those_of_the_whole_app(house, schedules, monkeypatch):
    monkeypatch.setattr(use_cases, "ALIGN_TIMEOUT_S", 0.001)
    context = house.service.context
    with context.writes.holding("schedule", "shop", "s", context.deadlines.after(5.0)):
        with pytest.raises(DeadlineExceeded):
            schedules.delete("shop", "s", timeout_s=0.001)
        with pytest.raises(DeadlineExceeded):
            schedules.renew(house.records.app("shop"), timeout_s=0.001)
        with pytest.raises(DeadlineExceeded):
            schedules.align(schedules.all())


def test_a_viewer_may_neither_change_nor_delete_a_schedule(house, schedules):
    before = schedules.all()
    with pytest.raises(Forbidden, match="change schedules"):
        house.viewer.schedules.put("shop", "s", {"is_enabled": False})
    with pytest.raises(Forbidden, match="delete schedules"):
        house.viewer.schedules.delete("shop", "s")
    assert schedules.all() == before


def test_a_name_with_a_slash_is_refused_before_the_application_is_loaded(house, schedules):
    stub(house.service.applications, "insist_on", side_effect=Conflict("It does not load."))
    with pytest.raises(InvalidRequest, match="name"):
        schedules.put("shop", "a/b", EACH_MINUTE)


def test_a_change_of_an_earlier_version_is_refused(schedules):
    with pytest.raises(PreconditionFailed):
        schedules.put("shop", "s", {"every_s": 5.0}, if_match=7)


def follow(house, name):
    record = house.records.schedule("shop", name)
    house.records.apply([house.service.context.writes.next_version(record, source="application")])


def test_the_application_prepares_no_message_for_the_entries_of_its_beat(house, schedules):
    follow(house, "s")
    prepare = spy(house.tasks, "prepare_by_application")
    schedules.renew(house.records.app("shop"))
    prepare.assert_not_called()


def test_a_schedule_keeps_its_message_if_new_code_lacks_its_task(house, schedules):
    before = schedules.get("shop", "s")
    unknown = Preparation(parameter="name", why="is unknown")
    stub(house.tasks, "prepare_by_application", return_value=[unknown])
    schedules.renew(house.records.app("shop"))
    assert schedules.get("shop", "s") == before


def test_an_equal_stamp_in_another_app_does_not_align_a_changed_schedule(house, schedules):
    schedules.put("blog", "s", EACH_MINUTE)
    shop = schedules.get("shop", "s")
    blog = replace(schedules.get("blog", "s"), stamp=shop.stamp)
    schedules.align([replace(shop, since=7.0), replace(blog, since=8.0)])
    assert (schedules.get("shop", "s").since, schedules.get("blog", "s").version) == (7.0, 1)


def test_a_callers_schedule_does_not_keep_an_app_following_its_beat(house, schedules):
    schedules.put("shop", "theirs", EACH_MINUTE)
    follow(house, "theirs")
    app = house.records.app("shop")
    house.records.apply([house.service.context.writes.next_version(app, follows_beat=True)])
    schedules.delete("shop", "theirs")
    assert not house.records.app("shop").follows_beat
