"""The code of an app with ``--uid`` runs as that user, who gets only its own files."""

import os
from contextlib import contextmanager, nullcontext
from unittest.mock import patch

import pytest
from click import ClickException

from cyme.errors import WorkerStartFailed
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.inside.other_user import change_user
from cyme.interpreter import as_user, homes
from cyme.interpreter.programs import Interpreter
from cyme.models.records import WorkerSpec
from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import FILES_VARIABLE, HOME_VARIABLE, MARKER
from tests.accounts import BLOG, SHOP, mode_of

pytestmark = pytest.mark.usefixtures("accounts")

OF_SHOP = WorkerSpec(arguments="--uid shop")


def prepare(spec, branch_dir):
    with BundleDirectories(branch_dir, Interpreter(branch_dir, {})).of("app", spec).tools(spec):
        pass


@pytest.fixture(autouse=True)
def _own_process(monkeypatch, tmp_path):
    monkeypatch.setattr(linux, "file_access_of", lambda *_: nullcontext())
    monkeypatch.setattr(linux, "show_own_files", lambda: None)
    monkeypatch.setattr(as_user, "execute", lambda *_: None)
    monkeypatch.chdir(tmp_path)
    with patch.dict(os.environ):
        yield


@pytest.fixture
def instance(tmp_path, monkeypatch, accounts):
    """The directory of the instance whose worker this process is."""
    directory = tmp_path / "w1"
    directory.mkdir(mode=0o700)
    (directory / "worker.log").touch()
    os.environ[MARKER] = str(directory)
    descriptor = linux.open_as_path(directory)
    monkeypatch.setattr(linux, "open_as_path", lambda _: descriptor)
    monkeypatch.setattr(
        "celery.platforms.maybe_drop_privileges", lambda uid, **_: accounts.setuid(uid)
    )
    yield directory
    os.close(descriptor)


@pytest.mark.parametrize(("group", "gid"), [("", SHOP), ("blog", BLOG)])
def test_a_program_keeps_neither_the_user_nor_a_group_of_root(accounts, group, gid):
    as_user._main("shop", group, "true")
    assert (accounts.uid, accounts.gid, accounts.groups) == (SHOP, gid, [gid])


def test_the_variables_of_an_app_apply_only_after_the_change_of_the_user(accounts, tmp_path):
    interpreter = Interpreter(tmp_path, {"XDG_CACHE_HOME": "/root/.cache", "LANG": "C"})
    home = str(tmp_path / "branch.users/user-shop")
    own = {"LD_PRELOAD": "own.so", HOME_VARIABLE: home}
    command, variables = interpreter.confined(["true"], interpreter.environment(own))
    assert "LD_PRELOAD" not in variables
    os.environ.update(variables)
    as_user._main(*command[3:])
    assert accounts.uid == SHOP
    assert os.environ.items() >= {**own, "LANG": "C", "HOME": home}.items()
    assert "XDG_CACHE_HOME" not in os.environ


def test_each_user_gets_a_private_home(tmp_path):
    for user in ("shop", "blog", "root"):
        prepare(WorkerSpec(arguments=f"--uid {user}"), tmp_path / "branch")
    found = homes.all_of(tmp_path / "branch")
    assert [(it.stat().st_uid, mode_of(it)) for it in found] == [(BLOG, 0o700), (SHOP, 0o700)]
    assert mode_of(tmp_path / "branch.users") == 0o711


def test_homes_are_not_kept_in_the_directory_of_another_user(accounts, tmp_path):
    (tmp_path / "branch.users/user-blog").mkdir(parents=True)
    accounts.chown(tmp_path / "branch.users", BLOG)
    with pytest.raises(WorkerStartFailed, match="a directory of the branch's user"):
        prepare(OF_SHOP, tmp_path / "branch")
    assert homes.all_of(tmp_path / "branch") == []


def test_a_branch_without_root_does_not_run_the_code_of_another_user(accounts, tmp_path):
    accounts.uid = BLOG
    with pytest.raises(WorkerStartFailed, match="runs as root"):
        prepare(OF_SHOP, tmp_path / "branch")


def test_a_group_alone_needs_no_home(tmp_path):
    prepare(WorkerSpec(arguments="--gid unknown"), tmp_path / "branch")
    assert not (tmp_path / "branch.users").exists()


def test_only_the_directories_that_keep_a_user_out_are_to_be_opened(tmp_path, monkeypatch):
    monkeypatch.setattr(homes, "can_reach", lambda *_: False)
    with pytest.raises(WorkerStartFailed, match=rf"chmod o\+x {tmp_path}( |$)"):
        prepare(OF_SHOP, tmp_path / "branch")


def test_the_branch_works_in_a_home_with_the_rights_of_its_user(accounts, tmp_path, monkeypatch):
    rights = [0]

    @contextmanager
    def access_of(uid, _gid):
        rights.append(uid)
        yield
        rights.pop()

    monkeypatch.setattr(linux, "file_access_of", access_of)
    accounts.chown(tmp_path, SHOP)
    assert homes.as_owner(tmp_path, lambda: rights[-1]) == SHOP
    assert homes.as_owner(None, lambda: rights[-1]) == 0


def test_a_worker_takes_its_user_who_owns_only_the_log_and_one_directory(accounts, instance):
    options = change_user({"uid": "shop"})
    assert (accounts.uid, options["uid"]) == (SHOP, None)
    assert options["pidfile"].endswith(f"/user-{SHOP}/worker.pid")
    owned = {each.name for each in instance.iterdir() if each.lstat().st_uid == SHOP}
    assert owned == {"worker.log", f"user-{SHOP}"}
    assert (instance.stat().st_uid, mode_of(instance)) == (0, 0o711)


def test_a_worker_of_root_keeps_its_directory_private(instance):
    assert change_user({"uid": "root"}) == {"uid": "root"}
    assert mode_of(instance) == 0o700


def test_celery_changes_the_user_of_a_worker_without_a_branch(accounts):
    assert (change_user({"uid": "shop"}), accounts.uid) == ({"uid": "shop"}, 0)


@pytest.mark.usefixtures("instance")
@pytest.mark.parametrize("option", ["uid", "gid"])
def test_a_worker_does_not_start_if_it_cannot_take_its_user(accounts, option):
    accounts.uid = BLOG
    with pytest.raises(ClickException, match="runs as root"):
        change_user({option: "shop"})


@pytest.mark.usefixtures("instance")
def test_a_worker_does_not_start_if_its_user_cannot_read_its_code(monkeypatch):
    monkeypatch.setattr(os, "access", lambda *_: False)
    with pytest.raises(ClickException, match="may not read"):
        change_user({"uid": "shop"})


def test_a_new_worker_keeps_the_list_of_one_that_still_finishes_its_tasks(instance):
    own = instance / f"user-{SHOP}"
    own.mkdir()
    for pid in (1, 2):
        (own / f"finishing-{pid}.json").touch()
    (instance / "finishing-2.json").symlink_to(own / "finishing-2.json")
    os.environ[FILES_VARIABLE] = str(own)
    change_user({})
    assert [each.name for each in own.glob("finishing-*")] == ["finishing-2.json"]
