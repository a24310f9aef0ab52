"""A machine restarts its branch, powers off in order, and is replaced under its own name."""

import os
import shutil
import signal

import pytest

from tests.system.computers import office as open_office
from tests.system.computers import token_after
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]


@pytest.fixture
def pair(tmp_path):
    """Return an office with two machines, of which the second has a worker, and the join token."""
    with open_office(tmp_path) as office:
        first, second = office.computer("machine1"), office.computer("machine2")
        printed = first.output("cyme-branch", "init", "-i", "m1", CYME_BROKER=office.broker)
        token = token_after("cyme-branch join", printed)
        second.output("cyme-branch", "join", token, "-i", "m2")
        first.output("cyme", "create", "app", "shop")
        place = ("branch=m2", "pinned=false", "--wait")
        first.output("cyme", "create", "instance", "w1", "-a", "shop", *place)
        yield office, first, second, token


def runs_on(computer, branch):
    [row] = computer.items("instances")
    return (row["branch"], row["state"]) == (branch, "running")


def branch_pid(computer):
    return int((computer.directory / "branch.lock").read_text())


@pytest.mark.parametrize(
    "number", [signal.SIGTERM, pytest.param(signal.SIGKILL, marks=pytest.mark.soak)]
)
def test_an_upgrade_keeps_the_worker_and_a_shutdown_without_a_branch_frees_it(pair, number):
    _, first, second, _ = pair
    [pid_file] = second.directory.glob("workers/w1/*.pid")
    worker, earlier = pid_file.read_text(), branch_pid(second)
    assert "has caught up" in second.output("cyme-branch", "upgrade")
    pid = branch_pid(second)
    assert (pid != earlier, pid_file.read_text()) == (True, worker)

    os.kill(pid, number)
    eventually(lambda: pid not in second.pids(), 60)
    assert "ten minutes" not in second.output("cyme-branch", "shutdown", "-D", second.directory)
    eventually(lambda: runs_on(first, "m1"), 60)
    assert "gone       m2" in first.run("cyme", "status").stdout


def test_a_dead_machine_becomes_a_note_and_a_new_one_may_have_its_name_and_address(pair):
    _, first, second, token = pair
    second.kill_all()
    eventually(lambda: runs_on(first, "m1"), 90)
    eventually(lambda: first.run("cyme", "status").returncode == 0, 30)
    for name in ("m3", "m2"):
        second.kill_all()
        shutil.rmtree(second.directory)
        second.output("cyme-branch", "join", token, "-i", name)
    eventually(lambda: runs_on(first, "m2"), 60)
    eventually(lambda: second.run("cyme", "status").returncode == 0, 90)


def test_an_upgrade_fails_until_the_branch_reaches_another(pair):
    office, first, second, _ = pair
    second.kill_all()
    office.power_off(first)
    for _ in range(2):
        done = second.run("cyme-branch", "upgrade", "--timeout", 8)
        assert (done.returncode, "compare its records with m1" in done.stderr) == (1, True)


def test_a_machine_that_boots_into_a_partition_starts_no_second_worker(pair):
    office, first, second, token = pair
    second.output("cyme-branch", "shutdown", "-D", second.directory)
    eventually(lambda: runs_on(first, "m1"), 60)
    office.network.cut(first.host, second.host)
    second.output("cyme-branch", "join", token)
    eventually(lambda: "on branch 'm1'" in second.items("instances")[0]["reason"], 45)
    assert not list(second.directory.glob("workers/w1/*.pid"))
    office.network.heal()
    eventually(lambda: runs_on(first, "m2"), 120)
