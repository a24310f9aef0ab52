from cyme.models.figures.vitals import TaskTotals
from cyme.models.task_events import TaskEventKind
from cyme.watching.ledger.throughput import STEP_S, STEPS, TaskSeries, merged_totals

NOW = 1_000_005.0


def test_what_tasks_came_to_is_counted_by_the_ten_seconds():
    series = TaskSeries()
    for kind in TaskEventKind:
        series.note(kind, NOW)
    series.note(TaskEventKind.SUCCEEDED, NOW - 25)
    totals = series.totals(NOW)
    assert (totals.succeeded, totals.failed, totals.retried) == (2, 1, 1)
    assert len(totals.series) == STEPS
    assert totals.series[-1] == (1_000_000, 1, 1)
    assert totals.series[-3] == (999_980, 1, 0)
    assert [at for at, *_ in totals.series] == list(range(999_410, 1_000_001, STEP_S))


def test_a_rate_is_that_of_the_last_minute():
    series = TaskSeries()
    for back in range(0, 120, 1):
        series.note(TaskEventKind.FAILED if back % 2 else TaskEventKind.SUCCEEDED, NOW - back)
    totals = series.totals(NOW)
    assert 0.9 < totals.rate < 1.1
    assert 0.4 < totals.failure_rate < 0.6


def test_a_rate_leaves_out_the_time_before_the_start():
    series = TaskSeries()
    series.note(TaskEventKind.SUCCEEDED, NOW, 110)
    rates = [series.totals(NOW, counted_s).rate for counted_s in (0.01, 10, 600)]
    assert rates == [110, 11, 2]


def test_what_is_older_than_ten_minutes_is_gone():
    series = TaskSeries()
    series.note(TaskEventKind.SUCCEEDED, NOW - STEP_S * STEPS)
    assert series.totals(NOW).succeeded == 0


def test_a_clock_that_jumps_leaves_nothing_behind():
    series = TaskSeries()
    for jump in range(0, 1_000_000, 1000):
        series.note(TaskEventKind.SUCCEEDED, NOW + jump)
        series.note(TaskEventKind.SUCCEEDED, NOW - jump)
    assert len(series._steps) <= 2 * STEPS
    assert series.totals(0.0).succeeded == 0


def test_what_several_collectors_know_is_added_by_the_ten_seconds():
    one = TaskTotals(rate=1.0, succeeded=2, failed=1, series=((10, 1, 0), (20, 1, 1)), events=3)
    two = TaskTotals(rate=0.5, failure_rate=0.1, succeeded=1, series=((20, 1, 0), (30, 0, 0)))
    merged = merged_totals([one, two])
    assert merged.series == ((10, 1, 0), (20, 2, 1), (30, 0, 0))
    assert (merged.rate, merged.failure_rate, merged.succeeded) == (1.5, 0.1, 3)
    assert merged.events == 3
    assert merged_totals([]) == TaskTotals()


def test_clocks_that_differ_make_no_longer_series():
    parts = [TaskTotals(series=tuple((at, 1, 0) for at in range(n, 900 + n, 10))) for n in (0, 3)]
    assert len(merged_totals(parts).series) == STEPS
