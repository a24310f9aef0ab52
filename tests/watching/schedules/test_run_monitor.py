"""What is told of runs that nobody takes, or that fail."""

import json

import pytest

from cyme.models.catalogue import Cause
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import Broker, Stamp
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.schedules import run_monitor
from cyme.watching.schedules.rules.timetable import run_id
from cyme.watching.schedules.run_monitor import RUN_LATE_AFTER_S, UNSEEN_S, RunMonitor
from tests.support import FakeClock, MemoryStore
from tests.support.clock import WALL_S
from tests.waiting import replace_own_sleep
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.schedules.test_scheduler import app

HOURLY = schedule(every_s=3600.0)
BROKER = Broker("redis://127.0.0.1:1/0")


class Watched:
    """A branch that leads the events of a broker, which has one schedule."""

    def __init__(self, *schedules):
        self.clock = FakeClock()
        self.records = RecordStore(MemoryStore(), self.clock, "b1")
        self.records.apply([app(BROKER), *schedules])
        self.tasks = RecentTasks()
        self.leads = True
        self.heard_since = 0.0
        self.queues = ()
        self.sent_as = {}
        self.watch = RunMonitor(
            records=self.records,
            clock=self.clock,
            leads=lambda _: self.leads,
            heard_since=lambda _: self.heard_since,
            find=self.find,
            queues=lambda: self.queues,
            task_of=lambda run: self.sent_as.get(run, run),
        )
        self.records.listen(self.watch._on_records)
        self.watch.look()

    def find(self, uuid):
        return self.tasks.find(uuid)

    def wait(self, seconds):
        """Let time pass, and return what is wrong then."""
        for _ in range(int(seconds / 5)):
            self.clock.advance(5.0)
            self.watch.look()
        found = {"schedule-late": self.watch.late(), "schedule-failing": self.watch.failing()}
        return [(cause, it.reason.partition(";")[0]) for cause in found for it in found[cause]]

    def hear(self, *kinds, due=1, of=HOURLY):
        """Hear of the task of a run."""
        uuid = run_id(of, WALL_S + due * of.every_s)
        for kind in kinds:
            at = self.clock.wall()
            self.tasks.take(TaskEvent(TaskEventKind(kind), uuid, "w1@b1", at, queue="q"))

    def change(self, **changes):
        self.records.commit([replace(HOURLY, stamp=Stamp(2, 0, "b1"), **changes)], 1.0)


@pytest.fixture
def watched():
    return Watched(HOURLY)


def test_a_run_is_late_until_a_worker_takes_it(watched):
    assert watched.wait(3600) == []
    assert watched.wait(RUN_LATE_AFTER_S) == [("schedule-late", "its last run was not sent")]
    watched.hear("sent")
    assert watched.wait(5) == [("schedule-late", "no worker has received its last run")]
    watched.hear("received")
    assert watched.wait(5) == []
    (measures,) = watched.watch.measures()
    assert (measures.due, measures.delay_s) == (WALL_S + 3600, RUN_LATE_AFTER_S + 5)
    assert measures.next_at == WALL_S + 7200


@pytest.mark.parametrize(
    ("depth", "oldest_s", "is_late"),
    [(0, 0.0, False), (3, 9.0, False), (3, 60.0, True), (3, None, True), (None, None, True)],
)
def test_a_run_that_has_left_its_queue_was_taken_by_a_worker_that_does_not_report(
    watched, depth, oldest_s, is_late
):
    watched.queues = [QueueVitals(app="shop", name="q", broker="", depth=depth, oldest_s=oldest_s)]
    watched.wait(3600)
    watched.hear("sent")
    assert bool(watched.wait(RUN_LATE_AFTER_S)) is is_late


def test_a_run_that_a_worker_may_begin_later_is_late_as_much_later():
    message = json.dumps({"headers": {"cyme_countdown": 120.0}})
    later = schedule(every_s=60.0, message=message)
    watched = Watched(later)
    watched.wait(60)
    for due in range(1, 9):
        watched.hear("sent", due=due, of=later)
    assert watched.wait(120 + RUN_LATE_AFTER_S - 5) == []
    assert watched.wait(5) == [("schedule-late", "no worker has received its last run")]


@pytest.mark.parametrize("back_after_s", [30, 600])
def test_a_branch_that_was_cut_off_cannot_tell_that_a_run_was_not_sent(watched, back_after_s):
    watched.heard_since = float("inf")
    assert watched.wait(3600 + back_after_s) == []
    watched.heard_since = watched.clock.wall()
    assert watched.wait(600) == []
    assert watched.wait(3600) == [("schedule-late", "its last run was not sent")]


def test_a_schedule_stops_being_late_as_soon_as_a_worker_takes_a_later_run(watched):
    assert watched.wait(2 * 3600) == [("schedule-late", "its last run was not sent")]
    watched.hear("received", due=2)
    assert watched.wait(5) == []
    assert watched.watch.is_known(Cause.SCHEDULE_LATE, HOURLY)
    assert watched.wait(2 * RUN_LATE_AFTER_S) == []


def test_a_run_that_was_forgotten_since_it_was_taken_is_not_late(watched):
    watched.wait(3600)
    watched.hear("sent", "received", "succeeded")
    watched.wait(5)
    watched.tasks = RecentTasks()
    assert watched.wait(RUN_LATE_AFTER_S) == []


def test_runs_that_fail_are_reported_however_seldom_they_come(watched):
    watched.wait(70)
    for due in (1, 2, 3):
        assert watched.wait(3530) == []
        watched.hear("received", due=due)
        assert watched.wait(65) == []
        watched.hear("failed", due=due)
        reported = watched.wait(5)
        watched.tasks = RecentTasks()
    assert reported == watched.wait(5) == [("schedule-failing", "its last 3 runs failed")]


def test_after_a_restart_it_takes_some_runs_to_know_that_a_schedule_does_well():
    often = schedule(every_s=100.0)
    watched = Watched(often)

    def known(watched=watched, of=often):
        kinds = (Cause.SCHEDULE_LATE, Cause.SCHEDULE_FAILING)
        return [watched.watch.is_known(kind, of) for kind in kinds]

    watched.wait(100)
    assert known() == [False, False]
    watched.hear("received", "failed", of=often)
    watched.wait(RUN_LATE_AFTER_S)
    assert known() == [True, False]
    watched.wait(40)
    watched.hear("received", "succeeded", due=2, of=often)
    watched.wait(RUN_LATE_AFTER_S)
    assert known() == [True, True]
    for other in (schedule(every_s=86400.0), schedule(every_s=100.0, is_enabled=False)):
        assert known(Watched(other), other) == [True, True], "its next run is not waited for"


def test_a_run_that_is_left_out_as_the_one_before_still_ran_is_not_late():
    short = schedule(every_s=100.0, overlap="skip")
    watched = Watched(short)
    watched.wait(100)
    watched.hear("received", "started", of=short)
    assert watched.wait(100 + 30) == []
    watched.hear("succeeded", of=short)
    assert watched.wait(RUN_LATE_AFTER_S - 30) == []
    assert watched.wait(100) == [("schedule-late", "its last run was not sent")]


def test_nor_is_one_that_is_left_out_for_a_run_that_began_before_this_branch_did():
    short = schedule(every_s=100.0, overlap="skip", since=WALL_S - 150)
    watched = Watched(short)
    assert watched.wait(50 + RUN_LATE_AFTER_S) == []
    assert watched.wait(UNSEEN_S + 100) == [("schedule-late", "its last run was not sent")]
    new = schedule(every_s=100.0, overlap="skip")
    assert Watched(new).wait(100 + RUN_LATE_AFTER_S) == [
        ("schedule-late", "its last run was not sent")
    ]


def test_runs_that_wait_for_a_worker_that_does_not_report_are_reported():
    short = schedule(every_s=100.0, overlap="skip")
    watched = Watched(short)
    watched.queues = [QueueVitals(app="shop", name="q", broker="", depth=0)]
    watched.wait(100)
    watched.hear("sent", of=short)
    assert watched.wait(RUN_LATE_AFTER_S) == []
    (reported,) = watched.wait(100)
    assert (
        reported[1]
        == "its runs are skipped, because no worker reports whether the previous run has ended"
    )
    watched.hear("succeeded", of=short)
    assert watched.wait(5) == []


@pytest.mark.parametrize(
    "change", [{"deleted": True}, {"is_enabled": False, "since": WALL_S + 3610}], ids=str
)
def test_what_does_not_run_any_more_is_not_late(watched, change):
    watched.wait(3610)
    watched.change(**change)
    assert watched.wait(RUN_LATE_AFTER_S) == []


def test_a_schedule_that_changes_while_the_others_are_taken_in_is_known_as_it_is(monkeypatch):
    monkeypatch.setattr(run_monitor, "TAKEN_IN_MAX", 1)
    watched = Watched()
    replace_own_sleep(monkeypatch, lambda _: watched.change(every_s=60.0))
    watched.records.apply([schedule("a"), HOURLY])
    assert ("schedule-late", "its last run was not sent") in watched.wait(60 + RUN_LATE_AFTER_S)


def test_who_does_not_lead_the_events_any_more_reports_nothing(watched):
    watched.wait(3600 + RUN_LATE_AFTER_S)
    watched.leads = False
    assert watched.wait(5) == []


def decline(watched, *runs):
    watched.sent_as |= {run_id(HOURLY, WALL_S + number * 3600): "" for number in runs}


def test_runs_that_the_application_declines_are_a_trouble_from_the_third_on(watched):
    decline(watched, 1, 2, 3)
    assert watched.wait(2 * 3600 + 2 * RUN_LATE_AFTER_S) == []
    assert watched.wait(3600) == [
        (str(Cause.SCHEDULE_LATE), "its application sent none of the last 3 runs")
    ]


def test_runs_that_are_declined_while_one_goes_on_are_no_trouble(watched):
    decline(watched, 2, 3, 4)
    watched.wait(3600)
    watched.hear("received", "started")
    assert watched.wait(3 * 3600 + 2 * RUN_LATE_AFTER_S) == []


def test_a_run_is_found_by_the_id_that_its_application_gave_it(watched):
    watched.sent_as[run_id(HOURLY, WALL_S + 3600)] = run_id(HOURLY, WALL_S + 9 * 3600)
    watched.wait(3600)
    watched.hear("received", "started", "succeeded", due=9)
    assert watched.wait(2 * RUN_LATE_AFTER_S) == []


def test_a_run_that_was_not_sent_rules_out_no_alert():
    often = schedule(every_s=100.0)
    watched = Watched(often)
    watched.wait(100 + RUN_LATE_AFTER_S)
    assert not watched.watch.is_known(Cause.SCHEDULE_FAILING, often)


def test_a_schedule_that_has_just_vanished_has_no_measures(watched, monkeypatch):
    watched.wait(3600 + RUN_LATE_AFTER_S)
    monkeypatch.setattr(watched.records, "schedule", lambda _app, _name: None)
    assert watched.watch.measures() == []
