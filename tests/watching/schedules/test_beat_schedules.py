"""What Celery's beat sent is taken over from where it stopped, and followed."""

import pytest

from cyme.controller.application.builds import Builds
from cyme.errors import BrokerUnavailable, Conflict, Forbidden, NotSupported, WorkerStartFailed
from cyme.models.application import Application
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.schedules.beat import FOLLOW_S, RETRY_S
from cyme.watching.schedules.rules.beat_entries import missed_run
from tests.controller.house import House
from tests.doubles import stub

MESSAGE = '{"headers": {}, "properties": {}}'


def beat_with(*entries, source="application", version=""):
    return BeatSchedule(source=source, version=version, entries=entries)


def entry(name="nightly", **fields):
    fields = {"every_s": 60.0, **fields}
    return BeatEntry(name=name, task="shop.report", message=MESSAGE, **fields)


@pytest.fixture
def house():
    house = House()
    house.code.there["shop"] = Application(tasks=("shop.report",))
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.now = house.clock.wall()
    house.service.task_reports.recent = lambda *_, **__: []
    yield house
    house.stop()


def take_over(house, dry_run=False):
    return house.operator.beat_schedules.take_over("shop", dry_run=dry_run)


def schedule(house, name="nightly"):
    return house.records.schedule("shop", name)


def test_runs_go_on_from_where_beat_has_stopped(house):
    house.tasks.beat = beat_with(
        entry(since=house.now - 90), entry("new", cron="0 3 * * *", every_s=None)
    )
    [nightly, new] = take_over(house)
    assert (nightly.done, nightly.missed) == ("created", house.now - 30)
    assert (schedule(house).since, schedule(house).source) == (house.now - 90, "application")
    assert (new.done, new.missed, schedule(house, "new").since) == ("created", None, house.now)


def test_a_run_that_the_history_has_is_not_sent_again(house):
    house.tasks.beat = beat_with(entry(since=house.now - 90))
    run = TaskSnapshot(uuid="u1", state="SUCCESS", at=house.now - 29, received_at=house.now - 30)
    house.service.task_reports.recent = lambda *_, **__: [run]
    assert [each.missed for each in take_over(house, dry_run=True)] == [None]
    assert [each.missed for each in take_over(house)] == [None]
    assert schedule(house).since == house.now - 30


def test_nothing_is_taken_over_while_beat_runs(house):
    house.tasks.beat = beat_with(entry())
    house.machine.beats["shop"] = [4711]
    assert [each.done for each in take_over(house, dry_run=True)] == ["created"]
    with pytest.raises(Conflict, match="still runs, as process 4711"):
        take_over(house)
    assert schedule(house) is None
    house.machine.beats.clear()
    assert [each.done for each in take_over(house)] == ["created"]


def test_hooks_that_stop_with_beat_are_named(house):
    house.tasks.beat = replace(beat_with(entry()), stopping=("shop.live (receives beat_init)",))
    assert [(each.entry, each.done) for each in take_over(house)] == [
        ("nightly", "created"),
        ("shop.live (receives beat_init)", "stops"),
    ]


def test_what_cyme_cannot_send_is_named_and_what_users_made_stays(house):
    house.operator.schedules.put("shop", "mine", {"task": "shop.report", "every_s": 5.0})
    house.tasks.beat = beat_with(BeatEntry(name="odd", why="it runs once"), entry("mine"))
    assert [(each.done, each.why) for each in take_over(house)] == [
        ("refused", "it runs once"),
        ("refused", "the app already has a schedule 'mine'"),
    ]
    assert schedule(house, "mine").every_s == 5.0


OWN_SCHEDULER = BeatSchedule(source="application", version="", entries=None, refusal="it differs")


def test_nothing_is_taken_over_from_a_scheduler_that_sends_in_its_own_way(house):
    house.tasks.beat = OWN_SCHEDULER
    with pytest.raises(Conflict, match=r"because it differs\. .* -a shop arguments=-B"):
        take_over(house)
    assert not house.records.app("shop").follows_beat


def test_schedules_stay_when_new_code_brings_such_a_scheduler(house):
    house.tasks.beat = beat_with(entry())
    take_over(house)
    house.tasks.beat = OWN_SCHEDULER
    house.code.there["shop"] = replace(house.code.there["shop"], celery="5.9")
    house.service.beat_schedules.follow()
    assert schedule(house).every_s == 60.0
    assert "it differs" in house.last_event().reason


def test_schedules_follow_their_application_and_no_others(house):
    house.operator.schedules.put("shop", "mine", {"task": "shop.report", "every_s": 5.0})
    house.tasks.beat = beat_with(entry("kept"), entry("changed"), entry("gone"))
    take_over(house)
    kept = schedule(house, "kept")
    house.operator.schedules.put("shop", "kept", {"is_enabled": False})
    house.tasks.beat = beat_with(entry("kept"), entry("changed", every_s=30.0), entry("new"))
    house.clock.advance(5.0)
    house.service.beat_schedules.follow()
    assert schedule(house, "changed").every_s == 60.0  # it stands in the code, which is the same
    house.code.there["shop"] = replace(house.code.there["shop"], celery="5.9")
    house.service.beat_schedules.follow()
    names = [each.name for each in house.records.schedules_of("shop")]
    assert names == ["changed", "kept", "mine", "new"]
    assert (schedule(house, "changed").every_s, schedule(house, "changed").since) == (
        30.0,
        house.now + 5,
    )
    assert not schedule(house, "kept").is_enabled, "who paused it here is heeded"
    assert schedule(house, "kept").message == kept.message


def test_tables_are_read_again_where_their_version_has_changed(house):
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    house.tasks.beat = beat_with(entry(is_enabled=False), source="django", version="1")
    house.service.beat_schedules.follow()
    assert schedule(house).is_enabled
    house.tasks.beat = replace(house.tasks.beat, version="2")
    house.service.beat_schedules.follow()
    assert not schedule(house).is_enabled


def follow(house, *entries, version):
    house.tasks.beat = beat_with(*entries, source="django", version=version)
    house.service.beat_schedules.follow()


def test_a_change_is_not_lost_that_a_dry_run_has_seen_or_that_could_not_be_written(house):
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    house.tasks.beat = beat_with(entry(every_s=30.0), source="django", version="2")
    assert [each.done for each in take_over(house, dry_run=True)] == ["changed"]
    assert schedule(house).every_s == 60.0
    house.service.beat_schedules.follow()
    assert schedule(house).every_s == 30.0


def test_what_beat_would_not_send_any_more_is_not_sent_either(house):
    house.tasks.beat = beat_with(entry(), entry("other"), source="django", version="1")
    take_over(house)
    follow(house, BeatEntry(name="nightly", why="it runs once"), entry("other"), version="2")
    assert schedule(house) is None
    event = house.last_event()
    assert (event.kind, event.reason) == (
        "schedule.refused",
        "the entry 'nightly' of beat is not sent: it runs once",
    )
    cursor = event.seq
    follow(house, BeatEntry(name="nightly", why="it runs once"), entry("other"), version="3")
    assert house.last_event().seq == cursor, "it is told once"


def test_a_row_that_gets_another_name_is_not_sent_for_the_time_since_beat_ended(house):
    entries = [entry(cron="0 3 * * *", every_s=None, since=house.now - 5)]
    house.tasks.beat = beat_with(*entries, source="django", version="1")
    take_over(house)
    house.clock.advance(7 * 86_400)
    follow(house, replace(entries[0], name="renamed"), version="2")
    assert missed_run(schedule(house, "renamed"), house.clock.wall()) is None


def test_an_application_is_followed_until_somebody_deletes_the_last_of_its_schedules(house):
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    follow(house, version="2")
    assert house.records.schedules_of("shop") == []
    follow(house, entry("new"), version="3")
    assert schedule(house, "new")
    house.operator.schedules.delete("shop", "new")
    follow(house, entry("new"), version="4")
    assert schedule(house, "new") is None


def test_tables_learn_when_schedules_ran_last(house):
    row = '{"headers": {"periodic_task_name": "Each minute"}, "properties": {}}'
    rows = [replace(entry("Each minute"), message=row), entry("later", since=house.now + 999)]
    house.tasks.beat = beat_with(*rows, source="django", version="1")
    take_over(house)
    house.clock.advance(190.0)
    house.service.beat_schedules.follow()
    assert house.tasks.ran == {"Each minute": house.now + 120}, "later ones may be under way"
    house.tasks.ran.clear()
    house.clock.advance(30.0)
    house.service.beat_schedules.follow()
    assert house.tasks.ran == {}
    house.clock.advance(30.0)
    house.service.beat_schedules.follow()
    assert house.tasks.ran == {"Each minute": house.now + 180}


def test_an_application_that_cannot_be_loaded_is_seldom_tried_again(house, monkeypatch):
    def load(source):
        tried.append(source)
        raise WorkerStartFailed("No module named 'nonsense'")

    tried = []
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    monkeypatch.setattr(house.code, "load", load)
    for _ in range(2 * int(RETRY_S / FOLLOW_S)):
        house.clock.advance(FOLLOW_S)
        follow(house, entry(every_s=30.0), version="2")
    assert len(tried) == 2
    assert schedule(house).every_s == 30.0, "who loaded it before goes on reading the tables"

    house.service.beat_schedules._read.clear()  # as after a restart
    house.clock.advance(RETRY_S)
    for _ in range(2 * int(RETRY_S / FOLLOW_S)):
        follow(house, entry(), version="3")
        house.clock.advance(FOLLOW_S)
    assert len(tried) == 4
    assert house.kinds().count("schedule.refused") == 1
    assert (
        house.last_event().reason
        == "changes to its schedules are not detected: No module named 'nonsense'"
    )


def test_tables_that_cannot_be_read_are_reported_once_each_time(house):
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    for _ in range(2):
        house.tasks.failure = BrokerUnavailable("the database is away")
        for _ in range(3):
            house.service.beat_schedules.follow()
        house.tasks.failure = None
        house.service.beat_schedules.follow()
    assert house.kinds().count("schedule.refused") == 2


def test_nothing_is_remembered_of_apps_that_are_gone(house):
    house.tasks.beat = beat_with(entry(), BeatEntry(name="odd", why="it runs once"))
    take_over(house)
    house.service.beat_schedules.follow()
    kept = [each for each in vars(house.service.beat_schedules).values() if isinstance(each, dict)]
    assert any("shop" in each for each in kept)
    house.admin.apps.delete("shop")
    house.service.beat_schedules.follow()
    assert kept == [{}] * len(kept)


def test_it_takes_an_application(house):
    house.admin.apps.put("plain", {})
    with pytest.raises(NotSupported, match="no application"):
        house.operator.beat_schedules.take_over("plain", dry_run=True)


def test_a_branch_that_still_builds_the_code_reports_no_fault(house, monkeypatch):
    house.tasks.beat = beat_with(entry(), source="django", version="1")
    take_over(house)
    house.tasks.failure = WorkerStartFailed("This branch has not built the bundle yet.")
    monkeypatch.setattr(Builds, "is_pending", lambda *_: True)
    house.service.beat_schedules.follow()
    assert "schedule.refused" not in house.kinds()
    monkeypatch.undo()
    house.service.beat_schedules.follow()
    assert "schedule.refused" in house.kinds()


def test_a_viewer_takes_nothing_over_through_another_branch(house):
    house.tasks.beat = beat_with(entry())
    with pytest.raises(Forbidden, match="take over schedules"):
        house.viewer.beat_schedules.take_beat_over_here(house.records.app("shop"), False)
    assert schedule(house) is None


@pytest.mark.parametrize("case", ["no schedules", "no application", "another leader"])
def test_an_app_is_not_read_without_a_reason(house, monkeypatch, case):
    if case == "no application":
        house.declare("tasks", app="plain")
        house.operator.schedules.put("plain", "s", {"task": "t", "queue": "tasks", "every_s": 5.0})
    if case == "another leader":
        house.tasks.beat = beat_with(entry())
        take_over(house)
        monkeypatch.setattr(type(house.service.context.leaders), "is_here", lambda *_: False)
    reading = stub(house.service.applications, "at")
    house.service.beat_schedules.follow()
    reading.assert_not_called()


def test_a_schedule_that_goes_is_reported_once_as_refused_or_as_deleted(house):
    house.tasks.beat = beat_with(entry("odd"), entry("gone"))
    take_over(house)
    house.tasks.beat = beat_with(BeatEntry(name="odd", why="it runs once"))
    taken = [(each.name, each.done) for each in take_over(house)]
    assert taken == [("odd", "refused"), ("gone", "deleted")]


def test_nothing_is_taken_over_while_a_branch_cannot_search_for_a_beat(house):
    house.tasks.beat = beat_with(entry())
    house.members.change("b2", version="0.7.0")
    with pytest.raises(NotSupported, match="Finish the upgrade"):
        take_over(house)
    assert schedule(house) is None
