"""What workers run now, and where a task is in its code, asked at any branch."""

import pytest

from cyme.errors import Conflict, Forbidden, NotFound
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.running_tasks import use_cases as running_tasks
from cyme.watching.running_tasks.use_cases import TaskStack
from cyme.watching.tasks.use_cases import TaskReports
from tests.controller.town import put
from tests.doubles import spy, stub
from tests.watching.workers.fleet import ATTACHED, NODE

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
    seen = TaskSnapshot(uuid="b", name="mail", worker="celery@pod", state="STARTED", at=1.0)
    monkeypatch.setattr(TaskReports, "find", lambda *_: seen)
    with pytest.raises(Conflict, match="celery@pod, which Cyme does not know as an attached"):
        stack(town, uuid="b")


def test_the_list_is_limited_to_an_app_or_an_instance(town):
    town["b1"].put("stopped", app="blog")
    town.gossip()

    def listed(**asked):
        workers = town["b1"].service.running_tasks.running(**asked)
        return [(each.instance, each.answers) for each in workers]

    assert listed(app="blog") == [("stopped", False)]
    assert listed(instance="w1") == [("w1", True)]


def test_a_task_is_timed_by_the_clock_of_its_worker(unwatched):
    house = unwatched
    house.put("w1")
    house.supervisor.runs("w1")
    (ledger,) = house.service.telemetry.collecting.ledgers().values()
    ledger.clocks.behind_s = lambda _node: 20.0
    house.reports("started", node="w1@b1", name="mail")
    house.clock.advance(50.0)
    inspect = spy(house.inspections, "inspect")
    (worker,) = house.service.running_tasks.running_here(("w1",), timeout_s=0.5)
    assert [(each.uuid, each.runs_s) for each in worker.tasks] == [("a", 30.0)]
    assert 0.25 < inspect.call_args.kwargs["timeout_s"] < 0.5, (
        "a silent worker leaves time to reply"
    )


@pytest.mark.parametrize(("asked", "uuid"), [("a", "a"), ("z", "z"), ("w1", "")])
def test_a_silent_worker_is_found_by_its_events_and_read_while_it_runs(unwatched, asked, uuid):
    house = unwatched
    house.put("w1", pool="gevent")
    house.reports("started", asked, node="w1@b1")
    with pytest.raises(Conflict, match="any more" if uuid else "at this moment"):
        house.operator.running_tasks.stack(asked)
    house.supervisor.runs("w1", *PIDS)
    assert house.operator.running_tasks.stack(asked) == TaskStack(
        uuid=uuid, name="", instance="w1", pid=70, threads=()
    )


def test_only_a_worker_with_greenlets_reports_the_stack_itself(town):
    town["b2"].inspections.stacks["a"] = TASK.frames
    assert stack(town).threads == (TASK, LOOP)
    put(town, pool="gevent")
    assert stack(town).threads == (Thread(name="greenlet", frames=TASK.frames),)
    town["b2"].inspections.stacks.clear()
    assert stack(town).threads == (TASK, LOOP)


@pytest.mark.parametrize("pid", [71, None])
def test_an_attached_worker_reports_a_stack_or_the_error_names_the_obstacle(watched, pid):
    task, inspections = HeldTask(uuid="m", name="mail", pid=pid), watched.inspections
    others = tuple(HeldTask(uuid=uuid, name="fax") for uuid in "az")
    read = watched.operator.running_tasks.stack
    watched.joins(running=(task,))
    watched.listed()
    with pytest.raises(Conflict, match="does not know as an attached worker"):
        read("m")
    watched.answers(running=(task,), announcement=ATTACHED)
    watched.listed()
    with pytest.raises(Conflict, match="does not answer"):
        read("m")
    inspections.answers[NODE] = WorkerAnswer(tasks=others)
    with pytest.raises(Conflict, match="any more"):
        read("m")
    inspections.answers[NODE] = WorkerAnswer(tasks=(*others, task))
    with pytest.raises(Conflict, match="has reported no stack"):
        read("m")
    stub(inspections, "stack", return_value=TASK.frames)
    assert read("m", timeout_s=5.0) == TaskStack(
        uuid="m", name="mail", instance=NODE, pid=pid or 0, threads=(TASK,)
    )
    assert inspections.stack.call_args.kwargs == {"timeout_s": 2.5}, "two questions share the time"


@pytest.mark.parametrize("kind", ["received", "succeeded"])
def test_a_task_of_a_watched_worker_has_no_stack_before_or_after_its_run(watched, kind):
    watched.reports(kind)
    with pytest.raises(NotFound, match="running task"):
        watched.operator.running_tasks.stack("a")


def test_no_worker_is_asked_for_an_instance_that_is_gone_or_stopped(unwatched):
    unwatched.put("w1", is_enabled=False)
    inspect = spy(unwatched.inspections, "inspect")
    assert unwatched.service.running_tasks.running_here(("gone", "w1"), timeout_s=0.5) == ()
    inspect.assert_not_called()


def test_a_viewer_reads_no_stack_through_another_branch(town):
    with pytest.raises(Forbidden, match="read stacks"):
        town["b2"].viewer.running_tasks.stack_here("a", "w1")
    assert town["b2"].stacks.read_pids == []
