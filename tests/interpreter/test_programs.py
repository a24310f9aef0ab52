"""Every program has the same surroundings, and no process of the application outlives it."""

import json
import subprocess
import sys

import gevent
import pytest

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks import application
from cyme.controller.application import loader
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.interpreter import programs
from tests.brokers.tasks.ground import CHECKOUT
from tests.interpreter.users import BRANCH_ONLY, USERS, interpreter_in, source_in
from tests.waiting import eventually

pytestmark = pytest.mark.slow

each_user = pytest.mark.parametrize("use", USERS)

#: It starts a child that reads its input, and one that ignores TERM.
STARTS_CHILDREN = """
import json, os, signal, subprocess, time
from celery import Celery

app = Celery("shop")
subprocess.Popen(["sh", "-c", "cat; sleep 600"])
signal.signal(signal.SIGTERM, signal.SIG_IGN)
subprocess.Popen(["sleep", "600"])
with open(os.environ["PLACE"] + "/seen.new", "w") as file:
    json.dump({"cwd": os.getcwd(), "env": dict(os.environ)}, file)
os.rename(file.name, os.environ["PLACE"] + "/seen")
"""
HANGS = "time.sleep(600)"


class Directory:
    """The directory of a branch, with an application in ``code``."""

    def __init__(self, path):
        self.path = path
        self.interpreter = interpreter_in(path)
        (path / "code").mkdir()

    def write(self, ending=""):
        (self.path / "code" / "sample_app.py").write_text(STARTS_CHILDREN + ending)

    def seen(self):
        """Wait until the application has started its children, and return what it saw."""
        eventually((self.path / "seen").exists, 60)
        return json.loads((self.path / "seen").read_text())

    def processes(self):
        return Processes().carrying("PLACE", lambda value: value == str(self.path))


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.setattr(programs, "KILL_AFTER_S", 0.3)
    made = Directory(tmp_path)
    yield made
    Processes().kill_all(made.processes)


@each_user
def test_a_program_has_the_surroundings_of_all_and_leaves_no_process(directory, use):
    directory.write()
    use(directory.interpreter, directory.path, 60.0)
    seen = directory.seen()
    assert seen["cwd"] == str(directory.path)
    assert (seen["env"]["INHERITED"], seen["env"]["SPT_NOENV"]) == ("yes", "1")
    assert not seen["env"].keys() & BRANCH_ONLY
    eventually(lambda: not directory.processes())


@each_user
@pytest.mark.long
def test_a_load_that_times_out_leaves_no_process(directory, use, monkeypatch):
    monkeypatch.setattr(application, "LOAD_S_MAX", 0.0)
    directory.write(HANGS)
    # A busy machine may need longer to reach the line that hangs.
    for timeout_s in (2.0, 10.0, 40.0):
        monkeypatch.setattr(loader, "LOAD_TIMEOUT_S", timeout_s)
        use(directory.interpreter, directory.path, timeout_s)
        if (directory.path / "seen").exists():
            break
    directory.seen()
    eventually(lambda: not directory.processes())


@pytest.mark.long
@each_user
def test_a_branch_that_stops_during_a_load_leaves_no_process(directory, use):
    directory.write(HANGS)
    using = gevent.spawn(use, directory.interpreter, directory.path, 600.0)
    directory.seen()
    assert len(directory.processes()) >= 3
    directory.interpreter.stop(10.0)
    eventually(lambda: not directory.processes())
    using.kill()


@pytest.mark.long
@each_user
def test_a_branch_that_is_killed_during_a_load_leaves_no_process(directory, use):
    directory.write(HANGS)
    command = [sys.executable, "-m", "tests.interpreter.users", use.__name__, directory.path]
    with subprocess.Popen(command, cwd=CHECKOUT) as branch:
        try:
            directory.seen()
            assert len(directory.processes()) >= 3
        finally:
            branch.kill()
    eventually(lambda: not directory.processes())


def test_a_program_that_ends_by_itself_leaves_no_process(directory):
    directory.write(
        "import sys; sys.modules['_cyme.inside.programs.sender.main'].EXIT_AFTER_IDLE_S = 0.1"
    )
    tasks = application.ApplicationTasks(
        source_in(directory.path), directory.interpreter, SystemClock()
    )
    tasks.load(timeout_s=60.0)
    eventually(lambda: not directory.processes())
    tasks.stop()
