"""Lines since a moment, of logs in any form and time zone."""

from datetime import UTC, datetime, timedelta, timezone

import pytest

from cyme.hosting.supervisor.celery_multi import log_since
from cyme.hosting.supervisor.celery_multi.log_since import (
    TIMES_FILE,
    LogFile,
    noted_sizes,
    record_size,
    start_since,
)
from cyme.models.worker_log import LINE_BYTES_MAX

#: The moment of the first line, seconds since 1970; the others follow every ten seconds.
BEGAN = datetime(2026, 3, 28, 22, tzinfo=UTC).timestamp()
STEP_S = 10.0


def celery_in(hours):
    """Return how Celery logs so many hours ahead of UTC."""
    zone = timezone(timedelta(hours=hours))
    return lambda at, text: (
        f"[{datetime.fromtimestamp(at, zone):%Y-%m-%d %H:%M:%S},000: INFO] {text}\n"
    )


FORMS = {
    "UTC": celery_in(0),
    "Kathmandu": celery_in(5.75),
    "Los Angeles": celery_in(-7),
    "Kiritimati": celery_in(14),
    "JSON": lambda at, text: (
        f'{{"asctime": "{datetime.fromtimestamp(at + 9 * 3600, UTC):%Y-%m-%d %H:%M:%S},000",'
        f' "message": "{text}"}}\n'
    ),
    "structlog": lambda at, text: (
        f'{{"timestamp": "{datetime.fromtimestamp(at, UTC).isoformat()}", "event": "{text}"}}\n'
    ),
    "logfmt": lambda at, text: f"ts={datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%SZ} {text}\n",
}
TIMELESS = {
    "JSON without a time": lambda _, text: f'{{"levelname": "INFO", "message": "{text}"}}\n',
    "no time": lambda _, text: f"{text}\n",
}


def fill(log, numbers, form, *, noted=True):
    """Write numbered lines as time passes, and have the log looked after if ``noted``."""
    for number in numbers:
        at = BEGAN + number * STEP_S
        log.write(form(at, f"task {number}"), at=at)
        if noted:
            record_size(log.directory)


def since(log, seconds):
    """Return the numbers of the lines since so many seconds after the first one."""
    lines = log.all(since=BEGAN + seconds).splitlines()
    return [int(line.rpartition("task ")[2].strip('"}')) for line in lines]


@pytest.mark.parametrize(
    ("form", "is_noted"),
    [
        *((form, True) for form in (FORMS | TIMELESS).values()),
        *((form, False) for form in FORMS.values()),  # while no branch ran
    ],
    ids=[*FORMS, *TIMELESS, *(f"{name}, not noted" for name in FORMS)],
)
@pytest.mark.parametrize("lines", [3, 400])
def test_lines_since_a_moment_are_found_in_any_form_and_zone(log, form, is_noted, lines):
    fill(log, range(lines), form, noted=is_noted)
    last = (lines - 1) * STEP_S
    assert since(log, -99) == list(range(lines))
    assert since(log, last - 5) == [lines - 1]
    assert since(log, last - STEP_S) == [lines - 2, lines - 1]
    assert since(log, last + 5) == []


@pytest.mark.parametrize("form", [FORMS["Kathmandu"], TIMELESS["no time"]], ids=["time", "none"])
def test_a_moment_is_found_in_a_log_that_was_rotated(log, form):
    fill(log, range(50), form)
    log.rotate(kept=2)
    fill(log, range(50, 60), form)
    assert since(log, 48 * STEP_S - 5) == [*range(48, 60)]
    assert since(log, 50 * STEP_S - 5) == [*range(50, 60)]
    log.rotate(kept=1)
    fill(log, [60], form)
    assert since(log, 48 * STEP_S - 5) == [*range(50, 61)], "the file of that moment is gone"


@pytest.mark.long
def test_a_moment_is_found_behind_a_stretch_that_has_no_time(log):
    long = "x" * 100_000 + "\n" + "frame\n" * 30_000
    first, second, third = (FORMS["UTC"](BEGAN + at, "task") for at in (0, 5, 9))
    log.write(first + long + second + long + third, at=BEGAN + 9)
    cut = "x" * LINE_BYTES_MAX + " ... (cut here)"
    assert log.all(since=BEGAN + 4) == second + long.replace("x" * 100_000, cut) + third
    assert log.all(since=BEGAN + 6) == third
    assert log.all(lines=1, since=BEGAN) == third


@pytest.mark.parametrize("later", [[], [(BEGAN + 1, 48)]])
def test_what_is_written_after_a_log_was_opened_is_left_for_later(log, later):
    log.write("half a line\n" + FORMS["UTC"](BEGAN + 1, "task"))
    with log.path.open("rb") as file:
        opened = LogFile(file, inode=1, size=4, written=BEGAN)
        assert start_since([opened], {1: [(BEGAN - 1, 4), *later]}, BEGAN) == (0, 4)


def test_a_size_is_noted_only_when_the_log_has_grown(log):
    fill(log, [0, 0, 0], lambda *_: "")
    assert list(noted_sizes(log.directory).values()) == [[(BEGAN, 0)]]
    assert (log.directory / TIMES_FILE).stat().st_mode & 0o777 == 0o600


def test_the_noted_sizes_are_bounded_and_the_latest_stay_close(log, monkeypatch):
    monkeypatch.setattr(log_since, "TIMES_BYTES_MAX", 2_000)
    fill(log, range(400), TIMELESS["no time"])
    (noted,) = noted_sizes(log.directory).values()
    assert len(noted) < 100
    assert [at for at, _ in noted[-20:]] == [BEGAN + number * STEP_S for number in range(380, 400)]


@pytest.mark.parametrize(
    ("noted", "found"),
    [
        ([(7, 10), (7, 20), (8, 5), (7, 15)], {7: [(3.0, 15)], 8: [(2.0, 5)]}),
        ([(7, 10), (7, 20), (7, 15), (7, 30)], {7: [(2.0, 15), (3.0, 30)]}),
        ([(7, 10), (8, 5), (8, 9)], {7: [(0.0, 10)], 8: [(1.0, 5), (2.0, 9)]}),
    ],
    ids=["another file has its inode", "it was emptied", "each is there"],
)
def test_a_size_counts_only_for_the_file_that_had_it(log, noted, found):
    lines = [f"{at} {inode} {size}\n" for at, (inode, size) in enumerate(noted)]
    (log.directory / TIMES_FILE).write_bytes("".join([*lines, "17738\nx y z\n"]).encode() + b"\xff")
    assert noted_sizes(log.directory) == found
