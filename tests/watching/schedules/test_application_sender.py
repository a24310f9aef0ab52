"""A run that its application sends is handed over once, after the broker has committed it."""

import gevent
import pytest
from gevent.event import Event

from cyme.errors import BrokerUnavailable
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import Sending, SendingPlan, with_plan
from cyme.models.records import Broker
from cyme.store.journal.log import Journal
from cyme.watching.schedules.application_sender import ApplicationSender, HandedRun
from cyme.watching.schedules.rules.timetable import Run
from cyme.watching.schedules.unsent import UnsentRuns
from tests.support.clock import WALL_S, FakeClock
from tests.waiting import eventually
from tests.watching.schedules import test_broker_schedules
from tests.watching.schedules.broker import FakeLease
from tests.watching.schedules.test_broker_schedules import MESSAGE, schedule

ground = test_broker_schedules.ground

HOOKED = schedule("hooked", message=with_plan(MESSAGE, SendingPlan(hook="a lock")))


@pytest.fixture
def holder(ground):
    ground.schedules = [HOOKED, schedule()]
    holder = ground.branch()
    eventually(lambda: holder.is_held)
    return holder


def test_each_run_is_handed_over_once_whichever_branch_has_the_lease(ground, holder):
    ground.branch()
    ground.clock.advance(2.5)
    eventually(lambda: len(ground.handed) == 2)
    holder.stop(1.0)
    ground.clock.advance(1.0)
    eventually(lambda: len(ground.handed) == 3)
    assert ground.handed == [("hooked", 1.0), ("hooked", 2.0), ("hooked", 3.0)]
    assert (ground.due("hooked"), sorted(ground.reported)) == ([], [1.0, 1.0, 2.0, 2.0, 3.0, 3.0])


@pytest.mark.parametrize("is_committed", [True, False])
def test_a_run_is_handed_over_once_when_the_broker_does_not_answer(
    ground, holder, monkeypatch, is_committed
):
    send = FakeLease.send

    def unanswered(lease, runs, moments):
        monkeypatch.setattr(FakeLease, "send", send)
        if is_committed:
            send(lease, runs, moments)
        raise BrokerUnavailable("it does not answer")

    eventually(lambda: ground.broker.moments.until)
    monkeypatch.setattr(FakeLease, "send", unanswered)
    ground.clock.advance(1.5)
    eventually(lambda: ground.handed)
    ground.clock.advance(1.0)
    eventually(lambda: ("hooked", 2.0) in ground.handed)
    assert ground.handed == [("hooked", 1.0), ("hooked", 2.0)]


def test_a_declined_run_is_skipped_and_a_failed_one_is_refused(ground, holder):
    ground.answer = lambda _: Sending(why="it is locked", is_declined=True)
    ground.clock.advance(1.5)
    [skipped] = eventually(lambda: ground.events("schedule.skipped"))
    assert skipped.reason == "a run of 'hooked' was not sent: it is locked"
    assert not ground.unsent.schedules()

    def broken(_run):
        raise BrokerUnavailable("The application could not be loaded.")

    ground.answer = broken
    ground.clock.advance(1.0)
    [unsent] = eventually(ground.unsent.schedules)
    assert (unsent.schedule, unsent.reason) == ("hooked", "the application could not be loaded")
    assert ground.reported == [1.0, 2.0], "those of the other schedule"


def test_a_slow_application_delays_no_stored_run_and_then_sends_its_latest(ground, holder):
    loaded = Event()
    ground.answer = lambda run: loaded.wait(10) and Sending(id=run.id)
    for second in range(1, 5):
        ground.clock.advance(1.0)
        eventually(lambda second=second: second in ground.due())
    ground.schedules = []
    holder.stop(1.0)
    ground.clock.advance(60.0)
    loaded.set()
    eventually(lambda: len(ground.handed) == 2)
    assert [due for _, due in ground.handed] == [1.0, 4.0]
    assert [each.data["due"] - WALL_S for each in ground.events("schedule.skipped")] in (
        [2.0, 3.0],
        [3.0, 2.0],
    )


@pytest.fixture
def asked():
    return []


@pytest.fixture
def sender(asked):
    """The application of the app ``stuck`` never answers."""

    def send(run):
        asked.append(run.schedule.app)
        if run.schedule.app == "stuck":
            Event().wait()
        return Sending(id=run.id)

    clock = FakeClock()
    unsent = UnsentRuns(Journal(clock), clock)
    sender = ApplicationSender(send=send, on_sent=lambda *_: None, unsent=unsent, clock=clock)
    yield sender
    sender.stop(0.0)
    gevent.idle()


def handed(app):
    return HandedRun(Run(schedule(app=app), WALL_S), Broker("redis://127.0.0.1:1/0"), f"{app}@0")


def test_an_application_that_hangs_delays_no_other(sender, asked):
    sender.hand_over([handed("stuck"), handed("shop")])
    gevent.idle()
    assert asked == ["stuck", "shop"]


@pytest.mark.parametrize(("moved_s", "apps"), [(0.5, ["shop"]), (0.7, [])])
def test_an_unconfirmed_run_is_handed_over_only_if_the_commit_was_its_own(
    sender, asked, moved_s, apps
):
    sender.expect([handed("shop")], WALL_S + 0.5)
    sender.recover(Moments({"shop@0": WALL_S + moved_s}))
    gevent.idle()
    assert asked == apps
