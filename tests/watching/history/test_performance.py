"""The summaries of runs in the history: each run counts once, in bounded space."""

import sqlite3
from contextlib import closing

import pytest

from cyme.watching.history import performance, search
from cyme.watching.performance import spans
from cyme.watching.performance.runs import Run, Series
from cyme.watching.performance.spans import DAY_S, Selection
from tests.watching.history.tasks import NOW, as_version_4, task, writer

EVERYTHING = Selection(since=0)


def run(at, name="export", app="shop", release=1, run_s=1.0):
    return Run(Series(app, name, release), f"u{at}", at, run_s=run_s, kept_bytes=-5)


def totals(path, wanted=EVERYTHING):
    rows = performance.totals_by_name(path / "tasks.sqlite", wanted, 5000, 5.0)
    return {(app, name): each for app, name, each in rows}


def rows(path):
    with closing(sqlite3.connect(path / "tasks.sqlite")) as db:
        (count,) = {
            db.execute(f"SELECT count(*) FROM {it}").fetchone() for it in ("totals", "details")
        }
    return count[0]


def test_steps_widen_with_their_age_and_keep_every_run_for_a_week(tmp_path, monkeypatch):
    monkeypatch.setattr(performance, "MOVED_MAX", 7)
    history, moments = writer(tmp_path), range(int(NOW), int(NOW) + 9 * DAY_S, 3000)
    for number, at in enumerate(moments):
        history.write([], at, runs=[run(at, run_s=100.0 if number == 150 else 1.0)] * 2)
        while history.is_behind:
            history.write([], at)
    for hours, step_s in spans.STEPS_S.items():
        span = Selection(since=spans.start_of(hours, moments[-1]))
        expected = 2 * sum(at >= span.since for at in moments)
        steps = performance.summaries(history.path, span, step_s, 5.0)
        assert totals(tmp_path, span)["shop", "export"].runs == expected
        assert sum(sum(each.histograms["run_s"].values()) for _, _, each in steps) == expected
    assert max(each.extremes["run_s"][0] for _, _, each in steps).uuid == f"u{moments[150]}"
    whole = totals(tmp_path)["shop", "export"]
    assert (whole.runs, whole.kept_bytes.largest, whole.cpu_s.mean) == (expected, -5, None)
    assert rows(tmp_path) < 80


def test_a_selection_takes_each_app_with_its_own_release(tmp_path):
    every = [run(NOW, app=app, release=n, run_s=n) for app in ("shop", "mail") for n in (1, 2)]
    writer(tmp_path).write([], NOW, runs=[*every, run(NOW, "other", release=1)])
    chosen = totals(
        tmp_path, Selection(since=0, name="export", releases=(("shop", 1), ("mail", 2)))
    )
    assert {app: each.run_s.total for (app, _), each in chosen.items()} == {"mail": 2, "shop": 1}
    assert not totals(tmp_path, Selection(since=0, until=int(NOW) - 120))


def test_each_name_that_has_run_is_known_once(tmp_path):
    history = writer(tmp_path)
    history.write([], NOW)
    assert performance.names(history.path, 5.0) == []
    history.write([], NOW, runs=[run(NOW), run(NOW, release=2), run(NOW, name="bill")])
    assert performance.names(history.path, 5.0) == ["bill", "export"]


def test_endless_new_names_push_the_oldest_out(tmp_path):
    history = writer(tmp_path, bytes_max=400_000)
    for step in range(100):
        at = NOW + 120 * step
        runs = [run(at, f"n{step}-{number}") for number in range(40)]
        history.write([task(step, at=at)], at, runs=runs)
    assert history.size() <= 400_000
    assert rows(tmp_path) > 200
    assert {"n0-0", "n99-0"} & {name for _, name in totals(tmp_path)} == {"n99-0"}
    assert search.find(history.path, [task(99).uuid], 5.0)


def test_the_tasks_of_an_earlier_history_count_once_with_unknown_usage(tmp_path):
    history = writer(tmp_path)
    earlier = [task(number) for number in range(performance.EARLIER_MAX + 5)]
    history.write([*earlier, task(9999, at=NOW, state="STARTED")], NOW)
    as_version_4(history)

    history, now = writer(tmp_path), NOW + 3000
    new = task(5000, at=now, cpu_s=0.25, peak_bytes=2048, kept_bytes=-1024)
    history.write([new], now)
    assert history.is_behind
    history.close()  # a restart continues where the count was
    for _ in range(3):
        history.write([], now)
    counted = totals(tmp_path)["shop", "shop.add"]
    assert (counted.runs, history.is_behind) == (len(earlier), False)
    assert (counted.run_s.mean, counted.cpu_s.mean) == (pytest.approx(0.5), None)
    assert search.find(history.path, [earlier[0].uuid, new.uuid], 5.0) == [earlier[0], new]
