import fcntl
import json
import os
import platform
import pty
import signal
import struct
import subprocess
import sys
import termios
from contextlib import suppress
from http.client import HTTPConnection

import psutil
import pytest

from cyme.brokers.embedded.directory import BrokerDirectory
from tests.branch.running import NO_BROKER, RUN_TIMEOUT_S, Program, environment
from tests.certificates import self_signed
from tests.system.copies import Copy
from tests.waiting import eventually

pytestmark = pytest.mark.processes

WORKER_TIMEOUT_S = 60.0
STATE = ("--state-dir", "state")


class Terminal:
    """A terminal of 100 columns, and all that was written to it."""

    def __init__(self):
        self.ours, self.theirs = pty.openpty()
        fcntl.ioctl(self.theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 40, 100, 0, 0))
        os.set_blocking(self.ours, False)
        self._read = b""

    @property
    def text(self):
        with suppress(BlockingIOError, OSError):
            while piece := os.read(self.ours, 65536):
                self._read += piece
        return self._read.decode().replace("\r\n", "\n")

    def close(self):
        os.close(self.ours)
        os.close(self.theirs)


#: Has threads allocate at the same time, and prints what glibc says of its heaps.
ALLOCATES = """
import ctypes, threading
from cyme.branch import daemon

daemon.share_one_heap()
together = threading.Barrier(4)

def allocate():
    kept = [bytearray(5000) for _ in range(100)]
    together.wait()

threads = [threading.Thread(target=allocate) for _ in range(4)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
libc = ctypes.CDLL(None)
libc.malloc_info(0, ctypes.c_void_p.in_dll(libc, "stdout"))
libc.fflush(None)
"""


@pytest.fixture
def terminal():
    screen = Terminal()
    yield screen
    screen.close()


@pytest.fixture
def embedded(home, command):
    """Yield the home of programs whose embedded broker is stopped afterwards."""
    yield home
    command("broker", "stop", *STATE)


def test_a_watch_at_a_terminal_shows_its_banner_and_no_steps(home, terminal):
    arguments = (":0", "--watch", "--broker", "redis://127.0.0.1:1/0", "-D", "watch", *STATE)
    process = subprocess.Popen(
        [sys.executable, "-m", "cyme", *arguments],
        cwd=home,
        env=environment(home),
        stdin=terminal.theirs,
        stdout=terminal.theirs,
        stderr=terminal.theirs,
        start_new_session=True,
    )
    try:
        eventually(lambda: "Ctrl-C stops the watch" in terminal.text, RUN_TIMEOUT_S)
    finally:
        process.kill()
        process.wait()
    assert "... opening" not in terminal.text
    assert " INFO " not in terminal.text


@pytest.mark.long
def test_a_person_at_a_terminal_sees_what_happens_and_how_to_go_on(embedded, terminal, command):
    process = subprocess.Popen(
        [sys.executable, "-m", "cyme", ":0", "-i", "branch1", "-D", "branch", *STATE],
        cwd=embedded,
        env=environment(embedded),
        stdin=terminal.theirs,
        stdout=terminal.theirs,
        stderr=terminal.theirs,
        start_new_session=True,
    )
    try:
        eventually(lambda: "Ctrl-C stops the branch" in terminal.text, RUN_TIMEOUT_S)
        status = command("broker", "status", *STATE)
        assert status.returncode == 0
        assert "The embedded broker runs at redis://:********@127.0.0.1:" in status.stdout
        process.send_signal(signal.SIGINT)
        eventually(lambda: "... answering the last requests" in terminal.text, RUN_TIMEOUT_S)
        assert process.wait(RUN_TIMEOUT_S) == 0
    finally:
        process.kill()
        process.wait()
    shown = terminal.text
    steps = ("binding the address", "opening the database", "finding or starting the embedded")
    assert all(f"... {step}" in shown for step in steps)
    assert "branch 'branch1' is ready (process " in shown
    assert "embedded, started now" in shown
    assert "not for production" in shown
    assert "curl -X PUT http://127.0.0.1:" in shown
    assert "... stopping; its workers keep running" in shown
    # What the banner says is not said a second time by the log.
    assert "is ready: HTTP" not in shown
    assert "Traceback" not in shown

    # The broker outlives its branch, and ends when it is told to.
    assert command("broker", "status", *STATE).returncode == 0
    assert "is stopped" in command("broker", "stop", *STATE).stdout
    assert command("broker", "status", *STATE).returncode == 3


@pytest.mark.long
@pytest.mark.slow
def test_workers_stop_with_their_branch_where_that_is_wished_and_then_nobody_needs_the_broker(
    embedded,
):
    program = Program(embedded)
    options = ("--stop-workers-at-exit", "--state-dir", embedded / "state", "--broker-idle", "1")
    try:
        program.start(*options, broker="")
        assert ask(program, "PUT", "/foo/instances/one/")["name"] == "one"
        pids = eventually(lambda: pids_of_running(program), WORKER_TIMEOUT_S)
        assert all(psutil.pid_exists(pid) for pid in pids)
        assert program.stop() == 0
        assert not any(psutil.pid_exists(pid) for pid in pids)
        # To ask it would be to use it.
        eventually(lambda: not BrokerDirectory(embedded / "state" / "default").lives())
    finally:
        program.clean_up()


def run_changed(home, change, *arguments):
    """Run a branch of which something is changed; return how it ended, and what it said."""
    output = home / "output.log"
    options = [":0", "-D", str(home / "branch"), "-b", NO_BROKER, *map(str, arguments)]
    process = Copy(options, output, environment(home), f"from cyme.branch import serve\n{change}")
    return process.wait(RUN_TIMEOUT_S), output.read_text()


@pytest.mark.long
def test_workers_that_stop_with_their_branch_do_so_before_it_is_ready(home):
    """An earlier run may have left them."""
    stopping = """
def stop_asked(loaded, listening, lifetimes, **_):
    lifetimes.at_end(lambda: print("for good:", lifetimes.is_for_good))
    raise serve.StopAsked
serve.start_branch = stop_asked
"""
    exit_code, output = run_changed(home, stopping, "--stop-workers-at-exit")
    assert (exit_code, "for good: True\n" in output) == (0, True), output


def test_it_answers_every_call_of_other_branches(home):
    """A forgotten object would show only when another machine calls it."""
    reporting = """
from cyme.peers.peers import Peers
made, construct = [], Peers.__init__
Peers.__init__ = lambda self, *given: made.append(self) or construct(self, *given)
serve.Signals.wait = lambda self: print("unserved:", sorted(made[0].unserved()), flush=True)
"""
    exit_code, output = run_changed(home, reporting)
    assert (exit_code, "unserved: []\n" in output) == (0, True), output


def test_it_runs_where_the_standard_streams_are_closed(home):
    closed = "import sys\nsys.stdin = sys.stdout = sys.stderr = None"
    at_once = "serve.Signals.wait = lambda self: None"
    log = home / "branch.log"
    assert run_changed(home, f"{closed}\n{at_once}", "-f", log)[0] == 0
    assert "has stopped" in log.read_text()


def test_the_key_is_read_before_it_becomes_a_user_who_may_not(home):
    self_signed(home)
    becoming = f"""
import os
serve.daemon.become = lambda *_: os.remove("{home}/key.pem")
serve.Signals.wait = lambda self: None
"""
    files = ("--tls-cert", home / "cert.pem", "--tls-key", home / "key.pem")
    exit_code, output = run_changed(home, becoming, *files)
    assert (exit_code, "is ready: HTTP https://" in output) == (0, True), output


def test_a_bug_ends_it_with_its_traceback_in_the_log_alone(home):
    broken = """
from cyme.branch import base
def break_down(*_): raise ZeroDivisionError("a bug")
base.open_tokens = break_down
"""
    assert run_changed(home, broken, "-f", home / "branch.log") == (
        1,
        "cyme-branch: a bug ended it (ZeroDivisionError); see the log\n",
    )
    assert "ZeroDivisionError: a bug" in (home / "branch.log").read_text()


def pids_of_running(program):
    instance = ask(program, "GET", "/foo/instances/one/")
    return instance["state"] == "running" and instance["pids"]


def ask(program, method, path):
    connection = HTTPConnection("127.0.0.1", program.port, timeout=RUN_TIMEOUT_S)
    try:
        connection.request(method, path)
        value = json.loads(connection.getresponse().read())
        assert isinstance(value, dict)
        return value
    finally:
        connection.close()


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="other C libraries have one heap")
def test_all_threads_share_one_heap():
    ran = subprocess.run(
        [sys.executable, "-c", ALLOCATES], capture_output=True, text=True, timeout=30, check=True
    )
    assert ran.stdout.count("<heap nr=") == 1
