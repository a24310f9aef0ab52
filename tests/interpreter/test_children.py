"""A child gets what it is given, and its end is learnt of at once."""

import json
import os
import signal
import subprocess
import sys

import gevent
import pytest

from cyme.interpreter.children import spawn
from tests.waiting import eventually

PRINT_ALL = """
import json, os, sys
print(json.dumps({
    "argv": sys.argv[1:],
    "cwd": os.getcwd(),
    "colour": os.environ.get("COLOUR"),
    "home": os.environ.get("HOME"),
    "leads": os.getsid(0) == os.getpid(),
    "files": sorted(int(fd) for fd in os.listdir("/dev/fd") if os.path.exists(f"/dev/fd/{fd}")),
}))
"""


@pytest.fixture(autouse=True, params=["python", "libc"])
def _spawned_by(request, monkeypatch):
    def without_setsid(*_, **__):
        raise NotImplementedError("posix_spawn: setsid unavailable on this platform")

    if request.param == "libc":
        monkeypatch.setattr(os, "posix_spawn", without_setsid)


def start(tmp_path, code, *arguments, cwd=None):
    log_fd = os.open(tmp_path / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC)
    try:
        return spawn(
            [sys.executable, "-c", code, *arguments],
            env={"COLOUR": "red", "PATH": os.environ["PATH"]},
            cwd=str(cwd if cwd is not None else tmp_path),
            output_fd=log_fd,
            error_fd=log_fd,
        )
    finally:
        os.close(log_fd)


def test_a_child_gets_what_it_is_given_and_nothing_else(tmp_path):
    handed_on, other_end = os.pipe()
    os.set_inheritable(handed_on, True)
    directory = tmp_path / "it's $HOME; a *place"
    directory.mkdir()
    try:
        child = start(tmp_path, PRINT_ALL, "$(id)", "a b", "'", "", "-x", cwd=directory)
        assert child.ended.wait(10) == 0
    finally:
        os.close(handed_on)
        os.close(other_end)
    reported = json.loads((tmp_path / "log").read_text())
    files = reported.pop("files")
    assert files[:3] == [0, 1, 2]
    assert handed_on not in files
    assert reported == {
        "argv": ["$(id)", "a b", "'", "", "-x"],
        "cwd": str(directory),
        "colour": "red",
        "home": None,
        "leads": True,
    }


def test_reports_by_which_signal_a_child_was_ended_and_calls_at_once(tmp_path):
    child = start(tmp_path, "import time; time.sleep(60)")
    ends = []
    child.ended.rawlink(lambda ended: ends.append(ended.value))
    assert child.ended.wait(0.01) is None
    os.kill(child.pid, signal.SIGKILL)
    eventually(lambda: ends == [-signal.SIGKILL])
    assert child.ended.wait(0) == -signal.SIGKILL


def test_many_children_at_once_are_all_reaped(tmp_path):
    children = [start(tmp_path, f"raise SystemExit({n})") for n in range(10)]
    waits = [gevent.spawn(child.ended.wait, 20) for child in children]
    gevent.joinall(waits, timeout=20)
    assert [wait.value for wait in waits] == list(range(10))


def test_a_missing_path_is_an_exit_with_a_reason(tmp_path):
    child = start(tmp_path, "", cwd=tmp_path / "gone")
    assert child.ended.wait(10) not in {0, None}
    assert "gone" in (tmp_path / "log").read_text()


def test_the_end_of_a_first_child_is_noticed_however_soon_it_comes():
    script = """
import os, gevent
from cyme.interpreter.children import spawn

def until_ended(*arguments, start=os.posix_spawn, **options):
    return os.waitid(os.P_PID, start(*arguments, **options), os.WEXITED | os.WNOWAIT).si_pid

os.posix_spawn = until_ended
gevent.sleep(0.01)
spawn(["true"], env={}, cwd="/").ended.get(timeout=5)
"""
    subprocess.run([sys.executable, "-c", script], check=True, timeout=60)
