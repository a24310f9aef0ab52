"""The journal of receipt handles is private, short, and outlasts a power cut."""

import os
import stat

import pytest

from cyme.inside.worker.sqs import handle_journal
from cyme.worker_protocol.handles import Handle
from tests.doubles import double, recorder


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "shop" / "handles"


@pytest.fixture
def journal(folder, monkeypatch):
    monkeypatch.setattr(os, "fsync", recorder(os.fsync))
    journal = handle_journal.HandleJournal(folder, "w1@box")
    journal.open()
    return journal


def handle(number):
    return Handle(number, "id", "secret", "orders", "url", 0)


def test_no_other_user_can_read_the_handles(journal, folder):
    handle_journal.HandleJournal(folder, "w2@box").open()
    modes = [stat.S_IMODE(each.stat().st_mode) for each in (folder, *folder.iterdir())]
    assert modes == [0o700, *[0o600] * 4]


def test_only_a_change_of_its_messages_is_synced(journal):
    journal.tend()
    journal.note_poll("orders", 10)
    journal.tend()
    assert os.fsync.call_count == 1
    journal.add(handle(1))
    journal.note_poll("orders", None)
    journal.tend()
    assert os.fsync.call_count == 2


def test_it_is_written_anew_only_when_most_lines_are_outdated(journal, folder, monkeypatch):
    monkeypatch.setattr(handle_journal, "SPARE_LINES", 5)
    (path,), lengths = folder.glob("[!.]*"), []
    for number in range(3):
        journal.add(handle(number))
    for _ in range(16):
        journal.note_poll("orders", 10)
        journal.tend()
        lengths.append(len(path.read_bytes().splitlines()))
    assert lengths == [*range(5, 19), 4, 5]


def test_a_full_disk_leaks_no_descriptor(journal, monkeypatch):
    system = double(os)
    system.open.side_effect = os.open
    system.close.side_effect = os.close
    system.write.side_effect = OSError
    monkeypatch.setattr(handle_journal, "os", system)
    for number in range(2):
        journal.add(handle(number))
        journal.tend()
    assert system.close.call_count == system.open.call_count + 1
