"""When a branch surveys the workers that it has not started, and what it asks the broker."""

import gevent
import pytest

from cyme.models.inspection import OwnCount
from cyme.models.running_workers import Announcement, MailboxName, RollCall
from cyme.watching.ledger.reconciliation.balance import CONFIRM_S
from cyme.watching.workers import unmanaged_workers
from cyme.watching.workers.unmanaged_workers import (
    FIRST_PING_S,
    NEWS_PAUSE_S,
    PING_TIMEOUT_S,
    SURVEY_PERIOD_S,
)
from cyme.watching.workers.watch_coverage import MISSES_AFTER_ANSWER_MAX, WATCH_SURVEY_PERIOD_S
from tests.controller.house import BROKER
from tests.doubles import spy, stub
from tests.watching.workers.fleet import ATTACHED, NODE


def has_period(fleet, period_s):
    return [fleet.surveys_after(each) for each in (0.0, period_s - 1, 1.0)] == [True, False, True]


def test_a_broker_without_queues_is_surveyed_only_once_a_worker_is_heard(unwatched):
    assert not unwatched.surveys_after(0.0)
    unwatched.joins()
    assert has_period(unwatched, SURVEY_PERIOD_S)
    assert not unwatched.surveys_after(0.0)


def test_plain_watched_workers_are_surveyed_often(watched):
    watched.joins()
    assert has_period(watched, WATCH_SURVEY_PERIOD_S)
    assert (
        watched.running_workers.coverage.may_broadcast,
        watched.running_workers.coverage.is_complete,
    ) == (
        True,
        False,
    )


def test_attached_workers_are_surveyed_rarely(watched):
    watched.joins(announcement=ATTACHED)
    watched.put("w1")
    watched.joins("w1@b1")
    assert has_period(watched, SURVEY_PERIOD_S)
    assert watched.running_workers.coverage.is_complete


def test_attached_workers_without_heartbeats_are_surveyed_often(watched):
    watched.answers(announcement=ATTACHED)
    watched.reports("received")
    assert has_period(watched, WATCH_SURVEY_PERIOD_S)


def test_a_clock_that_is_set_back_does_not_postpone_the_survey(watched):
    watched.surveys_after(0.0)
    stub(watched.clock, "wall", return_value=watched.clock.wall() - 0.5)
    assert watched.surveys_after(0.0)


def test_the_pauses_and_timeouts_grow_with_a_large_fleet(unwatched, monkeypatch):
    monkeypatch.setattr(unmanaged_workers, "SMALL_FLEET_MAX", 4)
    ping = spy(unwatched.surveys, "nodes")
    for number in range(9):
        unwatched.joins(f"celery@pod{number}")
    assert has_period(unwatched, 2.25 * SURVEY_PERIOD_S)
    ping.assert_called_with(BROKER, wait_s=1.5 * PING_TIMEOUT_S)
    unwatched.joins("new@pod")
    assert not unwatched.surveys_after(2.25 * NEWS_PAUSE_S - 0.25)
    assert unwatched.surveys_after(0.25)


def test_a_small_fleet_is_surveyed_as_soon_as_a_worker_comes(unwatched, monkeypatch):
    monkeypatch.setattr(unmanaged_workers, "SMALL_FLEET_MAX", 2)
    for number in range(3):
        unwatched.joins(f"celery@pod{number}")
        assert unwatched.surveys_after(0.0)


def test_a_worker_has_more_time_for_its_first_answer(watched):
    ping = spy(watched.surveys, "nodes")
    watched.joins()
    watched.listed()
    watched.listed()
    assert [each.kwargs["wait_s"] for each in ping.mock_calls] == [FIRST_PING_S, PING_TIMEOUT_S]


def test_concurrent_requests_share_one_survey_of_the_watched_workers(watched):
    watched.joins()
    ping = watched.surveys.nodes
    watched.surveys.nodes = lambda broker, wait_s: gevent.idle() or ping(broker, wait_s=wait_s)
    gevent.joinall([gevent.spawn(watched.listed) for _ in range(3)], raise_error=True)
    assert watched.surveys.pings == 1


def test_a_worker_that_ignores_commands_gets_no_more_for_a_list(watched):
    workers = watched.running_workers
    watched.beats()
    watched.surveys.mailboxes = [MailboxName("", "shop")]
    watched.listed()
    watched.listed()
    assert (watched.surveys.pings, workers.coverage.may_broadcast) == (1, False)
    assert not workers.coverage.deaf
    assert watched.surveys_after(5.0)
    (blind_spot,) = workers.blind_spots()
    assert workers.coverage.deaf
    assert "server with --control-exchange 'shop'. Name their application" in blind_spot


def test_a_worker_that_has_stopped_answering_is_not_asked_by_name_for_ever(watched):
    watched.joins()
    watched.listed()
    watched.surveys.workers.clear()
    by_name = stub(watched.surveys, "profiles", return_value={})
    for _ in range(MISSES_AFTER_ANSWER_MAX + 1):
        assert watched.surveys_after(SURVEY_PERIOD_S)
    assert by_name.call_count == MISSES_AFTER_ANSWER_MAX


def test_a_worker_that_finishes_a_task_after_its_shutdown_need_not_answer(watched):
    watched.leaves()
    watched.reports("succeeded")
    watched.listed()
    assert not watched.running_workers.is_backed_off(BROKER)


def test_without_any_worker_the_other_mailboxes_are_named(watched):
    watched.surveys.mailboxes = [MailboxName("shop:", "celery")]
    watched.listed()
    assert "--key-prefix 'shop:'" in "".join(watched.running_workers.blind_spots())
    assert not watched.running_workers.coverage.may_broadcast


def test_a_shared_name_is_a_blind_spot_unless_it_is_that_of_an_instance(watched):
    watched.put("w1")
    watched.joins()
    shared = frozenset({NODE, "w1@b1"})
    stub(watched.surveys, "roll_call", return_value=RollCall(shared | {"single@pod"}, shared))
    for _ in range(2):
        watched.surveys_after(SURVEY_PERIOD_S)
    (blind_spot,) = watched.running_workers.blind_spots()
    assert blind_spot.startswith(f"the state of {NODE}, as several")


@pytest.mark.parametrize("kind", ["watched", "unwatched"])
def test_a_known_worker_that_misses_the_ping_is_asked_by_name(request, kind):
    fleet = request.getfixturevalue(kind)
    fleet.joins()
    fleet.listed()
    stub(fleet.surveys, "nodes", return_value=frozenset())
    assert fleet.listed()[NODE].state == "running"


def test_the_connections_of_silent_workers_are_counted_beside_the_known_ones(watched, monkeypatch):
    monkeypatch.setattr(unmanaged_workers, "CONNECTIONS_AT_A_TIME", 2)
    surveys = watched.surveys
    for node in ("a@pod", "b@pod", "c@pod"):
        watched.answers(node)
    watched.listed()
    surveys.workers, surveys.silent = {}, {"a@pod", "c@pod"}
    watched.put("w1")
    watched.answers("w1@b1")
    watched.answers()
    spy(surveys, "connected")
    assert list(watched.listed()) == ["a@pod", "c@pod", NODE]
    asked = [(each.args[1], each.kwargs["others"]) for each in surveys.connected.mock_calls]
    assert asked == [(["a@pod", "b@pod"], 2), (["c@pod"], 3)]


def test_a_message_has_vanished_if_it_passed_a_queue_whose_workers_did_nothing(watched):
    watched.joins(queues=("orders",), lasting_queues=("orders",))
    watched.surveys.passing = {"orders"}
    for _ in range(3):
        watched.listed()
    assert watched.running_workers.coverage.traces.vanished == {"orders": (watched.clock.wall(),)}


def test_the_deliveries_that_no_worker_has_reported_are_counted(watched):
    watched.joins()
    watched.reports("received", "a")
    watched.reports("failed", "b", exception="NotRegistered('fax')")
    watched.reports("received", "c", queue="")
    watched.surveys.delivered = 10
    watched.listed()
    assert [each.surplus for each in watched.running_workers.coverage.traces.deliveries] == [7]


@pytest.mark.parametrize(
    ("refusing", "faults", "named"), [((), ["events-lost"], []), ((NODE,), [], ["events-off"])]
)
@pytest.mark.parametrize("announcement", [Announcement(), ATTACHED], ids=["plain", "attached"])
def test_a_worker_that_cannot_send_events_is_not_blamed_for_its_gap(
    watched, refusing, faults, named, announcement
):
    history = watched.service.telemetry.history
    stub(history, "note_span")
    call = RollCall(frozenset({NODE}), refusing=frozenset(refusing))
    stub(watched.surveys, "roll_call", return_value=call)
    for count, after_s in ((0, 0.0), (30, WATCH_SURVEY_PERIOD_S), (30, CONFIRM_S + 1)):
        own_count = OwnCount(count=count, pid=1, clock=count, uptime_s=999)
        watched.answers(own_count=own_count, announcement=announcement)
        watched.surveys_after(after_s)
    assert [each.reason for each in watched.service.telemetry.drops(0.0)] == faults
    reasons = [each.args[0].reason for each in history.note_span.mock_calls]
    assert [each for each in reasons if each == "events-off"] == named
