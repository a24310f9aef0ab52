"""The files of a log, read piece by piece while they grow and are rotated."""

import os
import random
import subprocess
from datetime import datetime

import pytest

from cyme.errors import InvalidRequest
from cyme.hosting.supervisor.celery_multi.log_rotation import LogLimits, open_output, tail, tend
from cyme.hosting.supervisor.celery_multi.log_since import TIMES_FILE
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.worker_log import LINE_BYTES_MAX, PIECE_BYTES_MAX, LogPiece

NOON = datetime(2025, 11, 21, 12).timestamp()  # noqa: DTZ001 - Celery writes local times


# --- the last lines ------------------------------------------------------------------------------


def test_a_log_that_is_not_there_is_empty(log):
    assert log.begin(100) == LogPiece(text=b"", position=None)
    assert not log.files.has_more("w1", None)
    log.write("a\n")
    assert log.files.has_more("w1", None)
    with pytest.raises(InvalidRequest):
        log.files.begin("..", lines=1, since=None, whole=True)


@pytest.mark.parametrize("lines", [0, 1, 2, 3, 4, 5, 6, 7, 100])
def test_shows_as_many_of_the_last_lines_as_asked_for_across_files(log, lines):
    log.write("1\n2\n")
    log.rotate()
    log.write("3\n")
    log.rotate()
    log.rotate()
    log.write("4\n\n6")
    expected = ["1", "2", "3", "4", "", "6"][max(0, 6 - lines) :] if lines else []
    assert log.all(lines).splitlines() == expected


def test_follows_no_line_that_has_not_ended(log):
    log.write("1\n2\n3")
    piece = log.begin(1)
    assert piece.text == b"2\n"
    log.write("3\n4\n5")
    piece = log.on(piece.position)
    assert piece.text == b"33\n4\n"
    assert log.on(piece.position).text == b""
    assert log.on(piece.position, whole=True).text == b"5\n"


# --- what is shown -------------------------------------------------------------------------------


def test_shows_no_bytes_that_order_a_terminal_about(log):
    log.write(b"\x1b[31mred\x1b[0m\ta\r\nb\xff\xc3\nna\xc3\xafve \xc2\x9b1m\xe2\x80\xa8\n")
    assert log.all() == (
        "\\x1b[31mred\\x1b[0m\ta\nb\N{REPLACEMENT CHARACTER}\N{REPLACEMENT CHARACTER}\n"
        "na\N{LATIN SMALL LETTER I WITH DIAERESIS}ve \\x9b1m\\u2028\n"
    )


def test_cuts_long_lines_and_goes_on_behind_them(log):
    for size in (LINE_BYTES_MAX + 1, PIECE_BYTES_MAX, 3 * PIECE_BYTES_MAX + 5):
        log.write("a\n" + "x" * size + "\nb\n")
    cut = "x" * LINE_BYTES_MAX + " ... (cut here)"
    assert log.all().splitlines() == ["a", cut, "b"] * 3


def test_pieces_are_bounded(log):
    log.write("line\n" * 100_000)
    piece = log.begin()
    assert 0 < piece.read_bytes <= PIECE_BYTES_MAX
    assert piece.left_bytes == 500_000 - piece.read_bytes


# --- rotation ------------------------------------------------------------------------------------


def test_a_reader_sees_every_line_once_whatever_is_rotated(log):
    seed = random.randrange(2**32)
    chance = random.Random(seed)
    written = [f"line {n} {'x' * chance.randrange(2_000)}" for n in range(2_000)]
    seen = ""
    log.write("")
    position = log.begin().position
    rest = list(written)
    while rest:
        for _ in range(chance.randrange(40)):
            if rest:
                log.write(rest.pop(0) + "\n")
        if chance.random() < 0.5:
            log.rotate(kept=100)
        for _ in range(chance.randrange(3)):
            piece = log.on(position)
            assert not piece.lost, seed
            position, seen = piece.position, seen + piece.text.decode()
    while (piece := log.on(position)).text:
        position, seen = piece.position, seen + piece.text.decode()
    assert seen.splitlines() == written, seed


def test_reports_lines_that_were_rotated_away_unread(log):
    log.write("1\n")
    position = log.begin().position
    for n in range(2, 8):
        log.rotate(kept=2)
        log.write(f"{n}\n")
    piece = log.on(position)
    assert (piece.lost, piece.text) == (True, b"5\n")
    assert not log.on(piece.position).lost


def test_another_file_of_the_same_inode_is_not_taken_for_the_one_that_was_read(log):
    log.write("old old old\n")
    position = log.begin().position
    with log.path.open("r+b") as file:
        file.truncate()
    log.write("new\nnew\nnew\nnew\nnew\n")
    assert log.on(position).text == b"new\n" * 5


def test_a_reader_waits_while_the_files_are_gone(log):
    log.write("1\n")
    position = log.begin().position
    log.path.unlink()
    assert log.on(position) == LogPiece(text=b"", position=position)
    log.write("2\n")
    assert log.on(position).text == b"2\n"


def test_only_a_large_log_is_rotated_and_only_so_many_are_kept(log):
    tend(log.directory, LogLimits(bytes_max=1))
    log.write("12")
    tend(log.directory, LogLimits(bytes_max=2))
    tend(log.directory, LogLimits(bytes_max=0))
    assert {each.name for each in log.directory.iterdir()} == {"worker.log", TIMES_FILE}
    for _ in range(4):
        log.write("123")
        tend(log.directory, LogLimits(bytes_max=2, kept=3))
    assert sorted(each.name for each in log.directory.iterdir()) == [
        *("worker.log", "worker.log.1", "worker.log.2", "worker.log.3", TIMES_FILE)
    ]
    log.write("123")
    tend(log.directory, LogLimits(bytes_max=2, kept=1))
    assert {each.name for each in log.directory.iterdir()} == {
        "worker.log",
        "worker.log.1",
        TIMES_FILE,
    }
    assert log.path.stat().st_mode & 0o777 == 0o600


# --- what a worker prints ------------------------------------------------------------------------


def test_what_a_worker_prints_is_added_to_its_log_once(log):
    output = open_output(log.directory)
    log.write("logged\n")
    os.write(output, b"printed\n")
    tend(log.directory, LogLimits())
    tend(log.directory, LogLimits())
    os.write(output, b"no end")
    assert tail(log.directory, 9) == ("logged", "printed", "no end")
    tend(log.directory, LogLimits())
    assert log.path.read_text() == "logged\nprinted\nno end\n"
    assert tail(log.directory, 2) == ("printed", "no end")


def test_a_line_that_a_worker_is_printing_is_not_broken(log):
    output = open_output(log.directory)
    os.write(output, b"Traceback\n    ^^")
    tend(log.directory, LogLimits())
    os.write(output, b"^^\nKeyError")
    tend(log.directory, LogLimits())
    assert log.path.read_text() == "Traceback\n    ^^^^\n"
    os.utime(log.directory / "worker.out", (0, 0))
    tend(log.directory, LogLimits())
    assert tail(log.directory, 2) == ("    ^^^^", "KeyError")


def test_what_a_worker_printed_before_it_ended_outlives_its_successor(log):
    os.write(open_output(log.directory), b"last words\n")
    os.write(open_output(log.directory), b"first words\n")
    assert log.path.read_text() == "last words\n"
    assert tail(log.directory, 9) == ("first words",)


def test_the_last_lines_are_those_of_the_present_worker(log):
    log.write("1\n")
    open_output(log.directory)
    log.write("2\n")
    assert tail(log.directory, 9) == ("2",)
    log.rotate()
    log.write("3\n")
    assert tail(log.directory, 9) == ("2", "3")


@pytest.mark.processes
@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a small disk, which takes root")
def test_a_full_disk_is_reported_before_a_worker_ends_of_it(tmp_path):
    mount = ["mount", "-t", "tmpfs", "-o", "size=128k", "none", str(tmp_path)]
    if subprocess.run(mount, check=False, capture_output=True).returncode:
        pytest.skip("nothing can be mounted here")
    try:
        os.close(open_output(tmp_path))
        (tmp_path / "filler").write_bytes(bytes(100 * 1024))
        with pytest.raises(OSError, match="No space left on device"):
            open_output(tmp_path)
        assert (tmp_path / "worker.out").stat().st_size == 0, "it is no worker's output"
    finally:
        subprocess.run(["umount", str(tmp_path)], check=True)


def test_a_worker_that_prints_and_prints_fills_no_disk(log):
    output = open_output(log.directory)
    os.write(output, b"flood\n" * 500_000)
    tend(log.directory, LogLimits())
    assert (log.directory / "worker.out").stat().st_size == 0
    assert log.path.stat().st_size <= 300_000
    os.write(output, b"after\n")
    tend(log.directory, LogLimits())
    assert tail(log.directory, 1) == ("after",)


def test_a_log_that_cannot_be_tended_is_logged_once(log, caplog):
    multi = CeleryMulti(log.directory.parent, Interpreter(log.directory, {}))
    reported = []
    for is_broken in (True, True, False, True):
        if is_broken:
            (log.directory / "worker.out").mkdir(exist_ok=True)
        else:
            (log.directory / "worker.out").rmdir()
        multi.tend_logs()
        reported.append(caplog.text.count("cannot rotate the log of w1: "))
    assert reported == [1, 1, 1, 2]
