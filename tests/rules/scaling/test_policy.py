"""The values of scaling: changes of a policy, marks, and the limit of a pool."""

from dataclasses import replace

import pytest

from cyme.errors import InvalidRequest
from cyme.models.records import Instance, WorkerSpec
from cyme.models.scaling import Bounds, Mark, Scaling, changed, concurrency_max

STANDING = Scaling(standing=Bounds(wait_under_s=5, min=2, max=4))


def test_a_change_keeps_what_it_does_not_name_and_none_resets():
    after = changed(STANDING, {"max": 9, "min": None}, None, 0.0)
    assert after.bounds == Bounds(wait_under_s=5, max=9)


def test_temporary_bounds_end_with_their_time_or_with_a_standing_change():
    temporary = changed(STANDING, {"min": 4}, 100.0, 0.0)
    assert (temporary.at(99.0).bounds.min, temporary.at(100.0)) == (4, STANDING)
    assert changed(temporary, {"max": 4}, None, 50.0) == STANDING


@pytest.mark.parametrize(("given", "parameter"), [({}, "max"), ({"min": 3, "max": 2}, "min")])
def test_bounds_need_a_maximum_that_is_not_under_the_minimum(given, parameter):
    with pytest.raises(InvalidRequest) as refused:
        changed(Scaling(), given, None, 0.0)
    assert refused.value.faults[0].parameter == parameter


def test_only_added_and_temporary_instances_are_transient():
    blank = Mark.blank(Instance(name="w1", app="shop", home="b", owner="b", spec=WorkerSpec()))
    marks = [
        replace(blank, **each) for each in ({"concurrency": 4}, {"is_added": True}, {"until": 1.0})
    ]
    assert [(each.is_blank, each.is_transient) for each in (blank, *marks)] == [
        (True, False), (False, False), (False, True), (False, True),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("pool", "own", "is_set", "policy", "most"),
    [
        ("prefork", 1, False, None, 4),
        ("prefork", 1, True, None, 1),
        ("prefork", 2, True, 8, 8),
        ("prefork", 16, True, 8, 16),
        ("prefork", 1, True, 5000, 1000),
        ("threads", 2, True, 8, 2),
    ],
)
def test_a_pool_is_raised_only_as_far_as_somebody_allows(pool, own, is_set, policy, most):
    spec = WorkerSpec(pool=pool, max_concurrency=own)
    assert concurrency_max(Bounds(max=1, max_concurrency=policy), spec, is_set=is_set) == most
