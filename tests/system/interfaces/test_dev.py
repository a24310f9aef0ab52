"""``cyme dev`` with a real branch, broker and worker."""

import re
import signal
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest

from tests.cli.dev.projects import write
from tests.system.branches import clean_environment, lives
from tests.system.command import Cyme
from tests.system.terminal import Terminal, has_prompt
from tests.waiting import eventually

WAIT_S = 100.0
pytestmark = pytest.mark.timeout(400)

SHOP = """\
import logging, subprocess, time
from celery import Celery

app = Celery("shop")
app.conf.task_routes = {"shop.add": {"queue": "sums"}}

@app.task
def add(a, b):
    logging.getLogger("shop").info("adding")
    return a + b

@app.task
def late():
    import lazy
    return lazy.VALUE

@app.task
def hang():
    subprocess.Popen(["sleep", "600"], start_new_session=True)
    print("hanging")
    time.sleep(600)

@app.task
def pause(word):
    breakpoint()
    return word
"""
BEAT = 'app.conf.beat_schedule = {"sum": {"task": "shop.add", "schedule": 1, "args": (2, 3)}}\n'
STUCK = """
import threading
from celery.signals import worker_init
worker_init.connect(lambda **_: threading.Event().wait(), weak=False)
"""
#: A load ends only when a second one has begun.
MEET = """
import os
with open("../loads", "a") as file:
    file.write("x")
while os.path.getsize("../loads") % 2:
    time.sleep(0.05)
"""


class Dev:
    """The command in a project, with its output in a file."""

    def __init__(self, room):
        self.room, self.project, self._read = room, room / "project", 0
        self.state = ("--state-dir", str(room / "state"))
        self.command = [sys.executable, "-m", "cyme.cli", "dev", "--port", "0", *self.state]
        self.options = {"cwd": self.project, "env": clean_environment(room)}
        self.options["env"] |= {"VIRTUAL_ENV": sys.prefix}

    def start(self, files):
        self.save(files)
        with (self.room / "output").open("w") as output:
            self.process = subprocess.Popen(
                self.command, stdout=output, stderr=output, **self.options
            )

    def save(self, files):
        write(self.project, files)

    @property
    def output(self):
        return (self.room / "output").read_text()

    def shows(self, pattern):
        """Wait for a pattern after the previous one."""
        try:
            found = eventually(lambda: re.compile(pattern).search(self.output, self._read), WAIT_S)
        except AssertionError:
            pytest.fail(f"{pattern!r} is not in:\n{self.output}")
        self._read = found.end()

    def send(self, *words):
        Cyme()(*self.state, "--timeout", str(WAIT_S), "send", "shop", *words)

    def family(self):
        return [each.pid for each in psutil.Process(self.process.pid).children(recursive=True)]

    def interrupt(self):
        family = self.family()
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(WAIT_S) == 130
        eventually(lambda: not any(map(lives, family)))


@pytest.fixture
def dev(room):
    made = Dev(room)
    yield made
    with suppress(AttributeError):
        made.process.terminate()
        made.process.wait(WAIT_S)


def test_a_periodic_task_runs_on_its_routed_queue_and_nothing_is_left(dev):
    dev.start({"shop.py": SHOP + BEAT + MEET})
    dev.shows(r"application +shop:app \(from shop.py\)")
    dev.shows(r"info +shop.add: adding\n(.*\n)*?.*SUCCESS +shop.add\(2, 3\) in [\d.]+ s: 5\n")
    assert "redis://" not in dev.output  # a file is no place for the broker's password
    dev.interrupt()
    assert (dev.room / "loads").read_text() == "xx"  # for the settings, and for all the rest
    assert {each.name for each in dev.project.iterdir()} <= {"shop.py", "__pycache__"}


@pytest.mark.soak
def test_a_slow_start_has_ten_minutes_and_a_save_ends_it(dev):
    dev.start({"shop.py": SHOP + STUCK})
    dev.shows("The worker is still starting")
    children = psutil.Process(dev.process.pid).children()
    assert any("--start-timeout 600" in " ".join(each.cmdline()) for each in children)
    dev.save({"shop.py": SHOP})
    dev.shows("is ready")
    dev.interrupt()


@pytest.mark.soak
def test_a_missing_worker_command_needs_an_environment_and_no_save(dev):
    dev.command += ["--worker-command", "shop-server celery worker"]
    dev.options["env"] |= {"VIRTUAL_ENV": "", "CONDA_PREFIX": ""}
    dev.start({"uv.lock": ""})
    dev.shows(r"Tasks wait in their queues.*\n")
    assert "create it with: uv sync" in dev.output
    dev.interrupt()


@pytest.mark.soak
def test_each_save_takes_effect_also_after_code_that_does_not_load(dev):
    dev.start({"shop.py": SHOP + "import missing\n", "lazy.py": "VALUE = 'one'"})
    dev.shows(r"import missing\n(.*\n)*.*does not load: ModuleNotFoundError")
    dev.save({"missing.py": ""})
    dev.shows("ready")
    dev.send("shop.late")
    dev.shows(r"shop.late\(\) .*'one'")
    dev.save({"lazy.py": "VALUE = 1 / 0"})
    dev.shows(r"lazy.py changed(.*\n)*.*ready")
    dev.send("shop.late")
    dev.shows(r"VALUE = 1 / 0\n(.*\n)*.*FAILURE +shop.late")
    dev.save({"missing.py": "import time; open('hangs', 'w'); time.sleep(600)"})
    eventually((dev.project / "hangs").exists, WAIT_S)
    dev.save({"missing.py": "", "shop.py": SHOP.replace("sums", "others") + BEAT})
    dev.shows(r"queues .*others")
    dev.shows(r"SUCCESS +shop.add")


@pytest.mark.soak
def test_the_worker_has_the_saved_variables_and_the_pool_of_a_procfile(dev):
    lazy = "import os, threading\nVALUE = os.environ['PW'], threading.current_thread().name"
    dev.start({"shop.py": SHOP, "lazy.py": lazy, ".env": "PW=a$b-${UNSET:-c}"})
    dev.shows(r"variables +1 from .env(.*\n)*.*ready")
    dev.send("shop.late")
    dev.shows(r"'a\$b-c', 'MainThread'")
    dev.save({"Procfile": "w: celery -A shop worker -P threads -c 2", ".env": "PW=new"})
    dev.shows(r"pool=threads(.*\n)*.*ready")
    dev.send("shop.late")
    dev.shows("'new', 'ThreadPool")
    dev.interrupt()


@pytest.mark.soak
def test_a_second_command_is_refused_and_a_hanging_task_ends_with_the_first(dev):
    dev.start({"shop.py": SHOP})
    dev.shows("ready")
    second = subprocess.run(
        dev.command, capture_output=True, text=True, timeout=WAIT_S, check=False, **dev.options
    )
    assert "already runs in this project, with its page at http" in second.stderr
    dev.send("shop.hang")
    dev.shows("hanging")
    dev.interrupt()


@pytest.mark.soak
def test_an_interpreter_without_the_client_of_the_embedded_broker_is_named(dev):
    dev.options["env"]["VIRTUAL_ENV"] = str(dev.room)
    script = f'#!/bin/sh\nPYTHONPATH={dev.room}/lib exec {sys.executable} "$@"\n'
    write(dev.room, {"bin/python": script, "lib/redis.py": "raise ImportError"})
    (dev.room / "bin/python").chmod(0o755)
    dev.start({"shop.py": SHOP})
    dev.shows(r"pip install 'celery\[redis\]'")
    assert dev.process.wait(WAIT_S) == 1


@pytest.mark.soak
def test_a_breakpoint_opens_the_debugger_in_the_terminal(dev):
    dev.save({"shop.py": SHOP})
    with Terminal(dev.room, columns=160, rows=50, variables={"VIRTUAL_ENV": sys.prefix}) as shell:
        shell.type("cd project; cyme dev --debug --port 0", "Enter")
        shell.wait_for("worker is ready", WAIT_S)
        dev.send("shop.pause", "before")
        shell.wait_for("(Pdb)")
        shell.type("word = 'after'", "Enter")
        shell.type("continue", "Enter")
        shell.wait_for(re.compile(r"SUCCESS +shop.pause\('before'\) .*'after'"))
        shell.type("", "C-c")
        shell.wait_for(has_prompt)


@pytest.mark.soak
def test_a_worker_command_runs_and_a_breakpoint_names_the_option_for_it(dev):
    work = "from shop import app\napp.worker_main(['worker'])"
    dev.start({"shop.py": SHOP, "Procfile": "w: python -m work", "work.py": work})
    dev.shows(r"application +python -m work \(from Procfile\)(.*\n)*.*ready")
    Cyme()(*dev.state, "--timeout", str(WAIT_S), "send", "work", "shop.pause", "word")
    dev.shows(r"breakpoint\(\) in shop.py, line \d+ is skipped.*cyme dev --debug")
    dev.shows(r"SUCCESS +shop.pause")
    dev.interrupt()


@pytest.mark.soak
def test_a_missing_environment_is_not_left_to_a_save(dev):
    del dev.options["env"]["VIRTUAL_ENV"]
    dev.start({"api/shop.py": f"import absent\n{SHOP}", "api/requirements.txt": "absent"})
    dev.shows(r"finds no environment.*cd api && python -m venv")
