"""A start finds the directory of an earlier one, also if Cyme 0.7 has made it."""

import os
from itertools import count
from pathlib import Path

import pytest

from cyme.branch.base import open_base
from cyme.branch.directory import LOCK_FILE, WATCH_FILE
from cyme.branch.history.search import find_history
from cyme.branch.settings import read_settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.watched import watched_parameters
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import SettingsError, WorkerStartFailed
from cyme.models.changes import spec_with
from cyme.models.records import App, WorkerSpec
from cyme.values import replace
from tests.cli.conftest import Cli

URL = "redis://127.0.0.1:1/0"
ANSWERS = {
    **dict.fromkeys(("login_method", "pool", "concurrency", "result_backend", "missing_queue")),
    **dict.fromkeys(("prefetch_multiplier", "process_start_timeout_s")),
    **dict.fromkeys(("left_out", "queues", "consumed", "said", "worker_options", "files"), ()),
    "celery": "5.7",
    "broker_url": URL,
    "transport": "{}",
    "ssl": "False",
    "timezone": "UTC",
    "serializer": "json",
    "accepts": ["json"],
    "acks_late": False,
    "is_direct": False,
    "control_exchange": "celery",
    "event_exchange": "celeryev",
    "tasks": ["shop.pay"],
    "has_own_tasks": True,
    "routes": {},
}


class Starts:
    """Runs a command line up to the point where its watch has opened a directory.

    Attributes:
        answers: What every application reports; None if it does not load.
        spec: The parameters that the watched app had when the last start opened its records.
    """

    def __init__(self, cli, monkeypatch):
        self.answers = dict(ANSWERS)
        self.loads = 0
        self.spec = self.settings = None
        self._cli = cli
        self._monkeypatch = monkeypatch
        self._moments = count(1)
        monkeypatch.setattr("cyme.cli.main.become_watch", lambda _, variables: self._run(variables))
        monkeypatch.setattr(ApplicationLoader, "_ask", lambda *_: self._load())

    def __call__(self, line, workdir="41"):
        """Return the name of the directory."""
        (place := Path(os.environ["CYME_STATE_DIR"]).with_name(workdir)).mkdir(exist_ok=True)
        self._monkeypatch.chdir(place)
        self._cli(line)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "environ", self._variables)
            self._open()
        moment = next(self._moments)
        os.utime(self.settings.instance_dir / LOCK_FILE, (moment, moment))
        return self.settings.instance_dir.name

    def as_of_0_7(self, line, workdir="41"):
        """Do as that version, which takes the name for the command line and writes no identity."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("cyme.branch.history.search.take_default_directory", lambda: None)
            name = self(line, workdir)
        assert not (self.settings.instance_dir / WATCH_FILE).exists()
        return name

    def _run(self, variables):
        self._variables = dict(variables)

    def _load(self):
        self.loads += 1
        if self.answers is None:
            raise WorkerStartFailed("It is broken.")
        return self.answers

    def _open(self):
        lifetimes = ShutdownStack(bool)
        try:
            loaded, history = find_history(read_settings({"watch": True}, None), None, lifetimes)
            self.settings = loaded.settings
            records = open_base(loaded, lifetimes, None, history).records
            name = self.settings.watched_app
            app = records.app(name) or App(name=name, spec=WorkerSpec(), stamp=records.next_stamp())
            self.spec = app.spec
            spec = spec_with(app.spec, watched_parameters(self.settings))
            records.commit([replace(app, spec=spec, stamp=records.next_stamp())], 60.0)
        finally:
            lifetimes.stop()


@pytest.fixture
def start(state, capfd, monkeypatch):
    monkeypatch.delenv("CELERY_BROKER_URL", raising=False)
    return Starts(Cli(capfd), monkeypatch)


@pytest.mark.parametrize("is_of_0_7", [False, True])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (f"watch {URL}", "watch -A shop"),
        ("watch -A shop", f"watch {URL}"),
        ("watch -A shop -a shop", "watch -A shop -a shop"),
        (f"watch {URL} -A shop", "watch -A shop"),
        ("watch --worker-command 'shop worker -c 2'", f"watch {URL}"),
        ("watch redis://localhost:1 --control-exchange celery", "watch -A shop"),
    ],
)
def test_the_directory_and_the_cluster_stay(start, first, second, is_of_0_7):
    name = (start.as_of_0_7 if is_of_0_7 else start)(first)
    assert start(second, "42") == start.settings.cluster == name


def test_flower_keeps_its_directory_on_its_own_port(start):
    name = start.as_of_0_7(f"--broker {URL} flower --persistent --db ../flower")
    line = "--broker redis://localhost:1/0 flower --persistent --db ../flower"
    assert start(line, "42") == name != start(f"{line} --port=5556")


def test_the_options_of_a_url_meet_the_settings_of_an_application(start):
    prefixed = start.as_of_0_7(f"watch {URL} --key-prefix p:")
    plain = start("watch -A shop")
    start.answers["transport"] = "{'global_keyprefix': 'p:', 'sep': ':'}"
    assert start("watch -A shop") == prefixed != plain
    assert start.spec.extra_config is None, "it would override the application's options"
    start.answers["event_exchange"] = "shopev"
    assert start("watch -A shop") not in {prefixed, plain}


def test_a_url_forgets_the_code_and_gives_the_history_to_no_other_application(start):
    name = start("watch -A shop")
    assert start(f"watch {URL}") == name
    assert (start.spec.celery_app, start.spec.workdir) == (None, None)
    assert len({name, start("watch -A post"), start("watch -A shop -a shop")}) == 3


def test_all_directories_that_fit_are_named_and_stay(start, state, caplog):
    names = [start.as_of_0_7("watch -A shop", each) for each in ("41", "42")]
    names.append(start.as_of_0_7(f"watch {URL}"))
    assert start("watch -A shop", "43") == names[1]
    assert all(name in caplog.text for name in names)
    assert {each.name for each in (state / "watch").iterdir()} == set(names)


def test_a_named_directory_and_a_named_cluster_win(start, state, monkeypatch):
    name = start(f"watch {URL}")
    monkeypatch.setenv("CYME_CLUSTER", "ours")
    assert (start("watch -A shop"), start.settings.cluster) == (name, "ours")
    monkeypatch.setenv("CYME_INSTANCE_DIR", str(state / "named"))
    assert start("watch -A shop") == "named"


def test_the_default_app_of_a_shell_hides_no_history(start, monkeypatch):
    name = start(f"watch {URL}")
    monkeypatch.setenv("CYME_APP", "shop")
    assert (start("watch -A shop"), start.settings.watched_app) == (name, "watched")


def test_an_application_is_loaded_once_and_may_fail_where_it_has_loaded_before(start):
    name = start(f"watch {URL}")
    start("watch -A shop")
    assert start.loads == 1
    start.answers = None
    assert start("watch -A shop") == name
    with pytest.raises(SettingsError, match=r"does not load\. It is broken"):
        start("watch -A shop", "42")
