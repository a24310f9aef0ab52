"""What is checked before a program starts in an application's interpreter."""

import ctypes
import errno
import os
import signal
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import call

import pytest
from gevent.event import AsyncResult

from cyme.errors import WorkerStartFailed
from cyme.interpreter import children, homes, programs
from cyme.interpreter.libc_spawn import spawn_in_session
from cyme.interpreter.lifeline import Lifeline
from cyme.interpreter.programs import Interpreter
from cyme.models import bundles
from cyme.models.records import WorkerSpec
from tests.doubles import double, recorder


@pytest.fixture
def interpreter(monkeypatch, tmp_path):
    monkeypatch.setattr(programs, "spawn", recorder(programs.spawn, side_effect=OSError(1, "no")))
    variables = {"LANG": "C", "CYME_SECRET": "secret", "NOTIFY_SOCKET": "systemd"}
    return Interpreter(tmp_path, variables)


def start(interpreter, python=sys.executable, workdir=None):
    with pytest.raises(WorkerStartFailed) as raised:
        interpreter.start(python, ["--program"], variables={"SHOP": "1"}, workdir=workdir)
    return str(raised.value)


def test_a_program_gets_the_branchs_directory_and_none_of_its_own_variables(interpreter, tmp_path):
    assert start(interpreter).endswith("cannot be executed: no.")
    call = programs.spawn.call_args
    assert call.args[0] == [sys.executable, str(programs.COMMAND), "--program"]
    assert call.kwargs["env"] == {"LANG": "C", "SHOP": "1", "SPT_NOENV": "1"}
    assert call.kwargs["cwd"] == str(tmp_path)


@pytest.mark.parametrize(
    ("paths", "why"),
    [
        ({"python": "python"}, "must be named by its absolute path"),
        ({"python": str(Path(__file__).parent)}, "is not a program that this branch may execute"),
        ({"workdir": "/no/such/directory"}, "does not exist on this machine"),
    ],
)
def test_a_wrong_path_starts_nothing(interpreter, paths, why):
    assert why in start(interpreter, **paths)
    programs.spawn.assert_not_called()


def test_a_bundle_that_is_not_built_is_named(interpreter, monkeypatch):
    monkeypatch.setattr(bundles, "bundle_in", {"/bundles/b1/python": "b1"}.get)
    assert "has not built the bundle b1 yet" in start(interpreter, "/bundles/b1/python")


def test_a_stopping_branch_starts_nothing(interpreter):
    interpreter.stop(0)
    assert start(interpreter) == "This branch is stopping."


def test_work_without_a_home_has_the_rights_of_the_branch():
    assert homes.as_owner(None, lambda: "done") == "done"


@pytest.mark.parametrize(
    "failing",
    [
        *("posix_spawn_file_actions_init", "posix_spawn_file_actions_addclose", "posix_spawn"),
        *("posix_spawnattr_init", "posix_spawnattr_setsigdefault", "posix_spawnattr_setflags"),
    ],
)
def test_each_error_of_the_c_library_fails_the_start(monkeypatch, failing):
    class Library:
        def __getattr__(self, name):
            return lambda *_: errno.EINVAL if name == failing else 0

    monkeypatch.setattr(ctypes, "CDLL", lambda _: Library())
    with pytest.raises(OSError, match=os.strerror(errno.EINVAL)):
        spawn_in_session(["/python"], {}, [(os.POSIX_SPAWN_CLOSE, 3)], [])


def test_a_home_is_named_after_a_user_without_a_group(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    home = homes.home_of(WorkerSpec(arguments="--uid shop"), "/branch", "app")
    assert home == Path("/branch.users/user-shop")


def test_a_program_leads_a_session_of_its_own(monkeypatch):
    asked = {}
    hub = SimpleNamespace(loop=SimpleNamespace(install_sigchld=lambda: None))
    monkeypatch.setattr(children, "gevent", SimpleNamespace(get_hub=lambda: hub))
    monkeypatch.setattr(children, "Child", recorder(children.Child))
    monkeypatch.setattr(os, "posix_spawn", lambda *_, **options: asked.update(options))
    children.spawn(["/python"], env={}, cwd="/")
    assert asked["setsid"] is True


@pytest.mark.parametrize("is_worker", [False, True])
def test_the_group_of_a_program_ends_with_it_unless_it_has_become_a_worker(monkeypatch, is_worker):
    lifeline = double(Lifeline)
    monkeypatch.setattr(programs, "Lifeline", SimpleNamespace(of={77: lifeline}.get))
    monkeypatch.setattr(programs, "os", double(os))
    programs.os.killpg.side_effect = ProcessLookupError
    program = programs.Program(double(children.Child, pid=77, ended=AsyncResult()))
    if is_worker:
        program.release()
    program.ended.set(0)
    program.watch()
    assert programs.os.killpg.mock_calls == ([] if is_worker else [call(77, signal.SIGTERM)])
    assert lifeline.method_calls == [call.release() if is_worker else call.cut()]
