"""What a change of a scaling policy writes, answers and records."""

from functools import partial

import pytest

from cyme.errors import Forbidden, NotFound, PreconditionFailed, TooLarge
from cyme.models.scaling import Pause
from cyme.watching.scaling import use_cases

ORDERS, MAIL = ("orders",), ("mail",)
LATER, LATER_TEXT = 4_102_444_800.0, "2100-01-01 00:00:00 UTC"


@pytest.fixture
def scaling(shop):
    return shop.operator.scaling


@pytest.fixture(params=["app", "group"])
def put(request, scaling):
    """Sets a policy that applies to w1."""
    if request.param == "app":
        return partial(scaling.put, "shop")
    return partial(scaling.put_group, "shop", ORDERS)


def mark(shop, name="w1"):
    return shop.service.scaling.mark(shop.records.instance(name))


def test_a_policy_is_created_once_and_written_only_if_it_differs(put):
    written = [put({"max": most}) for most in (3, 3, 4)]
    assert [(it.created, it.changed, it.record.version) for it in written] == [
        (True, True, 1),
        (False, False, 1),
        (False, True, 2),
    ]
    with pytest.raises(PreconditionFailed):
        put({"max": 5}, if_match=1)


def test_the_event_of_a_policy_names_its_bounds_and_its_end(shop, put):
    put({"max": 3})
    assert "1 to 3 workers for a wait under 30 s, set" in shop.last_event().reason
    put({"max": 4}, until=LATER)
    assert f"4 workers for a wait under 30 s until {LATER_TEXT}, set" in shop.last_event().reason


@pytest.mark.parametrize(("limit", "raised"), [(8, 8), (4, None), (9, None)])
def test_a_new_limit_for_pools_lowers_the_raised_ones(shop, put, limit, raised):
    put({"max": 3, "max_concurrency": 8})
    shop.mark("w1", concurrency=8)
    put({"max": 4, "max_concurrency": limit})
    assert mark(shop).concurrency == raised


def test_the_policies_of_groups_are_limited_in_number(scaling, monkeypatch):
    monkeypatch.setattr(use_cases, "GROUP_POLICIES_PER_APP_MAX", 1)
    for most in (2, 3):
        scaling.put_group("shop", ORDERS, {"max": most})
    with pytest.raises(TooLarge):
        scaling.put_group("shop", MAIL, {"max": 2})


def test_a_missing_policy_of_a_group_names_the_others(scaling):
    with pytest.raises(NotFound, match=r"'mail'\.$"):
        scaling.get_group("shop", MAIL)
    scaling.put_group("shop", ORDERS, {"max": 2})
    for queues in (MAIL, ("spare",)):
        with pytest.raises(NotFound, match="It has one for orders"):
            scaling.get_group("shop", queues)


def test_an_expired_policy_is_gone_before_its_record_is(shop, scaling, put):
    put({"max": 3}, until=shop.clock.wall() + 5)
    shop.clock.advance(5)
    assert (scaling.find("shop"), scaling.groups("shop")) == (None, [])
    assert put({"max": 3}).created


@pytest.mark.parametrize(
    ("has_group", "keeps_groups", "words"),
    [
        (True, True, "the app's policy deleted"),
        (True, False, "turned off"),
        (False, True, "turned off"),
    ],
)
def test_a_deletion_says_whether_scaling_goes_on(shop, scaling, has_group, keeps_groups, words):
    scaling.put("shop", {"max": 3})
    if has_group:
        scaling.put_group("shop", ORDERS, {"max": 2})
    scaling.delete("shop", keeps_groups=keeps_groups, if_match=1)
    assert words in shop.last_event().reason


@pytest.mark.parametrize(
    ("deleted", "expected"),
    [
        (MAIL, [(True, 4), (True, 4), (True, None)]),
        (None, [(True, 4), (False, None), (True, 4)]),
    ],
)
def test_a_deleted_policy_changes_only_the_marks_of_its_own_workers(
    shop, scaling, deleted, expected
):
    shop.put("w2", queues=MAIL + ORDERS)
    shop.put("w3", queues=MAIL)
    scaling.put("shop", {"max": 9})
    for queues in (ORDERS, MAIL):
        scaling.put_group("shop", queues, {"max": 2})
    for name in ("w1", "w2", "w3"):
        shop.mark(name, is_added=True, concurrency=4)
    if deleted:
        scaling.delete_group("shop", deleted)
    else:
        scaling.delete("shop", keeps_groups=True)
    marks = [mark(shop, name) for name in ("w1", "w2", "w3")]
    assert [(each.is_added, each.concurrency) for each in marks] == expected


def test_a_pause_retires_added_workers_at_once_and_is_written_once(shop, scaling, put):
    with pytest.raises(NotFound):
        scaling.pause("shop")
    put({"max": 3})
    shop.put("w2")
    shop.mark("w1", is_added=True, concurrency=4)
    before = shop.writes
    for _ in range(2):
        scaling.pause("shop", until=LATER)
    assert (shop.writes - before, scaling.pause_of("shop")) == (1, Pause(until=LATER))
    assert (mark(shop).is_retiring, mark(shop).concurrency) == (True, None)
    assert len(shop.records.policies_of("shop")) == 3  # w2 has got no mark
    assert f"paused until {LATER_TEXT}" in shop.last_event().reason


@pytest.mark.parametrize(
    ("until", "words"), [(None, "made permanent"), (LATER, f"kept until {LATER_TEXT}")]
)
def test_a_caller_takes_an_added_worker_from_the_scaler(shop, scaling, until, words):
    shop.mark("w1", is_added=True, is_retiring=True)
    scaling.put_until(until, shop.service.instances.put, "shop", "w1", {})
    assert (mark(shop).until, mark(shop).is_added, mark(shop).is_retiring) == (until, False, False)
    assert words in shop.last_event().reason


def test_a_temporary_stop_is_recorded_once_and_leaves_no_mark_when_it_becomes_lasting(
    shop, scaling
):
    stopped, before = shop.put(is_enabled=False), len(shop.kinds())
    for until in (LATER, LATER, None):
        scaling.stop_until(stopped, until)
    assert len(shop.kinds()) == before + 1
    assert f"stopped until {LATER_TEXT}" in shop.last_event().reason
    assert mark(shop).is_blank


@pytest.mark.parametrize(
    ("action", "arguments"),
    [("put", [{"max": 9}]), ("put_group", [MAIL, {"max": 2}]), ("pause", [])],
)
def test_a_viewer_may_not_scale(shop, scaling, action, arguments):
    policy = scaling.put("shop", {"max": 3}).record
    with pytest.raises(Forbidden, match="scale apps"):
        getattr(shop.viewer.scaling, action)("shop", *arguments)
    assert shop.records.policies_of("shop") == [policy]


def test_a_policy_that_has_changed_meanwhile_is_not_deleted(shop, scaling):
    scaling.put("shop", {"max": 3})
    scaling.put_group("shop", ORDERS, {"max": 2})
    with pytest.raises(PreconditionFailed):
        scaling.delete("shop", if_match=7)
    with pytest.raises(PreconditionFailed):
        scaling.delete_group("shop", ORDERS, if_match=7)
    assert len(shop.records.policies_of("shop")) == 2


def test_a_new_limit_for_pools_gives_no_mark_to_a_pool_that_is_not_raised(shop, put):
    policy = put({"max": 3, "max_concurrency": 8}).record
    assert shop.records.policies_of("shop") == [policy]
