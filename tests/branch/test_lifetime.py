"""From the start of a branch to its stop, with doubles of its parts and of its process."""

import gc
import os
import sys

import pytest

from cyme.branch import daemon, logs, serve
from cyme.branch.banner import BranchFacts
from cyme.branch.registry import RunningBranch
from cyme.branch.settings import Loaded, Settings
from cyme.branch.signals import Signals
from cyme.errors import DirectoryLocked, SettingsError
from tests.branch.parts import Screen
from tests.doubles import double, recorder

BRANCH = RunningBranch(id="b1", url=None, directory="/b1", pid=1, started="", cluster="default")
FACTS = BranchFacts(branch=BRANCH, rows=[("log", "here")], warnings=["it runs as root"])
OF_THE_PROCESS = (
    "_tune_interpreter", "close_directories_at_once", "limit_decompression", "forget_secrets",
    "alert_secret", "keep_application", "register", "learn_layouts",
)  # fmt: skip


@pytest.fixture
def run(state, tmp_path, monkeypatch):
    """Return a function that serves until the stop, which is asked for at the first wait."""

    def signals(*, is_for_good):
        return double(Signals, is_for_good=is_for_good, is_stop_asked=bool, wait=lambda *_: True)

    for name in OF_THE_PROCESS:
        monkeypatch.setattr(serve, name, lambda *_: tuple)
    monkeypatch.setattr(serve, "gc", double(gc))
    monkeypatch.setattr(serve, "daemon", double(daemon))
    monkeypatch.setattr(serve, "logs", double(logs, goes_to_file=bool))
    monkeypatch.setattr(serve, "take_notify_socket", lambda: ("", None))
    monkeypatch.setattr(serve, "Signals", signals)
    monkeypatch.setattr(serve, "start_branch", recorder(serve.start_branch, return_value=FACTS))

    def run(**settings):
        usual = {"without_http": True, "instance_dir": tmp_path, "stop_workers_at_exit": False}
        return serve.serve(Loaded(Settings(**usual | settings)))

    return run


@pytest.mark.parametrize(
    ("settings", "fate"),
    [
        ({}, "its workers keep running, and the next start adopts them"),
        ({"stop_workers_at_exit": True}, "its workers finish their tasks and stop with it"),
        ({"watch": True}, "the watched workers keep running"),
    ],
)
def test_a_terminal_learns_the_fate_of_the_workers_and_each_warning_once(
    run, monkeypatch, caplog, settings, fate
):
    monkeypatch.setattr(sys, "stdout", Screen(is_terminal=True))
    assert run(**settings) == 0
    assert f"Ctrl-C stops the branch; {fate}." in sys.stdout.shown
    assert "it runs as root" in sys.stdout.shown
    assert "it runs as root" not in caplog.text


def test_the_mask_for_new_files_is_set(run, monkeypatch):
    masks = []
    monkeypatch.setattr(os, "umask", masks.append)
    run(umask=0o027)
    assert masks == [0o027]


def test_a_user_who_cannot_read_cyme_starts_nothing(run):
    serve.daemon.check_readable.side_effect = SettingsError("It is hidden.")
    with pytest.raises(SettingsError, match="It is hidden"):
        run(uid=1001)
    serve.start_branch.assert_not_called()


def test_a_locked_directory_ends_a_branch_that_is_no_watch(run):
    serve.start_branch.side_effect = [DirectoryLocked("It is locked."), FACTS, FACTS]
    with pytest.raises(DirectoryLocked):
        run()


def test_a_second_watch_stops_without_the_directory(run, monkeypatch):
    checks = iter([False, True])
    monkeypatch.setattr(serve.SecondWatch, "is_outdated", lambda _: next(checks))
    serve.start_branch.side_effect = [DirectoryLocked("It is locked."), FACTS, FACTS]
    assert (run(watch=True), serve.start_branch.call_count) == (0, 2)
