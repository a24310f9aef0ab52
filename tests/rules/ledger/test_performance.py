"""Runs, their summaries, the steps that keep them, and what counts as a change."""

import random
import statistics

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.models.records import ReleaseState
from cyme.models.task_events import TaskEvent, TaskEventKind, Usage
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.ledger.task_metrics import NAMES_MAX
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.performance import spans
from cyme.watching.performance.changes import Change, clear_changes, described
from cyme.watching.performance.ranking import Criterion, TaskName, ranked, regressions
from cyme.watching.performance.runs import Run, Series, earlier_run, ended_run
from cyme.watching.performance.summaries import added_summaries, bars_of, summary_of
from cyme.watching.performance.worker_releases import last_two, release_of
from tests.rules.releases.samples import deploy

M = 1024**2
SERIES = Series("shop", "export", 1)


def runs(measure, values):
    return [Run(SERIES, f"u{at}", at, **{measure: value}) for at, value in enumerate(values)]


def totals(count=20, **measures):
    return summary_of([Run(SERIES, "u", 0, **measures)] * count).totals


def heard(*events):
    """Return the run that the last of some events ends. Each is a kind, a time and fields."""
    recents = RecentTasks()
    for kind, at, fields in events:
        event = TaskEvent(TaskEventKind(kind), "u", "w1@b1", at, name="export", **fields)
        task = recents.take(event)
    return ended_run(task, event, Series("shop", task.name, 1))


def test_a_run_waits_from_its_sending_and_has_the_usage_of_its_last_event():
    end = "succeeded", 9, {"runtime_s": 3.5, "usage": Usage(0.5, 2 * M, -M)}
    run = heard(("sent", 1, {}), ("received", 3, {}), ("started", 5, {}), end)
    assert run == Run(SERIES, "u", 9, False, False, 4, 3.5, 0.5, 2 * M, -M, True)


SENT, STARTED = ("sent", 1, {}), ("started", 30, {})
FIRST_TRY = SENT, ("received", 2, {}), ("started", 3, {})
RETRY = {"retries": 1, "has_eta": True, "eta": 25}


@pytest.mark.parametrize(
    ("events", "wait_s", "partial"),
    [
        ([("received", 28, {}), STARTED], 2, 1),
        ([("received", 28, {}), STARTED, SENT], 29, 0),
        ([("received", 2, {"eta": 20}), SENT, STARTED], 10, 0),
        ([("sent", 10, {}), ("received", 12, {"eta": 5}), STARTED], 20, 0),
        ([*FIRST_TRY, ("received", 4, RETRY), ("retried", 5, {}), STARTED], 5, 0),
        ([*FIRST_TRY, ("retried", 5, {}), ("received", 29, {"retries": 1}), STARTED], 25, 0),
        ([*FIRST_TRY, ("received", 29, {}), STARTED], 1, 1),
    ],
)
def test_a_wait_counts_from_when_the_run_was_due_or_is_marked_as_partial(events, wait_s, partial):
    run = heard(*events, ("succeeded", 31, {}))
    assert (run.wait_s, summary_of([run]).partial_waits) == (wait_s, partial)


def test_a_try_keeps_its_figures_if_its_retry_is_received_before_its_end():
    run = heard(*FIRST_TRY, ("sent", 7, RETRY), ("received", 7.5, RETRY), ("retried", 8, {}))
    assert (run.wait_s, run.run_s) == (2, 5)


def test_a_try_that_is_retried_or_fails_runs_until_its_event_and_a_countdown_is_no_wait():
    first = ("received", 1, {}), ("started", 2, {}), ("retried", 5, {})
    assert heard(*first) == Run(SERIES, "u", 5, is_retried=True, wait_s=1, run_s=3)
    second = ("received", 6, {"has_eta": True}), ("started", 60, {}), ("failed", 62, {})
    assert heard(*first, *second) == Run(SERIES, "u", 62, has_failed=True, run_s=2)


def test_a_task_that_never_began_has_no_figure():
    assert heard(("failed", 5, {})) == Run(SERIES, "u", 5, has_failed=True)


def test_a_task_of_an_earlier_history_has_times_and_nothing_else():
    task = TaskSnapshot(uuid="u", name="export", state="FAILURE", at=9, sent_at=1, started_at=5)
    assert earlier_run(task) == Run(Series("", "export", -1), "u", 9, True, wait_s=4, run_s=4)


VALUES = st.lists(st.floats(1e-4, 1e12), min_size=1, max_size=40)


@given(VALUES, st.integers(0, 40))
def test_a_summary_is_the_same_however_its_runs_are_split(values, cut):
    every = runs("run_s", values)
    whole = summary_of(every)
    added = added_summaries([summary_of(every[:cut]), summary_of(every[cut:])])
    assert (added.histograms, added.extremes) == (whole.histograms, whole.extremes)
    assert added.totals.run_s == pytest.approx(whole.totals.run_s)
    assert whole.extremes["run_s"][0].value == max(values)
    assert added.totals.cpu_s.mean is added.percentile("cpu_s", 0.5) is None


@given(VALUES)
def test_a_median_is_within_a_twentieth_and_the_bars_have_every_run(values):
    summary = summary_of(runs("peak_bytes", values))
    median = statistics.median_low(values)
    assert summary.percentile("peak_bytes", 0.5) == pytest.approx(median, rel=0.05)
    bars = bars_of(summary.histograms["peak_bytes"], 24)
    assert len(bars) <= 24
    assert [bar.runs for bar in bars] == [
        sum(bar.low <= each < bar.high for each in values) for bar in bars
    ]
    assert sum(bar.runs for bar in bars) == len(values)


def test_runs_without_a_peak_have_a_percentile_of_zero_and_are_not_the_largest():
    summary = summary_of(runs("peak_bytes", [0, 0, 0]))
    assert (summary.percentile("peak_bytes", 0.95), summary.extremes["peak_bytes"]) == (0, [])
    assert [(bar.low, bar.runs) for bar in bars_of(summary.histograms["peak_bytes"], 9)] == [(0, 3)]


@given(st.floats(1.7e9, 1.9e9), st.floats(0, 7 * spans.DAY_S))
def test_a_step_never_crosses_the_beginning_of_a_span_or_of_the_day_before(now, age_s):
    at = now - age_s
    step = spans.step_of(at, spans.coarser_steps(now))
    starts = [spans.start_of(hours, now) for hours in spans.STEPS_S]
    for start in (*starts, spans.start_of(24, now) - spans.DAY_S):
        assert (step >= start) == (at >= start)
    assert spans.kept_since(now) <= step <= at


def test_a_week_has_few_steps():
    now = 1_780_000_000
    coarser = spans.coarser_steps(now)
    assert len({spans.step_of(at, coarser) for at in range(spans.kept_since(now), now, 60)}) <= 140


@pytest.mark.parametrize(
    ("before", "after", "words"),
    [
        ({"run_s": 0.1}, {"run_s": 3.0}, "takes 3.0 s instead of 100 ms"),
        ({"cpu_s": 0.002}, {"cpu_s": 150}, "computes for 150 s instead of 2.0 ms"),
        ({"peak_bytes": M}, {"peak_bytes": 300 * M}, "peaks at 300 MB instead of 1.0 MB"),
        ({"kept_bytes": -M}, {"kept_bytes": 2 * M}, "keeps 2.0 MB on each run"),
        ({"run_s": 1.0}, {"run_s": 1.4}, ""),
        ({"run_s": 0.001}, {"run_s": 0.01}, ""),
        ({"kept_bytes": -9 * M}, {"kept_bytes": 0}, ""),
        ({"wait_s": 1}, {"wait_s": 100}, ""),
        ({}, {"peak_bytes": 300 * M}, ""),
    ],
)
def test_a_change_is_large_in_proportion_and_in_itself(before, after, words):
    assert described(clear_changes(totals(**before), totals(**after))) == words


def test_few_runs_and_one_huge_run_are_no_change():
    before = totals(run_s=0.1)
    assert not clear_changes(before, totals(4, run_s=9.0))
    assert not clear_changes(before, summary_of(runs("run_s", [0.1] * 99 + [900])).totals)


def test_chance_alone_hardly_ever_makes_a_change_and_a_tripling_does():
    chance = random.Random(1)

    def sample(count, factor=1):
        values = [factor * chance.lognormvariate(0, 0.7) for _ in range(count)]
        return summary_of(runs("run_s", values)).totals

    assert sum(bool(clear_changes(sample(60), sample(10))) for _ in range(200)) == 0
    assert all(clear_changes(sample(60), sample(100, 3)) for _ in range(10))


def test_each_criterion_puts_its_own_name_first():
    usual = {"run_s": 0.1, "cpu_s": 0.01, "peak_bytes": M, "kept_bytes": 0}
    faults = {
        "long": {"run_s": 9.0},
        "hot": {"cpu_s": 0.09},
        "leaks": {"kept_bytes": 20 * M},
        "peaks": {"peak_bytes": 300 * M},
        "slower": {"run_s": 0.14},
    }
    span = {TaskName("shop", name): totals(**usual | own) for name, own in faults.items()}
    earlier = dict.fromkeys(span, totals(**usual))
    day_before = {**span, TaskName("shop", "slower"): totals(**usual)}
    hot = TaskName("shop", "hot")
    day_before[hot] = earlier[hot]
    leaks = {key: each for key, each in span.items() if key.name == "leaks"}
    of_releases = regressions(earlier, leaks, {"shop": 43})

    def rows(by):
        changed = [*regressions(day_before, span, {}), *of_releases]
        return ranked(span, lately=span, day_before=day_before, changed=changed, by=by)

    assert {by: [row.name for row in rows(by)[:2]] for by in Criterion} == {
        "time": ["long", "slower"],
        "cpu": ["hot", "long"],
        "memory": ["leaks", "peaks"],
        "change": ["leaks", "hot"],
    }
    leak, heat, slower, *_ = rows(Criterion.CHANGE)
    assert leak.regression.summary == "Since release 43, leaks keeps 20 MB on each run."
    assert heat.regression.summary.startswith("Against the day before, hot computes for 90 ms")
    assert heat.regression.changes == (Change("cpu_s", pytest.approx(0.01), pytest.approx(0.09)),)
    assert (slower.change, slower.regression) == (pytest.approx(1.4), None)
    assert sum(row.time_share for row in rows(Criterion.TIME)) == pytest.approx(1)


def test_names_without_times_or_an_earlier_day_are_ranked_without_a_share_or_a_change():
    span = {TaskName("", "refused"): totals()}
    (row,) = ranked(span, lately=span, day_before={}, changed=(), by=Criterion.CHANGE)
    assert (row.time_share, row.change) == (0, None)


def release(number, state, **fields):
    return replace(deploy(number=number), state=ReleaseState(state), **fields)


def test_a_worker_gets_an_open_release_only_once_that_has_reached_it():
    known = [release(44, "first", first="w1"), release(43, "reverted"), release(42, "done")]
    assert [release_of(each, known) for each in ("w1", "w2")] == [44, 42]
    assert (release_of("w1", known[1:]), release_of("w1", known[1:2])) == (42, 0)
    assert (last_two(known), last_two(known[1:]), last_two([])) == ((42, 44), (0, 42), None)


def test_the_counters_leave_unknown_figures_out_and_are_bounded():
    ledger = TaskLedger()

    def end(name, usage):
        fields = {"name": name, "queue": "q", "usage": usage}
        ledger.take(TaskEvent(TaskEventKind.FAILED, f"{name}{usage}", "w1@b1", 1, **fields), 1)

    for usage in (Usage(0.5, M, M), Usage(0.25, 0, 2 * M), Usage()):
        end("export", usage)
    export = ledger.metrics.usage["export"]
    assert (export.cpu_s.total, export.peak_bytes.up_to()[-1], export.kept_bytes) == (
        0.75,
        2,
        3 * M,
    )
    for number in range(NAMES_MAX + 5):
        end(f"n{number}", Usage(1.0))
    assert (len(ledger.metrics.usage), ledger.metrics.usage["other"].kept_bytes) == (
        NAMES_MAX + 1,
        None,
    )
