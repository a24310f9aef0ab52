"""The application behind Flower's API is loaded again only when it must be."""

import os
import signal
import sys

import pytest

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks import application, kept_application
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import BrokerUnavailable, InvalidRequest
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from cyme.models.tasks import TaskRequest
from cyme.values import replace

pytestmark = pytest.mark.processes

#: The file ``failure`` has what the servers say to a login.
SHOP = """
import os, pathlib, sys
from celery import Celery

print(os.getpid(), file=open("imports", "a"))
app = Celery("shop", broker="overridden://")

@app.task(name="report")
def report(): pass

def try_backend(*_):
    if os.path.exists("failure"):
        raise OSError(pathlib.Path("failure").read_text())

if logins := sys.modules.get("_cyme.inside.programs.sender.logins"):
    logins._try_backend = try_backend
"""


@pytest.fixture
def source(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    env = (("CELERY_BROKER_URL", "memory://"), ("CYME_SETS_BROKER", "1"))
    return ApplicationSource(
        celery_app="shop", python=sys.executable, workdir=str(tmp_path), env=env
    )


@pytest.fixture
def kept(source, tmp_path, monkeypatch):
    monkeypatch.setattr(application, "LOADED_S_MAX", 0.0)
    for name in ("NEW_S", "FAILING_S_MAX", "KEEP_ALIVE_PERIOD_S"):
        monkeypatch.setattr(kept_application, name, 0.0)
    kept = kept_application.KeptApplication(source, Interpreter(tmp_path, {}), SystemClock())
    kept.load(timeout_s=30)
    yield kept
    kept.stop()


def imports(directory):
    return [int(pid) for pid in (directory / "imports").read_text().split()]


def send(kept, name="report"):
    return kept.send(TaskRequest(id="one", name=name, arguments="[[], {}]"), timeout_s=30).id


def test_one_import_gives_the_readers_settings_and_sends_at_any_age(kept, source, tmp_path):
    interpreter = Interpreter(tmp_path, {})
    adopted = ApplicationLoader(tmp_path / "one", interpreter).adopt(source, kept.settings)
    assert ApplicationLoader(tmp_path / "one", interpreter).load(source) == adopted
    assert send(kept) == "one"
    assert len(imports(tmp_path)) == 1
    read = ApplicationLoader(tmp_path / "other", interpreter).load(source)
    assert replace(adopted, files=read.files, load_took_s=read.load_took_s) == read


def test_an_unknown_task_loads_only_changed_code(kept, tmp_path):
    with pytest.raises(InvalidRequest):
        send(kept, "new")
    assert len(imports(tmp_path)) == 1
    (tmp_path / "shop.py").write_text(SHOP.replace("report", "new"))
    assert send(kept, "new") == "one"


def test_it_outlasts_a_server_that_is_down(kept, tmp_path):
    (tmp_path / "failure").write_text("Connection refused")
    with pytest.raises(BrokerUnavailable, match="Connection refused"):
        send(kept)
    kept.keep()
    (tmp_path / "failure").unlink()
    assert send(kept) == "one"
    assert len(imports(tmp_path)) == 1


def test_it_is_replaced_after_its_end_and_after_a_refused_password(kept, tmp_path):
    os.kill(imports(tmp_path)[0], signal.SIGKILL)
    kept.keep()
    assert len(imports(tmp_path)) == 2
    (tmp_path / "failure").write_text("invalid username-password pair")
    kept.keep()
    assert len(imports(tmp_path)) == 3
