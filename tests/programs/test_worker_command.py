"""An application's own worker command runs in this process, up to the point where it wants one."""

import fcntl
import os
import shlex
import sys

import pytest
from celery.bin.celery import celery

from cyme.inside import command_loading, worker_command
from cyme.inside.worker_command import UnusableCommand
from cyme.worker_protocol.worker_command import COMMAND_VARIABLE
from tests.programs.processes import Ended, ending_os, module

WORKER = "app.Worker(queues=['mail', 'sms'])"
MULTI = "from celery.bin.celery import celery\ncelery.commands['multi'].make_context('multi', [])"


@pytest.fixture(autouse=True)
def shop(app, monkeypatch, tmp_path):
    """The module from which a command takes its application, and steps of the test."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, "shop", module("shop", app=app))
    monkeypatch.setattr(worker_command, "os", ending_os(getpid=os.getpid))
    monkeypatch.setattr(command_loading.system, "descendants", lambda _: [])
    for option in celery.params:
        monkeypatch.setattr(option, "default", option.default)
    sys.modules["shop"].directory = tmp_path
    return sys.modules["shop"]


def load(shop, code, command="python manage.py", loader=lambda: "loaded"):
    (shop.directory / "manage.py").write_text(f"import shop\nfrom shop import app\n{code}")
    os.environ[COMMAND_VARIABLE] = command
    return command_loading.load_by_command(loader)


@pytest.mark.parametrize("command", ["python -u manage.py", "python -m manage", "./manage.py"])
def test_the_options_and_the_application_of_the_command_go_to_the_worker(shop, command):
    assert load(shop, WORKER, command) == ("loaded", [])
    assert os.environ["CELERY_WORKER_QUEUES"] == "mail,sms"
    assert [each.name for each in celery.params if each.default is shop.app] == ["app"]


@pytest.mark.parametrize(
    ("command", "why"),
    [
        ("/elsewhere/python manage.py", "is not the interpreter of the parameter python"),
        ("python -X dev manage.py", "needs a file, or -m and a module"),
        ("python", "needs a file, or -m and a module"),
        ("./missing", "nor on PATH, nor in the working directory"),
        ("./start", "is not a Python program"),
    ],
)
def test_a_command_that_is_no_python_program_here_is_refused(shop, command, why):
    (shop.directory / "start").write_text("#!/bin/sh\n")
    with pytest.raises(UnusableCommand, match=why):
        load(shop, WORKER, command)


@pytest.mark.parametrize(
    ("code", "why"),
    [
        ("", "ended before it started a worker$"),
        ("raise SystemExit('no database')", "ended before it started a worker: no database"),
        (MULTI, "runs 'celery multi', and not one worker"),
    ],
)
def test_a_command_that_starts_no_worker_is_refused(shop, code, why):
    with pytest.raises(UnusableCommand, match=why):
        load(shop, code)


def pretend_fork():
    worker_command.os.getpid = lambda: -1


def test_a_child_of_the_command_may_run_another_command_of_celery(shop):
    shop.fork = pretend_fork
    with pytest.raises(UnusableCommand, match="ended before it started a worker"):
        load(shop, f"shop.fork()\n{MULTI}")


def test_a_worker_in_a_child_of_the_command_ends_the_load(shop):
    shop.fork = pretend_fork
    with pytest.raises(Ended):
        load(shop, f"shop.fork()\n{WORKER}")
    assert b"in another process or thread" in worker_command.os.write.call_args.args[1]


def test_a_command_that_runs_celery_as_another_program_ends_the_load(shop, audit_hooks):
    shop.run = lambda line: audit_hooks[0]("subprocess.Popen", (None, shlex.split(line)))
    with pytest.raises(Ended):
        load(shop, f"shop.run('celery -A shop worker')\n{WORKER}")
    assert b"with another program" in worker_command.os.write.call_args.args[1]


def test_the_error_of_the_load_is_raised_even_if_the_command_hides_it(shop):
    with pytest.raises(KeyError, match="setting"):
        load(shop, WORKER, loader=lambda: {}["setting"])


def test_the_command_gets_only_the_locks_that_it_waits_for(shop, monkeypatch):
    taken = []
    monkeypatch.setattr(fcntl, "flock", lambda file, _: taken.append(file))
    code = "import fcntl as f\nf.flock('data', f.LOCK_EX)\nf.flock('pid', f.LOCK_EX | f.LOCK_NB)"
    assert load(shop, f"{code}\n{WORKER}") == ("loaded", ["a lock of its command"])
    assert taken == ["data"]
