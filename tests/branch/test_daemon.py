import io
import os
import resource
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from cyme.branch.daemon import detach, take_pid_file
from cyme.errors import DirectoryLocked, SettingsError
from tests.branch.running import environment

pytestmark = pytest.mark.processes

NOBODY = 65534

needs_root = pytest.mark.skipif(os.getuid() != 0, reason="only root can become somebody else")


def in_a_process(home, script):
    """Run a script in a process of its own, which it may change for good."""
    done = subprocess.run(
        [sys.executable, "-c", f"import os, resource\nfrom cyme.branch import daemon\n{script}"],
        env=environment(home),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_who_breaks_off_waiting_for_a_branch_in_the_background_ends_it(monkeypatch):
    class Interrupted(io.FileIO):
        def read(self, _size):
            raise KeyboardInterrupt

    monkeypatch.setattr(os, "fdopen", Interrupted)
    monkeypatch.setattr(sys, "orig_argv", ["python", "-c", "import time; time.sleep(60)"])
    before = psutil.Process().children()
    with pytest.raises(KeyboardInterrupt):
        detach([])
    assert psutil.Process().children() == before


@pytest.mark.parametrize(("before", "stops"), [("SIG_IGN", False), ("SIG_DFL", True)])
def test_a_hang_up_stops_a_branch_unless_nohup_started_it(home, before, stops):
    output = in_a_process(
        home,
        "import gevent, signal\n"
        "from cyme.branch.signals import Signals\n"
        f"signal.signal(signal.SIGHUP, signal.{before})\n"
        "signals = Signals(is_for_good=False)\n"
        "signals.install()\n"
        "os.kill(os.getpid(), signal.SIGHUP)\n"
        "gevent.sleep(0.1)\n"
        "print(signals.is_stop_asked())\n",
    )
    assert output == str(stops)


@needs_root
def test_it_becomes_another_user_for_good(home):
    output = in_a_process(
        home,
        f"daemon.become({NOBODY}, None)\n"
        "print(os.getresuid(), os.getresgid(), os.environ['USER'], 0 in os.getgroups())\n"
        "try: daemon.become(0, 0)\n"
        "except Exception as exc: print(exc)\n",
    )
    first, second = output.splitlines()
    assert first == f"{(NOBODY,) * 3} {(NOBODY,) * 3} nobody False"
    assert "--uid/--gid: this process may not become 0:0" in second


@needs_root
def test_a_user_who_may_not_read_what_a_branch_runs_is_warned(home):
    closed, opened = home / "closed", home / "opened"
    home.chmod(0o755)
    for directory, mode in ((closed, 0o700), (opened, 0o755)):
        directory.mkdir()
        (directory / "os.py").touch()
        directory.chmod(mode)
    output = in_a_process(
        home,
        f"daemon.become({NOBODY}, None)\n"
        f"places = [{str(opened / 'os.py')!r}, {str(closed / 'os.py')!r}]\n"
        f"daemon.check_readable({NOBODY}, places[:1])\n"
        f"try: daemon.check_readable({NOBODY}, places)\n"
        "except Exception as exc: print(exc)\n",
    )
    assert f"--uid: the user {NOBODY} may not read {closed / 'os.py'}" in output


@needs_root
def test_a_directory_that_is_closed_to_the_user_holds_no_settings(home):
    output = in_a_process(
        home,
        f"os.chdir({str(home)!r})\n"
        f"daemon.become({NOBODY}, None)\n"
        "from cyme.branch.settings import read_settings\n"
        "print(read_settings({}, None).file)\n",
    )
    assert output == "None"


@needs_root
def test_a_user_without_an_entry_needs_a_group(home):
    output = in_a_process(
        home,
        "try: daemon.become(54321, None)\n"
        "except Exception as exc: print(exc)\n"
        "daemon.become(54321, 54321)\n"
        "print(os.getresuid()[0], os.getgroups(), 'HOME' in os.environ)\n",
    )
    first, second = output.splitlines()
    assert "name its group with --gid" in first
    assert second == "54321 [] False"


@pytest.mark.parametrize("limits", ["64, hard", "128, 128"])
def test_open_files_are_raised_as_far_as_is_sensible(home, limits):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    most = 65_536 if hard == resource.RLIM_INFINITY else min(hard, 65_536)
    output = in_a_process(
        home,
        "soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)\n"
        f"resource.setrlimit(resource.RLIMIT_NOFILE, ({limits}))\n"
        "print(daemon.raise_open_files(), resource.getrlimit(resource.RLIMIT_NOFILE)[0])\n",
    )
    wanted = most if "hard" in limits else 128
    assert output == f"{wanted} {wanted}"


def test_a_pid_file_is_taken_once(tmp_path):
    path = tmp_path / "pid"
    path.write_text("1\n")  # left behind by an earlier one; that process lives, and is no branch
    remove = take_pid_file(path)
    with pytest.raises(DirectoryLocked, match=str(os.getpid())):
        take_pid_file(path)
    assert path.read_text() == f"{os.getpid()}\n"
    remove()
    take_pid_file(path)()
    assert not path.exists()


def test_a_pid_file_that_somebody_else_replaced_is_left_alone(tmp_path):
    path = tmp_path / "pid"
    remove = take_pid_file(path)
    path.unlink()
    path.write_text("1\n")
    remove()
    assert path.read_text() == "1\n"


def test_what_cannot_be_a_pid_file_is_refused_and_left_alone(tmp_path):
    (tmp_path / "notes.txt").write_text("precious")
    (tmp_path / "link").symlink_to(tmp_path / "pid")
    for path, why in (
        (tmp_path / "notes.txt", "is not a pid file"),
        (tmp_path / "link", "cannot be written"),
        (Path("/dev/null"), "/dev/null cannot be written"),
    ):
        with pytest.raises(SettingsError, match=why):
            take_pid_file(path)
    assert (tmp_path / "notes.txt").read_text() == "precious"
    assert not (tmp_path / "pid").exists()
