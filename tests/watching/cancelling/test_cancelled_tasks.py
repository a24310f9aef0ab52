"""Ids of cancelled tasks are kept within bounds, in a file that workers read."""

from uuid import uuid4

import pytest

from cyme.errors import StorageUnavailable
from cyme.watching.cancelling import file as cancelled_tasks
from cyme.watching.cancelling.file import CancelledTasks
from cyme.worker_protocol.cancelled_ids import tombstone_of
from tests.store.conftest import small_disk  # noqa: F401 - a fixture
from tests.support import WALL_S, FakeClock


@pytest.fixture
def file(tmp_path):
    return tmp_path / "cancelled-tasks"


def opened(file, clock=None):
    tasks = CancelledTasks(file, clock or FakeClock())
    tasks.load()
    return tasks


def test_what_was_cancelled_is_known_after_a_restart(file):
    tasks = opened(file)
    assert tasks.add({"a": WALL_S, "b b": WALL_S + 1}) == ["a", "b b"]
    assert tasks.add({"a": WALL_S - 9, "c": WALL_S}) == ["c"]
    lines = file.read_text().splitlines()
    assert [line.partition(" ")[2] for line in lines] == ["a", "c", "b b"]
    file.write_text(file.read_text() + "half a li")  # as earlier versions may have left it
    again = opened(file)
    assert "b b" in again
    assert again.digest == tasks.digest != opened(None).digest
    assert again.page((WALL_S, "a"), 10) == [(WALL_S, "c"), (WALL_S + 1, "b b")]


def test_a_random_id_keeps_its_first_time_and_has_one_digest(file):
    uuid, tasks, other = str(uuid4()), opened(file), opened(None)
    tasks.add({uuid: WALL_S})
    other.add({uuid: WALL_S + 9})
    assert (tasks.add(other.moments), tasks.digest) == ([], other.digest)


def test_an_id_is_free_after_its_tombstone_until_it_is_cancelled_again(file):
    tasks = opened(file)
    tasks.add({"sync": WALL_S + 60, tombstone_of("sync"): WALL_S + 60.001})  # by a fast clock
    freed = opened(file)
    assert ("sync" in freed, tombstone_of("sync") in freed) == (False, False)
    tasks.add({"sync": tasks.next_moment()}, renews=True)
    tasks.add({"sync": WALL_S + 60}, renews=True)  # a slow part of the first cancel
    assert ("sync" in opened(file), tasks.digest == freed.digest) == (True, False)


def test_the_oldest_make_room(file, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "COUNT_MAX", 3)
    clock = FakeClock()
    tasks = opened(file, clock)
    for number in range(9):
        tasks.add({f"t{number}": clock.wall()})
        clock.advance(1.0)
    assert [each for _, each in tasks.page((0.0, ""), 10)] == ["t6", "t7", "t8"]
    assert len(file.read_text().splitlines()) == 3
    clock.advance(cancelled_tasks.CANCELLED_RETENTION_S - 1.5)
    tasks.add({"new": clock.wall()})
    assert [each for _, each in tasks.page((0.0, ""), 10)] == ["t8", "new"]
    same = opened(None, clock)
    same.add({"t8": tasks.moments["t8"], "new": clock.wall(), "t1": 0.0})
    assert "t1" not in same
    assert same.digest == tasks.digest


@pytest.mark.parametrize("is_restarted", [False, True])
def test_expired_ids_leave_the_file(file, is_restarted):
    clock = FakeClock()
    tasks = opened(file, clock)
    tasks.add({"old": WALL_S, "new": WALL_S + 9})
    clock.advance(cancelled_tasks.CANCELLED_RETENTION_S + 1)
    tasks = opened(file, clock) if is_restarted else tasks
    tasks.expire()
    assert file.read_text() == f"{WALL_S + 9:.3f} new\n"
    written = file.stat().st_ino
    assert tasks.add({"old": WALL_S}) == [], "another branch still has it"
    assert file.stat().st_ino == written


def test_a_file_that_cannot_be_looked_at_is_reported_and_passed_over(tmp_path, caplog):
    opened(tmp_path / "none")
    assert caplog.messages == []
    opened(tmp_path / ("x" * 300))
    assert "cannot read the list of cancelled tasks" in caplog.text


def test_what_cannot_be_written_is_not_cancelled(small_disk):  # noqa: F811
    file = small_disk / "cancelled-tasks"
    tasks = opened(file)
    tasks.add({"a": WALL_S})
    (small_disk / "other").write_bytes(b"x" * 1_000_000)
    with pytest.raises(StorageUnavailable, match="No space left"):
        tasks.add({f"{number:036}": WALL_S for number in range(2_000)})
    assert file.read_text() == f"{WALL_S:.3f} a\n"
    assert tasks.page((0.0, ""), 10) == [(WALL_S, "a")]


def test_an_id_that_cannot_be_written_is_not_known(tmp_path):
    (tmp_path / "file").touch()
    clock = FakeClock()
    cancelled = CancelledTasks(tmp_path / "file" / "cancelled", clock)
    with pytest.raises(StorageUnavailable):
        cancelled.add({"a": clock.wall()})
    assert "a" not in cancelled


def test_a_wrong_date_frees_no_id(file):
    clock = FakeClock()
    tasks = opened(file, clock)
    tasks.add({"old": WALL_S})
    clock.jump(2 * cancelled_tasks.CANCELLED_RETENTION_S)
    tasks.expire()
    tasks.add({"new": clock.wall()})
    assert "old" in tasks
