from cyme.watching.history.chart_figures import ChartPoint, NameFigures, added_up, by_name


def test_what_several_branches_know_is_added_up_by_step():
    here = ChartPoint(at=60, ended=2, failed=1, runs=1, run_s=3.0, run_s_max=3.0, depth=5)
    there = ChartPoint(at=60, ended=1, runs=1, run_s=1.0, run_s_max=1.0, depth=2, oldest_s=9.0)
    assert added_up([ChartPoint(at=120), here, there]) == (
        ChartPoint(at=60, ended=3, failed=1, runs=2, run_s=4.0, run_s_max=3.0, depth=7, oldest_s=9),
        ChartPoint(at=120),
    )


def test_a_queue_that_nobody_looked_at_has_no_depth():
    (point,) = added_up([ChartPoint(at=60, ended=1), ChartPoint(at=60, ended=1)])
    assert (point.ended, point.depth, point.oldest_s) == (2, None, None)


def test_the_names_that_failed_most_come_first():
    add = NameFigures(app="shop", name="add", ended=5, run_s_max=2.0)
    pay = NameFigures(app="shop", name="pay", ended=2, failed=1)
    rows = by_name([add, pay, NameFigures(app="shop", name="add", ended=1, run_s_max=3.0)])
    assert rows == (pay, NameFigures(app="shop", name="add", ended=6, run_s_max=3.0))
