"""A branch that falls behind gives up detail before counts, and names what it lacks."""

import pytest

from cyme.models.task_events import WorkerEvent
from cyme.watching.collecting import handover
from cyme.watching.history import history as keeping
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.missing_periods import Reason
from cyme.watching.ledger.collected import BURST_S_MAX
from cyme.watching.listing import positions
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.performance.spans import Selection
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.watching.collecting.collecting import task_event
from tests.watching.history.test_copies import open_town  # noqa: F401 - a fixture


@pytest.fixture
def town(request):
    return request.getfixturevalue("open_town")()


@pytest.fixture
def sink(town):
    return town.leader.listeners.listening[BROKER.url]


def run(town, uuid, end="succeeded", **more):
    town.publish("received", uuid, name="add", queue="q", **more)
    town.publish("started", uuid)
    if end:
        town.publish(end, uuid, runtime_s=0.5)


def listed(town):
    town.settle()
    tasks = town.leader.service.task_reports.recent(TaskFilter(limit=500))
    assert all(each.name for each in tasks)
    return {each.uuid: each.state for each in tasks}


def reasons(town):
    return [reason for _, _, reason in town.missing()]


def test_the_rows_of_successes_go_first_and_their_counts_reach_the_copy(town, sink, caplog):
    run(town, "earlier", end=None)
    town.leader.service.telemetry.history.write(whole=True)
    sink.on_backlog(6.0, 0.1)
    for uuid in "abc":
        run(town, uuid)
    town.publish("sent", "c", name="add", queue="q")
    run(town, "bad", "failed")
    run(town, "step", group="g")
    town.publish("succeeded", "earlier")
    assert listed(town) == {"earlier": "SUCCESS", "bad": "FAILURE", "step": "SUCCESS"}
    assert (town.counts(), reasons(town)) == ({3, 6}, [Reason.ROWS_DROPPED])
    assert caplog.text.count("counted but not listed") == 1
    town.lose(town.leader)
    town.settle()
    assert sum(each.ended for each in town.leader.service.task_charts.series(ChartFilter())) == 6


def test_successes_of_one_message_count_each_under_their_own_name(town, sink):
    names = ["add", "mul", "add", "add", "mul"]
    followed = []
    town.leader.service.telemetry.follow(
        lambda task, new: followed.extend((task.uuid, each) for each in new)
    )
    events = [
        task_event(kind, f"u{number}", 0.01 * number, **more)
        for number, name in enumerate(names)
        for kind, more in (
            ("received", {"name": name, "queue": "q"}),
            ("started", {}),
            ("succeeded", {"runtime_s": number + 1.0}),
        )
    ]
    sink.take(events)
    assert listed(town) == {f"u{number}": "SUCCESS" for number in range(5)}
    assert followed == [(each.uuid, each) for each in events]
    telemetry = town.leader.service.telemetry
    assert {each.name: each.succeeded for each in telemetry.accounts} == {"add": 3, "mul": 2}
    totals = telemetry.queries.totals_by_name(Selection(since=0), 9, timeout_s=30.0)
    assert {name: its.run_s.total for _, name, its in totals} == {"add": 8.0, "mul": 7.0}


def test_failures_outlast_the_counts_and_do_not_look_like_an_outage(town, sink):
    sink.on_backlog(0.5, 0.9)
    run(town, "good")
    run(town, "bad", "failed")
    run(town, "long", end=None)
    sink.on_backlog(0.0, 0.0)
    assert listed(town) == {"bad": "FAILURE", "long": "STARTED"}
    assert reasons(town) == [Reason.EVENTS_DROPPED]
    assert not any(
        it.runs for each in town.leader.service.telemetry.accounts for it in each.periods
    )


def test_no_task_stays_started_after_a_gap_and_one_that_goes_on_returns(town, sink):
    run(town, "written", end=None)
    run(town, "long", end=None)
    town.leader.service.telemetry.history.write(whole=True)
    run(town, "unwritten", end=None)
    sink.on_shed(100)
    assert listed(town) == {}
    town.publish("failed", "long")
    assert (listed(town), reasons(town)) == ({"long": "FAILURE"}, [Reason.EVENTS_DROPPED])


def test_a_slow_disk_costs_only_the_rows_of_successes(town, sink, monkeypatch):
    monkeypatch.setattr(keeping, "UNWRITTEN_MAX", 4)
    for uuid in "abcdefg":
        sink.on_backlog(0.0, 0.0)
        run(town, uuid)
    assert set(listed(town)) == set("abc")
    assert (town.counts(), reasons(town)) == ({3, 7}, [Reason.ROWS_DROPPED])


@pytest.mark.parametrize(("lag_s", "named"), [(0.2, []), (600.0, [Reason.EVENTS_DROPPED])])
def test_a_leader_names_the_backlog_that_the_next_one_lacks(town, sink, monkeypatch, lag_s, named):
    monkeypatch.setattr(handover, "CATCH_UP_S", 0.05)
    sink.on_backlog(lag_s, 0.0)
    town.leader.service.telemetry.collecting.handover.await_backlog(sink)
    assert reasons(town) == named
    sink.on_shed(5)  # its listener stops
    assert reasons(town) == named


def test_tasks_with_one_position_keep_their_rows_and_count_once(town, sink, monkeypatch):
    monkeypatch.setattr(positions, "_ID_MASK", 0)
    for kind, uuids in (("succeeded", "ab"), ("succeeded", "c"), ("sent", "cba")):
        sink.take([task_event(kind, uuid, name="add", queue="q") for uuid in uuids])
        town.settle()
    assert town.counts() == {3}


def test_a_task_is_counted_once_if_its_end_is_in_the_same_burst(town, sink):
    sink.on_backlog(0.01, 0.01)
    run(town, "short", end=None)
    run(town, "long", end=None)
    assert sink.ledger.recents.find("short") is None
    sink.on_backlog(0.0, 0.0)
    town.publish("succeeded", "short")
    assert sink.ledger.recents.find("short").is_joined
    assert sink.ledger.recents.find("long").state == "STARTED"


def test_a_burst_that_goes_on_holds_no_task_back_for_long(town, sink):
    sink.on_backlog(0.01, 0.01)
    run(town, "long", end=None)
    town.leader.clock.advance(2 * BURST_S_MAX)
    run(town, "later")
    assert sink.ledger.recents.find("long").state == "STARTED"


def test_a_heartbeat_in_a_burst_follows_the_starts_of_its_own_worker(town, sink):
    sink.on_backlog(0.01, 0.01)
    run(town, "long", end=None)
    sink.take([WorkerEvent("other@b1", WALL_S, online=True)])
    assert sink.ledger.recents.find("long") is None
    sink.take([WorkerEvent(task_event("started").node, WALL_S, online=True)])
    assert sink.ledger.recents.find("long").state == "STARTED"
