"""``cyme dev`` and ``cyme watch`` in a Python that lacks what macOS lacks."""

import json
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest

from tests.system.branches import clean_environment, lives
from tests.system.interfaces.test_dev import BEAT, SHOP, WAIT_S, Dev
from tests.system.interfaces.test_watch import plain_worker
from tests.system.laptops import MACOS
from tests.waiting import eventually

pytestmark = pytest.mark.timeout(400)

PROCESSES = """
import os, socket, subprocess, sys
from cyme.hosting.supervisor.celery_multi.own_workers import LocalOwnWorkers
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.worker_protocol import linux, system
from cyme.worker_protocol.sessions.identity import Identity

assert not linux.HAS_PROC
assert LocalOwnWorkers("b").lives(Identity.of_this_process("w@b"))
began, processes = system.start_before(0), Processes()
pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
with subprocess.Popen([sys.executable, "-c", "input('.')"], env={"MARK": "1"}, **pipes) as child:
    child.stdout.read(1)
    assert [it.pid for it in system.descendants([os.getpid()], began)] == [child.pid]
    assert not system.descendants([os.getpid()], system.start_before(-60))
    assert [it.pid for it in processes.descendants(os.getpid())] == [child.pid]
    assert processes.variable(child.pid, "MARK") == "1"
    assert processes.kill_all(lambda: filter(None, [processes.identify(child.pid)])) == 1
    assert system.process(child.pid) is None  # a zombie
with system.short_path(sys.argv[1]) as path:
    socket.socket(socket.AF_UNIX).bind(path + "/socket")
"""


def test_a_branch_and_its_workers_see_the_same_processes(room):
    (deep := room / ("d" * 120)).mkdir()
    command = [sys.executable, "-c", PROCESSES, deep]
    subprocess.run(command, env=clean_environment(room) | MACOS, timeout=WAIT_S, check=True)
    assert (deep / "socket").is_socket()


@pytest.mark.long
def test_dev_runs_tasks_reloads_and_leaves_nothing(room):
    dev = Dev(room)
    dev.options["env"] |= MACOS
    dev.start({"shop.py": SHOP + BEAT})
    try:
        dev.shows(r"SUCCESS +shop.add\(2, 3\) in [\d.]+ s: 5\n")
        dev.save({"shop.py": SHOP.replace("a + b", "a * b") + BEAT})
        dev.shows(r"SUCCESS +shop.add\(2, 3\) in [\d.]+ s: 6\n")
        assert "Traceback" not in dev.output
        dev.interrupt()
    finally:
        dev.process.terminate()
        dev.process.wait(WAIT_S)


@pytest.mark.soak
def test_dev_runs_a_worker_command_and_its_branch_stops_when_it_is_killed(room):
    dev = Dev(room)
    dev.options["env"] |= MACOS
    work = "from shop import app\napp.worker_main(['worker'])"
    dev.start({"shop.py": SHOP + BEAT, "Procfile": "w: python -m work", "work.py": work})
    family = []
    try:
        dev.shows(r"SUCCESS +shop.add")
        family = psutil.Process(dev.process.pid).children(recursive=True)
        children = psutil.Process(dev.process.pid).children()
        dev.process.kill()
        eventually(lambda: not any(lives(each.pid) for each in children), WAIT_S)
    finally:
        dev.process.terminate()
        dev.process.wait(WAIT_S)
        for each in family:  # the embedded broker stays until it is idle
            with suppress(psutil.Error):
                each.kill()


@pytest.mark.redis
@pytest.mark.long
def test_watch_finds_a_worker(room, redis_url):
    cyme, env = [sys.executable, "-m", "cyme.cli"], clean_environment(room) | MACOS
    state = ("--state-dir", room / "state")

    def workers():
        command = [*cyme, *state, "get", "workers", "-o", "json"]
        done = subprocess.run(command, env=env, capture_output=True, timeout=WAIT_S, check=False)
        assert watch.poll() is None
        return done.returncode == 0 and json.loads(done.stdout)["items"]

    command = [*cyme, *state, "watch", redis_url, "--port", "0", "--", "--alone"]
    with plain_worker(room, redis_url), subprocess.Popen(command, env=env) as watch:
        try:
            assert len(eventually(workers, WAIT_S)) == 1
        finally:
            watch.terminate()
    assert watch.returncode == 0
