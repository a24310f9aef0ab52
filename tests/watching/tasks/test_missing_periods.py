"""The periods that the task history lacks, from the spans that each branch has."""

import pytest

from cyme.base.greenlets.gather import for_all
from cyme.brokers.keys import broker_key
from cyme.models.records import Broker
from cyme.peers.late_branches import late_branches
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.missing_periods import IN_FLIGHT_S, Reason, Span
from tests.controller.house import BROKER
from tests.controller.town import Town, put
from tests.support import WALL_S
from tests.watching.collecting.collecting import collector, judged
from tests.watching.history.tasks import writer

OTHER = Broker("redis://127.0.0.1:7001/0")
KEPT_S = 1000.0


@pytest.fixture
def keeping(tmp_path):
    """Two branches with a history. The app was created at second 0, and it is second 500 now."""
    town = Town(histories=lambda branch: writer(tmp_path / branch, kept_s=KEPT_S))
    town["b1"].declare()
    town.gossip()
    advance(town, 500)
    yield town
    town.close()


def advance(town, seconds):
    for house in town:
        house.clock.advance(seconds)


def span(since, until, reason="", broker=BROKER):
    return Span(WALL_S + since, WALL_S + until, str(reason), broker_key(broker))


def history(house):
    return house.service.telemetry.history


def missing(town, **asked):
    periods = town["b1"].service.missing_periods.of_tasks(**asked)
    return [(each.since - WALL_S, each.until - WALL_S, each.reason) for each in periods]


def test_the_time_between_two_listeners_is_missing(keeping):
    history(keeping["b1"]).note_span(span(0, 100))
    history(keeping["b2"]).note_span(span(200, 500))
    assert missing(keeping) == [(100 - IN_FLIGHT_S, 200, "not-recorded")]
    assert missing(keeping, since=WALL_S + 120, until=WALL_S + 150) == [(120, 150, "not-recorded")]


def test_a_listener_whose_clock_is_behind_leaves_no_gap(keeping):
    history(keeping["b2"]).listening = lambda: [span(0, 400)]
    assert missing(keeping) == []


def test_a_listener_under_another_name_of_the_broker_leaves_no_gap(keeping):
    keeping["b1"].namespace_of.answer_with(lambda _key: broker_key(BROKER))
    history(keeping["b2"]).note_span(span(0, 500, broker=OTHER))
    assert missing(keeping) == []


def test_expired_time_is_missing_only_for_who_asks_for_it(keeping):
    advance(keeping, KEPT_S)
    history(keeping["b1"]).note_span(span(300, 1500))
    history(keeping["b1"]).note_loss(span(310, 320, Reason.DROPPED))
    assert missing(keeping) == missing(keeping, since=WALL_S + 499) == []
    assert missing(keeping, since=WALL_S + 498) == [(498, 500, "expired")]
    assert missing(keeping, until=WALL_S + 400) == [(0, 400, "expired")]


@pytest.mark.parametrize("reason", [Reason.DROPPED, Reason.SIZE_LIMIT])
def test_even_a_short_loss_is_reported_for_the_apps_of_its_broker(keeping, reason):
    keeping["b1"].admin.apps.put("blog", {"broker": OTHER})
    history(keeping["b2"]).note_span(span(0, 500))
    history(keeping["b2"]).note_loss(span(10, 10.5, reason, OTHER))
    assert missing(keeping) == missing(keeping, apps=["blog"]) == [(10, 10.5, reason)]
    assert missing(keeping, apps=["shop"]) == []


def test_the_own_broker_of_an_instance_is_missing_from_its_creation_on(keeping):
    keeping["b1"].admin.apps.put("blog", {})
    put(keeping, broker=OTHER)
    advance(keeping, 100)
    history(keeping["b2"]).note_span(span(0, 600))
    assert missing(keeping, apps=["shop"]) == [(500, 600, "not-recorded")]
    assert missing(keeping, apps=["blog"]) == []


def test_drops_are_the_losses_by_overload_of_all_or_some_branches(keeping):
    dropped, periods = span(10, 20, Reason.DROPPED), keeping["b1"].service.missing_periods
    for each in (span(0, 500), dropped, span(0, 5, Reason.SIZE_LIMIT)):
        history(keeping["b2"]).note_span(each)
    assert (periods.drops(), periods.drops(["b1"])) == ([dropped], [])


def test_without_a_history_the_leader_still_reports_what_it_has_dropped():
    town, dropped = Town(), span(10, 20, Reason.EVENTS_DROPPED)
    town["b1"].declare()
    with judged(town):
        advance(town, 500)
        leader, other = collector(town)
        history(leader).note_loss(dropped)
        assert missing(town) == [(0, 500, "turned-off"), (10, 20, "events-dropped")]
        recent = other.service.missing_periods.recent_drops
        assert (recent("shop", since=WALL_S), recent("shop", since=WALL_S + 21)) == ([dropped], [])


def test_an_answer_without_a_branch_lacks_its_time_even_if_it_answers_again(keeping):
    history(keeping["b1"]).note_span(span(0, 100))
    history(keeping["b2"]).note_span(span(100, 500))
    assert missing(keeping) == []
    assert missing(keeping, without=["b2"]) == [(100 - IN_FLIGHT_S, 500, "branch-away")]


def test_a_slow_branch_is_noted_at_any_depth_of_a_request(keeping):
    service = keeping["b1"].service
    keeping.slow.add("b2")
    with late_branches() as late:
        for_all([0], lambda _: service.task_charts.series(ChartFilter()), timeout_s=60.0)
    assert late == {"b2"}


@pytest.mark.parametrize("subject", ["0a1b2c3d-0000-4000-8000-000000000000", "shop.mail"])
def test_why_does_not_deny_a_task_that_a_slow_branch_may_know(keeping, subject):
    keeping.slow.add("b2")
    diagnosis = keeping["b1"].service.diagnoses.why(subject)
    assert (diagnosis.is_whole, diagnosis.state) == (False, "")
    assert "the task history of b2" in diagnosis.unknown[0]
