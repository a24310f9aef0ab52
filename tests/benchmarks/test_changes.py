import ast
from collections import Counter

import pytest

from benchmarks.deploys.changes.command import totals
from benchmarks.deploys.changes.ledger import NEW, OLD, Row, affected_runs
from benchmarks.deploys.changes.plans import new_code, old_code, plans_of
from benchmarks.verdicts.edits import Edit, Harm


def test_good_and_bad_releases_are_spread_evenly_over_ways_and_brokers():
    plans = plans_of(7, good=20, bad=20)
    counts = Counter((type(each.kind), each.is_attached, each.is_amqp) for each in plans)
    assert list(counts.values()) == [5] * 8
    assert len({(each.kind, each.is_attached) for each in plans}) == 2 * (len(Edit) + len(Harm))


def test_each_kind_makes_other_code():
    codes = [old_code(), *map(new_code, plans_of(7, good=len(Edit), bad=len(Harm)))]
    assert len({ast.dump(ast.parse(each)) for each in codes}) == len(codes)


@pytest.mark.parametrize(
    ("harm", "rows"),
    [
        (Harm.NO_FOLLOW_UP, [Row(5, NEW, "order", 2)]),
        (Harm.REROUTE, [Row(5, NEW, "order", 2)]),
        (Harm.DOUBLE_FOLLOW_UP, [Row(5, NEW, "order", 2), *[Row(6, OLD, "receipt", 2)] * 2]),
        (Harm.SLOW, [Row(5, NEW, "order", 2, slowdown=5)]),
        (Harm.LEAK, [Row(5, NEW, "order", 2, kept_bytes=100)]),
        (Harm.SIGNATURE, [Row(5, NEW, "TypeError", 2)]),
    ],
)
def test_only_the_harm_of_the_new_code_before_the_verdict_counts(harm, rows):
    others = [Row(1, OLD, "order", 0), Row(1, NEW, "order", 1), Row(9, OLD, "receipt", 1)]
    assert affected_runs(harm, others + rows, until=4) == 0
    assert affected_runs(harm, others + rows, until=5) == 1


def test_a_release_that_was_not_played_is_not_right():
    [plan] = plans_of(7, good=1, bad=0)
    assert next(totals({plan: None})) == "good: 0 of 1 right; 0 failed, 0 kept with a doubt"
