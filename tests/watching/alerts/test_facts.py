"""Which findings a branch reports itself, and why it no longer sees one."""

import pytest

from cyme.brokers.interfaces import BrokerView
from cyme.brokers.monitors import Brokers
from cyme.models.alerts import AlertKey
from cyme.models.branches import BranchState
from cyme.models.catalogue import NamedAlert
from cyme.models.records import ReleaseState
from cyme.values import replace
from cyme.watching.alerts.facts import (
    ROLLBACK_S,
    SHALLOW_PART,
    SIGNS_S,
    AlertSources,
    OwnFindings,
    Thresholds,
)
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from tests.controller.house import BROKER
from tests.doubles import double
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.shop import NOW, row

URL = BROKER.masked_url


@pytest.fixture
def own(shop):
    def snapshot(*, ups=(), rows=(), leads=True, is_open=False, is_resumed=False):
        views = [(BROKER, BrokerView(up=up, since=shop.clock.monotonic() - 700)) for up in ups]
        sources = AlertSources(
            records=shop.records,
            find_application=shop.find_application,
            peers=shop.peers,
            status_of=shop.supervisor.status,
            trouble_of=shop.supervisor.trouble,
            brokers=double(Brokers, views=lambda: views),
            queues=lambda: rows,
            leads=lambda broker: leads and broker == BROKER,
            clock=shop.clock,
            default_broker=BROKER,
            thresholds=Thresholds(100, {"any": 0}),
            is_schedule_known=lambda *_: False,
            memory_growth_of=lambda _instance: "",
            of_parts=tuple,
            has_checked=lambda _app: False,
            diagnosed_at=shop.clock.monotonic,
        )
        return OwnFindings(
            sources, double(AlertBook, is_open=lambda _: is_open, is_resumed=lambda _: is_resumed)
        )

    return snapshot


@pytest.mark.parametrize(
    ("kind", "subject", "app", "case", "why"),
    [
        ("broker-lost", URL, None, {"ups": [True]}, "over"),
        ("broker-lost", URL, None, {"ups": [None]}, "unknown"),
        ("broker-lost", URL, None, {"ups": [True], "leads": False}, "elsewhere"),
        ("broker-lost", URL, None, {"leads": False}, "over"),
        ("broker-moved", URL, None, {"ups": [True], "leads": False}, "over"),
        ("queue-deep", "mail", "shop", {}, "unknown"),
        ("queue-deep", "deleted", "shop", {}, "over"),
        ("queue-deep", "mail", "shop", {"rows": [row("mail", None)]}, "unknown"),
        ("queue-deep", "mail", "shop", {"rows": [row("mail")], "leads": False}, "over"),
        ("queue-deep", "mail", "shop", {"leads": False}, "elsewhere"),
        ("schedule-late", "s", "shop", {}, "unknown"),
        ("schedule-late", "deleted", "shop", {}, "over"),
        ("schedule-late", "s", "shop", {"leads": False}, "elsewhere"),
        ("scaling-limited", "shop", "shop", {"ups": [False]}, "unknown"),
        ("scaling-limited", "shop", "shop", {"ups": [None]}, "over"),
        ("scaling-limited", "shop", "shop", {"leads": False}, "over"),
        ("app-not-loading", "shop", "shop", {"ups": [False], "is_resumed": True}, "over"),
        ("queue-stuck", "mail", "shop", {"is_resumed": True}, "unknown"),
        ("queue-stuck", "mail", "shop", {}, "over"),
        ("instance-disabled", "w1", "shop", {}, "unknown"),
        ("instance-disabled", "deleted", "shop", {}, "over"),
        ("memory-growing", "w1", "shop", {}, "over"),
    ],
)
def test_an_alert_is_over_only_if_this_branch_can_tell(shop, own, kind, subject, app, case, why):
    shop.records.apply([schedule()])
    shop.set_state("w1", "unknown")
    assert own(**case).unseen(AlertKey(kind, subject, app)) is Unseen(why)


@pytest.mark.parametrize("other", ["b0", "b2"])
def test_the_owner_reports_an_instance_and_the_writer_a_release(shop, own, other):
    shop.members.change(other)
    shop.give_away("w1", other)
    assert own().unseen(AlertKey(NamedAlert.INSTANCE_DISABLED, "w1", "shop")) is Unseen.ELSEWHERE
    shop.release(state=ReleaseState.FAILED, stamp=replace(shop.records.next_stamp(), origin=other))
    assert not any(own().all())
    shop.members.change(other, state=BranchState.LEFT)
    assert any(own().all())


def test_a_rollback_without_progress_is_reported(shop, own):
    shop.release(state=ReleaseState.REVERTING)
    for passed_s, is_reported in ((ROLLBACK_S - 1, False), (1, True), (1, True)):
        shop.clock.advance(passed_s)
        assert any(own().all()) is is_reported


@pytest.mark.parametrize(("since", "shown"), [(NOW - 5, NOW - 5), (0.0, None)])
def test_a_disabled_instance_is_down_since_its_status_says(shop, own, since, shown):
    shop.set_state("w1", "disabled", since=since)
    assert [(each.is_certain, each.since) for each in own().all()] == [(True, shown)]


def test_a_failed_branch_waits_for_signs_unless_its_alert_is_open_or_its_clock_is_ahead(shop, own):
    for ago_s, is_due in ((-0.5, True), (0, False), (SIGNS_S / 2, False), (SIGNS_S + 1, True)):
        shop.members.change("b2", state=BranchState.FAILED, since=NOW - ago_s)
        assert (any(own().all()), any(own(is_open=True).all())) == (is_due, True)
    shop.members.change("b2", state=BranchState.SUSPECT)
    assert not any(own().all())


def test_a_queue_is_deep_above_its_threshold_until_it_is_well_below(own):
    def reasons(depth, **case):
        rows = [row("unread", None), row("any", 999), row("mail", depth)]
        return [each.observation for each in own(rows=rows, **case).all()]

    low = int(100 * SHALLOW_PART)
    assert reasons(100) == reasons(low, is_open=True) == []
    assert reasons(101) == ["101 messages wait, more than the threshold of 100"]
    for depth in (100, low + 1):
        assert reasons(depth, is_open=True) == [
            f"{depth} messages wait; the queue exceeded 100, and the alert is resolved at {low}"
        ]


def test_the_leader_reports_a_broker_that_no_way_reaches(own):
    [lost] = own(ups=[False]).all()
    assert (lost.observation, lost.since) == ("it does not answer", NOW - 700)
    assert not any(own(ups=[False], leads=False).all())
    for ups in ([True, False], [False, True], [None, False]):
        assert not any(own(ups=ups).all())
