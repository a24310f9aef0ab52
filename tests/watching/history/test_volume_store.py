"""A branch keeps only whole copies of volumes, within the room of its disk."""

import shutil
import sqlite3

import pytest

from cyme.watching.history import bounds, schema, volume_file, volume_store, volumes
from cyme.watching.history import writer as writing
from cyme.watching.history.volume_file import Batch
from cyme.watching.history.volume_store import VolumeStore, copy_name
from cyme.watching.history.volumes import Mark, Volume
from cyme.watching.history.writer import HistoryWriter
from tests.watching.history.tasks import NOW, task, writer

TRANSFER = "0123456789abcdef"


@pytest.fixture
def open_store(tmp_path):
    stores = []

    def open_it(branch, **limits):
        (tmp_path / branch).mkdir()
        stores.append(VolumeStore(writer(tmp_path / branch, **limits), branch))
        return stores[-1]

    yield open_it
    for each in stores:
        each.close()


@pytest.fixture
def source(open_store):
    store = open_store("b1")
    store.write(Batch(now=NOW, tasks=[task(1)]))
    return store


def transfer(source, target):
    with volume_file.snapshot(source.path_of(source.own.id), source.directory) as file:
        content = file.read()
    target.receive(TRANSFER, 0, content, len(content))


def copied(source, target):
    transfer(source, target)
    target.install(source.own.id, TRANSFER)
    return target


def test_a_path_is_no_id_of_a_volume():
    with pytest.raises(ValueError, match="not the id of a volume"):
        copy_name("../tasks")


def test_a_branch_that_has_never_listened_has_no_volume(open_store):
    store = open_store("b1")
    store.write(Batch(now=NOW))
    assert store.volumes() == {}


def test_a_copy_gets_no_batches_if_some_were_not_kept(source):
    mark = source.own.mark
    assert source.batches_after(mark) is None
    for is_kept in (True, False):
        source.keep_log(is_kept)
        source.write(Batch(now=NOW))
    assert source.batches_after(mark) is None


def test_a_piece_after_a_gap_is_refused(source):
    with pytest.raises(ValueError, match="an earlier piece is missing"):
        source.receive(TRANSFER, 5, b"x", 6)


def test_a_full_disk_neither_sends_nor_takes_a_file(source, monkeypatch):
    monkeypatch.setattr(writing, "DISK_LEFT", 2 * shutil.disk_usage(source.directory.parent).total)
    with pytest.raises(OSError, match="its disk has less than"):
        source.receive(TRANSFER, 0, b"x", 1)
    with pytest.raises(OSError, match="its disk has less than"):
        volume_file.snapshot(source.path_of(source.own.id), source.directory)


def test_a_file_without_a_label_is_not_sent(tmp_path):
    schema.connect(tmp_path / "new.sqlite").close()
    with pytest.raises(sqlite3.DatabaseError, match="the file was replaced"):
        volume_file.snapshot(tmp_path / "new.sqlite", tmp_path / "history")


def test_a_received_file_replaces_neither_the_own_volume_nor_another(source):
    transfer(source, source)
    with pytest.raises(ValueError, match="this branch writes that volume"):
        source.install(source.own.id, TRANSFER)
    with pytest.raises(ValueError, match="the file is another volume"):
        source.install("f" * 16, TRANSFER)


def test_a_copy_is_on_the_disk_before_and_after_it_gets_its_name(source, open_store, monkeypatch):
    flushed = []
    monkeypatch.setattr(volume_store, "flush", lambda path: flushed.append(path.name))
    copied(source, open_store("b2"))
    assert flushed == [f"{TRANSFER}.partial", "history"]


def test_batches_without_a_copy_are_refused(source):
    source.receive(TRANSFER, 0, b"\x90", 1)
    with pytest.raises(ValueError, match="this branch has no copy"):
        source.apply("f" * 16, TRANSFER)


def test_a_damaged_copy_is_removed_at_the_start(source):
    source.directory.mkdir()
    source.path_of("f" * 16).write_bytes(b"no database" * 100)
    source.load(NOW)
    assert source.copies == {}
    assert not source.path_of("f" * 16).exists()


def test_copies_that_fit_stay_whole_without_an_own_file(source, open_store, monkeypatch):
    shrunk = []
    monkeypatch.setattr(HistoryWriter, "shrink", lambda *arguments: shrunk.append(arguments))
    target = copied(source, open_store("b2"))
    target.tidy(NOW)
    assert (list(target.copies), shrunk) == ([source.own.id], [])


def test_the_upkeep_ends_when_nothing_is_left_to_remove(source, open_store, monkeypatch):
    monkeypatch.setattr(volume_store, "UPKEEP_S", 3600.0)
    target = copied(source, open_store("b2", bytes_max=1))
    target.tidy(NOW)
    copy = HistoryWriter(target.path_of(source.own.id), kept_s=1, bytes_max=1)
    assert copy.oldest_at() is None
    copy.close()


def test_the_upkeep_takes_one_step_when_its_time_is_over(source, open_store, monkeypatch):
    steps = []

    def shrink(*arguments):
        assert not steps
        steps.append(arguments)

    monkeypatch.setattr(volume_store, "UPKEEP_S", -1.0)
    monkeypatch.setattr(HistoryWriter, "shrink", shrink)
    copied(source, open_store("b2", bytes_max=1)).tidy(NOW)
    assert len(steps) == 1


def test_a_file_gives_up_its_free_pages_and_then_its_oldest_task(tmp_path, monkeypatch):
    history = writer(tmp_path)
    history.write([task(1), task(600)], NOW)
    assert history.oldest_at() == pytest.approx(NOW + 1, abs=0.01)
    monkeypatch.setattr(bounds, "STEP_BYTES", -1)
    assert history.oldest_at() == 0


def test_the_file_of_a_writer_is_never_spare():
    original = Volume("v", "b1", 0, 0, Mark(1, "a"))
    assert not volumes.is_spare("b3", dict.fromkeys(("b1", "b2", "b3"), original), lambda *_: False)


def test_a_file_that_cannot_be_opened_is_not_set_aside_as_damaged(tmp_path):
    (tmp_path / "tasks.sqlite").mkdir()
    with pytest.raises(sqlite3.OperationalError):
        schema.connect(tmp_path / "tasks.sqlite")
    assert [each.name for each in tmp_path.iterdir()] == ["tasks.sqlite"]
