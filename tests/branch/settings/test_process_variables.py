"""What a branch reads from its own environment, and what it passes on."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from cyme.branch.settings import environment, sources
from cyme.branch.settings.sources import CONFIG_ENV, DEFAULT_FILE, load
from cyme.branch.settings.table import TABLE
from cyme.errors import SettingsError


@pytest.fixture
def environ(monkeypatch):
    environ = {}
    monkeypatch.setattr(environment, "os", SimpleNamespace(environ=environ, getpid=lambda: 7))
    return environ


def test_a_branch_with_a_settings_file_inherits_no_setting(environ):
    environ |= {CONFIG_ENV: "other.toml", TABLE[0].env: "1", "LANG": "C"}
    assert environment.environment_without_settings() == {"LANG": "C"}


def test_only_the_variables_of_proxies_go_with_a_proxy(environ):
    environ |= {"HTTPS_PROXY": "http://proxy", "no_proxy": "shop", "API_KEY": "hush"}
    assert environment.proxy_variables() == {"HTTPS_PROXY": "http://proxy", "no_proxy": "shop"}


def test_a_user_without_a_home_is_asked_for_a_state_directory(environ, monkeypatch, tmp_path):
    def no_home():
        raise RuntimeError("Could not determine home directory.")

    settings = load({}, {}, file=None, here=tmp_path).settings
    monkeypatch.setattr(Path, "home", no_home)
    with pytest.raises(SettingsError, match="Use --state-dir"):
        environment.shared_dir(settings)


@pytest.mark.parametrize(
    ("variables", "period_s"),
    [
        ({"WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "7"}, 2.0),
        ({"WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "8"}, None),
        ({}, None),
    ],
)
def test_only_a_watchdog_of_this_process_has_a_period(environ, variables, period_s):
    environ |= {"NOTIFY_SOCKET": "@notify", **variables}
    assert environment.take_notify_socket() == ("@notify", period_s)
    assert environ == {}


def test_the_settings_file_of_another_user_is_used_only_if_it_is_named(monkeypatch, tmp_path):
    def of_another_user(path, stat=Path.stat, **options):
        fields = list(stat(path, **options))
        fields[4] = os.getuid() + 1
        return os.stat_result(fields)

    file = tmp_path / DEFAULT_FILE
    file.touch()
    with monkeypatch.context() as patched:
        patched.setattr(Path, "stat", of_another_user)
        with pytest.raises(SettingsError, match="belongs to another user"):
            sources.load({}, {}, file=None, here=tmp_path)
        assert sources.load({}, {}, file=str(file), here=tmp_path).file == file
