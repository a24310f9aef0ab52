"""The loader turns each answer of an application's interpreter into settings or a clear error."""

import os
from types import SimpleNamespace

import gevent
import pytest
from gevent.event import AsyncResult, Event

from cyme.base.text.urls import MASK
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import UnusableBroker, WorkerStartFailed
from cyme.interpreter.programs import Interpreter
from cyme.models import bundles
from cyme.models.application import ApplicationSource
from tests.rules.test_application import ANSWER

SOURCE = ApplicationSource(celery_app="shop", python="/srv/bin/python")
GOOD = {**ANSWER, "files": []}


class Answering(Interpreter):
    """Gives the answer and the exit status that a test has set."""

    def __init__(self, directory):
        super().__init__(directory, {"DB_PASSWORD": "opensesame1"})
        self.answer = GOOD
        self.status = AsyncResult()
        self.status.set(0)
        self.starts = 0
        self.has_started = Event()

    def start(self, python, arguments, *, output_fd, **_):
        self.starts += 1
        self.has_started.set()
        os.write(output_fd, repr(self.answer).encode())
        return SimpleNamespace(ended=self.status, end=lambda: None)


@pytest.fixture
def interpreter(tmp_path):
    return Answering(tmp_path)


@pytest.fixture
def loader(tmp_path, interpreter):
    return ApplicationLoader(tmp_path / "kept", interpreter)


def test_an_unchanged_application_is_loaded_once(loader, interpreter):
    assert loader.load(SOURCE) == loader.load(SOURCE)
    assert interpreter.starts == 1


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        ([1], "it is not a map"),
        ({"lacks": "celery"}, "has no celery. Install it there"),
        ({"error": "No login opensesame1"}, f"No login {MASK}. Cyme loaded 'shop'"),
    ],
)
def test_a_failed_load_says_why_without_secrets(loader, interpreter, answer, why):
    interpreter.answer = answer
    with pytest.raises(WorkerStartFailed) as failure:
        loader.load(SOURCE)
    assert why in failure.value.detail


def test_a_shipped_project_is_told_to_add_a_module_to_its_dependencies(loader, interpreter):
    python = f"/branch/{bundles.DIRECTORY}/0123456789abcdef/.venv/bin/python"
    interpreter.answer = {"lacks": "celery"}
    with pytest.raises(WorkerStartFailed, match="among the installed dependencies"):
        loader.load(ApplicationSource(celery_app="shop", python=python))


def test_a_broker_without_its_driver_is_refused(loader, interpreter):
    interpreter.answer = {**GOOD, "lack_of_transport": "No module named redis"}
    with pytest.raises(UnusableBroker, match="install its driver for /srv/bin/python"):
        loader.load(SOURCE)


def test_a_load_that_does_not_end_fails(loader, interpreter):
    interpreter.status.set(None)
    with pytest.raises(WorkerStartFailed, match="did not load within 600 s"):
        loader.load(SOURCE)


def test_a_load_that_is_broken_off_fails_for_its_caller(loader, interpreter):
    def break_off():
        interpreter.has_started.wait()
        loader.break_off(SOURCE)

    interpreter.status = AsyncResult()
    gevent.spawn(break_off)
    with pytest.raises(WorkerStartFailed, match="is being reloaded on request"):
        loader.check(SOURCE)


def test_an_application_is_read_again_when_a_file_of_it_has_changed(loader, interpreter, tmp_path):
    (tmp_path / "shop.py").touch()
    interpreter.answer = {**GOOD, "files": [(str(tmp_path / "shop.py"), 1)]}
    loader.load(SOURCE)
    interpreter.answer = {**GOOD, "timezone": "Europe/Vienna"}
    assert loader.load(SOURCE).timezone == "Europe/Vienna"
