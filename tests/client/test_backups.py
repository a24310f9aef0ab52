"""The file of a backup is private, written by one backup at a time, and on the disk."""

import errno
import os
import stat

import pytest

from cyme.client import backups
from tests.client.scripts import Body, Script


@pytest.fixture(autouse=True)
def _any_content_is_a_backup(monkeypatch):
    monkeypatch.setattr(backups, "read_backup", lambda _path: {})


def download(path, *parts):
    return backups.download(Script(Body(*parts)).client.calls, path, history=False)


def test_what_is_no_regular_file_is_not_replaced(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(OSError, match="not a regular file"):
        download(tmp_path / "pipe", b"data")
    assert (tmp_path / "pipe").is_fifo()


def test_the_remains_of_a_killed_backup_become_private(tmp_path):
    remains = tmp_path / ".backup.partial"
    remains.write_text("the old content")
    remains.chmod(0o644)
    download(tmp_path / "backup", b"data")
    assert (tmp_path / "backup").read_text() == "data"
    assert stat.S_IMODE((tmp_path / "backup").stat().st_mode) == 0o600


def test_a_second_backup_to_the_same_file_is_refused(tmp_path):
    def meanwhile():
        with pytest.raises(OSError, match="Another backup") as raised:
            download(tmp_path / "backup", b"second")
        assert raised.value.errno == errno.EBUSY
        return b"first"

    download(tmp_path / "backup", meanwhile)
    assert (tmp_path / "backup").read_text() == "first"


def test_the_content_reaches_the_disk_before_the_name(tmp_path, monkeypatch):
    path, synced = tmp_path / "backup", []
    monkeypatch.setattr(os, "fsync", lambda it: synced.append((os.fstat(it).st_ino, path.exists())))
    download(path, b"data")
    assert synced == [(path.stat().st_ino, False), (tmp_path.stat().st_ino, True)]
