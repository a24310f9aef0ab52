"""The workers of a directory are started once, found again, and told apart from all others."""

import pytest
from gevent.event import AsyncResult

from cyme.controller.application.environment import MARKER
from cyme.errors import WorkerStartFailed
from cyme.hosting.supervisor.celery_multi import known_workers, workers
from cyme.hosting.supervisor.celery_multi.fork_server import NotForked
from cyme.hosting.supervisor.celery_multi.fork_servers import ForkServers
from cyme.hosting.supervisor.celery_multi.worker_files import PID_FILE
from cyme.interpreter.children import Child
from cyme.interpreter.programs import Interpreter
from cyme.models.workers import CodeVersion, ProcessState, ProcessStatus
from tests.doubles import double
from tests.launches import launch

GONE = ProcessStatus(state=ProcessState.GONE)


class Machine:
    """A branch's directory, whose workers are rows of a process table."""

    def __init__(self, directory, table):
        self.root = directory.resolve() / "instances"
        self.table = table
        self.on_spawn = lambda _process: None
        self.multi = self.branch()

    def branch(self):
        return workers.CeleryMulti(self.root, Interpreter(self.root.parent, {}))

    def spawn(self, command, *, env, **_):
        process = self.table.add(*command, env=env)
        self.on_spawn(process)
        ended = AsyncResult()
        ended.set(3)  # it is read only once the process has left the table
        return double(Child, pid=process.pid, ended=ended)

    def start(self, instance="w1", **changes):
        return self.multi.start(launch_of(instance, **changes))

    def marked(self, instance="w1", **more):
        """Add a process with the marker of an instance."""
        return self.table.add(env={MARKER: self.root / instance}, **more)


def launch_of(instance="w1", **changes):
    return launch("memory://", instance=instance, digest="", **changes)


@pytest.fixture
def machine(tmp_path, table, monkeypatch):
    machine = Machine(tmp_path, table)
    monkeypatch.setattr(workers, "spawn", machine.spawn)
    monkeypatch.setattr(known_workers, "SCAN_KEPT_S", 3600.0)
    return machine


# --- start ---------------------------------------------------------------------------------------


def test_a_second_worker_of_an_instance_is_refused(machine):
    first = machine.start()
    with pytest.raises(WorkerStartFailed, match=f"already running as process {first.pid}"):
        machine.branch().start(launch_of())


def test_a_start_during_a_start_is_refused(machine):
    machine.on_spawn = lambda _: machine.start()
    with pytest.raises(WorkerStartFailed, match="already starting"):
        machine.start()


def test_a_worker_that_ends_at_once_has_failed_to_start(machine):
    machine.on_spawn = machine.table.end
    with pytest.raises(WorkerStartFailed, match=r"ended immediately; .*worker\.out"):
        machine.start()


@pytest.mark.parametrize(
    ("name", "words"), [("python", "There is no interpreter"), ("workdir", "does not exist")]
)
def test_a_missing_path_is_an_obstacle_and_starts_nothing(machine, tmp_path, name, words):
    missing = {name: str(tmp_path / "gone")}
    assert words in machine.multi.obstacle(launch_of(**missing))
    with pytest.raises(WorkerStartFailed, match=words):
        machine.start(**missing)
    assert machine.multi.orphans([]) == []


# --- find ----------------------------------------------------------------------------------------


def test_a_recorded_worker_is_found_only_while_it_lives(machine):
    process = machine.start()
    assert machine.branch().find("w1") == process
    machine.table.end(process)
    assert machine.branch().find("w1") is None


def test_a_worker_whose_files_are_lost_is_the_session_leader_with_its_marker(machine):
    (machine.root / "w1").mkdir(parents=True)
    other = machine.marked("w2")
    machine.marked(parent=other)
    worker = machine.marked()
    assert machine.multi.find("w1") == worker


def test_a_worker_that_finishes_its_tasks_is_not_found_as_the_present_one(machine):
    earlier = machine.start()
    machine.multi.leave("w1", earlier)
    assert machine.branch().find("w1") is None
    present = machine.start()
    (machine.root / "w1/worker.json").unlink()
    assert machine.branch().find("w1") == present


def test_only_the_living_earlier_workers_of_an_instance_are_leaving(machine):
    earlier = machine.start()
    machine.multi.leave("w1", earlier)
    machine.start()
    assert (machine.multi.leaving("w1"), machine.multi.leaving("w2")) == ([earlier], [])
    machine.table.end(earlier)
    assert machine.multi.leaving("w1") == []


def test_an_orphan_is_a_living_worker_with_the_name_of_an_instance(machine):
    ending = machine.marked("w1")
    machine.marked("w2")
    machine.marked("w3")
    machine.marked("no name!")
    assert machine.multi.orphans(["w3"]) == ["w1", "w2"]
    machine.table.end(ending)
    assert machine.multi.orphans(["w3"]) == ["w2"]


def test_the_worker_behind_a_wrapper_script_is_known_by_its_own_process(machine):
    machine.start("w2")
    wrapper = machine.start()
    main = machine.table.add(parent=wrapper)
    (machine.root / "w1" / PID_FILE).write_text(str(main.pid))
    assert machine.multi.observe(wrapper).pids == (main.pid,)
    assert machine.multi.observe(main).pids == (main.pid,)


# --- observe -------------------------------------------------------------------------------------


def test_a_worker_has_let_go_only_once_its_pid_file_has_come_and_gone(machine):
    process = machine.start()
    pid_file = machine.root / "w1" / PID_FILE
    assert not machine.multi.observe(process).has_let_go
    pid_file.write_text(str(process.pid))
    assert not machine.multi.observe(process).has_let_go
    pid_file.unlink()
    assert machine.multi.observe(process).has_let_go


def test_a_worker_that_has_ended_has_changed_and_is_gone_with_its_status(machine):
    process = machine.start()
    before = machine.multi.observe(process)
    assert not machine.multi.has_changed(process, before)
    machine.table.end(process)
    assert machine.multi.has_changed(process, before)
    assert machine.multi.observe(process) == ProcessStatus(state=ProcessState.GONE, exit_status=3)


# --- end -----------------------------------------------------------------------------------------


def test_a_process_that_is_no_worker_of_the_branch_counts_as_gone_and_gets_no_signal(machine):
    stranger = machine.table.add()
    machine.multi.signal("w1", stranger, "TERM")
    assert (machine.multi.observe(stranger), machine.table.signals) == (GONE, [])


def test_a_discarded_worker_is_forgotten_and_the_others_are_not(machine):
    first = machine.start("w1")
    second = machine.start("w2")
    machine.multi.discard("w1")
    assert machine.multi.observe(first) == GONE
    assert machine.multi.observe(second).pids == (second.pid,)


def test_the_children_of_a_worker_are_leftovers_only_after_its_end(machine):
    process = machine.start()
    child = machine.marked(parent=process)
    machine.start("w2")
    assert machine.multi.kill_leftovers("w1") == 0
    machine.table.end(process)
    assert machine.multi.kill_leftovers("w1") == 1
    assert machine.table.signals == [(child.pid, "SIGKILL")]


def test_an_instance_without_a_directory_has_no_leftovers(machine):
    machine.marked()
    assert (machine.multi.kill_leftovers("w1"), machine.table.signals) == (0, [])


# --- preload -------------------------------------------------------------------------------------


def test_a_worker_that_cannot_be_forked_starts_cold_with_the_reason(machine, monkeypatch):
    def fork(*_):
        raise NotForked("an import starts a thread")

    monkeypatch.setattr(ForkServers, "fork", fork)
    with machine.multi.preloaded(launch_of(), CodeVersion(), 60.0) as why_cold:
        process = machine.multi.start(launch_of(), why_cold)
    assert machine.multi.observe(process).why_cold == "an import starts a thread"
