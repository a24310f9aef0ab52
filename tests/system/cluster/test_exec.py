"""``cyme exec`` through another branch, and ``cyme-branch exec`` with a terminal."""

import os
import signal
import subprocess
import sys

import pytest

from cyme.client import Client
from cyme.client.errors import NotFound
from tests.system.branches import clean_environment, lives
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

FIX = """
import os, sys, time
try:
    print(os.environ["MODE"], os.environ["CELERY_BROKER_URL"])
    time.sleep(100)
except KeyboardInterrupt:
    os.write(1, bytes(range(256)) * 9000)
    os.write(2, b"interrupted")
    sys.exit(42)
"""


def test_a_command_runs_once_in_the_code_of_an_app(start_branch, redis_url, tmp_path):
    near, far = (start_branch("--broker", redis_url, name=name) for name in ("near", "far"))
    eventually(lambda: near.states().get("far") == "alive", 60)
    eventually(lambda: far.ask("GET", "/readyz").status == 200, 60)
    (tmp_path / "fix.py").write_text(FIX)
    near.put("/shop/", workdir=str(tmp_path), env={"MODE": "live"})
    env = clean_environment(tmp_path)

    words = "exec shop --branch far -- python fix.py hunter2"
    with subprocess.Popen(
        [sys.executable, "-m", "cyme.cli", "--url", near.url, *words.split()],
        env={**env, "CYME_TOKEN": near.admin_token},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as cyme:
        assert (cyme.stdout.readline() or cyme.stderr.read()).decode().split() == [
            "live",
            redis_url,
        ]
        cyme.send_signal(signal.SIGINT)
        out, err = cyme.communicate(timeout=60)
    assert (out == bytes(range(256)) * 9000, err, cyme.returncode) == (True, b"interrupted", 42)
    events = str(far.get("/events/?follow=0&app=shop"))
    assert "('python fix.py ...') ended with exit code 42" in events
    assert "hunter2" not in events + far.log.read_text()

    state, script = near.directory.parent / "state", 'test -t 0 && echo "$MODE" && ls fix.py'
    words = ["exec", "--state-dir", state, "shop", "--", "sh", "-c", script]
    ours, theirs = os.openpty()
    with os.fdopen(ours), os.fdopen(theirs) as terminal:
        command = [sys.executable, "-m", "cyme.branch", *words]
        assert subprocess.check_output(command, stdin=terminal, env=env) == b"live\nfix.py\n"

    with Client(near.url, token=near.admin_token) as client:
        commands = client.get("shop").commands
        assert commands.start(["no-such-program"]).wait().exit_code == 127
        run = commands.start(["sh", "-c", "echo $$ >> runs; echo $$; exec sleep 100"], branch="far")
        _, pid = next(iter(run))
        far.kill()
        eventually(lambda: not lives(int(pid)), 20)
        far.start()
        with pytest.raises(NotFound, match="does not run them again"):
            run.wait()
        assert (tmp_path / "runs").read_bytes() == pid
