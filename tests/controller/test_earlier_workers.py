"""Earlier workers on other branches."""

import pytest

from cyme.controller import earlier_workers
from cyme.errors import NotFound, OwnerUnreachable
from cyme.models.access import Caller, Role
from cyme.models.workers import EarlierWorker, FinishingTask
from tests.controller.town import Town, put


@pytest.fixture
def town():
    town = Town()
    town["b1"].declare("q")
    town.gossip()
    put(town, "w1", branch="b2")
    return town


def end(town):
    caller = Caller(Role.OPERATOR, "tests")
    return town["b1"].service.earlier_workers.end("w1", pid=None, caller=caller, timeout_s=5)


def test_those_of_all_branches_are_listed_and_ended(town):
    for pid, branch in ((8, "b1"), (7, "b2")):
        tasks = (FinishingTask(f"u{pid}", "hang", 1.0),)
        town[branch].supervisor.earlier = [
            EarlierWorker(instance="w1", app="shop", branch=branch, pid=pid, since=pid, tasks=tasks)
        ]
    assert [(each.branch, each.tasks[0].uuid) for each in end(town)] == [("b2", "u7"), ("b1", "u8")]
    assert [town[each].supervisor.ended for each in ("b1", "b2")] == [[("w1", 8)], [("w1", 7)]]


def test_a_silent_owner_is_not_taken_to_have_none(town):
    assert end(town) == ()
    town.cut.add("b2")
    with pytest.raises(OwnerUnreachable):
        end(town)


def earlier(pid, instance="w1", app="shop", tasks=()):
    return EarlierWorker(instance=instance, app=app, branch="b2", pid=pid, since=pid, tasks=tasks)


def test_only_the_named_process_of_the_named_instance_is_ended(town):
    owner, workers = town["b2"], town["b1"].operator.earlier_workers
    other = earlier(704, "w2", "blog")
    owner.supervisor.earlier = [earlier(701), earlier(702), earlier(703), other]
    assert workers.list(app="blog") == [other]
    for instance in ("w1", "w9"):
        with pytest.raises(NotFound):
            workers.end(instance, pid=704)
    assert workers.end("w1", pid=702) == (earlier(702),)
    assert owner.supervisor.ended == [("w1", 702)]


@pytest.mark.parametrize(("workers", "tasks_listed"), [(0, []), (1, [7]), (3, [2, 2, 2])])
def test_the_workers_share_the_room_for_tasks_in_an_answer(
    town, monkeypatch, workers, tasks_listed
):
    monkeypatch.setattr(earlier_workers, "TASKS_MAX", 7)
    tasks = (FinishingTask("u1", "hang", 1.0),) * 9
    town["b2"].supervisor.earlier = [earlier(pid, tasks=tasks) for pid in range(workers)]
    assert [len(each.tasks) for each in town["b1"].service.earlier_workers.list()] == tasks_listed
