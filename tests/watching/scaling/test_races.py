"""The scaler meets records that are late, unreadable or just changed."""

import pytest

from cyme.errors import Conflict, Unavailable
from cyme.models.branches import BranchState
from cyme.models.records import WorkerSpec
from cyme.models.scaling import MARK
from cyme.values import replace
from tests.doubles import stub
from tests.watching.shop import NOW


def mark(shop):
    return shop.service.scaling.mark(shop.records.instance("w1"))


def add(shop, name):
    steps = shop.service.areas.fleet.scaling_steps
    return steps.add_scaled_instance_here("shop", name, WorkerSpec(), (), None, (), timeout_s=5.0)


def test_a_stop_is_kept_if_its_mark_arrives_before_its_record(shop):
    shop.mark("w1", stopped_until=NOW + 60, stopped_version=99)
    shop.service.scaler.scale("shop")
    assert mark(shop).stopped_until == NOW + 60


def test_an_expired_stop_lasts_while_the_branch_of_its_instance_is_away(shop):
    shop.operator.scaling.stop_until(shop.put(is_enabled=False), NOW + 60)
    shop.members.change("b2", state=BranchState.FAILED)
    shop.give_away("w1")
    shop.clock.advance(60)
    shop.service.scaler.scale("shop")
    assert shop.records.instance("w1").spec.is_enabled is False
    assert mark(shop).stopped_until == NOW + 60


@pytest.mark.parametrize("kind", ["unreadable", "early"])
def test_a_mark_stays_unless_its_instance_is_known_to_be_deleted(shop, kind):
    early = replace(mark(shop), instance="w9", is_added=True)
    record = shop.service.scaling_marks.record_of(replace(shop.put(), name="w9"), early)
    if kind == "unreadable":
        record = replace(record, content='{"instance": 7}')
    shop.records.commit([record], 5.0)
    shop.service.scaler.scale("shop")
    assert shop.records.policies_of("shop", MARK) == [record]


def test_a_question_that_races_with_the_deletion_of_the_policy_is_to_be_repeated(shop):
    shop.operator.scaling.put("shop", {"max": 3})
    scaler = shop.service.scaler
    stub(scaler.loop, "watch", side_effect=lambda _app: shop.operator.scaling.delete("shop"))
    with pytest.raises(Unavailable, match="just changed by another request"):
        scaler.status("shop", timeout_s=5.0)


def test_an_added_worker_does_not_replace_an_instance_of_its_name(shop):
    before = shop.records.instance("w1")
    with pytest.raises(Conflict, match="'w1' was just created"):
        add(shop, "w1")
    assert shop.records.instance("w1") == before


def test_no_worker_is_added_to_a_branch_without_room_for_its_broker(shop):
    stub(shop.service.branches, "check_room_for_broker", side_effect=Conflict("No room."))
    with pytest.raises(Conflict, match="No room"):
        add(shop, "w2")
    assert shop.records.instance("w2") is None
