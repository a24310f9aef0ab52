"""The figures of task names from several branches, apps and releases."""

from itertools import count

import msgspec
import pytest

from cyme.errors import NotFound
from cyme.models.records import ReleaseState
from cyme.models.releases import RolloutOptions
from cyme.models.task_events import Usage
from cyme.values import replace
from cyme.watching.performance.ranking import Criterion
from cyme.watching.performance.spans import HOUR_S, Selection
from cyme.watching.performance.summaries import Totals
from cyme.watching.tasks import performance
from tests.controller.house import BROKER
from tests.watching.collecting.collecting import collector, task_event
from tests.watching.tasks.test_task_search import hand_over, town  # noqa: F401 - a fixture

NUMBERS = count()


@pytest.fixture
def shop(town):  # noqa: F811
    town["b1"].put("w1")
    town.gossip()
    return town


def hear(shop, runtime_s, *, node="w1@b1", pid=1, times=6, after_s=0, name="export"):
    listening, _ = collector(shop)
    for uuid in (f"u{next(NUMBERS)}" for _ in range(times)):
        worker = {"node": node, "pid": pid}
        listening.listeners.deliver(
            BROKER,
            task_event("received", uuid, after_s, name=name, queue="q", **worker),
            task_event(
                "succeeded", uuid, after_s + 1, runtime_s=runtime_s, usage=Usage(0.01), **worker
            ),
        )
    listening.service.telemetry.history.write()


def release(shop, state, **more):
    begun = shop["b1"].admin.hosting.releases.deploy("shop", {}, RolloutOptions())
    step = replace(begun, state=state, first="w1", stamp=shop["b1"].records.next_stamp(), **more)
    for house in shop:
        house.records.apply([step])


def test_the_parts_of_all_leaders_add_up_and_a_silent_one_is_named(shop):
    hear(shop, 1.0)
    first = hand_over(shop)
    hear(shop, 3.0)
    asked = next(house for house in shop if house is not first)
    figures = asked.service.performance.of_name("export", 1)
    assert (figures.row.totals.runs, figures.row.totals.run_s.mean) == (12, 2.0)
    assert figures.summary.percentile("run_s", 0.95) == pytest.approx(3.0, rel=0.05)
    assert not figures.missing

    shop.cut.add(first.records.branch_id)
    ranking = asked.service.performance.ranking(168, Criterion.TIME)
    assert (ranking.names[0].totals.runs, ranking.missing) == (6, [first.records.branch_id])
    with pytest.raises(NotFound, match="no answer"):
        asked.service.performance.of_name("exprot", 1)


def test_the_rarest_name_comes_first_however_long_it_runs(shop):
    hear(shop, 9.0)
    hear(shop, 0.1, times=2, name="sweep")
    assert shop["b2"].service.performance.rarest_first(24) == [
        ("shop", "sweep"),
        ("shop", "export"),
    ]


def test_an_earlier_worker_counts_for_the_earlier_release_while_it_finishes(shop):
    hear(shop, 0.1)
    release(shop, ReleaseState.FIRST)
    hear(shop, 0.1)
    hear(shop, 0.9, pid=2)
    reports = shop["b2"].service.performance
    compared = reports.of_name("export", 24).compared
    assert {number: each.totals.runs for number, each in compared.items()} == {0: 12, 1: 6}
    (regression,), _ = reports.regressions()
    assert regression.summary == "Since release 1, export takes 900 ms instead of 100 ms."


def test_a_release_with_a_few_long_runs_has_made_no_task_slower(shop):
    hear(shop, 1.0, times=50)
    release(shop, ReleaseState.FIRST)
    hear(shop, 1.0, pid=2, times=270)
    hear(shop, 10.0, pid=2, times=30)
    reports = shop["b2"].service.performance
    assert reports.regressions() == ([], [])
    hear(shop, 2.0, pid=2, times=900)
    (regression,), _ = reports.regressions()
    assert regression.summary == "Since release 1, export takes 2.0 s instead of 1.0 s."


def test_a_worker_that_somebody_started_by_hand_has_figures_of_its_own(shop):
    hear(shop, 0.1)
    hear(shop, 5.0, node="celery@laptop")
    reports = shop["b3"].service.performance
    assert [(each.app, each.name) for each in reports.ranking(1, Criterion.TIME).names] == [
        ("", "export"),
        ("shop", "export"),
    ]
    own = reports.of_name("export", 1, "shop")
    assert (own.row.totals.run_s.largest, own.other_apps) == (0.1, [""])


def test_a_new_task_has_the_steps_of_the_shortest_span_with_all_its_runs(shop, monkeypatch):
    hear(shop, 1.0)
    house = shop["b1"]
    now = house.clock.wall()
    for hours_later, step_hours in ((0, 1), (3, 24), (30, 168)):
        monkeypatch.setattr(house.clock, "wall", lambda hours=hours_later: now + 3600 * hours)
        figures = house.service.performance.of_name("export", 168)
        assert (figures.step_hours, figures.summary.totals.runs) == (step_hours, 6)


def advance(shop, hours):
    for house in shop:
        house.clock.advance(hours * HOUR_S)


def test_a_name_without_an_app_means_the_app_that_ran_it_for_the_longest(shop):
    hear(shop, 5.0)
    hear(shop, 0.1, node="celery@laptop")
    of_name = shop["b1"].service.performance.of_name
    assert (of_name("export", 1).row.app, of_name("export", 1, "").other_apps) == ("shop", ["shop"])
    with pytest.raises(NotFound, match="within a week"):
        of_name("export", 1, "blog")


def test_a_day_or_the_last_day_of_a_week_is_compared_with_the_day_before(shop):
    for number, runtime_s in enumerate((50.0, 1.0, 3.0)):
        advance(shop, 30)
        hear(shop, runtime_s, after_s=(number + 1) * 30 * HOUR_S)
    ranking = shop["b1"].service.performance.ranking
    changes = [ranking(hours, Criterion.TIME).names[0].change for hours in (1, 24, 168)]
    assert changes == [None, pytest.approx(3.0), pytest.approx(3.0)]


def test_a_release_is_marked_in_its_span_and_compared_only_once_it_has_runs(shop):
    hear(shop, 0.1)
    release(shop, ReleaseState.FIRST, label="v7")
    reports = shop["b1"].service.performance
    figures = reports.of_name("export", 1)
    assert ([each.number for each in figures.releases], figures.compared) == ([1], {})
    hear(shop, 0.9, pid=2)
    (regression,), _ = reports.regressions("shop")
    assert "v7" in regression.title
    advance(shop, 2)
    assert reports.of_name("export", 1).releases == []


def test_a_branch_sends_about_as_many_of_the_first_names_as_fit(house, monkeypatch):
    rows = [("shop", f"job{number:02}", Totals()) for number in range(100)]
    house.service.telemetry.queries.totals_by_name = lambda *_, **__: rows
    monkeypatch.setattr(performance, "BYTES_MAX", len(msgspec.msgpack.encode(rows[:30])))
    packed = house.viewer.performance.name_totals_here(Selection(since=0))
    assert packed in {msgspec.msgpack.encode(rows[:count]) for count in (29, 30)}


@pytest.mark.parametrize("label", ["", "v2"])
def test_a_regression_has_the_label_of_the_present_release_as_its_title(shop, label):
    hear(shop, 0.1)
    release(shop, ReleaseState.FIRST, label=label)
    hear(shop, 0.9, pid=2)
    (regression,), _ = shop["b2"].service.performance.regressions()
    assert bool(regression.title) is bool(label)


def test_no_branch_is_asked_for_regressions_before_a_release(shop):
    shop.asked.clear()
    assert shop["b2"].service.performance.regressions() == ([], [])
    assert shop.asked == []
