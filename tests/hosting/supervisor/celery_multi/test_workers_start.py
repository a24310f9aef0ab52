"""Real workers are started, on every pool, without stopping the branch."""

import json
import os
import stat
import sys
import venv
from pathlib import Path

import gevent
import pytest

from cyme.errors import CymeError, WorkerStartFailed
from cyme.models.workers import ProcessState
from cyme.values import replace
from tests.hosting.supervisor.celery_multi.ground import READY, Ground
from tests.launches import launch
from tests.waiting import eventually

pytestmark = pytest.mark.redis


def test_starts_a_worker_in_a_session_of_its_own(shared):
    process, directory = shared.process, shared.directory_of(shared.instance)
    assert os.getsid(process.pid) == process.pid
    process_status = shared.multi.observe(process)
    assert process_status.state is ProcessState.ALIVE
    assert process_status.pids[0] == process.pid
    assert len(process_status.pids) == 2  # one pool process
    assert process_status.cpu_s > 0.1
    assert (directory / "worker.pid").read_text().strip() == str(process.pid)
    record = directory / "worker.json"
    assert json.loads(record.read_text())["digest"] == "d1"
    assert stat.S_IMODE(record.stat().st_mode) == 0o600
    assert stat.S_IMODE((directory / "worker.log").stat().st_mode) == 0o600
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700


def test_gives_a_worker_the_branchs_environment_without_what_is_its_own(shared):
    environ = Path(f"/proc/{shared.process.pid}/environ").read_bytes().decode().split("\0")
    env = dict(entry.split("=", 1) for entry in environ if "=" in entry)
    assert env["PATH"] == os.environ["PATH"]
    assert env["MINE"] == "it's 100 %"
    assert env["CELERY_BROKER_URL"] == shared.broker_url
    assert not {"CYME_BROKER", "NOTIFY_SOCKET"} & env.keys()
    command = Path(f"/proc/{shared.process.pid}/cmdline").read_bytes()
    assert shared.broker_url.encode() not in command, "everybody can read it"


def test_refuses_a_second_worker_of_an_instance(ground):
    wanted = ground.launch_idle()
    _, process = ground.start(wanted)
    for branch in (ground.multi, ground.branch()):
        with pytest.raises(WorkerStartFailed, match=f"is already running as process {process.pid}"):
            branch.start(wanted)
    other = ground.launch_idle()
    starts = [gevent.spawn(ground.multi.start, other) for _ in range(3)]
    gevent.joinall(starts)
    assert {type(start.exception) for start in starts} == {type(None), WorkerStartFailed}


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"python": "/no/such/python"}, "There is no interpreter"),
        ({"python": "python3"}, "absolute path"),
        ({"python": "/etc/passwd"}, "may not execute|not a program"),
        ({"workdir": "/no/such/directory"}, "does not exist on this machine"),
        ({"instance": "../up"}, "is not a name"),
    ],
)
def test_explains_why_a_worker_cannot_be_started(ground, change, message):
    with pytest.raises(CymeError, match=message):
        ground.multi.start(replace(launch(ground.broker_url), **change))


def test_runs_the_users_application_where_cyme_is_not_installed(ground, tmp_path):
    venv.create(tmp_path / "venv", with_pip=False)
    python = str(tmp_path / "venv" / "bin" / "python")
    wanted = launch(
        ground.broker_url, python=python, pool="solo", options=(("--include", "cyme.tasks"),)
    )
    (packages,) = (tmp_path / "venv").glob("lib/python*/site-packages")
    (here,) = (path for path in sys.path if (Path(path) / "celery").is_dir())
    (packages / "more.pth").write_text(f"{here}\n")
    instance, _ = ground.start_ready(wanted)
    assert "cyme.tasks.webhook" in ground.log(instance)


@pytest.mark.long
@pytest.mark.rabbitmq
@pytest.mark.slow
def test_every_pool_starts_and_stops_on_rabbitmq(tmp_path, rabbitmq_url):
    ground = Ground(tmp_path, rabbitmq_url)
    pools = ("prefork", "threads", "gevent", "eventlet", "solo")
    try:
        started = {pool: ground.start(launch(rabbitmq_url, pool=pool)) for pool in pools}
        for instance, process in started.values():
            eventually(lambda name=instance: READY in ground.log(name), 60)
            ground.multi.signal(instance, process, "TERM")
        for pool, (_, process) in started.items():
            eventually(lambda it=process: ground.multi.observe(it).state is ProcessState.GONE, 60)
            assert ground.multi.observe(process).exit_status == 0, pool
    finally:
        ground.clear()
