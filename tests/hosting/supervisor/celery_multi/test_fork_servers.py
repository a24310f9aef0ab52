"""Real workers are forked from a real fork server, or start cold and say why."""

import json
import os
import re
import signal
import sys
import time

import gevent
import psutil
import pytest

from cyme.hosting.supervisor.celery_multi import fork_server
from cyme.models.application import ApplicationSource
from cyme.models.workers import CodeVersion, ProcessState
from cyme.values import replace
from tests.hosting.supervisor.celery_multi.ground import READY, is_alive
from tests.launches import launch
from tests.system.branches import lives
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis]

PYTHON = os.environ.get("CYME_TEST_WORKER_PYTHON", sys.executable)
WAIT_S = 60

APPLICATION = """
import json, logging, os, random, socket, sys
from celery import Celery
from kombu.common import Broadcast
import prices

print("loading the shop")
LOADED_BY, IS_PATCHED = os.getpid(), socket.socket.__module__ != "socket"
with open("loads", "a") as loads:
    print(LOADED_BY, file=loads)
LETTERS = open("letters", "rb", buffering=0)
logging.getLogger("audit").addHandler(logging.FileHandler("audit.log"))

app = Celery("shop")
app.conf.task_queues = [Broadcast("all")]
app.amqp.queues, app.oid

@app.task(name="report")
def report(path):
    with open(path + ".new", "w") as file:
        json.dump({
            "loaded_by": LOADED_BY, "price": prices.PRICE, "is_patched": IS_PATCHED,
            "letter": LETTERS.read(1).decode(), "argv": sys.argv[1:], "cwd": os.getcwd(),
            "env": dict(os.environ),
            "own": [random.random(), app.oid, app.amqp.queues["all"].name, os.getsid(0)],
        }, file)
    os.rename(path + ".new", path)
"""


class Shop:
    def __init__(self, ground, directory):
        self.ground, self.multi, self.directory = ground, ground.multi, directory
        directory.mkdir()
        (directory / "sample_app.py").write_text(APPLICATION)
        (directory / "letters").write_text("abc")
        self.write("PRICE = 1")

    def write(self, prices):
        (self.directory / "prices.py").write_text(prices + "\n")
        time.sleep(0.02)  # the start time of a process is exact to 10 ms

    def launch(self, name, **more):
        more = {"workdir": str(self.directory), "python": PYTHON, "pool": "solo", **more}
        wanted = launch(self.ground.broker_url, instance=name, **more)
        return replace(wanted, config=(("task_time_limit", "(int)99"),))

    def start(self, name, why_cold="", version=None, **more):
        wanted = self.launch(name, **more)
        with self.multi.preloaded(wanted, version or CodeVersion(), WAIT_S) as why:
            assert why_cold in why if why_cold else why == ""
            return self.multi.start(wanted)

    def why_cold(self, name="w", timeout_s=WAIT_S, version=None, **more):
        """Fork a process, and let it end without a worker."""
        wanted = self.launch(name, **more)
        with self.multi.preloaded(wanted, version or CodeVersion(), timeout_s) as why:
            return why

    def report(self, name):
        eventually(lambda: READY in self.ground.log(name), WAIT_S)
        path = self.directory.parent / f"{name}.json"
        self.ground.send(name, "report", str(path))
        eventually(path.exists, WAIT_S)
        return json.loads(path.read_text())

    def servers(self):
        """Return the pids of all processes that have loaded the application."""
        return [int(pid) for pid in (self.directory / "loads").read_text().split()]


@pytest.fixture
def shop(ground, tmp_path):
    yield Shop(ground, tmp_path / "shop")
    ground.multi.stop(5)


def test_a_forked_worker_is_like_a_cold_one(shop, ground):
    env = {"PASSWORD": "open sesame"}
    workers = {name: shop.start(name, env=env, pool="prefork") for name in ("w1", "w2")}
    (server,) = shop.servers()
    assert psutil.Process(server).cmdline() == ["cyme", "fork", "server", "for", "sample_app"]
    workers["w3"] = ground.multi.start(shop.launch("w3", env=env, pool="prefork"))
    ground.multi.stop(5)
    eventually(lambda: not lives(server), WAIT_S)

    reports = {name: shop.report(name) for name in workers}
    assert [each.pop("loaded_by") for each in reports.values()] == [server] * 2 + shop.servers()[1:]
    for values in zip(*(each.pop("own") for each in reports.values()), strict=True):
        assert len(set(values)) == 3
    seen = []
    for name, process in workers.items():
        shown, report = psutil.Process(process.pid), reports[name]
        report["argv"].sort()
        report["env"].pop("_MP_FORK_LOGFILE_", None)
        report["title"] = " ".join(shown.cmdline())
        report["mark"] = shown.environ()["CYME_WORKER"]
        report["parent"] = shown.ppid()
        seen.append(json.loads(re.sub(rf"\b{name}\b", "w", json.dumps(report))))
        assert "loading the shop" in ground.log(name)
        assert os.getsid(process.pid) == process.pid
    assert seen[0] == seen[1] == seen[2]
    assert "sesame" not in seen[0]["title"]
    trees = [ground.multi.observe(process).pids for process in workers.values()]
    forked, _, cold = (sum(ground.multi.proportional_memory(pids).values()) for pids in trees)
    assert forked == pytest.approx(cold, rel=0.25)

    (ground.directory_of("w1") / "worker.json").unlink()
    assert ground.branch().find("w1").pid == workers["w1"].pid
    ground.multi.signal("w1", workers["w1"], "TERM")
    ground.multi.signal("w2", workers["w2"], "KILL")
    eventually(lambda: len(ground.ended) == 2, WAIT_S)
    assert [ground.multi.observe(workers[name]).exit_status for name in ("w1", "w2")] == [0, -9]
    assert ground.multi.observe(workers["w3"]).state is ProcessState.ALIVE


@pytest.mark.long
@pytest.mark.parametrize("pool", ["gevent", "eventlet"])
def test_a_pool_patches_before_the_application_is_imported(shop, pool):
    shop.write("import time; time.sleep(0.01); PRICE = 1" if pool == "gevent" else "PRICE = 1")
    for name in ("w1", "w2"):
        shop.start(name, pool=pool)
    for name in ("w1", "w2"):
        report = shop.report(name)
        assert (report["is_patched"], [report["loaded_by"]]) == (True, shop.servers())


@pytest.mark.long
def test_a_worker_gets_the_code_that_is_on_the_disk_now(shop):
    assert shop.why_cold() == ""
    (shop.directory / "new.log").touch()
    assert (shop.why_cold(), len(shop.servers())) == ("", 1)
    before = (shop.directory / "prices.py").stat()
    shop.write("PRICE = 22")
    os.utime(shop.directory / "prices.py", ns=(before.st_atime_ns, before.st_mtime_ns))
    time.sleep(0.02)  # a change in the tick in which a server starts counts as a later one
    shop.start("w")
    assert shop.report("w")["price"] == 22
    (shop.directory / "local_settings.py").touch()
    time.sleep(0.02)
    assert (shop.why_cold(), len(shop.servers())) == ("", 3)
    asked = CodeVersion(not_before=time.monotonic())
    assert (shop.why_cold(version=asked), len(shop.servers())) == ("", 4)
    eventually(lambda: [lives(pid) for pid in shop.servers()] == [False] * 3 + [True], WAIT_S)


@pytest.mark.long
@pytest.mark.parametrize(
    ("code", "why"),
    [
        (
            "from threading import *; Thread(target=Event().wait, name='tick').start()",
            "importing prices (at {directory}/prices.py, line 1) starts the thread 'tick'",
        ),
        (
            "import _thread, time; _thread.start_new_thread(time.sleep, (99,))",
            "importing prices (imported at {directory}/sample_app.py, line 5) starts a thread",
        ),
        (
            "import os, redis\nr = redis.from_url(os.environ['CELERY_BROKER_URL']); c = r.client()",
            "importing prices (at {directory}/prices.py, line 2) opens a connection to ",
        ),
        ("import multiprocessing; lock = multiprocessing.Lock()", "line 5) creates memory that"),
        ("import fcntl; f = open('x', 'a'); fcntl.flock(f, 2)", "locks the file {directory}/x"),
        ("raise KeyError('open sesame')", "as it loaded the application: KeyError: '****"),
    ],
    ids=["thread", "native thread", "connection", "semaphore", "lock", "error"],
)
def test_a_refusal_names_its_cause(shop, code, why):
    shop.write(code)
    assert why.format(directory=shop.directory) in shop.why_cold(env={"PASSWORD": "open sesame"})


@pytest.mark.long
def test_a_refusal_is_remembered_until_the_code_changes(shop):
    shop.write("import os; ends = os.pipe()")
    assert "opens a pipe" in shop.why_cold("w1") == shop.why_cold("w2")
    (server,) = shop.servers()
    eventually(lambda: not lives(server), WAIT_S)  # no worker has taken its place
    shop.write("")
    assert shop.why_cold("w1", version=CodeVersion(files=(("prices.py", 2),))) == ""


@pytest.mark.long
def test_a_server_that_died_or_hangs_is_replaced(shop, monkeypatch):
    worker = shop.start("w")
    os.kill(shop.servers()[0], signal.SIGKILL)
    assert shop.why_cold("w2") == ""
    os.kill(shop.servers()[1], signal.SIGSTOP)
    monkeypatch.setattr(fork_server, "FORK_TIMEOUT_S", 2.0)
    assert shop.why_cold("w2") == ""
    eventually(lambda: [lives(pid) for pid in shop.servers()] == [False, False, True], WAIT_S)
    assert is_alive(worker)


@pytest.mark.long
def test_a_load_that_hangs_has_a_deadline(shop):
    shop.write("import time; time.sleep(999)")
    assert "did not load the application within 1 s" in shop.why_cold(timeout_s=1)


def test_starts_share_one_server_which_ends_by_itself(shop, monkeypatch):
    monkeypatch.setattr(fork_server, "LIFE_S", 2.0)
    starts = [gevent.spawn(shop.why_cold, name) for name in ("w1", "w2", "w3")]
    assert [each.get() for each in starts] == [""] * 3
    (server,) = shop.servers()
    eventually(lambda: not lives(server), WAIT_S)


@pytest.mark.long
def test_a_script_that_stays_the_parent_prevents_a_fork(shop, tmp_path):
    script = tmp_path / "bin" / "python"
    script.parent.mkdir()
    script.write_text(f'#!/bin/sh\n{PYTHON} "$@"\nexit $?\n')
    script.chmod(0o755)
    assert "is a script" in shop.why_cold(python=str(script))


THREAD = "import threading as t; t.Thread(target=t.Event().wait, name='tick', daemon=True).start()"


@pytest.mark.long
def test_a_refusal_names_all_its_causes_with_their_remedies(shop):
    shop.write(f"{THREAD}\nout = open('out', 'w')")
    thread, file = shop.why_cold().split("; ")
    assert thread.endswith("starts the thread 'tick': start it in a handler of worker_init")
    assert file.endswith("/out for writing: open it on first use")


@pytest.mark.long
def test_idle_connections_and_the_thread_of_an_allocator_prevent_no_fork(shop):
    shop.write(
        "import _thread, os, redis, time\n"
        "cache = redis.from_url(os.environ['CELERY_BROKER_URL']); cache.ping()\n"
        "def allocate():\n"
        "    open('/proc/thread-self/comm', 'wb', buffering=0).write(b'jemalloc_bg_thd')\n"
        "    named.release(); time.sleep(99)\n"
        "named = _thread.allocate_lock(); named.acquire()\n"
        "_thread.start_new_thread(allocate, ()); named.acquire()"
    )
    assert shop.why_cold() == ""


@pytest.mark.long
def test_a_server_that_must_not_fork_becomes_the_worker_and_outlives_its_branch(shop, ground):
    shop.write(f"{THREAD}; PRICE = 1")
    assert "tick" in shop.why_cold()  # a start that is called off leaves the server to the next
    worker = shop.start("w", why_cold="tick")
    assert "tick" in shop.why_cold("w2")
    ground.multi.stop(5)
    ground.multi._interpreter.stop(5)
    assert [shop.report("w")["loaded_by"]] == [worker.pid] == shop.servers()
    assert ground.branch().find("w").pid == worker.pid
    ground.multi.signal("w", worker, "TERM")
    eventually(lambda: ground.ended, WAIT_S)
    assert ground.multi.observe(worker).exit_status == 0


@pytest.mark.long
def test_an_application_with_a_port_gets_no_second_fork_server(shop):
    shop.write("import socket; server = socket.create_server(('127.0.0.1', 9100))")
    for number in range(2):
        version = CodeVersion(release=number, needs_cold_start=True)
        assert "opens a socket on a port" in shop.why_cold(version=version)
    assert len(shop.servers()) == 1


@pytest.mark.parametrize(
    ("code", "loads"),
    [
        ("import os; copy = dict(os.environ); PRICE = 1", 1),
        pytest.param(
            "import fcntl; f = open('x', 'a+'); fcntl.flock(f, fcntl.LOCK_SH); PRICE = 1",
            1,
            marks=pytest.mark.long,
        ),
        pytest.param("import os; PRICE = len(os.getenv('LATE', ''))", 2, marks=pytest.mark.long),
        pytest.param(
            "import fcntl; f = open('x', 'a'); fcntl.flock(f, 2); PRICE = 1",
            2,
            marks=pytest.mark.long,
        ),
    ],
    ids=["plain", "shared lock", "variable", "lock"],
)
def test_a_head_start_counts_unless_the_guess_has_mattered(shop, ground, code, loads):
    shop.write(code)
    source = ApplicationSource(celery_app="sample_app", python=PYTHON)
    guess = replace(shop.launch("w", env={"CYME_RESULT_BACKEND": "rpc://"}), config=())
    env = {"LATE": "x", "CYME_RESULT_BACKEND": ground.broker_url}
    with ground.multi.head_start(guess, source):
        eventually((shop.directory / "loads").exists, WAIT_S)
        why_cold = "locks the file" if "flock" in code else ""
        shop.start("w", why_cold, CodeVersion(source=source), env=env)
    report = shop.report("w")
    assert (report["price"], report["env"]["LATE"], len(shop.servers())) == (1, "x", loads)
    assert "task_time_limit=(int)99" in report["argv"]


@pytest.mark.long
def test_a_head_start_that_no_worker_needs_ends(shop, ground):
    source = ApplicationSource(celery_app="sample_app", python=PYTHON)
    with ground.multi.head_start(shop.launch("w"), source):
        eventually((shop.directory / "loads").exists, WAIT_S)
        (server,) = eventually(shop.servers, WAIT_S)
    eventually(lambda: not lives(server), WAIT_S)
