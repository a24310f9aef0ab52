"""An application is loaded through its own worker command, and no worker starts."""

import fcntl
import sys

import pytest

from cyme.controller.application.sources import source_of
from cyme.errors import WorkerStartFailed
from cyme.models.records import WorkerSpec
from tests.controller.application.test_loader import applications
from tests.system.branches import lives

pytestmark = pytest.mark.processes

SHOP = """
import os
from celery import Celery
app = Celery("shop", broker=os.environ["PREPARED"])
@app.task(name="pay")
def pay(): pass
"""
PREPARE = """\
#!/usr/bin/env python
import fcntl, multiprocessing, os, subprocess, sys, threading, time
os.environ["PREPARED"] = "redis://127.0.0.1:1/3"
from shop import app
"""
START = "app.worker_main(['worker', '-Q', 'mails', '-c', 3, '-n', 'own@%h', '-B', '-D'])"


def load(project, code, command="./serve now"):
    (project / "shop.py").write_text(SHOP)
    for name in ("serve", "serve.py"):
        (project / name).write_text(PREPARE + code)
    spec = WorkerSpec(worker_command=command, workdir=str(project))
    return applications(project).load(source_of(spec, sys.executable))


@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "code"),
    [
        ("./serve 'a b'", f"assert sys.argv[1:] == ['a b']\n{START}"),
        ("python -u -m serve", START),
        ("serve.py", "app.Worker(queues=['mails'], concurrency=3, hostname='own@%h', loglevel=20)"),
        (
            "python serve -A shop worker --queues=mails -c3 -n own@%h",
            "from celery.bin.celery import celery\ncelery.main()",
        ),
    ],
)
def test_the_options_of_a_command_are_settings_of_its_application(tmp_path, command, code):
    found = load(tmp_path, code, command)
    assert (found.broker_url, found.tasks) == ("redis://127.0.0.1:1/3", ("pay",))
    assert (found.consumed, found.concurrency, found.node) == (("mails",), 3, "own@%h")
    assert "beat" not in found.option_variables
    assert found.lifecycle_hooks == ()


def test_a_command_loads_beside_its_worker_and_what_it_owns_is_noted(tmp_path):
    code = """
lock = open("one.lock", "w")
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
beside = subprocess.Popen(["sleep", "600"], start_new_session=True)
open("beside", "w").write(str(beside.pid))
"""
    with (tmp_path / "one.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        found = load(tmp_path, code + START)
    assert found.lifecycle_hooks == (
        "the file one.lock of its command",
        "a lock of its command",
        "a process that its command starts",
    )
    assert found.harmless_hooks == ()
    assert not lives(int((tmp_path / "beside").read_text()))


@pytest.mark.parametrize(
    ("command", "code", "why"),
    [
        ("absent worker", "", "absent is neither beside"),
        ("sleep 600", "", "is not a Python program"),
        ("python -c pass", "", "needs a file, or -m and a module"),
        ("/other/bin/python serve", "", "is not the interpreter"),
        ("./serve", "", "ended before it started a worker"),
        ("./serve", "sys.exit('no licence')", "before it started a worker: no licence"),
        ("./serve", "1 / 0", r"ZeroDivisionError.*serve, line 5"),
        ("./serve", "app.start(['beat'])", "runs 'celery beat'"),
        ("./serve", "os.execvp('celery', ['celery', '-A', 'shop', 'worker'])", "another program"),
        ("./serve", "subprocess.call('celery -A shop worker', shell=True)", "another program"),
        ("./serve a", "subprocess.call([sys.executable, *sys.argv])", "another program"),
        ("python -m serve", "subprocess.call([sys.executable, '-m', 'serve'])", "another program"),
        ("./serve", f"os.fork() and time.sleep(600)\n{START}", "in another process or thread"),
        (
            "./serve",
            f"threading.Thread(target=lambda: {START}).start()\ntime.sleep(600)",
            "in another process or thread",
        ),
    ],
)
@pytest.mark.long
def test_a_command_that_cannot_work_is_refused_with_its_reason(tmp_path, command, code, why):
    with pytest.raises(WorkerStartFailed, match=why):
        load(tmp_path, code, command)
