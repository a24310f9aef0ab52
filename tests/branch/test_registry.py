import json
import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from cyme.branch import registry
from cyme.branch.registry import RunningBranch, register, running, start_token, state_dir
from cyme.values import replace
from tests.branch.running import environment


@pytest.fixture
def branch(tmp_path):
    pid = os.getpid()
    return RunningBranch(
        id="b1",
        url="http://127.0.0.1:8001",
        directory=str(tmp_path / "b1"),
        pid=pid,
        started=start_token(pid),
        cluster="default",
    )


def test_a_branch_is_found_while_it_is_registered(tmp_path, branch):
    assert running(tmp_path / "state") == []
    unregister = register(tmp_path / "state", branch)
    assert running(tmp_path / "state") == [branch]
    assert branch.token_file == tmp_path / "b1" / "admin.token"
    unregister()
    unregister()
    assert running(tmp_path / "state") == []


def test_nobody_else_may_read_where_branches_are(tmp_path, branch):
    register(tmp_path / "state", branch)
    directory = tmp_path / "state" / "branches"
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    (file,) = directory.iterdir()
    assert file.name == "b1.json"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


def test_what_a_crash_left_behind_counts_for_nothing(tmp_path, branch):
    ended = subprocess.Popen([sys.executable, "-c", ""])
    ended.wait()
    for stale in (
        replace(branch, id="dead", pid=ended.pid),
        replace(branch, id="dead-unmarked", pid=ended.pid, started=""),
        replace(branch, id="other", started="another boot:1"),
    ):
        register(tmp_path, stale)
    for name, text in {
        "no-json": "{",
        "no-map": "[]",
        "group": json.dumps({**_fields(branch), "pid": -1, "started": ""}),
        "no-pid": json.dumps({**_fields(branch), "pid": "1"}),
        "lacking": json.dumps({"id": "b1"}),
    }.items():
        (tmp_path / "branches" / f"{name}.json").write_text(text)
    assert running(tmp_path) == []


def test_a_process_without_a_known_start_counts_while_its_pid_does(tmp_path, branch):
    without_token = replace(branch, started="")
    register(tmp_path, without_token)
    assert running(tmp_path) == [without_token]


def test_branches_of_two_clusters_may_have_one_id(tmp_path, branch):
    sleeper = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    try:
        other = replace(branch, pid=sleeper.pid, started=start_token(sleeper.pid), cluster="other")
        register(tmp_path, other)
        unregister = register(tmp_path, branch)
        assert {each.cluster for each in running(tmp_path)} == {"default", "other"}
        unregister()
        assert running(tmp_path) == [other]
    finally:
        sleeper.communicate(b"\n")


def test_a_branch_removes_no_file_that_is_another_s(tmp_path, branch):
    unregister = register(tmp_path, branch)
    successor = replace(branch, url="http://127.0.0.1:8002")
    register(tmp_path, successor)
    unregister()
    assert running(tmp_path) == [successor]


def test_the_state_directory_is_where_the_environment_specifies(tmp_path, monkeypatch):
    assert state_dir({"CYME_STATE_DIR": f"{tmp_path}\r", "XDG_STATE_HOME": "/x"}) == tmp_path
    assert state_dir({"XDG_STATE_HOME": "/x"}) == Path("/x/cyme")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert state_dir({"XDG_STATE_HOME": "relative"}) == tmp_path / ".local/state/cyme"


def test_reading_the_registry_loads_nothing_heavy(home):
    heavy = {"gevent", "peewee", "celery", "falcon", "msgspec", "click"}
    code = f"import sys, cyme.branch.registry; print({heavy!r} & set(sys.modules))"
    ran = subprocess.run(
        [sys.executable, "-c", code], env=environment(home), capture_output=True, text=True,
        check=True,
    )  # fmt: skip
    assert ran.stdout.strip() == "set()"


def _fields(branch):
    return {name: getattr(branch, name) for name in branch.__slots__}


def test_a_branch_that_has_ended_does_not_run_while_nobody_collects_it(tmp_path, branch):
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        register(tmp_path, replace(branch, pid=process.pid, started=start_token(process.pid)))
        assert running(tmp_path)
        process.kill()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert running(tmp_path) == []


def test_the_entry_of_another_user_leads_to_that_users_token_only(tmp_path, branch):
    Path(branch.directory).mkdir()
    branch.token_file.write_text("private\n")
    assert replace(branch, owner=os.geteuid()).token == "private"
    assert replace(branch, owner=os.geteuid() + 1).token is None


def test_the_entry_of_an_earlier_version_is_read(tmp_path, branch):
    register(tmp_path, branch)
    path = tmp_path / "branches/b1.json"
    names = ("id", "url", "directory", "pid", "started", "cluster")
    path.write_text(json.dumps({name: getattr(branch, name) for name in names}))
    assert running(tmp_path) == [branch]


def test_a_process_that_only_has_the_pid_of_a_branch_is_not_listed(tmp_path, branch):
    register(tmp_path, replace(branch, started="another boot:1"))
    assert running(tmp_path) == []


def test_a_damaged_file_hides_no_other_branch(tmp_path, branch):
    register(tmp_path, branch)
    (tmp_path / "branches" / "a.json").write_text("{")
    assert running(tmp_path) == [branch]


def test_on_windows_no_branch_runs(tmp_path, branch, monkeypatch):
    register(tmp_path, branch)
    monkeypatch.setattr(registry, "IS_WINDOWS", True)
    assert running(tmp_path) == []
