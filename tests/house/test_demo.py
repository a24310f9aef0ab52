"""The demo shows what it promises, and leaves nothing behind."""

import os
import pty
import signal
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest

from tests.house.checkout import ROOT
from tests.house.tutorial import shows
from tests.waiting import eventually

DEMO = [sys.executable, str(ROOT / "bin" / "demo")]
DEMO_S = 300.0
STORY = """
The page is at http://.../admin/
The URL answered with 200: ... George+Costanza
$ cyme why mails
... consumes from mails.
$ cyme create consumer shop-1 mails
reverted: shop.charge raised NameError
$ cyme review -a shop
shop.prepare is sent before its row is committed.
1 item.
"""

pytestmark = [
    pytest.mark.processes,
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.timeout(3 * DEMO_S),
]


@pytest.fixture(autouse=True)
def _nothing_stays(tmp_path):
    """End the branches of a demo that failed; they would run for ever."""
    yield
    for process in _processes_of(tmp_path):
        with suppress(psutil.NoSuchProcess):
            for each in (process, *process.children(recursive=True)):
                each.kill()


def test_tells_its_story_and_keeps_the_directory_that_it_is_given(tmp_path):
    mine = tmp_path / "kept" / "mine.txt"
    mine.parent.mkdir()
    mine.write_text("mine")
    done = subprocess.run(
        [*DEMO, "--once", "--keep", str(mine.parent)],
        capture_output=True,
        text=True,
        timeout=DEMO_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert shows(STORY, done.stdout), done.stdout
    assert "\r" not in done.stdout
    assert mine.read_text() == "mine"
    assert (mine.parent / "branch1.log").stat().st_size > 0
    assert (mine.parent / "branch1" / "workers" / "worker1" / "worker.log").exists()
    assert _processes_of(tmp_path) == []


def test_ctrl_c_on_a_terminal_ends_everything_and_leaves_nothing(tmp_path, request):
    in_temporary = {**os.environ, "TMPDIR": str(tmp_path)}
    ours, theirs = pty.openpty()
    os.set_blocking(ours, False)
    demo = subprocess.Popen(DEMO, env=in_temporary, stdin=theirs, stdout=theirs, stderr=theirs)
    request.addfinalizer(demo.kill)
    os.close(theirs)
    seen = ""

    def goes_on():
        nonlocal seen
        with suppress(OSError):  # there is nothing to read now
            seen += os.read(ours, 65536).decode(errors="replace")
        return "Ctrl-C here ends everything" in seen

    eventually(goes_on, DEMO_S)
    assert "/demo/instances/worker1/" in seen
    assert "\r" in seen
    demo.send_signal(signal.SIGINT)
    exit_code = demo.wait(DEMO_S)
    goes_on()
    assert exit_code == 0, seen[-250:]
    os.close(ours)
    assert list(tmp_path.iterdir()) == []
    assert _processes_of(tmp_path) == []


def _processes_of(directory):
    """Return the processes whose command line names the directory."""
    return [
        process
        for process in psutil.process_iter(["cmdline"])
        if any(str(directory) in word for word in process.info["cmdline"] or ())
    ]
