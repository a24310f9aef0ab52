"""What happens when things are killed while they run."""

import os
import signal
import time

import psutil
import pytest

from tests.system.branches import lives
from tests.system.clusters import together
from tests.system.remote import send_task
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

#: The supervisor looks at every process so often.
POLL_PERIOD_S = 1.0

#: An application whose task starts a grandchild in a session of its own.
SHOP = """
import subprocess
from celery import Celery

app = Celery("shop")

@app.task(name="shop.wander")
def wander(path):
    child = subprocess.Popen(["sleep", "600"], start_new_session=True)
    with open(path, "w") as pids:
        pids.write(str(child.pid))
    child.wait()
"""


@pytest.fixture(scope="module")
def branch():
    """Yield a branch that gives up soon."""
    soon = ("--restarts-max", "1", "--stop-timeout", "1", "--kill-timeout", "1")
    with together(branch1=soon) as (branch,):
        yield branch


def with_worker(branch, name):
    """Have an instance run; return the process of its worker."""
    branch.put(f"/foo/instances/{name}/", max_concurrency=2, min_concurrency=2)
    branch.running("foo", name)
    return branch.main_pid("foo", name)


def test_a_killed_worker_runs_again_within_five_seconds(branch):
    begun = time.monotonic()
    pid = with_worker(branch, "killed")
    # What a worker took to start tells how busy the machine is.
    timeout_s = 5.0 + POLL_PERIOD_S + 2 * (time.monotonic() - begun)
    children = psutil.Process(pid).children(recursive=True)
    assert children
    os.kill(pid, signal.SIGKILL)

    def runs_again():
        worker = branch.instance("foo", "killed")
        return worker["state"] == "running" and worker["pids"][0] != pid  # type: ignore[index]

    eventually(runs_again, timeout_s)
    assert branch.instance("foo", "killed")["restarts"] == 1
    assert not any(lives(child.pid) for child in children)


def test_workers_outlive_their_branch_however_it_ends_and_are_adopted(branch):
    pid, deleted = with_worker(branch, "adopted"), with_worker(branch, "deleted")
    branch.put("/foo/queues/tasks/", routing_key="t")
    branch.put("/foo/instances/adopted/queues/tasks/")
    before = branch.instance("foo", "adopted")
    branch.kill()
    assert lives(pid)
    branch.start()
    after = branch.running("foo", "adopted")
    assert after["pids"] == before["pids"]
    assert after["restarts"] == 0
    assert after["queues"] == ["tasks"]
    assert branch.member("/foo/queues/tasks/", "routing_key") == "t"

    assert branch.stop() == 0
    assert lives(pid)
    branch.start()
    assert branch.running("foo", "adopted")["pids"][0] == pid  # type: ignore[index]

    # One that was deleted when the branch had no time left to end it.
    assert branch.ask("DELETE", "/foo/instances/deleted/").status == 200
    branch.kill()
    branch.start()
    eventually(lambda: not branch.worker_processes("deleted"), 30)
    assert not lives(deleted)


@pytest.mark.soak
def test_deleting_an_instance_leaves_no_process_of_it_not_even_a_grandchild(branch, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    branch.put("/foo/instances/parent/", celery_app="shop", workdir=str(tmp_path))
    worker = branch.running("foo", "parent")
    wandered = tmp_path / "wandered"
    send_task(branch, "foo", "dq.parent", "shop.wander", str(wandered))
    eventually(lambda: wandered.exists() and wandered.read_text(), 20)
    grandchild = int(wandered.read_text())
    pids = [*worker["pids"], grandchild]  # type: ignore[misc]
    assert branch.ask("DELETE", "/foo/instances/parent/").status == 200
    eventually(lambda: not any(lives(pid) for pid in pids), 30)
    assert branch.worker_processes("parent") == []
    eventually(lambda: not (branch.workers_directory / "parent").exists(), 10)


@pytest.mark.soak
def test_a_worker_that_cannot_start_is_given_up_with_its_last_words(branch, tmp_path):
    (tmp_path / "broken.py").write_text("raise RuntimeError('the shop is closed')\n")
    branch.put("/foo/instances/broken/", celery_app="broken", workdir=str(tmp_path))

    def reason():
        worker = branch.instance("foo", "broken")
        return str(worker["reason"]) if worker["state"] == "disabled" else ""

    assert "the shop is closed" in eventually(reason, 60)
    (tmp_path / "broken.py").write_text("from celery import Celery\napp = Celery('broken')\n")
    assert branch.ask("POST", "/foo/instances/broken/restart/").status in {200, 202}
    branch.running("foo", "broken")


@pytest.mark.soak
def test_a_paused_worker_is_replaced(start_branch):
    branch = start_branch(
        *("--unresponsive-after", "4"),
        *("--wait-after-broker-revived", "1"),
        *("--kill-timeout", "1"),
    )
    pid = with_worker(branch, "paused")
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: branch.instance("foo", "paused")["restarts"] == 1, 60)
    branch.running("foo", "paused")
    assert not lives(pid)
