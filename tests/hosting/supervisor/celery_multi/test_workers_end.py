"""Real workers end, are signalled, and what they leave behind is killed."""

import os
import signal
import sys

import pytest

from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.models.workers import ProcessState
from cyme.values import replace
from tests.hosting.supervisor.celery_multi.ground import escaped_to, is_alive
from tests.launches import launch
from tests.waiting import eventually

pytestmark = pytest.mark.redis


def test_reports_at_once_when_a_worker_ends_and_how(ground):
    instance, process = ground.start(
        replace(launch(ground.broker_url), options=(("-A", "no_such_app"),))
    )
    eventually(lambda: ground.ended == [instance], 20)
    process_status = ground.multi.observe(process)
    assert (process_status.state, process_status.exit_status, process_status.pids) == (
        ProcessState.GONE,
        2,
        (),
    )
    assert "no_such_app" in ground.log(instance)


def test_signals_nobody_but_the_process_of_that_identity(ground):
    instance, process = ground.start()
    for signal_name in ("TERM", "QUIT", "KILL"):
        ground.multi.signal(instance, replace(process, started=process.started - 1), signal_name)
        ground.multi.signal(instance, replace(process, boot_id="another"), signal_name)
    assert is_alive(process)


def test_a_quick_look_notices_a_pause_and_an_end(ground):
    instance, process = ground.start_ready()
    running = ground.multi.observe(process)
    assert not ground.multi.has_changed(process, running)

    os.kill(process.pid, signal.SIGSTOP)
    eventually(lambda: ground.multi.has_changed(process, running))
    paused = ground.multi.observe(process)
    assert not ground.multi.has_changed(process, paused)

    ground.multi.signal(instance, process, "KILL")
    eventually(lambda: ground.multi.has_changed(process, paused))


def test_kill_takes_the_whole_tree_even_a_paused_one(ground, tmp_path):
    instance, process = ground.start_ready()
    for number, keep_environment in enumerate((True, False)):
        ground.send(instance, "leave_child", str(tmp_path / f"{number}"), keep_environment)
    escaped = [escaped_to(tmp_path / f"{number}") for number in range(2)]
    ground.multi.observe(process)
    os.kill(process.pid, signal.SIGSTOP)
    eventually(lambda: ground.multi.observe(process).state is ProcessState.PAUSED)
    family = [Processes().identify(pid) for pid in ground.multi.observe(process).pids]
    ground.multi.signal(instance, process, "KILL")
    assert not any(is_alive(member) for member in family if member)
    assert not is_alive(escaped[0])
    # The other one gave up the mark, and left the tree before anybody looked.
    Processes().send(escaped[1], signal.SIGKILL)


def test_what_a_dead_worker_left_behind_is_not_taken_for_it_but_killed(ground, tmp_path):
    instance, process = ground.start_ready()
    ground.send(instance, "leave_child", str(tmp_path / "pid"), True)
    escaped = escaped_to(tmp_path / "pid")
    pool = [Processes().identify(pid) for pid in ground.multi.observe(process).pids[1:]]
    assert ground.multi.kill_leftovers(instance) == 0  # it lives
    assert is_alive(escaped)
    os.kill(process.pid, signal.SIGKILL)
    eventually(lambda: not is_alive(process))
    assert ground.branch().find(instance) is None
    for name in ("worker.json", "worker.pid"):
        (ground.directory_of(instance) / name).unlink()
    assert ground.branch().find(instance) is None
    assert is_alive(escaped)
    assert ground.branch().kill_leftovers(instance) >= 1
    assert not any(is_alive(member) for member in (escaped, *pool) if member)
    assert ground.multi.kill_leftovers(instance) == 0


@pytest.mark.long
def test_kills_an_unmarked_process_that_it_saw_leave(ground, tmp_path):
    # A worker's descendant without the mark, seen while its parent lived.
    code = f"""
import os, sys, time
if os.fork() == 0:
    os.setsid()
    open({str(tmp_path / "pid")!r}, "w").write(str(os.getpid()))
    time.sleep(600)
time.sleep(0.5)
"""
    (tmp_path / "slow.py").write_text(
        "import subprocess, sys, celery\napp = celery.Celery()\n"
        "@app.task(name='slow')\n"
        f"def slow(): subprocess.call([sys.executable, '-c', {code!r}], env={{}})\n"
    )
    wanted = launch(ground.broker_url, workdir=str(tmp_path))
    wanted = replace(wanted, options=(("-A", "slow"), *wanted.options[1:]))
    instance, process = ground.start_ready(wanted)
    ground.send(instance, "slow")
    escaped = escaped_to(tmp_path / "pid")
    assert escaped.pid in ground.multi.observe(process).pids
    eventually(lambda: escaped.pid not in ground.multi.observe(process).pids)
    os.kill(process.pid, signal.SIGKILL)
    eventually(lambda: ground.multi.observe(process).state is ProcessState.GONE)
    ground.multi.kill_leftovers(instance)
    assert not is_alive(escaped)


@pytest.mark.long
def test_signals_reach_the_worker_behind_a_script(ground, tmp_path):
    script = tmp_path / "python-with-settings"
    script.write_text(f'#!/bin/sh\nexport SOMETHING=1\n{sys.executable} "$@"\n')
    script.chmod(0o755)
    instance, process = ground.start_ready(launch(ground.broker_url, python=str(script)))
    written = int((ground.directory_of(instance) / "worker.pid").read_text())
    assert ground.multi.observe(process).pids[0] == written
    assert written != process.pid
    # Whoever comes next knows the worker too, and not only the script.
    assert ground.branch().find(instance).pid == written

    task = tmp_path / "task"
    ground.send(instance, "hold", str(task))
    eventually(task.exists)
    ground.multi.signal(instance, process, "TERM")
    task.unlink()
    eventually(lambda: ground.multi.observe(process).state is ProcessState.GONE, 45)
    assert ground.multi.observe(process).exit_status == 0
    assert "succeeded" in ground.log(instance)
    ground.multi.kill_leftovers(instance)
    assert not is_alive(process)
