"""The watches of an app share the pauses of equal schedules through their broker."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from cyme.models.branches import BranchInfo
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.schedules import pauses as module
from cyme.watching.schedules.pauses import SCHEDULE_PAUSE, SchedulePauses
from cyme.watching.schedules.rules.replicas import fingerprint
from tests.controller.house import House
from tests.doubles import stub

EACH_MINUTE = {"task": "report", "queue": "tasks", "every_s": 60.0}


class Watched(set):
    def names(self):
        return sorted(self)


class Watch:
    """A branch with the schedule ``s``. ``stored`` is the broker's document."""

    def __init__(self):
        self.house = House(BranchInfo(id="b1", instances_max=9))
        self.house.declare("tasks")
        self.house.operator.schedules.put("shop", "s", EACH_MINUTE)
        self.watched = Watched({"shop"})
        self.stored = {}
        self.visits = 0
        self.meanwhile = lambda: None
        self.pauses = SchedulePauses(self.house.service.context, self.watched, self.open_rules)

    @property
    def schedule(self):
        return self.house.records.schedule("shop", "s")

    def open_rules(self, _broker, _timeout_s):
        self.visits += 1
        return nullcontext(SimpleNamespace(exists=lambda _document: bool(self.stored)))

    def update_document(self, _store, _document, own, merged):
        self.stored = merged([self.stored, own])
        self.meanwhile()
        return self.stored

    def store(self, *, is_paused=True, **more):
        """Store what another watch has done."""
        at = int(1000 * self.house.clock.wall())
        entry = {"schedule": "s", "fingerprint": fingerprint(self.schedule), "revision": 0}
        self.stored["s"] = entry | {"is_paused": is_paused, "at": at} | more

    def note(self, **changes):
        self.house.records.commit(self.pauses.noting(replace(self.schedule, **changes)), 5.0)

    def merge(self):
        self.pauses.merge("shop", 5.0)


@pytest.fixture
def watch(monkeypatch):
    watch = Watch()
    monkeypatch.setattr(module, "update_document", watch.update_document)
    yield watch
    watch.house.stop()


@pytest.mark.parametrize(("fields", "is_enabled"), [({}, False), ({"fingerprint": "other"}, True)])
def test_a_stored_pause_changes_only_an_equal_schedule(watch, fields, is_enabled):
    watch.store(**fields)
    watch.merge()
    assert watch.schedule.is_enabled is is_enabled


def test_a_stored_pause_applies_only_once(watch):
    watch.store()
    watch.merge()
    watch.house.operator.schedules.put("shop", "s", {"is_enabled": True})
    watch.merge()
    assert watch.schedule.is_enabled


@pytest.mark.parametrize("is_paused", [True, False])
def test_a_new_schedule_begins_paused_only_with_a_stored_pause(watch, is_paused):
    declared = watch.schedule
    watch.store(is_paused=is_paused)
    watch.merge()
    assert watch.pauses.as_created(declared).is_enabled is not is_paused
    assert not watch.pauses.as_created(replace(declared, is_enabled=False)).is_enabled


def test_a_deletion_ends_the_stored_pause_and_fits_no_other_schedule(watch):
    watch.note(is_enabled=False)
    watch.note(is_enabled=False, deleted=True)
    watch.merge()
    assert (watch.stored["s"]["is_paused"], watch.stored["s"]["fingerprint"]) == (False, "")


def test_nothing_is_noted_without_a_pause_to_end_or_a_watch(watch):
    assert watch.pauses.noting(replace(watch.schedule, deleted=True)) == []
    watch.watched.clear()
    assert watch.pauses.noting(replace(watch.schedule, is_enabled=False)) == []


@pytest.mark.parametrize("obstacle", ["not watched", "fenced", "no documents"])
def test_a_branch_that_cannot_share_a_pause_does_not_ask_the_broker(watch, obstacle):
    if obstacle == "not watched":
        watch.watched.clear()
    if obstacle == "no documents":
        stub(watch.house.service.context.find, "broker_of", return_value=Broker("sqs://"))
    watch.house.members.fenced = obstacle == "fenced"
    watch.merge()
    assert watch.visits == 0


def test_an_app_is_merged_at_the_first_step_and_then_rests(watch):
    for _ in range(2):
        watch.pauses.step(lambda _app: False)
    assert watch.visits == 1


def test_a_resume_during_the_merge_outlasts_the_stored_pause(watch):
    watch.store()
    watch.house.clock.advance(1)
    watch.meanwhile = watch.note
    watch.merge()
    assert watch.schedule.is_enabled


def test_a_pause_that_cannot_be_read_is_not_stored(watch):
    (record,) = watch.pauses.noting(watch.schedule)
    watch.house.records.commit([replace(record, content='{"at": "never"}')], 5.0)
    watch.merge()
    assert watch.stored == {}
    assert len(watch.house.records.policies_of("shop", SCHEDULE_PAUSE)) == 1
