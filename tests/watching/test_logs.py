"""Logs of workers, read and followed through one branch of several."""

import time

import gevent
import pytest

from cyme.branch.offline.stand_ins import unsupported
from cyme.errors import NotFound, NotSupported, Overloaded, OwnerUnreachable, Unavailable
from cyme.models.worker_log import PIECE_BYTES_MAX
from cyme.values import replace
from cyme.watching.logs import use_cases as logs
from cyme.watching.logs.use_cases import LogReading
from tests.controller.town import put
from tests.doubles import double, spy, stub


class Reader:
    """Somebody who reads a log and has what was told so far."""

    def __init__(self, reading):
        self.close = reading.close
        self._pieces = iter(reading)

    def next(self, times=1):
        """Return what comes next; nothing where there is nothing new."""
        return b"".join(next(self._pieces) for _ in range(times)).decode()

    def rest(self):
        return b"".join(self._pieces).decode()


@pytest.fixture(autouse=True)
def _soon(monkeypatch):
    for name in ("LOG_LONG_POLL_S", "RETRY_S"):
        monkeypatch.setattr(logs, name, 0.0)


@pytest.fixture
def town(three):
    """Three branches; the first has a worker ``w1`` of the app ``shop``."""
    put(three, branch="b1")
    three.gossip()
    return three


def read(house, *, lines=100, since=None, follow=False, app="shop"):
    return Reader(house.service.logs.open("w1", app, lines=lines, since=since, follow=follow))


@pytest.mark.parametrize("through", ["b1", "b2"])
def test_a_log_is_read_through_any_branch(town, through):
    assert read(town[through]).rest() == ""
    town["b1"].logs.write("w1", "1 a", "2 b", "3 c")
    assert read(town[through], lines=2).rest() == "2 b\n3 c\n"
    assert read(town[through], lines=None, since=1.5).rest() == "2 b\n3 c\n"


def test_what_is_written_meanwhile_does_not_keep_a_reader_for_ever(town):
    town["b1"].logs.write("w1", *["x" * 99] * 3_000)
    received = b""
    for count, piece in enumerate(
        town["b2"].service.logs.open("w1", None, lines=None, since=None, follow=False)
    ):
        assert count < 100, "it goes on and on"
        town["b1"].logs.write("w1", *["y" * 99] * 1_000)
        received += piece
    assert received.startswith(b"x" * 99 + b"\n")
    assert received.count(b"x" * 99) == 3_000


@pytest.mark.parametrize("through", ["b1", "b2"])
def test_a_log_is_followed_from_before_it_is_there(town, through):
    reader = read(town[through], lines=0, follow=True)
    assert reader.next(2) == ""
    town["b1"].logs.write("w1", "1 a", "2 b")
    assert (reader.next(), reader.next()) == ("1 a\n2 b\n", "")
    town["b1"].logs.write("w1", "3 c")
    assert reader.next() == "3 c\n"
    assert read(town[through], lines=1, follow=True).next() == "3 c\n"


def test_a_reader_follows_a_worker_that_moves_and_comes_back(town):
    began = town["b1"].clock.wall()
    town["b1"].logs.write("w1", "1 a")
    town["b2"].logs.write("w1", "1 old")
    reader = read(town["b1"], follow=True)
    assert reader.next() == "1 a\n"
    town["b1"].logs.write("w1", "2 b")
    town["b1"].give_away("w1", "b2")
    town.gossip()
    town["b2"].logs.write("w1", f"{began + 5} c")
    assert reader.next(2) == "2 b\n-- cyme: w1 runs on branch b2 now --\n"
    assert reader.next() == f"{began + 5} c\n"
    town["b1"].logs.write("w1", "3 late")
    town["b1"].give_away("w1", "b1")
    town.gossip()
    assert reader.next(2) == "-- cyme: w1 runs on branch b1 now --\n"
    assert reader.next() == "3 late\n"
    town["b1"].admin.instances.delete("w1", "shop")
    assert reader.rest() == "-- cyme: w1 was deleted --\n"


def test_a_reader_that_is_behind_misses_nothing_when_the_worker_moves(town):
    reader = read(town["b1"], lines=0, follow=True)
    reader.next()
    town["b1"].logs.write("w1", *["x" * 99] * 3_000)
    town["b1"].give_away("w1", "b2")
    received = ""
    while "runs on branch b2 now" not in received:
        received += reader.next()
    assert received.count("x" * 99) == 3_000


def test_a_reader_waits_for_a_branch_that_is_away_and_goes_on_where_the_worker_is(town):
    reader = read(town["b2"], follow=True)
    assert reader.next() == ""
    town.cut.add("b1")
    assert reader.next(3) == "-- cyme: branch b1 cannot be reached; waiting for it --\n"
    town.cut.clear()
    town.slow.add("b1")
    assert reader.next() == ""
    town["b1"].logs.write("w1", "1 a")
    town.slow.clear()
    assert reader.next(2) == "-- cyme: branch b1 answers again --\n1 a\n"
    town.cut.add("b1")
    town["b2"].give_away("w1", "b2")
    assert reader.next() == "-- cyme: w1 runs on branch b2 now --\n"


def test_a_reader_waits_while_a_worker_changes_hands(town):
    reader = read(town["b2"], follow=True)
    reader.next()
    town["b1"].give_away("w1", "b2")  # which b2 does not know yet
    assert reader.next(3) == ""
    town["b1"].logs.write("w1", "1 a")
    town["b2"].give_away("w1", "b2")
    town["b2"].logs.write("w1", "1 b")
    assert read(town["b3"]).rest() == "1 b\n", "who begins to read then is led on"
    town.gossip()
    assert reader.next(2) == "1 a\n-- cyme: w1 runs on branch b2 now --\n"


def test_what_cannot_be_read_is_reported(town):
    with pytest.raises(NotFound):
        read(town["b1"], app="other")
    town["b1"].logs.write("w1", *["x" * 99] * 3_000)
    reader, follower = read(town["b2"], lines=None), read(town["b2"], follow=True)
    town.cut.add("b1")
    assert reader.next()
    assert "-- cyme: the rest cannot be read: Branch 'b1' cannot be asked. --" in reader.rest()
    with pytest.raises(OwnerUnreachable):
        read(town["b2"])
    town["b1"].logs.read = town["b1"].logs.begin = unsupported("reads logs")
    town.cut.clear()
    follower.next()
    assert "the log cannot be read: Only a running branch reads logs" in follower.rest()
    with pytest.raises(NotSupported):
        read(town["b1"])


def test_only_so_many_follow_logs_at_a_time(town, monkeypatch):
    monkeypatch.setattr(logs, "FOLLOWERS_MAX", 2)
    begin = LogReading.begin
    monkeypatch.setattr(LogReading, "begin", lambda reading: gevent.sleep(0.01) or begin(reading))
    opened = [gevent.spawn(read, town["b1"], follow=True) for _ in range(4)]
    gevent.joinall(opened, timeout=5)
    first, second = (each.value for each in opened if each.successful())
    assert read(town["b1"]).rest() == ""
    for _ in range(2):
        first.close()
    third = read(town["b1"], follow=True)
    with pytest.raises(Overloaded):
        read(town["b1"], follow=True)
    second.close()
    third.close()
    town.cut.add("b1")
    for _ in range(3):  # who cannot follow takes no place
        with pytest.raises(OwnerUnreachable):
            read(town["b2"], follow=True)


def test_for_whom_there_is_no_room_to_wait_is_answered_at_once_and_asks_seldom(town, monkeypatch):
    monkeypatch.setattr(logs, "LOG_LONG_POLL_S", 60.0)
    monkeypatch.setattr(logs, "RETRY_S", 0.05)
    monkeypatch.setattr(logs, "WAITING_MAX", 0)
    town["b1"].logs.write("w1", "1 a")
    reader = read(town["b2"], follow=True)
    assert reader.next() == "1 a\n"
    town.asked.clear()
    with gevent.Timeout(20):
        began = time.monotonic()
        assert reader.next(4) == ""
        assert town.asked == [("b1", "log_here")] * 4
        assert time.monotonic() - began > 0.1
    town["b1"].logs.write("w1", "2 b")
    assert reader.next(2) == "2 b\n"


def test_chunks_follow_a_worker_that_moves(town):
    def after(cursor):
        return town["b3"].service.logs.chunk("w1", lines=100, since=None, cursor=cursor)

    town["b1"].logs.write("w1", "1 a")
    town["b2"].logs.write("w1", "1 old")
    first = after(None)
    town["b1"].logs.write("w1", "2 b")
    town["b1"].give_away("w1", "b2")
    town.gossip()
    fresh = f"{town['b1'].clock.wall() + 5} c"
    town["b2"].logs.write("w1", fresh)
    second = after(first.cursor)
    assert second.text.decode() == f"2 b\n-- cyme: w1 runs on branch b2 now --\n{fresh}\n"
    assert after(second.cursor).text == b""


def chunk(town, cursor=None):
    return town["b3"].service.logs.chunk("w1", lines=None, since=None, cursor=cursor)


def test_a_long_log_comes_in_chunks_of_a_bounded_size(town):
    town["b1"].logs.write("w1", *["x" * 99] * 4_000)
    first = chunk(town)
    second = chunk(town, first.cursor)
    assert logs.CHUNK_BYTES <= len(first.text) < logs.CHUNK_BYTES + PIECE_BYTES_MAX
    assert (first.has_more, second.has_more) == (True, False)
    assert first.text + second.text == town["b1"].logs.texts["w1"]


@pytest.mark.parametrize("excess", [0, 1])
def test_a_chunk_after_a_move_names_what_it_leaves_out_and_has_the_new_start(town, excess):
    cursor = chunk(town).cursor
    town["b1"].logs.texts["w1"] = b"x" * (PIECE_BYTES_MAX + logs.CHUNK_BYTES + excess)
    town["b2"].logs.write("w1", f"{cursor.read_at - 3600} stale", f"{cursor.read_at - 5} ready")
    town["b1"].give_away("w1", "b2")
    with pytest.raises(Unavailable, match="is moving"):
        chunk(town, cursor)
    town.gossip()
    assert chunk(town, cursor).text.decode().lstrip("x").splitlines() == [
        *["-- cyme: the last lines on branch b1 are left out --"] * excess,
        "-- cyme: w1 runs on branch b2 now --",
        f"{cursor.read_at - 5} ready",
    ]


def test_the_owner_masks_the_secrets_that_only_it_still_knows(town):
    put(town, branch="b1", env={"API_KEY": "the-present-key"})
    town["b1"].logs.given["w1"] = ["the-replaced-key", "the-present-key"]
    town["b1"].logs.write("w1", "1 u7 tries the-replaced-key and the-present-key")
    (of_task,) = town["b2"].service.logs.of_task("w1", "u7")
    for text in (read(town["b2"]).rest(), of_task):
        assert "the-replaced-key" not in text
        assert "the-present-key" in text, "the caller masks this one, according to the role"


@pytest.mark.parametrize("follow", [False, True])
def test_an_unfinished_line_is_withheld_only_from_a_follower(town, follow):
    begin = spy(town["b1"].logs, "begin")
    read(town["b2"], follow=follow)
    assert begin.call_args.kwargs["whole"] is not follow


# --- waiting for more ----------------------------------------------------------------------------


@pytest.fixture
def sleep(monkeypatch):
    """Replaces the pauses of those who wait for a log."""
    monkeypatch.setattr(logs, "gevent", double(gevent))
    return logs.gevent.sleep


def test_the_owner_answers_as_soon_as_there_is_more(town, sleep):
    owner, position = town["b1"], None
    sleep.side_effect = lambda _seconds: owner.logs.write("w1", "1 a")
    for _ in ("before the log exists", "at its end"):
        piece = owner.viewer.logs.log_here("w1", position=position, wait_s=2.0)
        position = piece.position
        assert piece.text == b"1 a\n"
    assert owner.viewer.logs.log_here("w1", wait_s=2.0).text == b"1 a\n1 a\n"
    assert sleep.call_count == 2


def test_a_wait_ends_in_time_and_leaves_its_place_to_the_next(town, sleep, monkeypatch):
    monkeypatch.setattr(logs, "WAITING_MAX", 1)

    def wait(_seconds=None):
        return town["b1"].viewer.logs.log_here("w1", wait_s=2.5 * logs.POLL_PERIOD_S).text

    sleep.side_effect = wait  # others come meanwhile, and find no place
    assert (wait(), wait(), sleep.call_count) == (b"", b"", 6)


def test_only_a_follower_waits_for_more(town, sleep):
    cursor = chunk(town).cursor
    assert read(town["b2"]).rest() == ""
    town["b2"].records.apply([town["b1"].give_away("w1", "b2")])
    assert read(town["b3"]).rest() == ""
    town.gossip()
    chunk(town, cursor)
    sleep.assert_not_called()


def test_lines_that_were_rotated_away_are_reported(town):
    files = town["b1"].logs
    files.write("w1", "1 a")
    cursor = chunk(town).cursor
    piece = files.read("w1", cursor.position, whole=False)
    stub(files, "read", return_value=replace(piece, lost=True))
    assert b"lines of w1 were rotated away" in chunk(town, cursor).text


def test_the_log_of_an_instance_that_was_just_deleted_is_not_found(town):
    service = town["b1"].service
    reading = logs.LogReading(
        service.context, service.logs, "w9", lines=1, since=None, follow=False
    )
    with pytest.raises(NotFound, match="just deleted"):
        reading.begin()


def test_a_reading_ends_when_the_rest_of_its_log_has_gone(town):
    town["b1"].logs.write("w1", *["x" * 99] * 3_000)
    reader = read(town["b1"], lines=None)
    reader.next()
    piece = town["b1"].logs.begin("w1", lines=None, since=None, whole=True)
    empty = replace(piece, text=b"", read_bytes=0)
    stub(town["b1"].logs, "read", side_effect=[empty])
    assert reader.rest() == ""
