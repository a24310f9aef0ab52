"""What workers run now, and where a task is in its code, asked at any branch."""

import pytest

from cyme.errors import Conflict, NotFound
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.monitoring.vitals import TaskSighting
from cyme.reports import running_tasks
from cyme.reports.tasks import TaskReports
from tests.controller.town import put

PIDS = (70, 71, 72)
LOOP = Thread(name="MainThread", frames=(StackFrame(function="poll", file="hub.py"),))
TRACER = StackFrame(function="trace_task", file="/lib/celery/app/trace.py")
TASK = Thread(frames=(StackFrame(function="mail", file="shop.py"), TRACER))


@pytest.fixture
def town(three):
    """Three branches; the worker w1 of the second runs a task in its second process."""
    three["b1"].declare("orders")
    three.gossip()
    put(three, "w1", queues=("orders",))
    three.gossip()
    for house in three:
        house.supervisor.runs("w1", *PIDS)
        house.members.statuses["w1"] = (house.supervisor.status("w1"), 0.0)
        house.stacks.threads = (LOOP, TASK)
    runs(three, HeldTask(uuid="a", name="mail", pid=71))
    return three


def runs(town, *tasks):
    for house in town:
        house.inspections.answers = {"w1@b2": WorkerAnswer(tasks=tasks, slots=1)}


def stack(town, branch="b1", uuid="a"):
    return town[branch].operator.running_tasks.stack(uuid)


def test_each_branch_reports_what_all_workers_run_however_many_there_are(town, monkeypatch):
    monkeypatch.setattr(running_tasks, "WORKERS_MAX", 1)
    put(town, "w2")
    town.gossip()
    for house in town:
        house.supervisor.runs("w2", 80)
        house.members.statuses["w2"] = (house.supervisor.status("w2"), 0.0)
        house.inspections.answers["w2@b2"] = WorkerAnswer()
    for house in town:
        reported = house.service.running_tasks.running()
        assert [(each.instance, each.answers) for each in reported] == [("w1", True), ("w2", True)]
        assert [each.uuid for each in reported[0].tasks] == ["a"]


def test_the_branch_of_the_worker_reads_the_process_that_runs_the_task(town):
    found = stack(town, "b3")
    assert [house.stacks.read_pids for house in town] == [[], [71], []]
    assert (found.instance, found.pid, found.name) == ("w1", 71, "mail")
    assert found.threads == (TASK, LOOP)


def test_only_processes_of_the_worker_are_read_whatever_it_claims(town, monkeypatch):
    runs(town, HeldTask(uuid="a", name="mail", pid=1))
    assert stack(town).pid == 70
    with pytest.raises(NotFound):
        stack(town, uuid="b")
    monkeypatch.setattr(town["b1"].service.running_tasks, "_runner_of", lambda uuid: "w1")
    with pytest.raises(Conflict, match="any more"):
        stack(town, uuid="b")
    for house in town:
        house.inspections.answers = {}
    assert stack(town).pid == 70, "a solo worker is silent while it runs a task"
    (worker,) = town["b1"].service.running_tasks.running(app="shop")
    assert not worker.answers


def test_an_instance_may_be_named_in_place_of_what_it_runs(town):
    assert stack(town, uuid="w1").uuid == "a"
    runs(town)
    with pytest.raises(Conflict, match="at this moment"):
        stack(town, uuid="w1")


def test_a_task_of_a_worker_that_cyme_did_not_start_exists_and_has_no_stack(town, monkeypatch):
    seen = TaskSighting(uuid="b", name="mail", worker="celery@pod", state="STARTED", at=1.0)
    monkeypatch.setattr(TaskReports, "find", lambda *_: seen)
    with pytest.raises(Conflict, match="celery@pod, which Cyme does not know as an attached"):
        stack(town, uuid="b")
