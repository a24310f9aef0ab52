"""The directory of a branch that serves no HTTP: its client, its tokens and its workers."""

from contextlib import closing

import pytest

from cyme.branch import offline
from cyme.branch.directory import ID_FILE, TOKENS_FILE, BranchDirectory
from cyme.branch.in_process import InProcess
from cyme.branch.offline import open_directory
from cyme.branch.offline.stand_ins import OfflineSupervisor
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.settings import Settings
from cyme.branch.tokens import TokenFile
from cyme.client import Client, NotSupported
from cyme.errors import DatabaseUnusable, DirectoryLocked, DirectoryUnusable, TooLarge
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.models.access import Role
from cyme.values import replace
from cyme.watching.tokens import rules
from tests.accounts import SHOP, Accounts
from tests.api.branch import made_branch  # noqa: F401 - the fixture "branch"
from tests.branch.parts import announce
from tests.branch.running import NO_BROKER
from tests.doubles import double


@pytest.fixture
def directory(state, tmp_path):
    path = tmp_path / "branch"
    path.mkdir(mode=0o700)
    (path / ID_FILE).write_text("b1\n")
    return path


def test_a_directory_without_an_id_is_no_branch(state, tmp_path):
    with pytest.raises(DirectoryUnusable, match="is not the directory of a branch"):
        open_directory(tmp_path)


def test_a_missing_database_is_not_created(directory):
    with pytest.raises(DatabaseUnusable, match="There is no database in"):
        open_directory(directory, broker=NO_BROKER)


def test_a_branch_that_serves_http_is_asked_there(state, directory):
    announce(state, directory, "b1", url="http://127.0.0.1:1")
    with open_directory(directory) as client:
        assert client.calls.transport.url == "http://127.0.0.1:1"


def test_the_records_of_a_running_branch_can_be_read_only_from_its_file(directory):
    with closing(BranchDirectory(directory)) as files:
        files.open()
        with pytest.raises(DirectoryLocked, match="keeps its records elsewhere"):
            open_directory(directory)


def test_a_named_broker_reserves_no_embedded_one(state, monkeypatch):
    monkeypatch.setattr(offline, "EmbeddedBroker", lambda *_: pytest.fail("it was reserved"))
    assert offline._default_broker(Settings(), NO_BROKER).url == NO_BROKER


def test_a_copy_of_the_records_takes_no_write(branch):
    transport = InProcess(
        branch.closed_app, token="cyme_a_admin", name="a copy", may_write=False, on_close=tuple
    )
    with pytest.raises(NotSupported, match="Nothing can be written to"):
        Client(transport=transport).add("shop")
    assert not branch.writes


def test_the_directory_of_another_user_is_refused(directory, monkeypatch):
    Accounts(monkeypatch).chown(directory, SHOP)
    with pytest.raises(DirectoryUnusable, match=f"it belongs to uid {SHOP}"):
        BranchDirectory(directory).open()


def test_without_its_supervisor_only_the_existence_of_a_worker_is_known(branch):
    branch.put("w1")
    workers = double(CeleryMulti, find=lambda _name: None)
    assert OfflineSupervisor(workers, branch.records, branch.clock).status("w1").state == "stopped"
    assert OfflineSupervisor(None, branch.records, branch.clock).status("w1").state == "unknown"


def test_only_the_worker_of_a_deleted_instance_is_ended(branch):
    records = [branch.put("kept"), replace(branch.put("gone"), deleted=True)]
    records.append(replace(branch.records.app("shop"), deleted=True))
    workers = double(CeleryMulti, find=str.upper)
    OfflineSupervisor(workers, branch.records, branch.clock).end_deleted(records, True)
    workers.signal.assert_called_once_with("gone", "GONE", "TERM")


def test_the_token_admin_is_the_branchs_own_until_it_is_revoked(directory):
    tokens = DirectoryTokens(directory)
    secret = tokens.create("admin", Role.ADMIN)
    assert TokenFile(directory / TOKENS_FILE).authenticate(secret).name == "admin"
    assert [each.name for each in TokenFile(directory / TOKENS_FILE).list()] == ["admin"]
    tokens.revoke("admin")
    assert tokens.valid() == []


def test_a_full_list_takes_no_further_token(directory, monkeypatch):
    monkeypatch.setattr(rules, "ENTRIES_MAX", 1)
    DirectoryTokens(directory).create("ann", Role.VIEWER)
    with pytest.raises(TooLarge, match="is full"):
        DirectoryTokens(directory).create("bob", Role.VIEWER)
