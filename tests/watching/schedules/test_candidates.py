"""For which brokers a branch asks for the lease, and how often."""

from unittest.mock import create_autospec

import pytest

from cyme.brokers.keys import broker_key
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import WorkerSpec
from cyme.values import replace
from cyme.watching.schedules import loop
from cyme.watching.schedules.broker_schedules import BrokerSchedules
from cyme.watching.schedules.rules.timetable import LATE_S_MAX
from tests.doubles import double, stub
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.schedules.test_scheduler import NEW, OLD, Ground, app


@pytest.fixture
def candidates(monkeypatch):
    """Those that the branch has started. They ask no broker."""
    made = []

    def candidate(broker, *_, pause_s, **__):
        new = double(
            BrokerSchedules, broker=broker, pause_s=pause_s, apps={}, is_held=False, host=None
        )
        new.carry, new.blocked.return_value = new.apps.update, []
        made.append(new)
        return new

    monkeypatch.setattr(loop, "BrokerSchedules", candidate)
    return made


@pytest.fixture
def ground(candidates, monkeypatch):
    monkeypatch.setattr(loop.PeriodicTask, "start", create_autospec(loop.PeriodicTask.start))
    ground = Ground()
    ground.scheduler.start()
    yield ground
    ground.scheduler.stop(1.0)


def judge(ground, *records):
    ground.records.merge(records, 1.0)
    ground.scheduler.judge()


@pytest.mark.parametrize(
    ("broker", "loaded", "asked"),
    [(None, None, []), (NEW, None, [NEW]), (None, Application(), [OLD])],
)
def test_no_lease_is_asked_for_before_the_broker_is_known(
    ground, candidates, broker, loaded, asked
):
    ground.scheduler.find_application = lambda *_: loaded
    judge(ground, replace(app(None), spec=WorkerSpec(celery_app="shop", broker=broker)), schedule())
    assert [each.broker.url for each in candidates] == [each.url for each in asked]


def test_only_a_reachable_app_with_schedules_needs_a_lease(ground, candidates):
    ground.scheduler.reaches = lambda name: name != "far"
    judge(ground, app(None), schedule(), app(NEW, "far"), schedule(app="far"), app(NEW, "idle"))
    assert [list(each.apps) for each in candidates] == [["shop"]]


def test_an_app_beyond_the_number_of_brokers_is_reported(ground, monkeypatch):
    monkeypatch.setattr(loop, "BROKERS_MAX", 1)
    judge(ground, app(OLD), schedule(), app(NEW, "tours"), schedule(app="tours"))
    assert [each.app for each in ground.scheduler.unsent()] == ["tours"]


def test_only_a_new_broker_counts_as_a_move(ground, candidates):
    moved_at = []
    for version, broker in enumerate((OLD, OLD, NEW, NEW, OLD), 1):
        judge(ground, app(replace(broker), version=version, updated_at=version), schedule())
        moved_at.append(candidates[-1].apps["shop"].moved_at)
    assert moved_at == [0, 0, 3, 3, 5]
    assert [each.stop.called for each in candidates] == [True, True, False]


def test_a_new_schedule_goes_to_its_candidate_or_has_one_started(ground, candidates):
    wake = stub(ground.scheduler, "wake")
    judge(ground, app(OLD), schedule())
    judge(ground, second := schedule("second"))
    candidates[0].note.assert_called_once_with(second)
    assert wake.call_count == 2


@pytest.mark.parametrize("serves", ["is_held", "host"])
def test_only_the_branch_that_sends_keeps_an_application_loaded(ground, candidates, serves):
    judge(ground, app(OLD), schedule())
    assert ground.loaded == set()
    setattr(candidates[0], serves, True)
    judge(ground)
    assert ground.loaded == {"shop"}


@pytest.mark.parametrize(
    ("ranking", "pause_s"),
    [
        (["b1", "b2"], loop.LEASE_REQUEST_PERIOD_S),
        (["b2", "b1"], 2 * loop.LEASE_REQUEST_PERIOD_S),
        (["b2", "b3", "b4"], loop.LEASE_REQUEST_PERIOD_S_MAX),
    ],
)
def test_the_first_branch_asks_most_often(ground, candidates, ranking, pause_s):
    judge(ground, app(OLD), schedule())
    ground.scheduler.peers.ranking = {broker_key(OLD): ranking}.get
    assert candidates[0].pause_s() == pause_s


def test_a_branch_counts_as_alone_only_a_while_after_the_last_other_has_left(ground, candidates):
    judge(ground, app(OLD), schedule())
    for state, is_alone in (("ALIVE", False), ("LEFT", False), ("LEFT", True)):
        ground.members.change("b2", state=BranchState[state])
        ground.clock.advance(LATE_S_MAX)
        ground.scheduler.unsent()
        candidates[0].blocked.assert_called_with(is_alone=is_alone, misses_others=False)


def test_a_stranger_at_one_broker_is_no_replica_of_an_app_at_another(ground, candidates):
    judge(ground, app(OLD), schedule(), app(NEW, "tours"), schedule(app="tours"))
    for each in candidates:
        each.has_met_stranger.return_value = "tours" in each.apps
    assert [ground.scheduler.has_replica(name) for name in ("shop", "tours")] == [False, True]


def test_a_move_is_forgotten_while_its_app_needs_no_lease(ground, candidates):
    judge(ground, app(OLD), schedule())
    judge(ground, app(NEW, version=2, updated_at=2))
    for is_reached in (False, True):
        ground.scheduler.reaches = lambda _name, answer=is_reached: answer
        judge(ground)
    assert candidates[-1].apps["shop"].moved_at == 0
