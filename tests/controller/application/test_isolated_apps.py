"""A machine that isolates its apps runs no code of an app as the branch's user."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from cyme.brokers.control.channels import ChannelDirectories
from cyme.controller.application.released import as_named
from cyme.errors import WorkerStartFailed
from cyme.interpreter import app_users, homes
from cyme.interpreter.programs import Interpreter
from cyme.models.records import WorkerSpec, env_map
from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import HOME_VARIABLE

IN_PLACE = WorkerSpec(celery_app="shop", workdir="/srv/shop")
SHIPPED = WorkerSpec(celery_app="shop", bundle="0" * 16)

#: Takes the user and the capabilities of the service, and reports what each step may read.
AS_SERVICE = """
import ctypes, json, os, sys
from cyme.interpreter import as_user
from cyme.worker_protocol import linux

libc = ctypes.CDLL(None)
prctl = lambda *words: libc.prctl(*map(ctypes.c_ulong, words))
prctl(8, 1, 0, 0, 0)  # PR_SET_KEEPCAPS
os.setuid(1)
linux._call_on_capabilities("capset", [linux._OVER_USERS] * 3)
for number in range(32):
    prctl(47, 2, number, 0, 0)  # PR_CAP_AMBIENT_RAISE

def state():
    return [os.path.exists(sys.argv[1]), as_user.is_capable()]

states = {"branch": state()}
for user in (65534, 0):
    with linux.file_access_of(user, user):
        states[f"as {user}"] = os.path.exists(sys.argv[1])
    states[f"after {user}"] = state()
as_user.become("65534")
states["app"] = state()
lines = linux.read_proc("self", "status").decode().splitlines()
states["sets"] = [int(it[7:], 16) for it in lines if it[:3] == "Cap" and it[3:6] != "Bnd"]
print(json.dumps(states))
"""


@pytest.fixture
def branch(tmp_path, monkeypatch):
    monkeypatch.setattr(app_users, "is_isolating", lambda: True)
    return str(tmp_path)


def user_of(spec, branch, app="shop"):
    return homes.user_of(env_map(homes.localized(spec, branch, app))[HOME_VARIABLE])


@pytest.mark.parametrize("spec", [IN_PLACE, SHIPPED, WorkerSpec()])
def test_each_app_has_a_user_of_its_own(branch, spec):
    assert user_of(spec, branch) == ("cyme-shop", "")
    assert user_of(homes.localized(spec, branch, "shop"), branch, "blog") == ("cyme-blog", "")
    assert homes.localized(spec, branch, "shop").arguments is None


def test_an_administrator_can_choose_the_user_or_the_group(branch):
    assert user_of(WorkerSpec(arguments="--uid root"), branch) == ("root", "")
    assert user_of(WorkerSpec(arguments="--gid staff"), branch) == ("cyme-shop", "staff")


def test_any_other_machine_leaves_the_user_alone():
    assert homes.localized(IN_PLACE, "/branch", "shop") == IN_PLACE


def test_the_user_is_removed_for_other_machines(branch):
    assert homes.with_home(homes.localized(IN_PLACE, branch, "shop"), None) == IN_PLACE


def test_similar_apps_get_different_names_that_an_account_can_have():
    apps = ["shop", "Shop", "s.hop", "s_hop", "s" * 27, "s" * 28, "s" * 29]
    apps.append(app_users.name_of("Shop").removeprefix("cyme_"))
    names = set(map(app_users.name_of, apps))
    assert len(names) == len(apps)
    assert all(map(app_users._ACCOUNT.fullmatch, names))


def test_a_new_user_changes_the_digest_of_a_worker(branch):
    wanted = homes.localized(IN_PLACE, branch, "shop")
    assert as_named(wanted, wanted, IN_PLACE) == wanted


def test_code_without_a_user_does_not_start(branch):
    with pytest.raises(WorkerStartFailed, match="user of its app"):
        Interpreter(Path(branch), {}).confined(["true"], {})


def test_a_user_that_cannot_be_created_comes_with_the_command(tmp_path, monkeypatch):
    monkeypatch.setattr(app_users, "_run_as_root", lambda _: "read-only")
    with pytest.raises(WorkerStartFailed, match=r"read-only.*Run as root: useradd .* cyme-absent"):
        app_users.create_if_missing("cyme-absent", tmp_path)


def test_the_branch_follows_no_link_in_a_local_channel(tmp_path):
    folder = tmp_path / "shop/events"
    folder.mkdir(parents=True)
    (tmp_path / "secret").write_text("secret")
    (folder / "link").symlink_to(tmp_path / "secret")
    os.mkfifo(folder / "pipe")
    (folder / "plain").write_text("{}")
    assert ChannelDirectories(tmp_path).read("shop", "events", None) == {"plain": b"{}"}


@pytest.mark.skipif(bool(os.geteuid()) or not linux.HAS_PROC, reason="it needs root on Linux")
def test_neither_an_app_nor_work_in_its_home_has_the_capabilities_of_the_branch(tmp_path):
    private = tmp_path / "private"
    private.mkdir(mode=0o700)
    (private / "secret").touch()
    os.chown(private, 2, 2)
    command = [sys.executable, "-c", AS_SERVICE, private / "secret"]
    states = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    if not states["branch"][1]:
        pytest.skip("this container lacks a capability")
    assert states == {
        "branch": [True, True],
        "as 65534": False,
        "after 65534": [True, True],
        "as 0": False,
        "after 0": [True, True],
        "app": [False, False],
        "sets": [0, 0, 0, 0],
    }
