"""Real workers replace each other: one after the other, or side by side."""

import os
import signal
import socket
import sys

import pytest
from celery import Celery

from tests.system.branches import free_port, lives
from tests.system.clusters import together
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.timeout(300)]

PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 45

APPLICATION = """
import fcntl, os, socket, time
from pathlib import Path
from celery import Celery, signals

app = Celery("dam", broker={url!r})
app.conf.task_default_queue = {queue!r}

@app.task(name="hold")
def hold(gate):
    Path(gate).touch()
    while Path(gate).exists():
        time.sleep(0.05)
"""

PORT = """
@signals.worker_ready.connect
def serve(**_):
    app.server = socket.create_server(("127.0.0.1", {port}))
"""

LOCK = """
@signals.worker_init.connect
def lock(**_):
    app.lock = open("lock", "w")
    try:
        fcntl.flock(app.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        raise SystemExit("another worker has the lock")
"""


@pytest.fixture(scope="module")
def branches():
    impatient = ("--restarts-max", "1")
    with together(branch1=impatient, branch2=impatient) as both:
        yield both


class Dam:
    """An app with one instance of the same name, whose tasks run until their gate is removed."""

    def __init__(self, branch, name, place, url, code="", **parameters):
        self.branch, self.name, self.place = branch, name, place
        self.celery = Celery(broker=url, set_as_current=False)
        self.path = f"/{name}/instances/{name}/"
        (place / "dam.py").write_text(APPLICATION.format(url=url, queue=name) + code)
        branch.put(f"/{name}/", celery_app="dam", workdir=str(place), python=PYTHON, **parameters)
        branch.put(self.path, branch="branch1", max_concurrency=3)
        self.pid = branch.running(name, name)["pids"][0]

    def hold(self, gate):
        sent = self.celery.send_task("hold", (gate,), queue=self.name)
        eventually((self.place / gate).exists, WAIT_S)
        return sent.id

    def release(self, gate):
        (self.place / gate).unlink()

    def shows(self, words):
        eventually(lambda: words in self.branch.member(self.path, "reason"), WAIT_S)

    def runs_anew(self):
        def new_pid():
            now = self.branch.get(self.path)
            return now["state"] == "running" and now["pids"][0] != self.pid and now["pids"][0]

        self.pid = eventually(new_pid, WAIT_S)

    def earlier(self):
        return self.branch.get(f"/cluster/earlier-workers/?instance={self.name}")

    def task_becomes(self, uuid, state):
        def state_now():
            reply = self.branch.ask("GET", f"/cluster/tasks/{uuid}/")
            return reply.status == 200 and reply.member("state")

        eventually(lambda: state_now() == state, WAIT_S)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.soak
def test_a_worker_with_a_port_has_no_twin_at_a_restart_or_a_move(branches, tmp_path, rabbitmq_url):
    port = free_port()
    dam = Dam(branches[0], "port", tmp_path, rabbitmq_url, PORT.format(port=port))
    assert dam.branch.member("/port/application/", "restart_order") == "stop-first"
    move = "/port/instances/!/port/move/?branch=branch2"
    for path, words in ((f"{dam.path}restart/", "finishes its task"), (move, "'branch1'")):
        old = dam.pid
        dam.hold("gate")
        assert dam.branch.post(path).status in {200, 202}
        dam.shows(words)
        eventually(lambda: list(dam.branch.workers_directory.glob(f"port/finishing-{old}.*")), 20)  # noqa: B023
        assert not branches[1].worker_processes("port")
        dam.release("gate")
        dam.runs_anew()
        assert not lives(old)
        eventually(lambda: listens(port), WAIT_S)


@pytest.mark.soak
def test_a_successor_that_cannot_get_a_lock_is_not_given_up(branches, tmp_path, rabbitmq_url):
    dam = Dam(branches[0], "lock", tmp_path, rabbitmq_url, LOCK, restart_order="start-first")
    dam.hold("gate")
    assert dam.branch.post(f"{dam.path}restart/").status == 200
    eventually(lambda: dam.branch.member(dam.path, "restarts") >= 3, WAIT_S)
    dam.shows("an earlier worker is still running;")
    dam.release("gate")
    dam.runs_anew()


@pytest.mark.parametrize("pool", ["prefork", soak("threads"), soak("gevent")])
@pytest.mark.long
def test_an_earlier_worker_shows_its_tasks_and_can_be_ended(branches, tmp_path, rabbitmq_url, pool):
    dam = Dam(branches[1], pool, tmp_path, rabbitmq_url, pool=pool)
    old, hung, slow = dam.pid, dam.hold("hung"), dam.hold("slow")
    dam.task_becomes(hung, "STARTED")
    assert dam.branch.post(f"{dam.path}restart/").status == 200
    dam.runs_anew()
    (earlier,) = dam.earlier()
    assert (earlier["pid"], [task["uuid"] for task in earlier["tasks"]]) == (old, [hung, slow])

    def counted():
        vitals = dam.branch.member("/cluster/vitals/", "instances")[pool]
        return vitals["earlier_workers"] == 1 and vitals["memory_bytes"] > earlier["memory_bytes"]

    eventually(counted, WAIT_S)

    # The task of a later worker is lost with that one, although an older worker lives.
    doomed = dam.hold("doomed")
    dam.task_becomes(doomed, "STARTED")
    os.kill(dam.pid, signal.SIGKILL)
    dam.runs_anew()
    dam.task_becomes(doomed, "LOST")
    dam.task_becomes(hung, "STARTED")

    dam.release("slow")
    dam.task_becomes(slow, "SUCCESS")
    eventually(lambda: dam.earlier()[0]["task_count"] == 1, WAIT_S)

    token = {"Authorization": f"Bearer {dam.branch.admin_token}"}
    assert (
        dam.branch.ask("DELETE", f"/cluster/earlier-workers/{pool}/", headers=token).status == 200
    )
    eventually(lambda: not dam.earlier(), WAIT_S)
    eventually(lambda: not lives(old), WAIT_S)
    assert dam.branch.main_pid(pool, pool) == dam.pid
    eventually(lambda: dam.branch.member(f"/cluster/tasks/{hung}/", "state") != "STARTED", WAIT_S)
    dam.branch.put(dam.path, is_enabled=False)
