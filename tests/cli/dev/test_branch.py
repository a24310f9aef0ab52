"""The branch of ``cyme dev``: whose it is, where it writes, and how it starts and ends."""

import socket
import subprocess
from types import SimpleNamespace

import pytest

from cyme.branch import registry
from cyme.cli.dev import branch as module
from cyme.cli.dev.branch import DevBranch
from cyme.cli.exits import CommandFailed, Exit
from tests.cli.dev.projects import write
from tests.doubles import double
from tests.support import FakeClock


class Machine:
    """Notes the programs that would start. A branch among them registers unless it ``hangs``."""

    def __init__(self):
        self.started = []
        self.running = []
        self.hangs = False
        self.exit_code = None

    def start(self, command, *, stdout=None, **options):
        self.started.append(SimpleNamespace(command=command, **options))
        if "--instance-dir" in command:
            stdout.write(b"The port is taken.\n")
            if not self.hangs:
                self.running.append(running_in(cluster_of(command)))
        return double(subprocess.Popen, pid=7, poll=lambda: self.exit_code)


def cluster_of(command):
    return command[command.index("--cluster") + 1]


def running_in(cluster):
    return registry.RunningBranch(
        id="dev", url="http://127.0.0.1:1", directory="", pid=7, started="", cluster=cluster
    )


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    machine = Machine()
    clock = FakeClock()
    programs = {**vars(subprocess), "Popen": machine.start, "run": machine.start}
    time = SimpleNamespace(monotonic=clock.monotonic, sleep=lambda _seconds: clock.advance(5.0))
    monkeypatch.setattr(module, "subprocess", SimpleNamespace(**programs))
    monkeypatch.setattr(module, "time", time)
    monkeypatch.setattr(module.psutil, "process_iter", list)
    monkeypatch.setattr(registry, "running", lambda _state: machine.running)
    return machine


@pytest.fixture
def branch_of(tmp_path):
    """Return a function that makes the branch of a project."""

    def branch_of(project="shop", **environ):
        (tmp_path / project).mkdir(exist_ok=True)
        return DevBranch(tmp_path / project, tmp_path / "state", environ)

    return branch_of


@pytest.fixture
def shop(branch_of):
    branch = branch_of()
    with branch.reserved():
        yield branch


def test_each_project_has_a_cluster_of_its_own(shop, branch_of, machine):
    blog = branch_of("blog")
    with blog.reserved():
        clusters = [each.start(0).cluster for each in (shop, blog)]
    assert clusters[0] != clusters[1]
    assert "--alone" in machine.started[0].command


def test_the_variables_for_other_branches_do_not_reach_it(branch_of, machine):
    branch = branch_of(CYME_BROKER="redis://production", COLOUR="red")
    with branch.reserved():
        branch.start(0)
    environ = machine.started[0].env
    assert (environ["COLOUR"], environ.get("CYME_BROKER")) == ("red", None)


def test_a_second_command_in_a_project_is_refused(shop, branch_of):
    with pytest.raises(CommandFailed, match="already runs") as refused, branch_of().reserved():
        pass
    assert refused.value.exit_code is Exit.CONFLICT


def test_a_start_drops_the_earlier_settings_and_keeps_the_broker(branch_of):
    branch = branch_of()
    write(branch.home, {"branch/records": "", "broker/messages": ""})
    with branch.reserved():
        assert not branch.directory.exists()
        assert (branch.home / "broker/messages").exists()


def test_nothing_is_written_into_the_project(shop, machine, tmp_path):
    shop.renew_file(None)
    shop.start(0)
    shop.stop(lambda: False)
    assert list((tmp_path / "shop").iterdir()) == []
    assert machine.started[0].cwd.is_relative_to(tmp_path / "state")


def test_a_branch_that_ends_at_its_start_is_reported_with_its_log(shop, machine):
    machine.hangs = True
    machine.exit_code = 1
    with pytest.raises(CommandFailed, match="The branch has ended: The port is taken"):
        shop.start(0)


def test_a_branch_that_does_not_get_ready_is_not_mistaken_for_another(shop, machine):
    machine.hangs = True
    machine.running.append(running_in("default"))
    with pytest.raises(CommandFailed, match="did not start in 120 s") as failed:
        shop.start(0)
    assert failed.value.exit_code is Exit.TIMED_OUT


def test_a_port_that_is_taken_is_refused_and_leaves_nothing_to_stop(shop, machine):
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(CommandFailed, match="Choose another port"),
    ):
        shop.start(taken.getsockname()[1])
    shop.stop(lambda: True)
    assert machine.started == []
