"""Each step of the holder of a lease, and where it stops when it loses the lease."""

import pytest

from cyme.models.moments import Moments
from cyme.models.records import Broker
from cyme.store.journal.log import Journal
from cyme.watching.schedules import run_sender
from cyme.watching.schedules.application_sender import ApplicationSender
from cyme.watching.schedules.run_sender import MOVE_S, RunSender, ScheduledApp, SenderParts
from cyme.watching.schedules.unsent import UnsentRuns
from tests.doubles import spy
from tests.support.clock import WALL_S, FakeClock
from tests.watching.schedules.broker import FakeBroker, FakeLease
from tests.watching.schedules.test_broker_schedules import schedule

BROKER = Broker("redis://127.0.0.1:1/0")
SHOP = {"shop": ScheduledApp(key="shop@0", broker=BROKER)}
BLOG = {"blog": ScheduledApp(key="blog@0", broker=BROKER)}


class Holder:
    """A branch whose lease the broker has just granted."""

    def __init__(self):
        self.clock = FakeClock()
        self.broker = FakeBroker()
        self.lease = self.broker.holder = FakeLease(self.broker)
        self.journal = Journal(self.clock)
        self.schedules = [schedule()]
        self.read = []
        self.reported = []
        unsent = UnsentRuns(self.journal, self.clock)
        self.parts = SenderParts(
            schedules_of=self.schedules_of,
            overlapping=lambda _runs: (),
            on_sent=lambda _broker, runs: self.reported.extend(runs),
            align=lambda _schedules: None,
            clock=self.clock,
            unsent=unsent,
            applications=ApplicationSender(
                send=None, on_sent=None, unsent=unsent, clock=self.clock
            ),
        )

    def schedules_of(self, app):
        self.read.append(app)
        return [each for each in self.schedules if each.app == app]

    def serving(self, apps=SHOP, moments=None):
        sender = RunSender(self.lease, moments or Moments(), self.parts, was_holder=False)
        assert sender.serve(apps)
        return sender


@pytest.fixture
def holder():
    return Holder()


def test_a_clock_that_was_only_a_little_ahead_is_not_reported(holder):
    assert holder.serving(moments=Moments({"shop@0": WALL_S + 5})).paused() == []


def test_a_further_app_does_not_reload_the_schedules_of_the_others(holder):
    holder.serving().serve(SHOP | BLOG)
    assert holder.read == ["shop", "blog"]


def test_a_schedule_of_an_app_that_is_not_served_is_ignored(holder):
    sender = holder.serving(BLOG)
    sender.put(schedule())
    assert sender.next_at is None


def test_an_app_that_has_gone_with_its_schedules_has_no_more_runs(holder):
    sender = holder.serving(SHOP | BLOG)
    holder.schedules = []
    sender.serve(BLOG)
    holder.clock.advance(MOVE_S)
    assert sender.send_due()
    assert holder.broker.runs == []


def test_the_moments_move_only_now_and_then_while_no_run_is_due(holder):
    holder.schedules = [schedule(every_s=3600.0)]
    sender = holder.serving()
    sender.send_due()
    holder.clock.advance(MOVE_S - 1)
    sender.send_due()
    assert holder.broker.moments.of("shop@0") == WALL_S
    holder.clock.advance(1)
    sender.send_due()
    assert holder.broker.moments.of("shop@0") == WALL_S + MOVE_S


@pytest.mark.parametrize(
    ("names", "due_s", "limits", "sends"),
    [("a", 1, {}, 1), ("abc", 1, {}, 1), ("a", 3, {"SENT_MAX": 1}, 1), ("a", 1, {"BATCH": 1}, 0)],
    ids=["one run", "several transactions", "several parts", "a long preparation"],
)
def test_a_holder_stops_at_the_first_sign_that_it_has_lost_the_lease(
    holder, monkeypatch, names, due_s, limits, sends
):
    holder.schedules = [schedule(name) for name in names]
    sender = holder.serving()
    for name, limit in limits.items():
        monkeypatch.setattr(run_sender, name, limit)
    holder.broker.holder = "another branch"
    holder.clock.advance(due_s)
    send = spy(holder.lease, "send")
    assert not sender.send_due()
    assert (send.call_count, holder.reported) == (sends, [])


def test_a_lease_that_is_lost_while_many_runs_are_reported_ends_the_step(holder, monkeypatch):
    def send_and_lose(*arguments, send=holder.lease.send):
        refused = send(*arguments)
        holder.broker.holder = "another branch"
        return refused

    sender = holder.serving()
    monkeypatch.setattr(run_sender, "BATCH", 1)
    holder.lease.names_rejected_runs = True
    holder.lease.send = send_and_lose
    holder.clock.advance(2)
    assert not sender.send_due()
    assert len(holder.broker.runs) == 2
