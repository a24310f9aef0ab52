"""A real worker finishes its tasks beside its successor."""

import os
import signal

import pytest

from cyme.models.workers import ProcessState
from cyme.values import replace
from tests.hosting.supervisor.celery_multi.ground import is_alive
from tests.launches import launch
from tests.waiting import eventually

pytestmark = pytest.mark.redis


def test_a_worker_finishes_its_task_beside_its_successor(ground, tmp_path):
    included = launch(ground.broker_url, options=(("--include", "cyme.tasks"),))
    instance, old = ground.start_ready(included)
    task = tmp_path / "task"
    ground.send(instance, "hold", str(task))
    ground.send(instance, "nap", 0)
    eventually(lambda: task.exists() and ground.log(instance).count("received") == 2)
    assert not ground.multi.observe(old).has_let_go
    ground.multi.signal(instance, old, "TERM")
    assert ground.multi.observe(old).is_stopping
    eventually(lambda: ground.multi.observe(old).has_let_go, 15)

    # What the branch's next run finds is the same.
    assert ground.branch().find(instance) == old
    ground.multi.leave(instance, old)
    assert ground.multi.find(instance) is None
    _, new = ground.start(replace(included, digest="d2"))
    eventually(lambda: "succeeded" in ground.log(instance), 20)
    assert is_alive(old)  # it was the other task, which the old worker had not begun
    assert ground.multi.kill_leftovers(instance) == 0
    later = ground.branch()
    assert later.find(instance) == new
    assert [each.pid for each in later.leaving(instance)] == [old.pid]
    # The pid file names the successor by now, which must not be taken for the earlier worker.
    seen = later.observe(later.leaving(instance)[0])
    assert (seen.pids[0], [each.name for each in seen.finishing.tasks]) == (old.pid, ["hold"])

    ground.multi.signal(instance, new, "KILL")
    assert ground.multi.observe(new).state is ProcessState.GONE
    ground.multi.kill_leftovers(instance)
    assert is_alive(old)
    task.unlink()
    eventually(lambda: ground.multi.observe(old).state is ProcessState.GONE)
    assert ground.multi.leaving(instance) == []


@pytest.mark.long
def test_a_worker_that_finishes_tasks_can_be_killed_alone(ground, tmp_path):
    included = launch(ground.broker_url, options=(("--include", "cyme.tasks"),))
    instance, old = ground.start_ready(included)
    ground.send(instance, "hold", str(tmp_path / "task"))
    eventually((tmp_path / "task").exists)
    ground.multi.signal(instance, old, "TERM")
    eventually(lambda: ground.multi.observe(old).has_let_go, 15)
    ground.multi.leave(instance, old)
    _, new = ground.start(replace(ground.launch_idle(), instance=instance))
    ground.multi.signal(instance, old, "KILL")
    eventually(lambda: ground.multi.observe(old).state is ProcessState.GONE)
    assert is_alive(new)


@pytest.mark.long
def test_a_task_that_is_on_its_way_to_a_pool_process_is_acknowledged(ground):
    options = (("--include", "cyme.tasks"), ("--loglevel", "DEBUG"))
    instance, worker = ground.start_ready(launch(ground.broker_url, options=options))
    ground.send(instance, "say", "ready")  # a worker may answer before its pool process is up
    eventually(lambda: "succeeded in" in ground.log(instance), 20)
    child = ground.multi.observe(worker).pids[1]
    os.kill(child, signal.SIGSTOP)
    ground.send(instance, "say", "once")
    eventually(lambda: ground.log(instance).count("TaskPool: Apply") == 2, 20)
    assert ground.app.control.ping([f"{instance}@test"], timeout=20)  # the loop has turned since
    ground.multi.signal(instance, worker, "TERM")
    eventually(lambda: ground.multi.observe(worker).has_let_go, 20)
    os.kill(child, signal.SIGCONT)
    eventually(lambda: not is_alive(worker), 30)
    assert "said once" in ground.log(instance)
    with ground.app.connection() as connection:
        assert connection.default_channel.client.llen(f"dq.{instance}") == 0
