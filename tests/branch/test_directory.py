import os
import re
import shutil
import socket
import stat
import subprocess
from pathlib import Path

import pytest

from cyme.branch.directory import (
    DATABASE_FILE,
    ID_FILE,
    LOCK_FILE,
    BranchDirectory,
    database_url,
)
from cyme.errors import DirectoryLocked, DirectoryUnusable, SettingsError
from cyme.models.names import NAME_CHARS_MAX, check_name
from cyme.store.database.store import Database

STRANGER = 12_345


@pytest.fixture
def path(tmp_path):
    return tmp_path / "var" / "instances"


@pytest.fixture
def opened(path):
    made = BranchDirectory(path)
    made.open()
    yield made
    made.close()


def opened_once(path):
    made = BranchDirectory(path)
    made.open()
    made.close()
    return made


def _mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.parametrize("umask", [0o000, 0o022])
def test_makes_a_private_directory_and_its_parents(umask, path):
    before = os.umask(umask)
    try:
        made = opened_once(path)
    finally:
        os.umask(before)
    assert made.path == path
    assert (_mode(path), _mode(path.parent)) == (0o700, 0o700)
    assert {_mode(file) for file in path.iterdir()} == {0o600}


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
def test_git_takes_nothing_from_the_directory(path, tmp_path):
    opened_once(path)
    (path / "admin.token").write_text("hush")
    (tmp_path / "shop.py").touch()
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, env=env, check=True)
    taken = subprocess.check_output(["git", "add", "-A", "-n"], cwd=tmp_path, env=env, text=True)
    assert taken == "add 'shop.py'\n"


@pytest.mark.parametrize("name", [".git", ".gitignore"])
def test_the_rules_of_a_repository_stay_as_they_are(path, name):
    path.mkdir(mode=0o700, parents=True)
    (path / name).write_text("mine")
    opened_once(path)
    assert [each.read_text() for each in path.glob(".git*")] == ["mine"]


def test_the_path_is_absolute_and_without_links(tmp_path, monkeypatch):
    (tmp_path / "link").symlink_to(tmp_path)
    monkeypatch.chdir(tmp_path)
    made = opened_once(Path("link/instances"))
    assert made.path == tmp_path / "instances"


@pytest.mark.parametrize(
    "path", ["{file}", "{file}/instances", "/proc/instances", "{loop}", "{loop}/instances"]
)
def test_explains_what_to_do_where_no_directory_can_be(path, tmp_path):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to(tmp_path / "loop")
    refused = Path(path.format(file=tmp_path / "file", loop=tmp_path / "loop"))
    with pytest.raises(DirectoryUnusable, match="--instance-dir") as caught:
        BranchDirectory(refused).open()
    assert str(refused) in caught.value.detail


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a directory away")
def test_refuses_the_directory_of_another_user(path):
    path.mkdir(parents=True, mode=0o700)
    os.chown(path, STRANGER, STRANGER)
    with pytest.raises(DirectoryUnusable, match=f"uid {STRANGER}"):
        BranchDirectory(path).open()


@pytest.mark.parametrize("mine", [[], [LOCK_FILE, "worker"]])
def test_makes_an_empty_directory_or_a_branchs_own_private(path, mine):
    path.mkdir(parents=True)
    path.chmod(0o755)
    for name in mine:
        (path / name).touch()
    opened_once(path)
    assert _mode(path) == 0o700


def test_leaves_a_directory_alone_that_may_be_somebodys_home(path):
    path.mkdir(parents=True)
    (path / "letters").touch()
    path.chmod(0o755)
    with pytest.raises(DirectoryUnusable, match=f"chmod 700 {path}"):
        BranchDirectory(path).open()
    assert _mode(path) == 0o755
    assert [file.name for file in path.iterdir()] == ["letters"]
    path.chmod(0o700)
    opened_once(path)


def test_remembers_the_id_that_was_asked_for_and_refuses_another(opened, path):
    for wanted in ("rome", "rome", None):
        assert opened.branch_id(wanted) == "rome"
    with pytest.raises(DirectoryUnusable, match=r"'rome'.*'oslo'"):
        opened.branch_id("oslo")
    assert opened.branch_id(None) == "rome"
    assert _mode(path / ID_FILE) == 0o600


@pytest.mark.parametrize(
    ("hostname", "beginning"),
    [
        ("web1.example.org", "web1.example.org-"),
        ("-weird host!-", "weird-host-"),
        ("", "branch-"),
        ("日本", "branch-"),
        ("h" * 300, "h" * 123 + "-"),
    ],
)
def test_an_id_is_a_name_whatever_the_host_is_called(hostname, beginning, opened, monkeypatch):
    monkeypatch.setattr(socket, "gethostname", lambda: hostname)
    made = opened.branch_id(None)
    assert re.fullmatch(rf"{re.escape(beginning)}[0-9a-f]{{4}}", made)
    assert opened.branch_id(None) == made
    assert len(made) <= NAME_CHARS_MAX
    assert check_name("branch", made) == made


def test_may_be_another_branch_after_it_was_refused_its_first_id(opened, path):
    opened.branch_id("rome")
    opened.forget_new_id()
    assert opened.branch_id("oslo") == "oslo"
    opened.close()
    again = BranchDirectory(path)
    again.open()
    again.branch_id("oslo")
    again.forget_new_id()
    assert again.branch_id(None) == "oslo"
    again.close()


@pytest.mark.parametrize("wanted", ["", "../x", "-x", "a b", "x" * 129])
def test_refuses_an_id_that_is_no_name(wanted, opened, path):
    with pytest.raises(SettingsError, match="--id"):
        opened.branch_id(wanted)
    assert not (path / ID_FILE).exists()


@pytest.mark.parametrize("content", [b"", b"\xff\xfe", b"two words", b"../x"])
def test_does_not_guess_at_an_id_that_it_cannot_read(content, opened, path):
    (path / ID_FILE).write_bytes(content)
    with pytest.raises(DirectoryUnusable, match=ID_FILE):
        opened.branch_id(None)
    assert (path / ID_FILE).read_bytes() == content


def test_a_second_branch_learns_who_holds_the_directory_until_it_is_closed(opened, path):
    second = BranchDirectory(path)
    with pytest.raises(DirectoryLocked, match=rf"{path} already, .* id {os.getpid()}\b"):
        second.open()
    second.close()
    with pytest.raises(DirectoryLocked):
        second.open()
    opened.close()
    opened.close()
    second.open()
    second.close()


def test_a_directory_may_have_any_name(tmp_path):
    path = tmp_path / os.fsdecode(b"m\xfcller %20 #?")
    path.mkdir()
    database = Database(database_url(path), branch_id="b1", backup_dir=path)
    database.open()
    database.close(5.0)
    assert (path / DATABASE_FILE).exists()
