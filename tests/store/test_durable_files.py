"""Files reach the disk before they count, and have the permissions that their readers need."""

import os
import stat

import pytest

from cyme.store.database.sqlite import backups_in, make_backup
from cyme.store.files import replace_file
from cyme.store.shared_files import share
from cyme.worker_protocol.other_user import SHARED_DIR


@pytest.fixture
def synced(monkeypatch):
    """What is forced to the disk, in order: a directory, or the size of a file."""
    synced = []

    def note(descriptor):
        status = os.fstat(descriptor)
        synced.append("directory" if stat.S_ISDIR(status.st_mode) else status.st_size)

    monkeypatch.setattr(os, "fsync", note)
    return synced


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_the_whole_content_of_a_file_reaches_the_disk_and_then_its_name(tmp_path, synced):
    replace_file(tmp_path / "secret", "hush")
    assert synced == [4, "directory"]


def test_a_readable_leftover_of_a_crash_does_not_make_a_file_readable(tmp_path, synced):
    leftover = tmp_path / f".secret.{os.getpid()}"
    leftover.touch()
    leftover.chmod(0o644)
    replace_file(tmp_path / "secret", "hush")
    assert mode_of(tmp_path / "secret") == 0o600


def test_the_content_of_a_backup_reaches_the_disk_and_then_its_name(tmp_path, synced):
    make_backup(tmp_path, 3, lambda path: path.write_text("rows"))
    assert synced == [4, "directory"]


def test_only_the_files_that_cyme_has_named_are_backups(tmp_path, synced):
    assert backups_in(tmp_path / "missing") == []
    (tmp_path / "notes.txt").touch()
    backup = make_backup(tmp_path, 3, lambda _path: None)
    assert backups_in(tmp_path) == [backup]


def test_a_shared_file_is_readable_only_through_a_descriptor_of_its_directory(tmp_path, synced):
    private = tmp_path / "private"
    private.mkdir(mode=0o700)
    replace_file(private / "limits", "{}")
    share(private / "limits")
    shared = private / SHARED_DIR
    assert [mode_of(each) for each in (private, shared, shared / "limits")] == [0o700, 0o711, 0o644]
