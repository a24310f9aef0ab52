import errno
import os
import stat

import gevent
import pytest

from cyme.errors import StorageFull, StorageUnavailable
from cyme.store.journal import writer
from cyme.store.journal.event import Cursor, Event
from cyme.store.journal.log import Journal
from cyme.store.journal.writer import KEPT_MAX, LOG_FILE, EventWriter, FileEventLog
from tests.support import WALL_S, FakeClock
from tests.waiting import eventually


class Pages:
    """An event log in memory."""

    def __init__(self):
        self.events = []
        self.calls = 0
        self.is_full = False

    def load(self):
        return self.events

    def append(self, events):
        self.calls += 1
        if self.is_full:
            self.events += events[:1]
            raise StorageFull("there is no room")
        gevent.sleep(0)
        self.events += events


@pytest.fixture
def pages():
    return Pages()


@pytest.fixture
def live(monkeypatch, pages):
    """Return what begins a life of a branch and returns its journal."""
    monkeypatch.setattr(writer, "EVENT_WRITE_DELAY_S", 0.01)
    monkeypatch.setattr(writer, "RETRY_S", 0.02)
    writers = []

    def begin(**clock):
        end()
        clock = FakeClock(**clock)
        journal = Journal(clock, "b1")
        writers.append(EventWriter(journal, pages, clock))
        writers[-1].start()
        return journal

    def end():
        for each in writers:
            each.stop(1.0)

    yield begin
    end()


def test_what_follows_closely_is_written_together(live, pages):
    journal = live()
    for number in range(5):
        journal.record("a.b", f"{number}")
    eventually(lambda: len(pages.events) == 5)
    assert pages.calls == 1
    journal.record("a.b", "later")
    eventually(lambda: len(pages.events) == 6)


def test_a_later_life_remembers_and_counts_on(live, pages):
    first = live()
    first.record("instance.started", "it answers", instance="w1")
    first.record("a.b", "what waits is written at the end")
    second = live(wall_s=WALL_S - 3600.0)  # the clock was set back
    event = second.record("a.b", "again")
    assert event.cursor > pages.events[0].cursor
    assert [each.seq for each in second.recent(9)] == [1, 2, 3]
    assert [each.seq for each in second.of_instance("w1")] == [1]
    eventually(lambda: len({each.id for each in pages.events}) == 3)
    assert second.after(Cursor()).events == tuple(pages.events)


def test_a_full_disk_neither_stops_nor_forgets(live, pages):
    pages.is_full = True
    journal = live()
    for number in range(3):
        journal.record("a.b", f"{number}")
    eventually(lambda: pages.calls >= 3)
    assert len(journal.recent(9)) == 3
    pages.is_full = False
    eventually(lambda: [each.seq for each in pages.events[-3:]] == [1, 2, 3])
    assert [each.seq for each in live().recent(9)] == [1, 2, 3], "once each"


def test_what_waits_is_bounded(live, pages, monkeypatch):
    monkeypatch.setattr(writer, "WAITING_MAX", 20)
    pages.is_full = True
    journal = live()
    for _ in range(30):
        journal.record("a.b", "again")
    pages.is_full = False
    eventually(lambda: len(pages.events) >= 20)
    assert pages.events[-1].seq == 30
    assert 1 not in {each.seq for each in pages.events}


# --- in files ------------------------------------------------------------------------------------


def event(seq, reason="it answers", **data):
    named = {"app": "shop", "instance": "w1", "branch": "b1", "life": 7}
    at = 1_800_000_000.5 + seq
    return Event(seq=seq, at=at, kind="instance.started", reason=reason, data=data, **named)


@pytest.mark.parametrize(
    "torn", [b"", b'{"seq":3,"at":1', b"\xff\xfe\n\n{}\n[]\nnull", b'{"seq":"x"}\n']
)
def test_what_was_written_is_there_at_the_next_start_but_for_a_line_that_was_cut(tmp_path, torn):
    events = [event(1, state="running", was="starting", changed=["a", "b"]), event(2)]
    assert FileEventLog(tmp_path).load() == []
    FileEventLog(tmp_path).append(events)
    with (tmp_path / LOG_FILE).open("ab") as file:
        file.write(torn)
    log = FileEventLog(tmp_path)
    assert log.load() == events
    log.append([event(3)])
    log.append([event(4)])
    assert FileEventLog(tmp_path).load() == [*events, event(3), event(4)]


def test_the_files_are_bounded_and_the_oldest_goes(tmp_path, monkeypatch):
    monkeypatch.setattr(writer, "FILE_BYTES_MAX", 50_000)
    log = FileEventLog(tmp_path)
    for first in range(1, 1_500, 10):
        log.append([event(seq, "x" * 300) for seq in range(first, first + 10)])
    files = [file.stat() for file in tmp_path.iterdir()]
    assert len(files) == KEPT_MAX + 1
    assert all(file.st_size <= 50_000 for file in files)
    assert {stat.S_IMODE(file.st_mode) for file in files} == {0o600}
    seqs = [each.seq for each in FileEventLog(tmp_path).load()]
    assert seqs == list(range(seqs[0], 1_501))
    assert seqs[0] > 1


def test_a_full_disk_is_an_error_and_what_fits_later_is_written(tmp_path, monkeypatch):
    log, write, room = FileEventLog(tmp_path), os.write, [20]
    log.append([event(1)])

    def full(file, data):
        if not room:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(file, bytes(data[: room.pop()]))

    monkeypatch.setattr(os, "write", full)
    with pytest.raises(StorageFull, match="No space left"):
        log.append([event(2), event(3)])
    monkeypatch.undo()
    log.append([event(2), event(3)])
    assert [each.seq for each in FileEventLog(tmp_path).load()] == [1, 2, 3]


def test_a_link_is_not_followed_and_a_directory_not_read(tmp_path):
    (tmp_path / "elsewhere").write_bytes(b"")
    (tmp_path / LOG_FILE).symlink_to(tmp_path / "elsewhere")
    with pytest.raises(StorageUnavailable):
        FileEventLog(tmp_path).append([event(1)])
    assert (tmp_path / "elsewhere").read_bytes() == b""
    (tmp_path / f"{LOG_FILE}.1").mkdir()
    assert FileEventLog(tmp_path).load() == []


def test_one_batch_of_long_reasons_keeps_the_bound_and_its_newest_events(tmp_path):
    events = [event(seq, str(seq).ljust(2_000, "x")) for seq in range(1, writer.BATCH_MAX + 1)]
    FileEventLog(tmp_path).append(events)
    assert len(FileEventLog(tmp_path).load()) == len(events)
    assert all(file.stat().st_size <= writer.FILE_BYTES_MAX for file in tmp_path.iterdir())
