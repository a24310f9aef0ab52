"""The deletion of a queue or of a branch changes only what belongs to it."""

import pytest

from cyme.controller import queues
from cyme.errors import Conflict, PreconditionFailed, TooLarge, Unavailable
from cyme.models.application import Application, Declaration
from cyme.models.branches import BranchState
from tests.api.branch import made_branch  # noqa: F401 - the fixture "branch"
from tests.controller.house import OPERATOR
from tests.controller.town import create


@pytest.fixture
def house(town):
    """Each of two branches has a consumer of ``orders``. w3 consumes only from ``mail``."""
    town["b1"].declare("orders", "mail")
    town.gossip()
    create(town, "b1", "w1", queues=("orders", "mail"))
    create(town, "b2", "w2", queues=("orders", "mail"))
    create(town, "b1", "w3", queues=("mail",))
    town.gossip()
    return town["b1"]


def test_a_refused_deletion_cancels_no_consumer_on_another_branch(town, house):
    with pytest.raises(PreconditionFailed):
        house.operator.queues.delete("shop", "orders", force=True, if_match=9)
    assert "orders" in town["b2"].records.instance("w2").queues


def test_a_queue_that_changes_during_its_deletion_stays(town, house):
    def answer(*call):
        house.admin.queues.put("shop", "orders", exchange="new")
        return town.carry(*call)

    house.members.answer = answer
    with pytest.raises(PreconditionFailed):
        house.operator.queues.delete("shop", "orders", force=True, if_match=1)


def test_a_queue_stays_if_another_branch_adds_a_consumer_meanwhile(town, house):
    def answer(*call):
        create(town, "b2", "w4", queues=("orders",))
        town.gossip()
        return town.carry(*call)

    house.members.answer = answer
    with pytest.raises((Conflict, Unavailable)):
        house.operator.queues.delete("shop", "orders", force=True)
    assert house.service.queues.names("shop") == ["mail", "orders"]


def test_a_consumer_that_its_branch_has_just_deleted_is_no_obstacle(town, house):
    town["b2"].admin.instances.delete("w2", "shop")
    house.operator.queues.delete("shop", "orders", force=True)
    assert house.service.queues.names("shop") == ["mail"]


def test_an_instance_of_another_queue_is_not_changed(house):
    changed = house.operator.queues.cancel_consumers_here("shop", "orders", ("w1", "w3"))
    assert [each.name for each in changed] == ["w1"]


def test_a_queue_that_is_declared_again_keeps_its_consumers(house):
    house.operator.queues.cancel_left("shop", "orders", by=OPERATOR)
    assert "orders" in house.records.instance("w1").queues


def test_a_repeated_pause_changes_nothing(house):
    for _ in range(2):
        house.operator.queues.pause("shop", "orders")
    assert house.kinds().count("queue.paused") == 1


def test_the_number_of_paused_queues_has_a_limit(house, monkeypatch):
    monkeypatch.setattr(queues, "QUEUES_PAUSED_MAX", 1)
    house.operator.queues.pause("shop", "orders")
    with pytest.raises(TooLarge):
        house.operator.queues.pause("shop", "mail")


def test_a_purge_removes_only_the_messages_that_its_caller_has_seen(town, house):
    depths = {"orders": 10_000, "mail": 3}
    for each in town:
        each.queue_monitor.depths = depths
    with pytest.raises(Conflict):
        house.operator.vitals.purge_queue("shop", "orders", expect=3)
    assert house.operator.vitals.purge_queue("shop", "mail", expect=3) == 3
    assert depths == {"orders": 10_000}


def test_a_branch_that_is_out_of_date_forgets_no_other(house):
    house.members.of_last_life.add("b9")
    house.members.fenced = True
    with pytest.raises(Unavailable):
        house.operator.hosting.draining.delete_branch("b9")
    assert house.members.remembered() == ["b9"]


def test_an_instance_that_is_deleted_before_its_move_has_not_moved(house):
    instances = house.records.instances_owned()
    house.admin.instances.delete("w1", "shop")
    assert [each.name for each in house.operator.hosting.draining.move_to(["b2"], instances)] == [
        "w3"
    ]


def test_only_the_policy_of_a_queue_needs_force_and_goes_with_it(branch):
    branch.declare("orders", "mail")
    for queue in ("orders", "mail"):
        branch.client.put(f"/shop/scaling/queues/{queue}/?max=4")
    with pytest.raises(Conflict, match="by the policy of orders"):
        branch.operator.queues.delete("shop", "orders")
    assert branch.operator.queues.delete("shop", "orders", force=True).groups == ("orders",)


def test_a_policy_stays_while_the_application_declares_its_queue(branch):
    branch.declare("orders")
    branch.client.put("/shop/scaling/queues/orders/?max=4")
    own = Declaration(name="orders", exchange="e", exchange_type="direct", routing_key="k")
    branch.find_application.answer_with(lambda *_: Application(queues=(own,)))
    assert branch.operator.queues.delete("shop", "orders").groups == ()


def test_a_pinned_instance_of_a_deleted_branch_stays_and_is_not_tried_again(
    town, house, monkeypatch
):
    create(town, "b2", "w4", pinned=True)
    town.gossip()
    town.change("b2", state=BranchState.FAILED)
    draining = house.service.hosting.draining
    pauses = []
    monkeypatch.setattr(draining, "_wait_for_change", pauses.append)
    monkeypatch.setattr(draining._background, "run", lambda work: work())
    house.operator.hosting.draining.delete_branch("b2")
    assert (house.members.taken, pauses) == (["w2"], [])
