"""A declaration shares the policy of its limit."""

from cyme.models.fleet_entries import Declaration
from cyme.models.limits import TaskLimit
from cyme.models.policies import content_of, value_of
from cyme.models.records import EPOCH_STAMP, Policy


def policy(content):
    return Policy(app="shop", name="limit", content=content, app_created_at=0.0, stamp=EPOCH_STAMP)


def test_a_change_of_a_limit_keeps_its_declaration():
    by_hand = policy(content_of(TaskLimit(task="pay", at_once=2)))
    assert value_of(by_hand, Declaration) == Declaration()
    declaration = Declaration(declared="digest", declared_by="watch shop")
    declared = policy(content_of(declaration, by_hand))
    changed = policy(content_of(TaskLimit(task="pay", at_once=1), declared))
    assert value_of(changed, Declaration) == declaration
    assert value_of(changed, TaskLimit).at_once == 1
