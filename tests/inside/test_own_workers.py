"""What Cyme adds to workers, and to which."""

import os
import subprocess
import sys
from pathlib import Path

import celery
from celery import Celery
from celery.signals import worker_init
from celery.worker import WorkController
from celery.worker.request import Request
from kombu.pidbox import Node

import cyme.tasks
from cyme.inside.worker.additions import MARKER
from tests.doubles import double

COMMAND = Path(cyme.tasks.__file__).parent / "bin" / "celery"

#: Prints what was loaded before the application, and what that gets.
APPLICATION = """
import os, sys
print(*sys.modules)
import click_repl
print(hasattr(click_repl, "repl"), flush=True)
os._exit(0)
"""

#: Imports a module only when the worker runs, as tasks may.
LATE_IMPORT = """
import os
from celery import Celery
from celery.signals import worker_init
app = Celery(broker="memory://")

@worker_init.connect
def run(**_):
    try:
        import helper
        print(helper.ANSWER, flush=True)
    finally:
        os._exit(0)
"""

NAMES_OF_TASKS = """
import os
from celery import Celery
from celery.signals import worker_init
app = Celery(broker="memory://")

@app.task
def pay(): pass

@worker_init.connect
def run(**_):
    print(*sorted(name for name in app.tasks if name.startswith("cyme")), flush=True)
    os._exit(0)
"""


def test_a_worker_that_no_branch_started_is_left_as_it_is(monkeypatch):
    monkeypatch.delenv(MARKER, raising=False)
    app, before = Celery(set_as_current=False), dict(vars(Request))
    worker_init.send(sender=double(WorkController, app=app))
    assert not any(app.steps.values())
    assert vars(Request) == before
    assert app.control.mailbox.node_cls is Node


def test_the_command_loads_nothing_that_workers_do_not_need(tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    done = subprocess.run(
        [sys.executable, COMMAND, "-A", "shop", "worker"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    *loaded, is_real = done.stdout.split()
    assert "celery.bin.worker" in loaded
    assert "prompt_toolkit" not in loaded
    assert is_real == "True", "the application gets the package that it asks for"


def test_a_directory_of_that_name_where_the_worker_runs_is_not_taken_for_cyme(tmp_path):
    """As ``cyme-branch -D cyme/branch1`` makes one in the project that it is started in."""
    (tmp_path / "cyme" / "branch1").mkdir(parents=True)
    (tmp_path / "shop.py").write_text("import cyme.tasks; print(cyme.tasks.__file__); exit()")
    done = subprocess.run(
        [sys.executable, "-S", COMMAND, "-A", "shop", "worker"],  # without what is editable
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(Path(celery.__file__).parents[1])},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.stdout.strip() == cyme.tasks.__file__, done.stderr


def test_a_task_imports_what_stands_beside_its_application(tmp_path):
    (tmp_path / "shop.py").write_text(LATE_IMPORT)
    (tmp_path / "helper.py").write_text("ANSWER = 42")
    done = subprocess.run(
        [sys.executable, COMMAND, "-A", "shop", "worker"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.stdout.split() == ["42"], done.stderr


def test_a_project_named_cyme_keeps_its_name_and_gets_the_tasks_of_cyme(tmp_path):
    (tmp_path / "cyme").mkdir()
    (tmp_path / "cyme" / "__init__.py").touch()
    (tmp_path / "cyme" / "tasks.py").write_text(NAMES_OF_TASKS)
    done = subprocess.run(
        [sys.executable, COMMAND, "-A", "cyme.tasks", "worker", "--include=cyme.tasks"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.stdout.split() == ["cyme.tasks.pay", "cyme.tasks.webhook"], done.stderr
