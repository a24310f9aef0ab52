import pytest
from gevent.event import Event

from cyme.errors import Unavailable
from cyme.models.branches import BranchInfo
from cyme.peers.loop import AppLoop
from cyme.peers.peers import Peers
from tests.support import FakeMembers
from tests.waiting import eventually

#: An app that needs no step. The loop drops it in its next pass over the apps.
OTHER = "other"


class Work:
    """A loop of branch ``a``. For the app ``shop``, branch ``b`` comes before it."""

    def __init__(self):
        self.rounds = []
        self.passes = 0
        self.is_due = self.is_able = True
        self.is_other_able = False
        self.pause_s = 0.001
        self.loop = AppLoop(
            name="releases",
            peers=Peers(FakeMembers(BranchInfo(id="a"), BranchInfo(id="b")), "a"),
            standby_s=0.001,
            is_due=lambda app: self.is_due and app != OTHER,
            is_able=lambda: self.is_able,
            check=self.check,
            step=lambda app: self.step(app),  # noqa: PLW0108 - tests replace it
            on_standby=lambda _: self.rounds.append("standby"),
            on_done=self.on_done,
        )

    def check(self, branch, app):
        if not self.is_other_able:
            raise Unavailable("It cannot.")

    def step(self, app):
        self.rounds.append("step")
        return self.pause_s

    def on_done(self, app):
        if app == OTHER:
            self.passes += 1
        else:
            self.rounds.append("done")

    def wait_for_passes(self):
        """Wait for two passes over the apps, so that a round from the first has begun."""
        for _ in range(2):
            before = self.passes
            self.loop.watch(OTHER)
            eventually(lambda before=before: self.passes > before)

    def wait_for(self, kind):
        eventually(lambda: self.rounds[-1:] == [kind])


@pytest.fixture
def work():
    work = Work()
    work.loop.start()
    yield work
    work.loop.stop(1.0)


def test_a_branch_takes_steps_only_while_it_is_able_and_no_earlier_branch_is(work):
    work.loop.watch("shop")
    work.wait_for("step")
    work.is_other_able = True
    work.wait_for("standby")
    work.is_other_able = False
    work.wait_for("step")
    work.is_able = False
    work.wait_for("standby")


def test_an_app_that_needs_no_step_is_dropped_until_it_is_watched_again(work):
    work.is_due = False
    work.loop.watch("shop")
    work.wait_for("done")
    work.is_due = True
    work.wait_for_passes()
    assert work.rounds == ["done"]
    work.loop.watch("shop")
    work.wait_for("step")


def test_a_pause_ends_early_only_on_request_also_one_that_comes_during_a_step(work):
    def step(app):
        work.rounds.append("step")
        work.loop.watch(app, at_once=len(work.rounds) == 1)
        work.wait_for_passes()
        work.rounds.append("end")
        return 3600.0

    work.step = step
    work.loop.watch("shop")
    eventually(lambda: len(work.rounds) >= 4)
    work.wait_for_passes()
    assert work.rounds == ["step", "end", "step", "end"]


@pytest.mark.parametrize("error", [Unavailable("Away."), KeyError("a bug")])
def test_a_step_that_fails_is_logged_and_tried_again(work, error, caplog):
    def step(app):
        del work.step
        raise error

    work.step = step
    work.loop.watch("shop")
    work.wait_for("step")
    assert "releases of shop" in caplog.text


def test_a_request_during_a_step_does_not_keep_the_loop_busy(work):
    step_ends = Event()
    work.step = lambda _app: step_ends.wait(30.0) and 3600.0
    work.loop.watch("shop")
    work.wait_for_passes()
    work.loop.watch("shop", at_once=True)
    pause_s = work.loop._pause_s()
    step_ends.set()
    assert pause_s is None
