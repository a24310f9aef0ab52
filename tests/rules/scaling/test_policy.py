"""The values of scaling: changes of a policy, marks, and the limit of a pool."""

import pytest

from cyme.errors import Conflict, InvalidRequest
from cyme.models.groups import sorted_queues
from cyme.models.records import Instance, WorkerSpec
from cyme.models.scaling import (
    Bounds,
    GroupBounds,
    GroupScaling,
    Mark,
    Pause,
    Scaling,
    concurrency_max,
)
from cyme.values import replace
from cyme.watching.scaling.rules.policies import (
    changed,
    changed_group,
    check_maximums,
    check_minimums,
)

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


def mails(**own):
    return GroupScaling(queues=("mails",), standing=GroupBounds(**own) if own else None)


@pytest.mark.parametrize(
    ("own", "app", "bounds"),
    [
        ({"max": 2}, STANDING.bounds, Bounds(wait_under_s=5, min=1, max=2)),
        ({"calm_s": 9}, Bounds(min=0, max=7), Bounds(min=0, max=7, calm_s=9)),
        ({"max": 2}, None, Bounds(min=1, max=2)),
        ({"min": 3}, None, Bounds(min=3, max=3)),
    ],
)
def test_a_group_takes_the_bounds_that_it_lacks_from_its_app(own, app, bounds):
    assert GroupBounds(**own).over(app) == bounds


def test_a_group_changes_like_an_app():
    assert changed_group(mails(min=2, max=3), {"max": None}, None, 0.0, STANDING) == mails(min=2)
    temporary = changed_group(mails(max=3), {"min": 3}, 100.0, 0.0, STANDING)
    assert (temporary.at(99.0).bounds, temporary.at(100.0)) == (
        GroupBounds(min=3, max=3),
        mails(max=3),
    )


FOR_A_TIME = Scaling(temporary=Bounds(max=4), until=100.0)


@pytest.mark.parametrize(
    ("given", "until", "app", "words"),
    [
        ({"min": 3, "max": 2}, None, STANDING, "must not be over max"),
        ({"min": 1}, 50.0, Scaling(), "the app has no policy"),
        ({"min": 1}, None, FOR_A_TIME, "ends earlier"),
        ({"min": 1}, 101.0, FOR_A_TIME, "ends earlier"),
    ],
)
def test_a_group_always_has_a_maximum(given, until, app, words):
    with pytest.raises(InvalidRequest, match=words):
        changed_group(mails(), given, until, 0.0, app)
    assert changed_group(mails(), {"min": 1}, 100.0, 0.0, FOR_A_TIME).bounds.min == 1


def test_the_minimums_of_groups_fit_into_the_maximum_of_the_app_at_any_time():
    groups = [
        mails(min=3),
        replace(mails(min=2), queues=("a", "b")),
        replace(mails(max=9), queues=("c",)),
    ]
    check_minimums(Scaling(), groups, 0.0, "min")
    check_minimums(Scaling(standing=Bounds(max=5)), groups, 0.0, "min")
    with pytest.raises(InvalidRequest, match=r"may have 4, .* 5 \(3 for mails and 2 for a,b\)"):
        check_minimums(STANDING, groups, 0.0, "min")
    with pytest.raises(InvalidRequest, match="after the temporary bounds"):
        check_minimums(changed(STANDING, {"max": 9}, 100.0, 0.0), groups, 0.0, "min")


def test_the_policy_of_an_app_stays_while_a_group_needs_its_maximum():
    check_maximums([mails(max=1)])
    with pytest.raises(Conflict, match="mails"):
        check_maximums([mails(min=1)])


def test_the_order_of_queues_does_not_matter_and_a_pause_may_end():
    assert sorted_queues(["b", "a", "b"]) == ("a", "b")
    assert [each.lasts_at(5.0) for each in (Pause(), Pause(until=6), Pause(until=5))] == [
        True,
        True,
        False,
    ]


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


def test_bounds_that_have_ended_need_not_fit():
    app = Scaling(standing=Bounds(max=9), temporary=Bounds(max=1), until=50.0)
    ended = GroupScaling(queues=("mails",), temporary=GroupBounds(min=3), until=10.0)
    groups = [ended, replace(mails(min=2), queues=("sms",))]
    check_minimums(app, groups, 100.0, "min")
    with pytest.raises(InvalidRequest, match=r"add up to 2 \(2 for sms\)"):
        check_minimums(app, groups, 20.0, "min")
