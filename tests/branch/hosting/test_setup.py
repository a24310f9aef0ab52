"""The choices of ``init`` and ``join`` that need no running branch."""

import pytest

from cyme.branch.hosting.setup.addresses import likely
from cyme.branch.hosting.setup.machine import Machine, settings_of
from cyme.branch.hosting.setup.process import DetachedProcess
from cyme.branch.settings import load
from cyme.errors import SettingsError, StartupError


@pytest.mark.parametrize(
    ("interfaces", "expected"),
    [
        ({"127.0.0.1": "lo", "10.0.0.1": "eth0", "fe80::1%eth0": "eth0"}, ["10.0.0.1"]),
        ({"172.17.0.1": "docker0", "10.0.0.1": "eth0", "2001:db8::1": "eth0"}, ["10.0.0.1"]),
        ({"169.254.0.1": "eth0", "2001:db8::1": "eth0"}, ["2001:db8::1"]),
        ({"203.0.113.1": "eth0", "100.64.0.1": "tailscale0"}, ["203.0.113.1", "100.64.0.1"]),
        ({"10.0.0.1": "br-lan"}, ["10.0.0.1"]),
        ({"127.0.0.1": "lo", "::1": "lo"}, []),
    ],
)
def test_the_addresses_that_could_be_right(interfaces, expected):
    assert list(likely(interfaces)) == expected


def machine_with(tmp_path, flags=None, **variables):
    runner = DetachedProcess(tmp_path / "state/branch", tmp_path / "state")
    return Machine(runner, load(flags or {}, variables, here=tmp_path))


def test_the_settings_file_has_what_the_user_gave_in_any_way(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cyme.toml").write_text('takeover = false\nlog-size = 2048\numask = "027"\n')
    flags = {"label": ("zone=a", "disk=ssd"), "capacity": "3", "logfile": "b.log", "drain": True}
    machine = machine_with(
        tmp_path, flags, CYME_BROKER="redis://:p%22w@db/1", CYME_SUP_INTERVAL="2"
    )
    inherited = {"broker": "redis://other/0", "cluster": "shop"}
    with machine.setting_up(machine.planned("2001:db8::1", inherited), b"s" * 32):
        written, given = machine.settings(), machine.given.settings
    for name in ("takeover_s", "log_bytes_max", "umask", "labels", "capacity", "drain", "broker"):
        assert getattr(written, name) == getattr(given, name)
    assert (written.logfile, written.sup_interval_s) == (tmp_path / "b.log", 2.0)
    assert (written.cluster, str(written.address), str(written.bind)) == (
        "shop",
        "[::]:8443",
        "[::]:7700",
    )
    assert machine.secret() == b"s" * 32
    assert machine.settings_file.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("existing", [None, "lost+found", "branch.id"])
def test_a_failed_start_removes_what_is_new_and_no_data(tmp_path, existing):
    machine = machine_with(tmp_path)
    directory = machine.runner.directory
    if existing:
        directory.mkdir(mode=0o700, parents=True)
        (directory / existing).write_text("b1")
    before = set(tmp_path.rglob("*"))

    def start():
        with machine.setting_up(machine.planned("m1", {}), b"s" * 32):
            (directory / "backups").mkdir()
            (directory / "backups/copy").touch()
            raise StartupError("no")

    with pytest.raises(StartupError):
        start()
    assert not machine.is_set_up
    assert not (directory / "cluster.secret").exists()
    if existing == "branch.id":
        assert set(tmp_path.rglob("*")) >= {*before, directory / "backups/copy"}
    else:
        assert set(tmp_path.rglob("*")) == before


@pytest.mark.parametrize(
    "flags",
    [{"address": ":8000"}, {"bind": "127.0.0.1"}, {"bind": "0.0.0.0:0"}, {"without-http": True}],
)
def test_settings_that_would_keep_other_machines_out_are_refused(tmp_path, flags):
    with pytest.raises(SettingsError, match="Other machines"):
        settings_of(machine_with(tmp_path, flags).planned("10.0.0.1", {}))
