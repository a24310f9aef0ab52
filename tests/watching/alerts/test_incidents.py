"""A pager has one incident for one problem, whichever branches report it and whenever they end."""

import gevent
import pytest

from cyme.errors import BrokerUnavailable
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.watching.alerts.facts import Thresholds
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import observed
from tests.watching.alerts.lookout import Lookout, Pager
from tests.watching.alerts.test_copies import three  # noqa: F401 - a fixture
from tests.watching.test_mirroring import Store

BROKEN = [observed(Cause.APP_NOT_LOADING, "shop", "so", "shop")]


@pytest.fixture
def pager():
    return Pager()


@pytest.fixture
def new_watch(pager):
    store = Store()
    watches = []

    def new(findings=()):
        watch = Lookout(1, watched_app="shop", store=store)
        now = max(each.house.clock.wall() for each in (watch, *watches))
        watch.house.clock.advance(now - watch.house.clock.wall() + len(watches))
        watch.page(pager)
        watch.findings = findings
        watches.append(watch)
        return watch

    yield new
    for each in watches:
        each.targets.stop(1.0)
        each.house.stop()


def run(seconds, *branches):
    for _ in range(seconds // 5):
        for each in branches:
            each.wait(5)
            each.stored.merge()
            gevent.idle()  # the outboxes deliver


def states(branch):
    return [(each["state"], each["id"]) for each in branch.target.received]


def test_replicas_open_one_incident_and_the_last_one_resolves_it(new_watch, pager):
    one, other = new_watch(BROKEN), new_watch(BROKEN)
    run(20, one, other)
    assert states(one) != states(other)
    one.findings = []
    run(120, one, other)
    assert [state for state, _ in states(one)] == ["firing", "resolved"]
    assert len(pager.incidents) == 1
    other.findings = []
    run(30, one, other)
    assert (pager.incidents, pager.opened) == (set(), 1)


@pytest.mark.parametrize("lasts", [True, False])
def test_a_new_pod_resolves_the_alert_of_its_predecessor(new_watch, pager, lasts):
    old = new_watch(BROKEN)
    run(20, old)
    [(_, alert_id)] = states(old)
    new = new_watch(BROKEN if lasts else [])
    run(200, new)
    assert len(pager.incidents) == lasts
    new.findings = []
    run(200, new)
    assert (pager.incidents, pager.opened) == (set(), 1)
    assert states(new).count(("resolved", alert_id)) == 1


@pytest.mark.parametrize("away_s", [0, 60])
def test_a_new_pod_resolves_the_loss_of_the_broker_with_another_login(new_watch, pager, away_s):
    old = new_watch()
    old.store.error = BrokerUnavailable("away")
    old.lose_broker()
    [(broker, view)] = old.views
    old.views = [(Broker(broker.url.replace("://", "://old")), view)]
    run(30, old)
    new = new_watch()
    new.lose_broker()
    run(away_s, new)
    assert len(pager.incidents) == 1
    old.store.error = None
    new.lose_broker(up=True)
    run(60, new)
    assert (pager.incidents, pager.opened) == (set(), 1)


def test_a_watch_without_targets_leaves_the_broker_alone():
    watch = Lookout(1, watched_app="shop")
    watch.findings = BROKEN
    run(20, watch)
    assert (len(watch.watch.firing()), watch.store.connections) == (1, 0)
    watch.house.stop()


def test_an_incident_from_before_an_upgrade_is_resolved_by_its_id(new_watch, pager):
    watch = new_watch(BROKEN)
    data = {"alert": "app-not-loading", "subject": "shop", "id": "earlier"}
    watch.house.journal.record("alert.firing", "so", app="shop", **data)
    pager.incidents.add("earlier")
    watch.watch = watch.of(Thresholds())
    watch.page(pager)
    watch.watch.resume()
    run(20, watch)
    assert pager.incidents == {"earlier"}
    watch.findings = []
    run(60, watch)
    assert not pager.incidents


@pytest.fixture
def cluster(three, pager):  # noqa: F811 - the fixture
    for each in three.values():
        each.page(pager)
    yield list(three.values())
    for each in three.values():
        each.targets.stop(1.0)


@pytest.mark.parametrize("successor", [0, 1])
def test_the_end_of_a_lost_branchs_alert_keeps_its_successors_incident(cluster, pager, successor):
    lost, *others = cluster
    lost.findings = BROKEN
    run(10, *cluster)
    others[successor].findings = BROKEN
    for each in others:
        each.house.members.change("b1", state=BranchState.LEFT)
    run(10, *others)
    for each in others:
        each.house.members.change("b1", heard_s=1_000)
    run(30, *others)
    assert (len(pager.incidents), pager.opened) == (1, 1)
    others[successor].findings = []
    run(30, *others)
    assert not pager.incidents


def test_an_incident_that_was_resolved_behind_a_partition_opens_again(cluster, pager):
    parted, other, _ = cluster
    parted.findings = other.findings = BROKEN
    run(10, *cluster)
    infos = [each for each in parted.house.peers.infos() if each.id != "b1"]
    for info in infos:
        parted.house.members.change(info.id, state=BranchState.LEFT)
    parted.findings = []
    run(30, parted)
    assert not pager.incidents
    for info in infos:
        parted.house.members.change(info.id, state=info.state)
    run(10, *cluster)
    assert len(pager.incidents) == 1
    other.findings = []
    run(30, *cluster)
    assert not pager.incidents
