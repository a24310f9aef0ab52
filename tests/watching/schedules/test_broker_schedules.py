"""The greenlet that sends the runs of one broker, with a broker in memory."""

import pytest

from cyme.errors import BrokerRefused
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import PreparedTask, Sending
from cyme.models.records import AppName, Broker, Schedule, ScheduleName, Stamp
from cyme.store.journal.log import Journal
from cyme.watching.schedules import broker_schedules
from cyme.watching.schedules.application_sender import ApplicationSender
from cyme.watching.schedules.broker_schedules import LAST_HOLDER_WAIT_S, BrokerSchedules
from cyme.watching.schedules.rules.timetable import Run
from cyme.watching.schedules.run_sender import ScheduledApp, SenderParts, _parts
from cyme.watching.schedules.unsent import UnsentRuns
from tests.support.clock import WALL_S, FakeClock
from tests.waiting import eventually
from tests.watching.schedules.broker import FakeBroker, FakeLease

MESSAGE = PreparedTask(
    exchange="",
    exchange_type="direct",
    routing_key="runs",
    content_type="application/json",
    content_encoding="utf-8",
    headers={},
    body=b"[[], {}, {}]",
).as_text()


def schedule(name="s", app="shop", **changes):
    return Schedule(
        app=AppName(app),
        name=ScheduleName(name),
        task="tick",
        stamp=Stamp(1, 0, "b1"),
        **{"every_s": 1.0, "since": WALL_S, "message": MESSAGE, **changes},
    )


class Ground:
    """Branches that share a broker and a clock."""

    def __init__(self):
        self.clock = FakeClock()
        self.broker = FakeBroker()
        self.schedules = [schedule()]
        self.overlapping = ()
        self.is_up_to_date = True
        self.asked_if_up_to_date = 0
        self.journal = Journal(self.clock)
        self.reported = []
        self.started = []
        self.handed = []
        self.answer = lambda run: Sending(id=run.id)

    def send_by_application(self, run):
        self.handed.append((run.schedule.name, run.due - WALL_S))
        return self.answer(run)

    def branch(self):
        broker = Broker("redis://127.0.0.1:1/0")
        self.unsent = UnsentRuns(self.journal, self.clock)

        def on_sent(_broker, runs):
            self.reported.extend(run.due - WALL_S for run in runs)

        parts = SenderParts(
            schedules_of=lambda _: self.schedules,
            overlapping=lambda runs: [run.id for run in runs if run.due in self.overlapping],
            on_sent=on_sent,
            align=lambda _: None,
            clock=self.clock,
            unsent=self.unsent,
            applications=ApplicationSender(
                send=self.send_by_application, on_sent=on_sent, unsent=self.unsent, clock=self.clock
            ),
        )
        made = BrokerSchedules(
            broker,
            FakeLease(self.broker),
            parts,
            siblings=tuple,
            pause_s=lambda: 0.001,
            is_up_to_date=self.report_if_up_to_date,
            journal=self.journal,
        )
        made.carry({"shop": ScheduledApp(key="shop@0", broker=broker)})
        self.started.append(made)
        made.start()
        return made

    def report_if_up_to_date(self):
        self.asked_if_up_to_date += 1
        return self.is_up_to_date

    def due(self, name="s"):
        """Return when the runs were due that the broker has, after the beginning."""
        return [due - WALL_S for found, due in self.broker.runs if found == f"shop/{name}"]

    def events(self, kind):
        return [event for event in self.journal.recent(100) if event.kind == kind]


@pytest.fixture
def ground(monkeypatch):
    monkeypatch.setattr(broker_schedules, "RENEW_PERIOD_S", 0.005)
    made = Ground()
    yield made
    for each in made.started:
        each.stop(1.0)


def test_another_branch_goes_on_where_the_first_one_stopped(ground):
    first, second = ground.branch(), ground.branch()
    eventually(lambda: first.is_held)
    ground.clock.advance(2.5)
    eventually(lambda: ground.due() == [1.0, 2.0])
    assert ground.reported == [1.0, 2.0]
    first.stop(1.0)
    eventually(lambda: second.is_held)
    ground.clock.advance(1.0)
    eventually(lambda: len(ground.due()) == 3)
    assert ground.due() == [1.0, 2.0, 3.0]


def test_what_the_broker_took_without_an_answer_is_not_sent_again(ground):
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.broker.unanswered = 1
    ground.clock.advance(1.0)
    eventually(lambda: not ground.broker.unanswered)
    ground.clock.advance(1.0)
    eventually(lambda: len(ground.due()) > 1)
    assert ground.due() == [1.0, 2.0]


def test_a_broker_that_lost_everything_hears_from_the_last_holder_what_was_sent(ground):
    first, _ = ground.branch(), [ground.branch() for _ in range(3)]
    eventually(lambda: first.is_held)
    for number in range(1, 10):
        ground.clock.advance(1.0)
        eventually(lambda wanted=number: len(ground.due()) >= wanted)
        ground.broker.holder, ground.broker.moments = None, Moments()
        eventually(lambda: ground.broker.moments.until)
    assert ground.due() == [float(number) for number in range(1, 10)]


def test_a_broker_that_lost_everything_gets_another_branch_if_the_last_holder_is_gone(ground):
    first, second = ground.branch(), ground.branch()
    eventually(lambda: first.is_held)
    eventually(lambda: ground.broker.asked_in_vain)
    first.stop(1.0)
    ground.broker.moments = Moments()
    ground.clock.advance(LAST_HOLDER_WAIT_S + 1.0)
    eventually(lambda: second.is_held)


def lose_the_data_in_an_outage(ground, outage_s):
    """Return the last holder, which is still cut off, and a branch that has asked again."""
    ground.schedules = [schedule(every_s=100.0)]
    holder, other = ground.branch(), ground.branch()
    eventually(lambda: holder.is_held and ground.broker.asked_in_vain)
    ground.clock.advance(100.5)
    eventually(lambda: ground.due() == [100.0])
    other.lease.answers = 0
    eventually(lambda: other.lease.answers)

    holder.lease.is_cut_off = other.lease.is_cut_off = True
    eventually(lambda: holder.lease.failures and other.lease.failures)
    ground.clock.advance(outage_s)
    ground.broker.holder, ground.broker.moments = None, Moments()
    other.lease.is_cut_off, other.lease.answers = False, 0
    eventually(lambda: other.lease.answers)
    return holder, other


@pytest.mark.parametrize(
    ("outage_s", "runs"), [(5.0, [100.0]), (10.0, [100.0]), (160.0, [100.0, 200.0])]
)
def test_the_last_holder_goes_on_after_an_outage_of_any_length(ground, outage_s, runs):
    holder, other = lose_the_data_in_an_outage(ground, outage_s)
    assert not other.is_held
    holder.lease.is_cut_off = False
    eventually(lambda: ground.broker.holder is holder.lease and ground.broker.moments.until)
    assert ground.due() == runs


def test_another_branch_goes_on_if_the_last_holder_does_not_return_after_an_outage(ground):
    _, other = lose_the_data_in_an_outage(ground, 60.0)
    ground.clock.advance(LAST_HOLDER_WAIT_S + 1.0)
    eventually(lambda: other.is_held)


def test_who_does_not_know_yet_what_happened_leaves_the_lease_to_others(ground):
    ground.is_up_to_date = False
    branch = ground.branch()
    eventually(lambda: ground.asked_if_up_to_date > 1)
    assert not branch.is_held
    ground.is_up_to_date = True
    eventually(lambda: branch.is_held)


def test_a_schedule_is_taken_in_as_it_is_now(ground):
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(1.0)
    eventually(lambda: ground.due() == [1.0])
    branch.note(schedule(is_enabled=False))
    branch.note(schedule("new", since=WALL_S + 0.5))
    ground.clock.advance(1.0)
    eventually(lambda: ground.due("new") == [1.5])
    branch.note(schedule(every_s=10.0, since=WALL_S + 2.0))
    branch.note(schedule("new", deleted=True))
    ground.clock.advance(10.0)
    eventually(lambda: ground.due() == [1.0, 12.0])
    assert ground.due("new") == [1.5]


def test_runs_that_are_not_sent_are_reported_with_the_reason(ground):
    ground.schedules = [
        schedule(overlap="skip"),
        schedule("lost"),
        schedule("unwritten", message=None),
        schedule("later", message=MESSAGE.replace("{", '{"of_a_later_version": 1, ', 1)),
    ]
    ground.broker.refuses = ("shop/lost",)
    ground.overlapping = (WALL_S + 1.0,)
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(1.0)
    eventually(lambda: len(ground.events("schedule.refused")) == 3)
    refused = {event.data["schedule"]: event.reason for event in ground.events("schedule.refused")}
    assert "no queue is bound to its route" in refused["lost"]
    assert "could not be asked" in refused["unwritten"]
    assert "of_a_later_version" in refused["later"]
    [skipped] = ground.events("schedule.skipped")
    why = "the previous run has not ended"
    assert skipped.data == {"schedule": "s", "due": WALL_S + 1.0, "why": why}
    assert ground.broker.runs == ground.reported == []


def test_a_schedule_counts_as_not_sent_from_its_first_refused_run_until_one_is_sent(ground):
    ground.broker.refuses = ("shop/s",)
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(2.0)
    eventually(lambda: len(ground.events("schedule.refused")) == 2)
    [unsent] = ground.unsent.schedules()
    assert (unsent.schedule, unsent.since, unsent.reason) == (
        "s",
        WALL_S + 1,
        "no queue is bound to its route",
    )
    ground.broker.refuses = ()
    ground.clock.advance(1.0)
    eventually(lambda: not ground.unsent.schedules())


def test_runs_of_one_moment_come_once_if_the_holder_fails_between_their_transactions(ground):
    ground.schedules = [schedule(name) for name in "abc"]
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.broker.unanswered = 2
    ground.clock.advance(1.0)
    eventually(lambda: ground.broker.moments.by_key == {"shop@0": WALL_S + 1.0})
    assert [ground.due(name) for name in "abc"] == [[1.0]] * 3
    assert ground.broker.transactions == [1, 1, 1]


def test_many_runs_of_one_moment_go_in_one_transaction_for_each_destination(ground):
    other = MESSAGE.replace('"runs"', '"other"')
    ground.schedules = [schedule(f"a{number}") for number in range(30)]
    ground.schedules += [schedule(f"b{number}", message=other) for number in range(5)]
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(1.0)
    eventually(lambda: ground.broker.transactions == [30, 5])


def test_the_moment_of_an_earlier_release_counts_for_every_app(ground):
    ground.broker.moments = Moments(floor=WALL_S + 2.0)
    ground.clock.advance(4.0)
    ground.branch()
    eventually(lambda: ground.due() == [3.0, 4.0])


def test_a_schedule_that_cannot_run_here_keeps_no_other_back(ground):
    ground.schedules += [schedule("far", every_s=None, cron="0 0 * * *", timezone="Mars/Base")]
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(1.0)
    eventually(lambda: ground.due() == [1.0])
    [event] = ground.events("schedule.refused")
    assert "'far' is not sent from this branch: " in event.reason


def test_what_is_due_together_is_sent_together():
    moments = [1.0] * 150 + [2.0] * 150 + [3.0]
    parts = [len(part) for part in _parts([Run(schedule(), due) for due in moments])]
    assert parts == [300, 1]


def test_who_may_not_have_the_lease_asks_seldom(ground, monkeypatch):
    asked = []

    def refuse(_lease, _request):
        asked.append(1)
        raise BrokerRefused("The user may not use the queue.")

    monkeypatch.setattr(FakeLease, "take", refuse)
    monkeypatch.setattr(broker_schedules, "RETRY_AFTER_REFUSAL_S", 0.05)
    branch = ground.branch()
    eventually(lambda: len(asked) == 2)
    [blocked] = branch.blocked(is_alone=False, misses_others=False)
    assert (blocked.app, blocked.reason) == ("shop", "the user may not use the queue")
    monkeypatch.setattr(broker_schedules, "RETRY_AFTER_REFUSAL_S", 0.001)
    eventually(lambda: len(asked) > 5)


def test_runs_that_pause_after_the_clock_was_set_back_are_reported(ground, monkeypatch):
    branch = ground.branch()
    eventually(lambda: branch.is_held)
    ground.clock.advance(600.0)
    eventually(lambda: 600.0 in ground.due())
    assert not list(branch.blocked(is_alone=False, misses_others=False))
    monkeypatch.setattr(ground.clock, "wall", lambda: WALL_S)
    [paused] = branch.blocked(is_alone=False, misses_others=False)
    assert "a clock that was ahead" in paused.reason
