"""Surveys back off from workers that cannot read commands, and name what they miss."""

import pytest

from cyme.models.inspection import OutboxReport, OwnCount
from cyme.models.running_workers import MailboxName, WorkerProfile
from cyme.watching.workers.watch_coverage import (
    BACKOFF_S,
    BACKOFF_S_MAX,
    SHARED_NODE_NAME_S_MAX,
    SURVEY_PERIOD_S,
    WATCH_SURVEY_PERIOD_S,
    WatchCoverage,
)
from tests.watching.workers.fleet import ATTACHED

NOBODY = frozenset()


def pauses(coverage, count, heard=NOBODY, answered=NOBODY, start=0):
    found = []
    for number in range(start, start + count):
        coverage.note(1000.0 * number, heard, answered, {})
        found.append(coverage.pause_s)
    return found


def spots(coverage, has_queues=False):
    return " ".join(coverage.blind_spots(has_application=False, has_queues=has_queues))


def test_a_worker_that_never_answers_is_asked_ever_more_rarely():
    coverage = WatchCoverage()
    found = pauses(coverage, 20, {"own@box", "good@box"}, {"good@box"})
    assert [*found[:3], found[-1]] == [SURVEY_PERIOD_S, BACKOFF_S, 2 * BACKOFF_S, BACKOFF_S_MAX]
    assert all(each in spots(coverage) for each in ("own@box", "accept_content", "-A"))
    coverage.forget_others({"good@box"})
    assert (coverage.pause_s, spots(coverage)) == (WATCH_SURVEY_PERIOD_S, "")


def test_a_starting_or_busy_worker_is_not_blamed():
    coverage = WatchCoverage()
    for now in (0.0, 0.1, 0.2):
        coverage.note(now, {"w@box"}, NOBODY, {})
    assert spots(coverage) == ""
    pauses(coverage, 1, {"w@box"}, {"w@box"}, start=1)
    assert (pauses(coverage, 3, {"w@box"}, start=2), spots(coverage)) == (
        [WATCH_SURVEY_PERIOD_S] * 3,
        "",
    )


def test_a_broker_without_workers_is_asked_rarely_and_other_mailboxes_are_named():
    coverage = WatchCoverage()
    assert pauses(coverage, 3) == [
        WATCH_SURVEY_PERIOD_S,
        2 * WATCH_SURVEY_PERIOD_S,
        4 * WATCH_SURVEY_PERIOD_S,
    ]
    assert ("global_keyprefix" in spots(coverage), spots(coverage, has_queues=True)) == (True, "")
    coverage.note_mailboxes([MailboxName("shop:", "celery")])
    assert "--key-prefix 'shop:'" in spots(coverage)


def test_a_worker_that_runs_tasks_without_events_is_named():
    coverage = WatchCoverage()
    for now, taken, is_named in ((0, 3, False), (20, 3, False), (40, 4, True), (60, 4, True)):
        coverage.note(now, NOBODY, {"w@box"}, {"w@box": WorkerProfile(taken=taken)})
        assert ("event_exchange" in spots(coverage)) is is_named


@pytest.mark.parametrize(
    ("trouble", "asked", "is_named"),
    [
        ("", {"queues": ["orders"]}, True),
        ("", {"queues": ["mail"]}, False),
        ("", {"explained": ["w@box"]}, False),
        ("refused", {}, False),
    ],
)
def test_the_guess_about_missing_events_yields_to_a_known_cause(trouble, asked, is_named):
    coverage = WatchCoverage()
    count = OwnCount(
        count=1, pid=7, clock=1, uptime_s=9, outbox=OutboxReport(events_trouble=trouble)
    )
    for taken in (1, 2):
        profile = WorkerProfile(taken=taken, queues=("orders",), own_count=count)
        coverage.note(20 * taken, NOBODY, {"w@box"}, {"w@box": profile})
    assert any(coverage.blind_spots(has_application=False, has_queues=True, **asked)) is is_named


def test_a_name_that_two_workers_keep_using_is_named():
    coverage = WatchCoverage()
    coverage.note_shared(0.0, {"w@box"})
    assert not spots(coverage), "a worker may overlap with its successor"
    coverage.note_shared(WATCH_SURVEY_PERIOD_S, {"w@box"})
    assert "w@box, as several workers answer under one name" in spots(coverage)
    coverage.note_shared(2 * WATCH_SURVEY_PERIOD_S, NOBODY)
    assert not spots(coverage)


def test_the_time_of_a_shared_name_counts_from_its_first_sign():
    coverage = WatchCoverage()
    for after_s in (0.0, SHARED_NODE_NAME_S_MAX - 1, SHARED_NODE_NAME_S_MAX):
        assert not spots(coverage)
        coverage.note_shared(1000.0 + after_s, {"w@box"})
    assert spots(coverage)


@pytest.mark.parametrize(
    ("after_s", "counts"), [(0.0, False), (1.0, False), (SURVEY_PERIOD_S, True), (-0.5, True)]
)
def test_a_second_miss_counts_after_a_pause_or_a_step_of_the_clock(after_s, counts):
    coverage = WatchCoverage()
    for now in (1000.0, 1000.0 + after_s):
        coverage.note(now, {"w@box"}, NOBODY, {})
    assert ("w@box" in coverage.deaf) is counts


def test_a_broker_is_empty_from_the_first_survey_after_its_last_worker():
    coverage = WatchCoverage()
    pauses(coverage, 1, {"w@box"}, {"w@box"})
    assert not coverage.is_empty
    pauses(coverage, 1, start=1)
    assert coverage.is_empty


def test_nothing_is_claimed_before_the_first_survey():
    coverage = WatchCoverage()
    assert (coverage.is_empty, coverage.is_complete, coverage.is_in_doubt) == (False, False, False)


@pytest.mark.parametrize(
    ("attached", "plain", "heard", "shared", "with_counts", "without_counts"),
    [
        ("ab", "", "ab", "", False, False),
        ("a", "b", "ab", "", True, False),
        ("", "ab", "ab", "", True, True),
        ("ab", "", "a", "", True, True),
        ("a", "", "ab", "", True, True),
        ("ab", "", "ab", "a", True, True),
    ],
)
def test_surveys_are_frequent_where_they_may_find_more_than_events_show(
    attached, plain, heard, shared, with_counts, without_counts
):
    """Each letter is a worker."""
    profiles = dict.fromkeys(attached, WorkerProfile(announcement=ATTACHED))
    profiles |= dict.fromkeys(plain, WorkerProfile())
    coverage = WatchCoverage()
    coverage.note(0.0, set(heard), set(profiles), profiles)
    coverage.note_shared(0.0, set(shared))
    assert coverage.needs_frequent_surveys(shows_deliveries=True) is with_counts
    assert coverage.needs_frequent_surveys(shows_deliveries=False) is without_counts


def test_a_worker_is_no_longer_named_once_its_events_arrive():
    coverage, workers = WatchCoverage(), {"w@box"}
    for taken, heard, is_named in (
        (0, NOBODY, False),
        (1, NOBODY, True),
        (2, NOBODY, True),
        (3, workers, False),
    ):
        coverage.note(0.0, heard, workers, {"w@box": WorkerProfile(taken=taken)})
        assert bool(spots(coverage)) is is_named
