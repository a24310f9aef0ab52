"""A restore replaces no branch, starts no second cluster, and writes all that a backup has."""

import gzip
import tarfile
import time
from unittest.mock import create_autospec

import pytest

from cyme.base.formats.backup_format import FIRST, BadBackup, Member, read_backup
from cyme.branch import directory as names
from cyme.branch.hosting.backup_contents import own_members
from cyme.branch.hosting.setup import commands, restoring
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.hosting.setup.process import DetachedProcess
from cyme.branch.hosting.setup.unpacking import checked_backup, unpack_files, write_records
from cyme.branch.settings import load
from cyme.branch.tokens import TokenFile
from cyme.errors import SettingsError
from cyme.hosting.backups.check_file import CheckState, read_state, write_state
from cyme.hosting.backups.packer import Packer
from cyme.hosting.cluster.secret import ensure_secret
from cyme.models.access import Role
from cyme.models.records import Instance
from cyme.store.database.store import Database
from cyme.values import replace
from cyme.version import __version__
from tests.accounts import SHOP, mode_of
from tests.branch.hosting.test_backups import header
from tests.rules.records import app, instance

RECORDS = [app(), instance("w1"), replace(instance("w2"), pinned=True)]
ABOUT = {"version": __version__, "branch": "b0", "apps": 1, "instances": 2, "schedules": 0}


@pytest.fixture
def members(tmp_path):
    ensure_secret(tmp_path / "secret")
    flags = {"cluster-secret": str(tmp_path / "secret"), "id": "b0", "cluster": "shop"}
    return list(own_members(load(flags, {}, here=tmp_path), tmp_path, None, RECORDS))


@pytest.fixture
def back_up(tmp_path, members):
    def back_up(*addresses):
        packer = Packer(0.0, lambda work: work())
        about = ABOUT | {"made_at": time.time(), "addresses": addresses, "fingerprint": "f"}
        pieces = list(packer.first(about))
        for member in members:
            pieces += packer.add(member)
        (tmp_path / "backup").write_bytes(b"".join([*pieces, *packer.last([])]))
        return tmp_path / "backup"

    return back_up


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "branch").mkdir(mode=0o700)
    return tmp_path / "branch"


@pytest.fixture
def runner(tmp_path, directory):
    runner = create_autospec(DetachedProcess, instance=True)
    runner.directory = directory
    runner.state_dir = tmp_path
    return runner


@pytest.fixture
def restore(tmp_path, runner, monkeypatch):
    """The command, on a machine where each address of the earlier cluster answers."""
    monkeypatch.setattr(restoring, "pinned", create_autospec(restoring.pinned))
    monkeypatch.setattr(restoring, "BROKER_CHECK_WAIT_S", -1.0)
    monkeypatch.setattr(commands, "report", lambda *_: None)
    monkeypatch.setattr(commands, "print_invitations", lambda _: None)

    def restore(path, *, force=False, **flags):
        machine = Machine(runner, load({"advertise": "127.0.0.1", **flags}, {}, here=tmp_path))
        monkeypatch.setattr(commands, "machine_of", lambda *_: (machine, False))
        restoring.restore.callback(path, force, foreground=False)

    return restore


def test_a_backup_lacks_the_settings_of_its_machine(back_up):
    assert checked_backup(back_up()).settings.values == {"cluster": "shop"}


def test_a_backup_without_the_secret_is_refused(back_up, members):
    del members[1]
    with pytest.raises(SettingsError, match="lacks the settings or the secret"):
        checked_backup(back_up())


def test_a_backup_with_a_second_description_is_refused(back_up, members):
    members.append(Member.of(FIRST, b'{"format": 1}'))
    with pytest.raises(BadBackup, match="damaged"):
        read_backup(back_up())


def test_a_sparse_member_is_refused_before_it_is_read(back_up):
    path = back_up()
    first = gzip.decompress(path.read_bytes())[:1024]
    path.write_bytes(gzip.compress(first + header("records/0", 0, tarfile.GNUTYPE_SPARSE)))
    taken = []
    with pytest.raises(BadBackup, match="damaged"):
        read_backup(path, taken.append)
    assert taken == []


def test_a_backup_that_changes_after_its_check_is_refused(back_up, directory):
    backup = checked_backup(back_up())
    back_up("127.0.0.1:1")
    with pytest.raises(BadBackup, match="changed meanwhile"):
        unpack_files(backup, directory, "b9")


def test_restored_files_are_private_and_durable(back_up, members, directory, is_durable):
    members.append(Member.of("files/history/0a.sqlite", b"tasks"))
    unpack_files(checked_backup(back_up()), directory, "b9")
    for name, mode in {"history": 0o700, "history/0a.sqlite": 0o600}.items():
        assert (mode_of(directory / name), is_durable(directory / name)) == (mode, True)


def test_a_restored_machine_has_the_token_of_an_admin(back_up, directory):
    unpack_files(checked_backup(back_up()), directory, "b9")
    token = (directory / "admin.token").read_text().strip()
    assert TokenFile(directory / names.TOKENS_FILE).authenticate(token).role is Role.ADMIN


def test_the_new_branch_gets_the_instances_that_no_takeover_would_move(back_up, directory):
    write_records(checked_backup(back_up()), directory, "b9", url=None, takes_over=True)
    database = Database(names.database_url(directory), branch_id="b9", backup_dir=directory)
    database.open()
    owners = {it.name: it.owner for it in database.load() if isinstance(it, Instance)}
    database.close(5.0)
    assert owners == {"w1": "b1", "w2": "b9"}


def test_a_database_with_other_records_is_refused(back_up, directory):
    backup = checked_backup(back_up())
    write_records(
        replace(backup, records=[app("blog")]), directory, "b9", url=None, takes_over=True
    )
    with pytest.raises(SettingsError, match="has other records"):
        write_records(backup, directory, "b9", url=None, takes_over=True)


def test_a_restore_leaves_an_existing_branch_alone(back_up, restore, directory):
    (directory / names.DATABASE_FILE).write_text("records")
    with pytest.raises(SettingsError, match="has a branch already"):
        restore(back_up(), force=True)
    assert [each.read_text() for each in directory.iterdir()] == ["records"]


def test_a_restore_cannot_rename_the_cluster(back_up, restore):
    with pytest.raises(SettingsError, match="takes no such setting"):
        restore(back_up(), cluster="blog")


def test_a_restore_needs_force_while_an_earlier_branch_answers(back_up, restore, runner):
    with pytest.raises(SettingsError, match="still runs"):
        restore(back_up("127.0.0.1:1"))
    runner.start.assert_not_called()
    restore(back_up("127.0.0.1:1"), force=True)
    runner.start.assert_called_once()


def test_a_restore_is_undone_if_a_broker_shows_the_cluster(back_up, restore, runner, directory):
    found = CheckState(evidence="w1@b1 answers")
    runner.start.side_effect = lambda: write_state(directory / names.RESTORE_CHECK_FILE, found)
    with pytest.raises(SettingsError, match="w1@b1 answers"):
        restore(back_up())
    assert list(directory.iterdir()) == []


def test_a_restore_says_what_it_could_not_check(back_up, restore, directory, capsys):
    restore(back_up())
    warnings = capsys.readouterr().err
    assert "cannot tell if they still run" in warnings
    assert "workers and schedules wait" in warnings
    assert list(read_state(directory / names.RESTORE_CHECK_FILE).branches) == ["b0", "b1"]


def test_root_restores_for_the_user_of_the_service(back_up, restore, directory, accounts):
    accounts.chown(directory, SHOP)
    restore(back_up())
    assert {each.stat().st_uid for each in directory.iterdir()} == {SHOP}


def test_a_backup_of_another_format_is_refused(back_up, monkeypatch):
    path = back_up()
    monkeypatch.setattr("cyme.base.formats.backup_format.FORMAT", 0)
    with pytest.raises(BadBackup, match="needs Cyme"):
        read_backup(path)
