"""A branch as a service, with a systemd that only records what it is told."""

import os
import pwd
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from cyme.branch.directory import SETTINGS_FILE
from cyme.branch.hosting.setup import isolating, systemd_service, upgrading
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.hosting.setup.systemd_service import UNIT, SystemdService
from cyme.errors import SettingsError, StartupError
from tests.accounts import SHOP, Accounts, mode_of


class Systemd:
    """Has the ``properties`` of the unit. A command with the word ``failing`` fails."""

    def __init__(self, root):
        self.home = root / "home"
        self.units = root / "units"
        self.unit = root / "own.service"
        self.variables = root / "environment"
        self.properties = {}
        self.commands = []
        self.failing = None
        self.journal = ""

    def install_by_hand(self, *more, **properties):
        places = ["--instance-dir", f"{self.home}/branch", "--state-dir", f"{self.home}/shared"]
        self.unit.write_text("[Service]")
        self.variables.touch()
        self.properties = {
            "FragmentPath": str(self.unit),
            "EnvironmentFiles": f"{self.variables} (ignore_errors=yes)",
            "ExecStart": f"argv[]=cyme-branch {shlex.join([*places, *more])} ; ignore_errors=no",
            "User": "shop",
            **properties,
        }

    def run(self, command, **_options):
        printed = self.journal if command[0] == "journalctl" else ""
        if command[1] == "show" and command[-1] == UNIT:
            printed = self.properties.get(command[3].removeprefix("--property="), "")
        elif command[1] != "show":
            self.commands.append(" ".join(command))
        return subprocess.CompletedProcess(command, int(self.failing in command), printed, "no\n")


@pytest.fixture
def systemd(state, tmp_path, monkeypatch):
    it = Systemd(tmp_path)
    it.units.mkdir()
    Accounts(monkeypatch)
    monkeypatch.setattr(subprocess, "run", it.run)
    monkeypatch.setattr(systemd_service, "is_available", lambda: True)
    monkeypatch.setattr(systemd_service, "USER", "shop")
    monkeypatch.setattr(systemd_service, "SERVICE_HOME", it.home)
    monkeypatch.setattr(systemd_service, "UNITS", it.units)
    monkeypatch.setattr(systemd_service, "DROP_IN", it.units / "drop-ins" / "init.conf")
    monkeypatch.setattr(SystemdService, "directory", it.home / "branch")
    monkeypatch.setattr(SystemdService, "state_dir", it.home / "shared")
    return it


def prepared(settings=""):
    service = SystemdService()
    service.prepare()
    (service.directory / SETTINGS_FILE).write_text(settings)
    return service


def test_under_systemd_the_branch_is_the_service_with_its_variables(systemd):
    systemd.install_by_hand()
    systemd.variables.write_text("CYME_CAPACITY=3\nBARE\n")
    machine = Machine.find({}, None, may_install=True)
    assert (type(machine.runner), machine.given.settings.capacity) == (SystemdService, 3)
    assert systemd_service.variables() == {"CYME_CAPACITY": "3"}


def test_the_directories_belong_to_the_user_of_the_service(systemd):
    directory = prepared().directory
    assert (systemd.home.stat().st_uid, directory.stat().st_uid) == (SHOP, SHOP)


def test_a_new_service_gets_the_capabilities_for_both_units(systemd):
    prepared().start()
    drop_ins = list(systemd.units.glob("cyme-*.service.d/isolation.conf"))
    assert ["AmbientCapabilities=CAP_SETUID" in it.read_text() for it in drop_ins] == [True, True]


def test_an_earlier_branch_keeps_its_user_until_it_is_converted(systemd):
    (systemd.home / "branch").mkdir(parents=True)
    (systemd.home / "branch/branch.id").touch()
    prepared().start()
    SystemdService().start()  # as an upgrade does
    assert list(systemd.units.glob("*/isolation.conf")) == []
    assert "cyme-branch isolate" in SystemdService().described()

    systemd.failing = "restart"
    with pytest.raises(StartupError):
        SystemdService().isolate()
    assert list(systemd.units.glob("*/isolation.conf")) == []

    systemd.failing = None
    SystemdService().isolate()
    assert len(list(systemd.units.glob("*/isolation.conf"))) == 2


def test_a_branch_in_the_home_of_the_service_must_move_first(systemd):
    systemd.home.mkdir()
    (systemd.home / "branch.id").touch()
    with pytest.raises(SettingsError, match="is a branch's directory"):
        prepared()


def test_the_options_in_a_unit_of_the_user_are_not_lost(systemd):
    systemd.install_by_hand("--capacity", "3")
    with pytest.raises(SettingsError, match="has options that would be lost"):
        prepared()


def test_the_user_of_an_installed_unit_is_not_changed(systemd):
    systemd.install_by_hand(User="blog")
    with pytest.raises(SettingsError, match=r"has User=blog\. Change that"):
        SystemdService(as_root=True).prepare()


def test_a_user_that_does_not_exist_runs_nothing(systemd):
    systemd.install_by_hand(User="ghost")
    with pytest.raises(StartupError, match="The service's user ghost does not exist"):
        SystemdService().remove()


def test_a_variable_that_would_override_the_settings_is_refused(systemd):
    systemd.install_by_hand(Environment="CYME_CAPACITY=3")
    with pytest.raises(SettingsError, match="another value in its variable CYME_CAPACITY"):
        prepared("capacity = 5").start()
    assert list(systemd.units.iterdir()) == []


def test_everybody_can_read_the_units(systemd):
    earlier = os.umask(0o077)
    try:
        SystemdService().start()
    finally:
        os.umask(earlier)
    assert mode_of(systemd.units / UNIT) == 0o644


def test_a_start_that_fails_has_the_last_error_of_the_journal(systemd):
    systemd.failing = "restart"
    systemd.journal = "cyme-branch: The port is in use.\ncyme-branch: warning: it runs as root\n"
    with pytest.raises(StartupError, match=r"did not start\. The port is in use\.$"):
        SystemdService().start()


def test_a_set_up_that_fails_removes_only_what_it_has_made(systemd):
    prepared().remove()
    assert not systemd.home.exists()
    assert f"systemctl stop {UNIT}" not in systemd.commands


def test_root_upgrades_the_service_of_another_user(systemd):
    systemd.install_by_hand()
    prepared()
    systemd.failing = "restart"
    with pytest.raises(StartupError, match="The branch did not start"):
        upgrading.upgrade.main([], standalone_mode=False)


def test_only_a_service_can_isolate_its_apps(computer):
    computer.set_up()
    assert "Only a service" in computer.refusal("isolate", "--yes")


@pytest.mark.skipif(bool(os.geteuid()) or sys.platform != "linux", reason="it needs root on Linux")
def test_a_conversion_lists_what_only_the_user_of_the_service_can_write():
    account = pwd.getpwnam("nobody")
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        for each in ("uploads/old", "cyme/branch", "public", "code"):
            (top / each).mkdir(parents=True)
            if each != "code":
                os.chown(top / each.partition("/")[0], account.pw_uid, -1)
        top.chmod(0o755)
        (top / "public").chmod(0o777)
        assert isolating._writable(account, [name], top / "cyme/branch") == [f"{name}/uploads"]
