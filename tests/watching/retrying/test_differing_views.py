"""The branch that is asked does the work, also if it does not see itself as the event leader."""

import pytest

from cyme.errors import OwnerUnreachable
from cyme.models.branches import BranchState
from tests.controller.house import BROKER
from tests.controller.town import create
from tests.support.tasks import FakeFailedTasks


@pytest.fixture
def views(town):
    """Return a caller, and its event leader, which sees the caller as the leader."""
    for branch in ("b1", "b2"):
        create(town, branch, f"on-{branch}")
        town.gossip()
    [leader] = town["b1"].service.context.leaders.of([BROKER])
    [caller] = town.houses.keys() - {leader}
    town[leader].members.change(leader, state=BranchState.LEAVING)
    assert not town[leader].service.context.leaders.is_here(BROKER)
    kept = FakeFailedTasks("failed")
    for house in town:
        house.tasks.failed[BROKER.url] = kept
    return town[caller], town[leader]


def test_a_kept_message_is_retried(views):
    caller, leader = views
    [retry] = caller.operator.retries_by_id.retry("failed")
    assert (retry.sent, retry.branch) == (1, leader.records.branch_id)


def test_the_caller_retries_if_the_leader_is_silent(views, town):
    caller, leader = views
    town.cut.add(leader.records.branch_id)
    [retry] = caller.operator.retries_by_id.retry("failed")
    assert (retry.sent, retry.branch) == (1, caller.records.branch_id)


def test_a_retry_whose_answer_is_lost_is_not_reported_as_not_kept(views, town):
    def without_answer(branch, call, arguments):
        result = town.carry(branch, call, arguments)
        if call == "retry_on_broker_here":
            raise OwnerUnreachable("It may or may not have been carried out.")
        return result

    caller, _ = views
    caller.members.answer = without_answer
    with pytest.raises(OwnerUnreachable):
        caller.operator.retries_by_id.retry("failed")
