"""A worker with ``--uid`` under a branch of root, whose directory stays private."""

import os
import pwd
import shutil
import subprocess
import tempfile
from pathlib import Path

import celery
import pytest

import cyme
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(400)]

WAIT_S = 90
TASKS = """
import sys

@app.task(name="post.who")
def who(label):
    print(label * 2000)
    print(f"straight from {label}", file=sys.__stderr__)
    note("who", f"{label} {os.getuid()} {os.getgid()}")

@app.task(name="post.stay")
def stay(label):
    note("stay", label)
    while not os.path.exists("go"):
        time.sleep(0.1)
    note("left", label)
"""


@pytest.fixture
def user():
    if os.geteuid():
        pytest.skip("only root changes the user of a worker")
    return pwd.getpwnam("nobody")


@pytest.fixture
def readable_python(user):
    """Yield the variables with which the user can read Python, which may be in the home of root."""

    def may_read(path):
        return not subprocess.run(["test", "-r", path], user=user.pw_uid, check=False).returncode

    if not (may_read(cyme.__file__) and may_read(celery.__file__)):
        pytest.skip("other users cannot read this checkout")
    with tempfile.TemporaryDirectory() as home:
        library = Path(os.__file__).parent
        left_out = shutil.ignore_patterns("site-packages", "test", "config-*", "*.opt-?.pyc")
        shutil.copytree(library, Path(home, "lib", library.name), ignore=left_out)
        Path(home).chmod(0o755)
        yield {"PYTHONHOME": home}


@pytest.mark.parametrize("preload", [False, True])
def test_the_worker_has_its_log_its_limits_and_its_cancelled_tasks(
    start_branch, redis_url, user, readable_python, preload
):
    branch = start_branch("--log-size", "8K")
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        (place / "runs").touch()
        for each in (place, place / "runs"):
            os.chown(each, user.pw_uid, -1)
        settings = {"env": readable_python, "max_concurrency": 2, "preload": preload}
        post = PostOffice(
            branch, place, redis_url, redis_url, TASKS, arguments="--uid=nobody --gid=1", **settings
        )
        with post.app:
            _log_rotates(post, user)
            _files_of_the_branch_apply(post)
            _restart_lets_a_task_finish(post)
    assert branch.directory.stat().st_mode & 0o077 == 0


def _log_rotates(post, user):
    directory = post.branch.workers_directory / "w1"
    post.send("who", "first")
    assert eventually(lambda: post.runs("who"), WAIT_S) == [f"first {user.pw_uid} 1"]
    eventually((directory / "worker.log.1").exists, WAIT_S)
    second = post.send("who", "second")
    eventually(lambda: "secondsecond" in post.cyme("logs w1"), WAIT_S)
    lines = f"/instances/w1/log/tasks/{second}/"
    eventually(lambda: "straight from second" in str(post.branch.get(lines)), 15)
    assert (directory / "worker.fresh").read_text()
    assert "why_cold" not in (directory / "worker.json").read_text()


def _files_of_the_branch_apply(post):
    with post.stopped():
        cancelled = post.send("who", "cancelled")
        post.cyme(f"cancel {cancelled}")
    post.cyme("limit post.stay -a post --at-once 1")
    eventually(lambda: post.tasks("state=REVOKED"), WAIT_S)
    assert len(post.runs("who")) == 2
    for label in "ab":
        post.send("stay", label)
    eventually(lambda: post.runs("stay"), WAIT_S)
    eventually(lambda: post.branch.get("/cluster/limits/")[0]["waiting"] == 1, WAIT_S)


def _restart_lets_a_task_finish(post):
    before = post.branch.main_pid("post", "w1")
    post.cyme("restart w1")
    eventually(lambda: post.branch.running("post", "w1")["pids"][0] != before, WAIT_S)
    eventually(lambda: "post.stay" in post.cyme("get earlier-workers -o json"), WAIT_S)
    (post.place / "go").touch()
    eventually(lambda: len(post.runs("left")) == 2, WAIT_S)
