"""``cyme get audit``, ``cyme backup``, and the periods that an answer lacks."""

import json
import os

import pytest

from cyme.base.formats.backup_format import Member, read_backup
from cyme.errors import OwnerUnreachable, Unavailable
from tests.doubles import stub


@pytest.fixture(autouse=True)
def _admin(branch, url, monkeypatch, tmp_path):
    monkeypatch.setenv("CYME_TOKEN", "cyme_a_admin")
    branch.service.audit._file.path = tmp_path / "audit.sqlite"


@pytest.mark.parametrize("command", ["get tasks", "get failures", "get workflows", "rank"])
def test_an_empty_answer_names_the_time_that_it_lacks(branch, cli, command):
    cli("create app shop")
    branch.clock.advance(600)
    words = cli(command).err
    assert "may be missing: the history is turned off" in words
    assert "There are no" not in words
    (period,) = json.loads(cli(f"{command} -o json").out)["missing_periods"]
    assert period["reason"] == "turned-off"
    header = branch.client.get("/cluster/tasks/").headers["Cyme-Missing-Periods"]
    assert header.endswith(";turned-off")


def test_an_answer_names_a_branch_that_was_too_slow(branch, cli):
    cli("create app shop")
    branch.clock.advance(600)
    stub(branch.service.telemetry.queries, "search", side_effect=Unavailable("It is busy."))
    assert cli("get tasks").err.count("The branch branch1 did not answer in time") == 1
    assert json.loads(cli("get failures -o json", code=8).out)["missing_branches"] == ["branch1"]
    headers = branch.client.get("/cluster/tasks/").headers
    assert headers["Cyme-Missing-Branches"] == "branch1"
    assert headers["Cyme-Missing-Periods"].endswith(";branch-away")


def test_the_audit_record_shows_who_did_what(branch, cli):
    branch.service.audit.start()
    try:
        cli("create app shop")
        row = cli("get audit --by anna --kind change").lines[1].split()
        assert row[2:9] == ["anna", "127.0.0.1", "change", "done", "1", "PUT", "/shop/"]
        assert "no such entries" in cli("get audit --by otto").err
    finally:
        branch.service.audit.stop(5.0)


def test_an_export_of_the_audit_record_has_more_than_a_list(branch, cli, monkeypatch):
    monkeypatch.setattr("cyme.cli.reading.history._ENTRIES", 1)
    branch.service.audit.start()
    try:
        for name in ("one", "two"):
            cli(f"create app {name}")
        assert len(cli("get audit --kind change -o jsonl").lines) == 2
    finally:
        branch.service.audit.stop(5.0)


@pytest.mark.parametrize("error", [OwnerUnreachable("Branch 'b2' has failed."), KeyError()])
def test_a_backup_that_fails_keeps_the_earlier_file(branch, cli, tmp_path, error):
    errors, file = [], tmp_path / "backups/shop"
    file.parent.mkdir()

    def pieces():
        yield os.urandom(1000)
        if errors:
            raise errors.pop()
        yield os.urandom(1000)

    branch.service.hosting.backups._own_members = lambda _records: [
        Member("files/a", 2000, pieces())
    ]
    file.with_name(".shop.partial").write_bytes(b"of a killed backup" * 1000)
    cli(f"backup {file}")
    first = read_backup(file)
    errors.append(error)
    failed = cli(f"backup {file}", code=None)
    assert failed.code
    assert str(error) in failed.err
    assert (read_backup(file), list(file.parent.iterdir())) == (first, [file])
    cli(f"backup {file}")
    assert read_backup(file) != first
    assert file.stat().st_mode & 0o777 == 0o600
