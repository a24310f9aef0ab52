"""A real branch runs an application's own worker command, and adopts a worker of it."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from cyme import Client
from tests.system.branches import lives
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 90

SERVER = """\
#!/usr/bin/env python
import multiprocessing, os, pathlib, sys, time
from celery import Celery

app = Celery("shop", broker={url!r}, backend={url!r})

@app.task(name="greet")
def greet():
    return os.environ["GREETING"]

def serve_logs():
    pathlib.Path(f"logs-of-{{os.getppid()}}").write_text(str(os.getpid()))
    time.sleep(600)

os.environ["GREETING"] = "{greeting}"
logs = multiprocessing.get_context("fork").Process(target=serve_logs)
logs.start()
try:
    app.worker_main(["worker", "-c", "2", "-n", "own@box", "-l", "INFO", "--without-mingle"])
    pathlib.Path(f"end-of-{{os.getpid()}}").touch()
finally:
    logs.terminate()
"""


def write_server(room, url, greeting):
    (room / "shop-server").write_text(SERVER.format(url=url, greeting=greeting))


def log_server(room, pid):
    file = room / f"logs-of-{pid}"
    return int(eventually(lambda: file.exists() and file.read_text(), WAIT_S))


def greeting(app):
    return app.tasks.send("greet").wait(WAIT_S).value


@contextmanager
def own_worker(room):
    """Run the command outside of Cyme, until its worker is ready."""
    with (room / "old.log").open("w") as log:
        command = [PYTHON, "shop-server", "celery", "worker"]
        old = subprocess.Popen(command, cwd=room, stdout=log, stderr=log, start_new_session=True)
    try:
        eventually(lambda: " ready." in (room / "old.log").read_text(), WAIT_S)
        yield old
    finally:
        if old.poll() is None:
            os.killpg(old.pid, signal.SIGKILL)
            old.wait()


@pytest.mark.parametrize("preload", [False, pytest.param(True, marks=pytest.mark.soak)])
@pytest.mark.long
def test_each_worker_runs_inside_its_command(start_branch, room, redis_url, preload):
    write_server(room, redis_url, "hello")
    branch = start_branch()
    code = {"worker_command": "./shop-server celery worker", "workdir": str(room), "python": PYTHON}
    app = Client(branch.url, token=branch.admin_token).add("shop", **code, preload=preload)
    app.instances.add("w1")
    worker = branch.running("shop", "w1", WAIT_S)
    pid, beside = worker["pids"][0], log_server(room, worker["pids"][0])
    assert (worker["max_concurrency"], lives(beside), greeting(app)) == (2, True, "hello")
    assert ("is forked" in (branch.workers_directory / "w1/worker.out").read_text()) == preload
    assert branch.member("/shop/application/", "restart_order") == "stop-first"
    eventually(lambda: branch.get("/cluster/tasks/?name=greet&state=SUCCESS"), WAIT_S)

    write_server(room, redis_url, "servus")
    branch.post("/shop/instances/w1/restart/")
    eventually(lambda: not lives(pid) and not lives(beside), WAIT_S)
    assert (room / f"end-of-{pid}").exists()
    assert lives(log_server(room, branch.running("shop", "w1", WAIT_S)["pids"][0]))
    assert greeting(app) == "servus"


@pytest.mark.soak
def test_a_worker_of_an_own_command_is_adopted(start_branch, room, redis_url):
    write_server(room, redis_url, "hello")
    with own_worker(room) as old:
        branch = start_branch()
        client = Client(branch.url, token=branch.admin_token)
        adoption = client.adoptions.add(pid=old.pid)
        assert (adoption.node, adoption.app) == ("own@box", "shop")
        assert old.wait(WAIT_S) == 0
        # The first twin started while the old worker had the log server's port.
        eventually(lambda: len(list(room.glob("end-of-*"))) == 2, WAIT_S)
        twin = branch.running("shop", adoption.instance, WAIT_S)
        assert twin["worker_command"] == "python shop-server celery worker"


@pytest.mark.soak
def test_a_worker_of_an_own_command_is_watched(start_branch, room, redis_url):
    write_server(room, redis_url, "hello")
    with own_worker(room) as own:
        code = ("--watch-command", "./shop-server celery worker", "--watch-python", PYTHON)
        branch = start_branch("--watch", *code, "--workdir", str(room))
        client = Client(branch.url, token=branch.admin_token)
        eventually(lambda: any(each.slots for each in client.unmanaged_workers()), WAIT_S)
        assert greeting(client.get("watched")) == "hello"
        assert [each.node for each in client.unmanaged_workers()] == ["own@box"]
        assert lives(log_server(room, own.pid))
