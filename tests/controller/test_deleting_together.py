"""An app or a queue is deleted on all branches, or on none."""

import gevent
import pytest
from gevent.event import Event

from cyme.errors import Conflict, OwnerUnreachable
from cyme.models.branches import BranchState
from tests.controller.town import create, put
from tests.waiting import eventually


@pytest.fixture
def three(three):
    """Three branches with an instance each, which consume from a queue."""
    three["b1"].declare("tasks", "mail")
    for number, branch in enumerate(["b1", "b2", "b3"], start=1):
        put(three, f"w{number}", branch=branch, queues=["mail", "tasks"])
    three.gossip()
    three.asked.clear()
    return three


def check_gone(town):
    town.gossip()
    for house in town:
        assert house.service.apps.names() == house.service.instances.names() == []


def test_an_app_is_deleted_with_its_instances_on_all_branches(three):
    three["b1"].operator.apps.delete("shop", force=True)
    calls = [call for _, call in three.asked]
    assert calls == ["vitals_here"] * 2 + ["delete_instances_here"] * 2
    check_gone(three)
    assert three["b3"].last_event().kind == "instance.deleted"


def test_nothing_is_half_deleted_when_one_of_the_branches_is_away(three):
    before = [house.records.records() for house in three]
    operator = three["b1"].operator
    for away in (three.slow, three.cut):
        away.add("b3")
        with pytest.raises(OwnerUnreachable):
            operator.apps.delete("shop", force=True)
        with pytest.raises(OwnerUnreachable):
            operator.queues.delete("shop", "tasks", force=True)
    three.change("b3", state=BranchState.FAILED)
    with pytest.raises(OwnerUnreachable):
        operator.queues.delete("shop", "tasks", force=True)
    assert [house.records.records() for house in three] == before
    operator.apps.delete("shop", force=True)
    check_gone(three)  # what a failed branch ran is deleted, and it learns so when it is back


def test_a_queue_is_deleted_and_no_instance_of_any_branch_consumes_from_it(three):
    delete = three["b1"].operator.queues.delete
    with pytest.raises(Conflict, match="w1, w2 and w3"):
        delete("shop", "tasks")
    delete("shop", "tasks", force=True)
    three.gossip()
    for house in three:
        assert house.service.queues.names("shop") == ["mail"]
        assert {each.queues for each in house.service.instances.all()} == {("mail",)}


def test_two_branches_that_delete_one_app_do_not_wait_for_each_other(three):
    for house in three:
        house.store.before_write = lambda _records: gevent.idle()
    deletions = [gevent.spawn(house.operator.apps.delete, "shop", force=True) for house in three]
    gevent.joinall(deletions, timeout=10.0)
    assert all(deletion.ready() for deletion in deletions)
    assert any(deletion.successful() for deletion in deletions)
    check_gone(three)


def test_what_comes_to_another_branch_while_an_app_is_deleted_keeps_it(three):
    apps = three["b2"].service.apps
    delete_instances_here = apps.delete_instances_here

    def create_meanwhile(*arguments, **keywords):
        gone = delete_instances_here(*arguments, **keywords)
        put(three, "w4", branch="b2")
        three.gossip()
        return gone

    apps.delete_instances_here = create_meanwhile
    with pytest.raises(Conflict, match="has just changed these instances: w4\\. Try again"):
        three["b1"].operator.apps.delete("shop", force=True)
    assert three["b1"].service.apps.names() == ["shop"]


@pytest.mark.parametrize("is_under_way", [False, True])
def test_what_another_branch_created_in_an_app_while_it_was_deleted_goes_with_it(
    town, is_under_way
):
    town["b1"].declare()
    town.gossip()
    written, there = Event(), town["b2"]
    if is_under_way:
        there.store.before_write = lambda _records: written.wait(30.0)
    creating = gevent.spawn(create, town, "b2", "w1")
    declaring = gevent.spawn(there.operator.queues.put, "shop", "mails")
    gevent.idle()
    town["b1"].operator.apps.delete("shop")
    there.records.learn([town["b1"].records.app_or_tombstone("shop")])
    written.set()
    gevent.joinall([creating, declaring], timeout=30.0, raise_error=True)
    eventually(lambda: not there.records.queues_of("shop") and not there.service.instances.all())
    assert there.last_event().reason == "deleted with its app by branch b1"
    check_gone(town)


def test_what_another_branch_has_consume_from_a_queue_while_it_is_deleted_does_not(town):
    here, there = town["b1"], town["b2"]
    here.declare("tasks")
    put(town)
    town.gossip()
    there.operator.consumers.add("shop", "w1", "tasks")
    here.operator.queues.delete("shop", "tasks")
    town.gossip()
    eventually(lambda: there.service.consumers.of("shop", "w1") == [])
    assert there.last_event().reason == "consumer of 'tasks' cancelled with its queue by branch b1"
    put(town, branch=None, pool="solo")  # which would be refused with a queue that is not there


def test_after_the_deletion_of_an_app_each_branch_removes_only_its_own_leftovers(three):
    for branch, house in three.houses.items():
        house.declare(branch)
        house.admin.schedules.put("shop", branch, {"task": "t", "queue": "mail", "every_s": 5.0})
    three.gossip()
    records = three["b2"].records
    records.merge([three["b1"].service.context.writes.tombstone(records.app("shop"))], 5.0)
    eventually(lambda: records.instance("w2") is None)
    assert [each.name for each in records.instances_of("shop")] == ["w1", "w3"]
    assert [each.name for each in records.queues_of("shop")] == ["b1", "b3", "mail", "tasks"]
    assert [each.name for each in records.schedules_of("shop")] == ["b1", "b3"]


def test_after_the_deletion_of_a_queue_each_branch_cancels_only_its_own_consumers(three):
    records = three["b2"].records
    records.merge(
        [three["b1"].service.context.writes.tombstone(records.queue("shop", "mail"))], 5.0
    )
    eventually(lambda: records.instance("w2").queues == ("tasks",))
    assert [each.name for each in records.instances() if "mail" in each.queues] == ["w1", "w3"]
