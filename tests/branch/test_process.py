"""The process of a branch: its pid file, its user and its limits. The system calls are doubles."""

import io
import os
import resource
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from cyme.branch import daemon
from cyme.branch.shutdown_stack import log_step
from cyme.branch.signals import Signals
from cyme.branch.systemd import ServiceManager
from cyme.errors import DirectoryLocked, DuplicateBranch, SettingsError
from tests.accounts import SHOP, Accounts
from tests.branch.parts import Screen
from tests.doubles import double


@pytest.fixture
def system(monkeypatch):
    Accounts(monkeypatch)
    monkeypatch.setattr(daemon, "os", double(os, geteuid=lambda: 0))
    monkeypatch.setattr(daemon, "take_home_of", lambda _uid: None)
    return daemon.os


def test_the_pid_file_of_a_living_process_is_not_taken(tmp_path):
    remove = daemon.take_pid_file(tmp_path / "pid")
    with pytest.raises(DirectoryLocked, match=f"The process {os.getpid()} that wrote the pid file"):
        daemon.take_pid_file(tmp_path / "pid")
    remove()


def test_another_file_is_not_overwritten_with_a_pid(tmp_path):
    (tmp_path / "notes").write_text("kept")
    with pytest.raises(SettingsError, match="is not a pid file"):
        daemon.take_pid_file(tmp_path / "notes")
    assert (tmp_path / "notes").read_text() == "kept"


def test_a_user_gets_its_own_groups_before_root_is_given_up(system):
    daemon.become(SHOP, None)
    assert [(name, *given) for name, given, _ in system.mock_calls] == [
        ("initgroups", "shop", SHOP),
        ("setregid", SHOP, SHOP),
        ("setreuid", SHOP, SHOP),
    ]


def test_a_user_without_an_entry_keeps_no_group_of_root(system):
    daemon.become(4711, 4712)
    system.setgroups.assert_called_once_with([])


def test_a_user_without_an_entry_needs_a_group(system):
    with pytest.raises(SettingsError, match="the user 4711 has no passwd entry"):
        daemon.become(4711, None)
    assert system.mock_calls == []


def test_without_a_user_root_keeps_its_groups(system):
    daemon.become(None, None)
    assert system.mock_calls == []


def test_a_file_that_the_new_user_cannot_read_is_named(tmp_path):
    with pytest.raises(SettingsError, match=r"the user 7 may not read .*hidden"):
        daemon.check_readable(7, [str(tmp_path), str(tmp_path / "hidden")])


def test_a_high_limit_of_open_files_is_not_lowered(monkeypatch):
    monkeypatch.setattr(daemon, "resource", double(resource, getrlimit=lambda _: (10**6, 10**6)))
    assert daemon.raise_open_files() == 10**6
    daemon.resource.setrlimit.assert_not_called()


@pytest.mark.parametrize(("report", "code"), [(b"1", 0), (b"", 3)])
def test_a_detached_start_ends_when_the_branch_is_ready_or_gone(monkeypatch, report, code):
    system = double(os, pipe=lambda: (8, 9), fdopen=lambda *_: io.BytesIO(report))
    monkeypatch.setattr(daemon, "os", system)
    monkeypatch.setattr(subprocess, "Popen", lambda *_, **__: SimpleNamespace(wait=lambda: 3))
    assert daemon.detach([]) == code


def test_the_banner_is_shown_before_the_terminal_is_given_up(system, monkeypatch):
    screens = {"stdout": Screen(), "stderr": Screen()}
    for name, screen in screens.items():
        monkeypatch.setattr(sys, name, screen)
        screen.write(name)
    daemon.notify_ready(9)
    assert [each.shown for each in screens.values()] == list(screens)


@pytest.mark.parametrize(("level", "shown"), [("INFO", "... binding\n"), ("WARNING", "")])
def test_a_step_is_shown_before_it_begins(monkeypatch, caplog, level, shown):
    caplog.set_level(level)
    monkeypatch.setattr(sys, "stderr", Screen(is_terminal=True))
    log_step("binding")
    assert sys.stderr.shown == shown


def test_a_second_signal_ends_the_process_with_its_last_words(monkeypatch):
    screen, ends = Screen(), []
    monkeypatch.setattr("logging.shutdown", lambda: None)
    monkeypatch.setattr(os, "_exit", lambda _code: ends.append(screen.shown))
    monkeypatch.setattr(sys, "stderr", screen)
    signals = Signals(is_for_good=False)
    screen.write("bye")
    signals._stop(signal.SIGTERM)
    signals._stop(signal.SIGTERM)
    assert [each[:3] for each in ends] == ["bye"]


def test_a_halt_reaches_whoever_waits_for_the_stop():
    signals = Signals(is_for_good=False)
    signals.stop_because(DuplicateBranch("Another b1 is alive."))
    with pytest.raises(DuplicateBranch):
        signals.wait()


def test_without_a_service_manager_nothing_is_sent(caplog):
    ServiceManager("", None).ready()
    assert caplog.records == []
