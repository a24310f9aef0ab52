"""Which broker carries the runs of an app, with brokers in memory."""

from collections import defaultdict
from types import SimpleNamespace

import pytest

from cyme.errors import NotSupported
from cyme.models.application import no_application
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import App, AppName, BranchId, Broker, Stamp, WorkerSpec
from cyme.peers.peers import Peers
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.schedules import broker_schedules
from cyme.watching.schedules import loop as scheduler
from cyme.watching.schedules.loop import Scheduler
from cyme.watching.schedules.unsent import UnsentRuns
from tests.support import FakeClock, MemoryStore
from tests.support.clock import WALL_S
from tests.support.cluster import FakeMembers
from tests.waiting import eventually
from tests.watching.schedules.broker import FakeBroker, FakeLease
from tests.watching.schedules.test_broker_schedules import schedule

OLD, NEW = Broker("redis://127.0.0.1:1/0"), Broker("redis://127.0.0.1:2/0")
ALIAS = Broker("redis://localhost:1/0")  # another name of OLD


def app(broker, name="shop", version=1, updated_at=0.0, created_at=0.0):
    return App(
        name=AppName(name),
        spec=WorkerSpec(broker=broker),
        stamp=Stamp(version, 0, "b1"),
        version=version,
        updated_at=updated_at,
        created_at=created_at,
    )


class Ground:
    """A branch, and brokers in memory."""

    def __init__(self, beside=None):
        self.clock = beside.clock if beside else FakeClock()
        self.brokers = beside.brokers if beside else defaultdict(FakeBroker)
        self.records = RecordStore(MemoryStore(), self.clock, "b1")
        self.loaded = set()
        self.members = FakeMembers(BranchInfo(id=BranchId("b1")))
        journal = Journal(self.clock)
        self.scheduler = Scheduler(
            records=self.records,
            find_application=no_application,
            members=self.members,
            peers=Peers(self.members, "b1"),
            lease_of=self.lease_of,
            clock=self.clock,
            journal=journal,
            unsent_runs=UnsentRuns(journal, self.clock),
            default_broker=OLD,
            reaches=lambda _app: True,
            overlapping=lambda _: (),
            on_sent=lambda *_: None,
            align=self.align,
            applications=SimpleNamespace(send=None, keep_loaded=self.loaded.update),
        )

    def align(self, schedules):
        self.records.apply([replace(it, stamp=Stamp(9, 0, "b1"), version=9) for it in schedules])

    def begin_as_pod(self, **changes):
        """Create the app and its schedule now, and start."""
        now = self.clock.wall()
        created = schedule(since=now, created_at=now, **changes)
        self.records.apply([app(OLD, created_at=now, updated_at=now), created])
        self.scheduler.start()

    def lease_of(self, broker):
        if broker.scheme == "sqs":
            raise NotSupported("SQS has no lease.")
        return FakeLease(self.brokers[OLD if broker == ALIAS else broker])

    def due(self, broker, name="shop"):
        """Return when the runs of an app were due that a broker has, after the beginning."""
        return [due - WALL_S for found, due in self.brokers[broker].runs if found == f"{name}/s"]


@pytest.fixture
def ground(monkeypatch):
    monkeypatch.setattr(broker_schedules, "RENEW_PERIOD_S", 0.005)
    monkeypatch.setattr(scheduler, "LEASE_REQUEST_PERIOD_S", 0.005)
    made = Ground()
    yield made
    made.scheduler.stop(1.0)


@pytest.fixture
def other(ground):
    """Another branch with the same clock and brokers."""
    made = Ground(ground)
    yield made
    made.scheduler.stop(1.0)


def test_the_holder_sends_for_all_names_of_its_broker_and_keeps_the_lease(ground, other):
    for branch in (ground, other):
        branch.records.apply([app(OLD), schedule(), app(ALIAS, "b"), schedule(app="b")])
        branch.scheduler.start()
        eventually(ground.scheduler.held)
    holder = ground.brokers[OLD].holder
    for second in range(1, 5):
        ground.clock.advance(1.0)
        eventually(lambda count=second: len(ground.brokers[OLD].runs) == 2 * count)
    assert (ground.brokers[OLD].holder, other.scheduler.held()) == (holder, [])
    ground.scheduler.stop(1.0)
    ground.clock.advance(2.0)
    eventually(lambda: len(ground.brokers[OLD].runs) == 12)
    assert ground.due(OLD) == ground.due(OLD, "b") == [1.0, 2.0, 3.0, 4.0, 5.0, 6.0]
    assert other.scheduler.unsent() == []


def test_two_clusters_of_one_name_take_turns_at_the_lease(ground, other):
    ground.records.apply([app(OLD), schedule()])
    other.records.apply([app(OLD, created_at=1.0), schedule("theirs")])
    for cluster in (ground, other):
        cluster.scheduler.start()
        eventually(ground.scheduler.held)
    eventually(lambda: ground.clock.advance(0.5) or other.scheduler.held())
    ground.clock.advance(3.0)
    seconds = range(1, int(ground.clock.wall() - WALL_S) + 1)
    wanted = [(name, WALL_S + due) for name in ("shop/s", "shop/theirs") for due in seconds]
    runs = ground.brokers[OLD].runs
    # The clock must go on: a holder shares its lease only after the other has asked for a while.
    eventually(lambda: ground.clock.advance(0.1) or set(wanted) <= set(runs))
    assert len(runs) == len(set(runs))


def test_replicas_of_a_schedule_send_each_run_once_in_one_rhythm(ground, other):
    ground.begin_as_pod()
    eventually(ground.scheduler.held)
    ground.clock.advance(0.25)
    other.begin_as_pod()
    eventually(lambda: ground.clock.advance(0.5) or other.scheduler.held())
    for last in (ground, other):
        count = len(ground.due(OLD)) + 4
        eventually(lambda count=count: ground.clock.advance(0.5) or len(ground.due(OLD)) > count)
        last.scheduler.stop(1.0)
    assert ground.due(OLD) == list(range(1, len(ground.due(OLD)) + 1))
    assert other.records.schedule("shop", "s").created_at == WALL_S


@pytest.mark.parametrize(
    ("gap_s", "changes", "due"),
    [(130, {}, [100, 200]), (130, {"queue": "staging"}, [230]), (4030, {}, [4130])],
)
def test_a_new_pod_continues_only_an_equal_and_recent_schedule(ground, other, gap_s, changes, due):
    ground.begin_as_pod(every_s=100.0)
    eventually(ground.scheduler.held)
    ground.scheduler.stop(1.0)
    ground.clock.advance(gap_s)
    other.begin_as_pod(every_s=100.0, **changes)
    eventually(other.scheduler.held)
    ground.clock.advance(100)
    eventually(lambda: ground.due(OLD) == due)


def test_a_lease_that_is_never_shared_is_reported_once_runs_are_missed(ground):
    ground.brokers[OLD].holder = "a branch of an earlier release"
    ground.records.apply([app(OLD), schedule()])
    ground.scheduler.start()
    eventually(lambda: ground.brokers[OLD].asked_in_vain)
    assert ground.scheduler.unsent() == []
    ground.clock.advance(16.0)
    [unsent] = ground.scheduler.unsent()
    assert (unsent.app, unsent.schedule, unsent.since) == ("shop", "", WALL_S)
    assert "outside this cluster holds the lease" in unsent.reason
    ground.brokers[OLD].holder = None
    eventually(lambda: ground.scheduler.unsent() == [])


def test_the_lease_of_a_branch_that_may_run_behind_a_partition_is_not_reported(ground):
    ground.brokers[OLD].holder = "b2"
    ground.members.change("b2")
    ground.records.apply([app(OLD), schedule()])
    ground.scheduler.start()
    eventually(lambda: ground.brokers[OLD].asked_in_vain)
    ground.clock.advance(60.0)
    assert ground.scheduler.unsent() == []
    ground.members.change("b2", state=BranchState.LEFT)
    ground.clock.advance(5.0)
    assert ground.scheduler.unsent() == []
    ground.members.change("b2", state=BranchState.FAILED)
    ground.clock.advance(11.0)
    assert ground.scheduler.unsent() == []
    ground.members.change("b2", state=BranchState.LEFT)
    assert len(ground.scheduler.unsent()) == 1


def test_an_app_on_a_broker_without_a_lease_is_reported(ground):
    ground.records.apply([app(Broker("sqs://")), schedule()])
    ground.scheduler.judge()
    assert [each.reason for each in ground.scheduler.unsent()] == ["SQS has no lease."]


@pytest.mark.parametrize("others", [(), (app(OLD, "other"), schedule(app="other"))])
def test_an_app_that_gets_another_broker_has_each_run_once(ground, others):
    ground.records.apply([app(OLD), schedule(), *others])
    ground.scheduler.start()
    eventually(lambda: ground.scheduler.held() == [OLD])
    ground.clock.advance(3.0)
    eventually(lambda: ground.due(OLD) == [1.0, 2.0, 3.0])
    ground.records.commit([app(NEW, version=2, updated_at=ground.clock.wall())], 1.0)
    eventually(lambda: NEW in ground.scheduler.held())
    ground.clock.advance(2.0)
    eventually(lambda: ground.due(NEW) == [4.0, 5.0])
    if others:
        eventually(lambda: ground.due(OLD, "other") == [1.0, 2.0, 3.0, 4.0, 5.0])
    assert ground.due(OLD) == [1.0, 2.0, 3.0]


def test_a_broker_whose_password_was_changed_is_reached_with_the_new_one(ground):
    ground.records.apply([app(OLD), schedule()])
    ground.scheduler.start()
    eventually(lambda: ground.scheduler.held() == [OLD])
    anew = Broker("redis://:new@127.0.0.1:1/0")
    ground.records.commit([app(anew, version=2)], 1.0)
    eventually(lambda: ground.scheduler.held() == [anew])
    assert ground.brokers[OLD].holder is None


def test_the_wrong_password_of_one_app_keeps_no_schedule_of_others_back(ground):
    wrong = Broker("redis://:wrong@127.0.0.1:1/0")
    others = [each for name in ("b", "c") for each in (app(OLD, name), schedule(app=name))]
    ground.records.apply([app(wrong, "a"), schedule(app="a"), *others])
    ground.scheduler.start()
    eventually(lambda: ground.scheduler.held() == [OLD])


def test_leases_that_are_not_needed_are_given_back(ground):
    ground.records.apply([app(OLD), schedule()])
    ground.scheduler.start()
    eventually(lambda: ground.scheduler.held() == [OLD])
    ground.records.apply([replace(schedule(), deleted=True, stamp=Stamp(2, 0, "b1"))])
    ground.scheduler.judge()
    assert ground.brokers[OLD].holder is None
