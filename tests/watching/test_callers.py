"""A use case checks its caller first, also if another branch has sent the call."""

import pytest

from cyme.errors import Forbidden
from cyme.models.access import Caller, Role
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER, Acting

#: Nothing that these name exists, so no later check can make up for the first.
OF_OPERATORS = {
    "cancel": lambda it: it.task_cancelling.cancel(""),
    "cancel all": lambda it: it.task_cancelling.cancel_all(TaskFilter()),
    "cancel here": lambda it: it.task_cancelling.cancel_on_broker_here(BROKER, None),
    "keep tombstones": lambda it: it.id_freeing.keep_tombstones_here(()),
    "keep cancels": lambda it: it.task_cancelling.keep_cancelled_here(("a",), 0.0),
    "retry": lambda it: it.retries_by_id.retry("cancelled"),
    "retry all": lambda it: it.task_retries.retry_all(TaskFilter(), rate=1.0, dry_run=False),
    "retry at leaders": lambda it: it.task_retries.ask_leaders(TaskFilter(), rate=1.0),
    "retry here": lambda it: it.task_retries.retry_on_broker_here(BROKER, TaskFilter(), None, 1.0),
    "stop retries": lambda it: it.task_retries.stop_all(),
    "stop retries here": lambda it: it.task_retries.stop_retries_here(),
    "arguments": lambda it: it.kept_arguments.read("a"),
    "declare": lambda it: it.queues.put("shop", "orders"),
    "pause": lambda it: it.queues.pause("shop", "orders"),
    "delete": lambda it: it.queues.delete("shop", "orders"),
    "purge": lambda it: it.vitals.purge_queue("shop", "orders", expect=0),
    "purge with lines": lambda it: it.purges.purge("shop", "orders", expect=0),
    "purge lines here": lambda it: it.purges.purge_lines_here("shop", "orders"),
    "purge here": lambda it: it.vitals.purge_queue_here(BROKER, "shop", "orders", 0),
    "drain": lambda it: it.hosting.draining.drain("b9"),
    "undrain": lambda it: it.hosting.draining.undrain("b9"),
    "move": lambda it: it.hosting.draining.move_to((), ()),
    "rebalance": lambda it: it.hosting.draining.rebalance(dry_run=False),
    "delete branch": lambda it: it.hosting.draining.delete_branch("b9"),
}


@pytest.mark.parametrize("action", OF_OPERATORS)
def test_a_viewer_is_refused_before_anything_happens(house, action):
    house.cancelled.add({"cancelled": house.clock.wall()})
    with pytest.raises(Forbidden):
        OF_OPERATORS[action](house.viewer)
    assert (house.kinds(), house.members.forwarded) == ([], [])


OF_TOKENS = {
    "list": lambda it: it.cluster_tokens.listed(),
    "list of all branches": lambda it: it.cluster_tokens.of_branches(),
    "list of a branch": lambda it: it.tokens.of("b9"),
    "list here": lambda it: it.tokens.tokens_here(),
    "revoke": lambda it: it.cluster_tokens.revoke("ann"),
    "revoke at a branch": lambda it: it.tokens.revoke("b9", "ann"),
    "revoke here": lambda it: it.tokens.revoke_token_here("ann"),
}


@pytest.mark.parametrize("action", OF_TOKENS)
def test_only_an_admin_of_all_apps_manages_tokens(house, action):
    of_app = Acting(house.service, caller=Caller(Role.ADMIN, "ci", app="shop"), timeout_s=5.0)
    for person in (house.operator, of_app):
        with pytest.raises(Forbidden):
            OF_TOKENS[action](person)
